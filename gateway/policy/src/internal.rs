//! What the gateway's own crates share. These names may change in any release.

use std::time::Duration;

pub use crate::authenticator::{
    AuthMethod, Authenticator, ForwardAuth, Jwt, JwtKeys, PrincipalSource,
};
pub use crate::comparison::BodyComparison;
pub use crate::coverage::{Coverage, GuardedWrites, Handling, RouteOutline, parse_match};
pub use crate::guard::{Guard, record_lifetime};
pub use crate::key_rule::{FingerprintRule, KeyRule, OldKeys, Overlap, ScopeSource};
pub use crate::loader::{LoadedConfig, load, load_policy_set};
pub use crate::plugin::{Component, PluginSpec};
pub use crate::plugin_properties::{
    KeyKind, OptionalScope, PluginProperties, Redelivery, TestRequest,
};
pub use crate::policy_set::{MatchedRoute, PolicySet, ResolvedPath, Route};
pub use crate::process_settings::Settings;
pub use crate::profile::{ProfileFields, ProfileText, Profiled};
pub use crate::quick::quick;
use crate::rpc_status::RpcStatus;
use crate::settle::{Meaning, SettleTable};
pub use crate::starter::receipts::ReceiptHandler;
pub use crate::starter::setup::*;
pub use crate::store_section::store_section;
pub use crate::store_settings::{StoreSettings, postgres_database};
pub use crate::store_url::{PostgresAddress, StoreAddress, is_embedded_store, is_postgres};
pub use crate::tenant::{TenantField, USUAL_TENANT_CLAIMS};
pub use crate::upstream_settings::Upstream;
pub use crate::url::split_url;

/// A warning for each environment variable that looks like a setting, and is ignored.
pub fn ignored_variables(policy: &PolicySet) -> impl Iterator<Item = String> {
    policy.ignored_variables.iter().map(ToString::to_string)
}

/// The longest [`record_lifetime`] of all routes.
pub fn longest_record_lifetime(policy: &PolicySet) -> Duration {
    let guards = policy.routes.iter().filter_map(|route| route.guard.as_ref());
    guards.map(record_lifetime).max().unwrap_or_default()
}

/// The meaning that the route itself gives to `status`, without the defaults.
pub fn listed_status(table: &SettleTable, status: u16) -> Option<Meaning> {
    table.listed(status)
}

/// The same for a status of gRPC or Connect.
pub fn listed_rpc_status(table: &SettleTable, status: RpcStatus) -> Option<Meaning> {
    let named = table.named.iter().find(|(named, _)| *named == status);
    named.map(|(_, meaning)| *meaning).or_else(|| table.listed(status.http()))
}

/// The guarded route that would take a request if it had another of the usual methods for writes.
/// Allocates nothing for a host in lower case.
pub fn guarded_for_other_method<'a>(
    policy: &'a PolicySet,
    host: &str,
    method: &str,
    path: &str,
) -> Option<&'a Route> {
    let others = ["POST", "PUT", "PATCH", "DELETE"].into_iter().filter(|other| *other != method);
    let mut routes = others
        .filter_map(|other| policy.routes.get(policy.router.matcher.find(host, other, path)?));
    routes.find(|route| route.guard.is_some()).map(|route| &**route)
}
