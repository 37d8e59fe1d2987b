//! `PolicySet` and `Route` of the stable public API (see `released.rs`), and their conversion from (`of`) and to
//! (`From`) the gateway's current types in `own`.
//!
//! They are copies of the current types, because they must hold the released `Guard` and `Upstream`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use oncegate_config::error::{Problem, Problems, Warning};
use oncegate_core::Operation;

use super::auth::Authenticator;
use super::guard::Guard;
use super::key_rule::{KeyRule, OldKeys, Overlap};
use super::plugin::PluginSpec;
use super::upstream::Upstream;
use crate::definitions::upstream::Upstream as OwnUpstream;
use crate::matching::matcher::RouteMatch;
use crate::matching::path::AmbiguousPaths;
use crate::responses::contract::Contract;
use crate::responses::problem_form::ProblemForm;
use crate::routes::exceptions::Exception;
use crate::routes::guard::Mode;
use crate::routes::key_rule::OldRuleUse;
use crate::routes::policy_set as own;
use crate::routes::resolve::{Found, PathRefusal, Resolved, Routed, Routing};
use crate::values::edition::Editions;
use crate::values::method::SAFE_METHODS;

/// The routes, upstreams, authenticators and plugins of one generation.
#[derive(Debug)]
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
    /// Which defaults the edition sets, and what a later one would change; for `check` and `explain`.
    pub editions: Editions,
    /// The paths to watch for changes: the policy directory, its files, and the files of plugins,
    /// authenticators and upstreams.
    pub files: Vec<PathBuf>,
    /// The policy in the gateway's current type. It has the router, and the settings for which a released type has
    /// no field.
    loaded: Box<own::PolicySet>,
}

/// A validated `[[route]]`.
#[derive(Debug, PartialEq, Eq)]
pub struct Route {
    /// The name of the operation, for identities, logs and metrics.
    pub operation: Operation,
    /// The requests that it matches.
    pub matcher: RouteMatch,
    /// The upstream that they are forwarded to.
    pub upstream: Arc<Upstream>,
    /// `None` for an unguarded route, whose requests are streamed. See [`Route::guard_for`].
    pub guard: Option<Guard>,
    /// How long the gateway waits for the upstream's response.
    pub upstream_timeout: Duration,
    /// The format of the gateway's own error responses: the route's own, or that of its contract's
    /// preset. With `None`, `problems.form` applies.
    pub problem_form: Option<ProblemForm>,
    /// The published contract that refusals and headers follow.
    pub contract: Option<Contract>,
    /// What it does with a path that servers read differently.
    pub ambiguous_paths: AmbiguousPaths,
}

/// A route with the path parameters of a request.
#[derive(Debug)]
pub struct MatchedRoute<'a> {
    /// The route.
    pub route: &'a Arc<Route>,
    /// Names and values, in the order of the pattern. The values are still percent-encoded.
    pub params: Vec<(String, String)>,
}

/// The route of a request, and the spellings of its path.
#[derive(Debug)]
#[non_exhaustive]
pub struct ResolvedPath<'a> {
    /// `None` if no route matches.
    pub matched: Option<MatchedRoute<'a>>,
    /// The spelling for plugins, keys and fingerprints, if it differs from the client's.
    pub filed: Option<String>,
    /// Whether the upstream must get `filed` instead of the client's bytes.
    pub forwards_filed: bool,
    /// Whether other spellings of the same path may have another `filed`, and the route does not allow that. They
    /// would get other derived keys.
    pub is_ambiguous: bool,
}

common_fields! {
    policy_set:
    warnings, editions, files
}

common_fields! {
    route:
    operation, matcher, upstream_timeout, problem_form, contract, ambiguous_paths
}

impl PolicySet {
    /// Returns the most specific route for a request.
    ///
    /// `path` must be [`canonical`](crate::matching::path::canonical); [`PolicySet::resolve`] takes a client's
    /// path. `host` is the authority of the request.
    /// [`crate::matching::matcher`] has the rules of precedence.
    pub fn route(&self, host: &str, method: &str, path: &str) -> Option<MatchedRoute<'_>> {
        let Found { route, params } = self.loaded.router.route(&self.routes, host, method, path)?;
        Some(MatchedRoute { route, params })
    }

    /// Returns the route for a path, without its query, as the client sent it.
    pub fn resolve(
        &self,
        host: &str,
        method: &str,
        sent: &str,
    ) -> Result<ResolvedPath<'_>, PathRefusal> {
        let Resolved { matched, filed, forwards_filed, is_ambiguous } =
            self.loaded.router.resolve(&self.routes, host, method, sent)?;
        let matched = matched.map(|Found { route, params }| MatchedRoute { route, params });
        Ok(ResolvedPath { matched, filed, forwards_filed, is_ambiguous })
    }

    /// Converts from the current type. Fails if a route or an authenticator has a setting that the released types
    /// cannot express.
    pub(super) fn of(loaded: own::PolicySet) -> Result<Self, Problems> {
        let upstreams = map_values(&loaded.upstreams, |own| Arc::new(Upstream::of(own)));
        // Validation has resolved every name.
        let upstream = |own: &OwnUpstream| Arc::clone(&upstreams[&own.name]);
        let mut routes = Vec::new();
        let mut auths = BTreeMap::new();
        let mut problems = Vec::new();
        for route in &loaded.routes {
            match Route::of(route, upstream(&route.upstream)) {
                Some(route) => routes.push(Arc::new(route)),
                None => problems.push(not_expressible(
                    format!("route `{}`", route.operation),
                    "has the fingerprint mode \"media-type\", or an `overlap` with several tables or newer fields",
                )),
            }
        }
        for (name, auth) in &loaded.auths {
            match Authenticator::of(auth, upstream) {
                Some(auth) => drop(auths.insert(name.clone(), auth)),
                None => problems.push(not_expressible(
                    format!("auth.{name}.forward.principal"),
                    "is a JSON field",
                )),
            }
        }
        let plugins = map_values(&loaded.plugins, PluginSpec::of);
        match Problems::of(problems) {
            Some(problems) => Err(problems.with_watched(loaded.files)),
            None => Ok(policy_set!(loaded => Self {
                upstreams, auths, plugins, routes, loaded: Box::new(loaded)
            })),
        }
    }
}

/// Converts to the current type. The routes keep their order, because the router refers to them by index.
impl From<&PolicySet> for own::PolicySet {
    fn from(policy: &PolicySet) -> Self {
        let upstream =
            |released: &Upstream| released.to_own(policy.loaded.upstreams.get(&released.name));
        let upstreams = map_values(&policy.upstreams, |released| upstream(released));
        let auths = map_values(&policy.auths, |auth| {
            auth.to_own(policy.loaded.auths.get(&auth.name), upstream)
        });
        let convert = |route: &Arc<Route>| {
            let loaded = policy.loaded.guard_of(&route.operation);
            let guard = route.guard.as_ref().map(|guard| guard.to_own(loaded));
            let upstream = upstream(&route.upstream);
            Arc::new(own::Route { upstream, guard, ..own::Route::from(&**route) })
        };
        let routes = policy.routes.iter().map(convert).collect();
        let plugins = map_values(&policy.plugins, PluginSpec::to_own);
        let properties = own::properties_by_name(&plugins);
        policy_set!(policy => Self {
            upstreams, auths, plugins, properties, routes, ..Self::clone(&policy.loaded)
        })
    }
}

impl Route {
    /// The guard for a request with this method. Safe methods are never guarded.
    pub fn guard_for(&self, method: &str) -> Option<&Guard> {
        self.guard.as_ref().filter(|_| !SAFE_METHODS.contains(&method))
    }

    /// The current key rule. `None` for an unguarded route.
    pub fn key_rule(&self) -> Option<KeyRule<'_>> {
        let guard = self.guard.as_ref()?;
        Some(KeyRule {
            operation: &self.operation,
            plugins: &guard.plugins,
            scope: &guard.scope,
            fingerprint: &guard.fingerprint,
        })
    }

    /// The old key rule of the route's overlap, if it is still in use. Most routes have no overlap,
    /// and then `now` is not called.
    pub fn old_keys(&self, now: impl FnOnce() -> SystemTime) -> Option<(&OldKeys, OldRuleUse)> {
        let Overlap::Until(old) = &self.guard.as_ref()?.overlap else { return None };
        Some((old, own::Route::from(self).old_keys(now).next()?.1))
    }

    /// The settings of a guarded route that allow a second execution.
    pub fn exceptions(&self) -> Vec<Exception> {
        own::Route::from(self).exceptions()
    }

    fn of(route: &own::Route, upstream: Arc<Upstream>) -> Option<Self> {
        let guard = match &route.guard {
            Some(guard) => Some(Guard::of(guard)?),
            None => None,
        };
        Some(route!(route => Self { upstream, guard }))
    }
}

/// Converts a route alone. Its loaded policy is not available, so the settings that the released types lack get
/// their defaults.
impl From<&Route> for own::Route {
    fn from(route: &Route) -> Self {
        let guard = route.guard.as_ref().map(|guard| guard.to_own(None));
        route!(route => Self { upstream: route.upstream.to_own(None), guard })
    }
}

impl Routed for Route {
    fn routing(&self) -> Routing<'_> {
        Routing {
            matcher: &self.matcher,
            upstream: &self.upstream.name,
            ambiguous_paths: self.ambiguous_paths,
        }
    }

    fn mode_for(&self, method: &str) -> Option<Mode> {
        self.guard_for(method).map(|guard| guard.mode)
    }
}

/// The error for a valid setting that the released types cannot express.
pub(super) fn not_expressible(field: String, what: &str) -> Problem {
    Problem { file: None, field, rule: format!("{what}, which this binary cannot read") }
}

fn map_values<A, B>(map: &BTreeMap<String, A>, convert: impl Fn(&A) -> B) -> BTreeMap<String, B> {
    map.iter().map(|(name, value)| (name.clone(), convert(value))).collect()
}
