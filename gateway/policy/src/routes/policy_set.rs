//! The validated routes, with all defaults applied.
//!
//! A [`PolicySet`] is immutable. A request uses the same one from start to end, also across a
//! reload.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use oncegate_config::error::Warning;
use oncegate_core::Operation;

use crate::definitions::authenticator::{AuthMethod, Authenticator, JwtKeys};
use crate::definitions::plugin::{Component, PluginSpec};
use crate::definitions::plugin_properties::PluginProperties;
use crate::definitions::tenant::TenantField;
use crate::definitions::upstream::Upstream;
use crate::matching::pattern::Segment;
use crate::routes::guard::{Guard, record_lifetime};
use crate::routes::key_rule::ScopeSource;
use crate::routes::resolve::{MatchedRoute, PathRefusal, ResolvedPath, Router};
use crate::routes::route::Route;
use crate::routes::written::Written;

/// The routes, upstreams, authenticators and plugins of one generation.
#[derive(Clone, Debug)]
pub struct PolicySet {
    /// Every upstream by its name, used or not.
    pub upstreams: BTreeMap<String, Arc<Upstream>>,
    /// Every authenticator by its name, used or not.
    pub auths: BTreeMap<String, Authenticator>,
    /// Every plugin by its name. Unused ones are compiled too, so that a broken plugin is found
    /// before a route uses it.
    pub plugins: BTreeMap<String, PluginSpec>,
    /// The routes, in the order of the files.
    pub routes: Vec<Arc<Route>>,
    /// Valid settings that may be mistakes.
    pub warnings: Vec<Warning>,
    /// The paths to watch for changes: the policy directory, its files, and the files of plugins,
    /// authenticators and upstreams.
    pub files: Vec<PathBuf>,
    /// The plugins, authenticators and upstreams as the files have them.
    pub written: Arc<Written>,
    /// Those of the warnings that name a misspelled environment variable.
    pub(crate) ignored_variables: Vec<Warning>,
    /// The properties of each entry of `plugins`, by its name.
    pub(crate) properties: BTreeMap<String, PluginProperties>,
    pub(crate) router: Arc<Router>,
    /// The guarded routes by operation, including the previous operations in their overlaps. No two guarded
    /// routes share an operation. An unguarded route may have the operation of a guarded one, and is not
    /// listed.
    pub(crate) guarded: HashMap<Operation, Arc<Route>>,
}

impl PolicySet {
    /// The setting `tenant` of the scope's authenticator.
    pub fn tenant_fields(&self, scope: &ScopeSource) -> &[TenantField] {
        let auth = scope.auth().and_then(|name| self.auths.get(name));
        auth.map(Authenticator::tenant_fields).unwrap_or_default()
    }

    /// Returns the most specific route for a request.
    ///
    /// `path` must be [`canonical`](crate::matching::path::canonical); [`PolicySet::resolve`] takes a client's
    /// path. `host` is the authority of the request.
    /// [`crate::matching::matcher`] has the rules of precedence.
    pub fn route(&self, host: &str, method: &str, path: &str) -> Option<MatchedRoute<'_>> {
        self.router.route(&self.routes, host, method, path)
    }

    /// Returns the route for a path, without its query, as the client sent it.
    pub fn resolve(
        &self,
        host: &str,
        method: &str,
        sent: &str,
    ) -> Result<ResolvedPath<'_>, PathRefusal> {
        self.router.resolve(&self.routes, host, method, sent)
    }

    /// The guard of the route that has this operation. Failing that, the guard of a route that was renamed, and
    /// still has this operation in an overlap.
    pub fn guard_of(&self, operation: &Operation) -> Option<&Guard> {
        self.guarded.get(operation)?.guard.as_ref()
    }

    /// The properties of the plugin that has this name in the policy.
    pub fn properties_of(&self, plugin: &str) -> &PluginProperties {
        static UNKNOWN: PluginProperties = PluginProperties::UNKNOWN;
        self.properties.get(plugin).unwrap_or(&UNKNOWN)
    }
}

/// Builds the map in which [`PolicySet::guard_of`] looks up operations.
pub(crate) fn by_operation(routes: &[Arc<Route>]) -> HashMap<Operation, Arc<Route>> {
    let mut all = HashMap::new();
    for route in routes {
        let Some(guard) = &route.guard else { continue };
        all.insert(route.operation.clone(), Arc::clone(route));
        for old in guard.overlap.rules() {
            all.entry(old.operation.clone()).or_insert_with(|| Arc::clone(route));
        }
    }
    all
}

/// Builds the map in which [`PolicySet::properties_of`] looks up plugins.
pub(crate) fn properties_by_name(
    plugins: &BTreeMap<String, PluginSpec>,
) -> BTreeMap<String, PluginProperties> {
    plugins.iter().map(|(name, plugin)| (name.clone(), PluginProperties::of(plugin))).collect()
}

/// The files that plugins and authenticators are loaded from.
pub(crate) fn files_of(
    plugins: &BTreeMap<String, PluginSpec>,
    auths: &BTreeMap<String, Authenticator>,
) -> Vec<PathBuf> {
    let component = |plugin: &PluginSpec| match &plugin.component {
        Component::File(path) => Some(path.to_owned()),
        Component::Builtin(_) | Component::Download(_) => None,
    };
    let keys = |auth: &Authenticator| match &auth.proof {
        AuthMethod::Jwt(jwt) => match &jwt.keys {
            JwtKeys::File(path) => Some(path.clone()),
            JwtKeys::Upstream { .. } => None,
        },
        AuthMethod::ApiKey(keys) => Some(keys.file.clone()),
        AuthMethod::ClientCertificate(_) | AuthMethod::Forward(_) => None,
    };
    plugins.values().filter_map(component).chain(auths.values().filter_map(keys)).collect()
}

/// A warning for each environment variable that looks like a setting, and is ignored.
pub fn ignored_variables(policy: &PolicySet) -> impl Iterator<Item = String> {
    policy.ignored_variables.iter().map(ToString::to_string)
}

/// The longest [`record_lifetime`] of all routes.
pub fn longest_record_lifetime(policy: &PolicySet) -> Duration {
    let guards = policy.routes.iter().filter_map(|route| route.guard.as_ref());
    guards.map(record_lifetime).max().unwrap_or_default()
}

/// The guarded route that would take a request if it had another of the usual methods for writes.
/// Allocates nothing for a host in lower case.
pub fn guarded_for_other_method<'a>(
    policy: &'a PolicySet,
    host: &str,
    method: &str,
    path: &str,
) -> Option<&'a Arc<Route>> {
    let others = ["POST", "PUT", "PATCH", "DELETE"].into_iter().filter(|other| *other != method);
    let mut routes = others
        .filter_map(|other| policy.routes.get(policy.router.matcher.find(host, other, path)?));
    routes.find(|route| route.guard.is_some())
}

/// The guarded route that would take this request without the first one or two segments of its path, and the
/// length of that prefix. A route that begins with a parameter or a wildcard fits any path, and does not count.
pub fn guarded_after_prefix<'a>(
    policy: &'a PolicySet,
    host: &str,
    method: &str,
    path: &str,
) -> Option<(&'a Arc<Route>, usize)> {
    const PREFIX_SEGMENTS_MAX: usize = 2;
    path.match_indices('/').skip(1).take(PREFIX_SEGMENTS_MAX).find_map(|(at, _)| {
        let route = policy.routes.get(policy.router.matcher.find(host, method, &path[at..])?)?;
        let first = route.matcher.path.segments().first();
        let is_named = matches!(first, Some(Segment::Literal(name)) if !name.is_empty());
        (is_named && route.guard.is_some()).then_some((route, at))
    })
}
