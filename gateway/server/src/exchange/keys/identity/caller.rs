//! What authentication has found out about a caller, besides the principal (the user's name) that plugins see. It
//! is needed to find the caller's records.
//!
//! An *overlap* keeps a route's earlier key settings in use after a policy change, and may have another
//! authenticator.

use std::sync::Arc;

use oncegate_policy::routes::ScopeSource;

use crate::auth::identification::Denial;
use crate::auth::{Authenticated, Tenant};

/// What the authenticators of a route and of its overlaps have found.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallerDetails {
    /// The caller's tenant, as the authenticator of the route's scope reports it.
    pub(crate) tenant: Tenant,
    pub(crate) credential: CredentialRole,
    /// The result of each authenticator of an overlap, by its name. If one finds no user, its rules find no key.
    pub(crate) former: Vec<(String, Option<Authenticated>)>,
    /// Those of them that are unavailable, while the request may have a record under one of their users.
    pub(crate) unavailable: Vec<String>,
    /// Set if only the authenticator of an overlap accepts the credential. The request then gets the record that it
    /// has. Without one it gets this refusal: if it ran, its retry with a new credential would run again.
    pub(crate) refusal_without_record: Option<Arc<Denial>>,
}

impl CallerDetails {
    /// Whether the caller under the scope of an overlap cannot be found out now.
    pub(crate) fn is_unknown_under(&self, scope: &ScopeSource) -> bool {
        scope.auth().is_some_and(|auth| self.unavailable.iter().any(|name| name == auth))
    }

    /// The caller under the scope of an overlap.
    pub(crate) fn under(&self, scope: &ScopeSource) -> Option<&Authenticated> {
        let auth = scope.auth()?;
        self.former.iter().find(|(name, _)| name == auth)?.1.as_ref()
    }
}

/// What the headers and cookies in `scope_fallback` mean for a request on a route with an authenticator.
#[derive(Clone, Debug, Default)]
pub(crate) enum CredentialRole {
    /// They play no role: the route has no fallback, or this user's credential can never be used as a caller by
    /// itself.
    #[default]
    None,
    /// They belong to an identified user. An execution also reserves the record that has them as its caller, in
    /// case the user is not identified in a retry.
    OfUser,
    /// No user was identified, so they are the caller. Holds the refusal that the client gets if their record
    /// turns out to be a user's.
    Caller(Arc<Denial>),
}
