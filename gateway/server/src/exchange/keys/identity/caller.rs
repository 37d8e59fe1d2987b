//! What the look-up needs of a caller, beside the principal that plugins see.

use oncegate_policy::routes::ScopeSource;

use crate::rules::auth::{Authenticated, Tenant};

/// What the authenticators of a route and of its overlaps have found.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallerDetails {
    /// The tenant by the authenticator of the route's scope.
    pub(crate) tenant: Tenant,
    /// The result of each authenticator of an overlap, by its name. If one fails, its rules find no key.
    pub(crate) former: Vec<(String, Option<Authenticated>)>,
}

impl CallerDetails {
    /// The caller under the scope of an overlap.
    pub(crate) fn under(&self, scope: &ScopeSource) -> Option<&Authenticated> {
        let auth = scope.auth()?;
        self.former.iter().find(|(name, _)| name == auth)?.1.as_ref()
    }
}
