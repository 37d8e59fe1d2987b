//! What the look-up needs of a caller, beside the principal that plugins see.

use crate::rules::auth::Tenant;

/// What the authenticators of a route and of its overlap have found.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallerDetails {
    /// The tenant by the authenticator of the route's scope.
    pub(crate) tenant: Tenant,
    /// The principal by the authenticator of the overlap. If that one fails, the old rule finds no key.
    pub(crate) former_principal: Option<String>,
    /// The tenant by the authenticator of the overlap.
    pub(crate) former_tenant: Tenant,
}
