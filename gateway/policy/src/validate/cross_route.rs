//! Checks across routes: clashes, shared operations, bypasses by `Host`, and unused definitions.

use std::collections::{BTreeSet, HashMap};

use oncegate_config::error::Place;
use oncegate_config::reader::{At, Report};
use oncegate_core::Operation;

use super::references::{Defined, References};
use crate::definitions::authenticator::{AuthMethod, Authenticator, JwtKeys};
use crate::matching::matcher::{Matcher, RouteMatch};
use crate::matching::route_index::RouteIndex;
use crate::routes::guard::Guard;
use crate::routes::route::Route;

/// The valid parts of a route, for the checks across routes.
pub(super) struct CheckedRoute {
    pub(super) place: Place,
    pub(super) operation: Option<At<Operation>>,
    pub(super) guarded: bool,
    pub(super) matcher: Option<At<RouteMatch>>,
    pub(super) route: Option<Route>,
}

impl CheckedRoute {
    /// Names the route in a message: "`create-payment` (`route[0]` in a.toml)".
    pub(super) fn describe(&self) -> String {
        match &self.operation {
            Some(operation) => format!("`{}` ({})", operation.value, self.place),
            None => self.place.to_string(),
        }
    }
}

/// Reports each route whose `match` clashes with that of an earlier route.
pub(super) fn check_clashes(routes: &[CheckedRoute], report: &Report) {
    let known: Vec<_> =
        routes.iter().filter_map(|route| Some((route, route.matcher.as_ref()?))).collect();
    for clash in Matcher::clashes(known.iter().map(|(_, matcher)| &matcher.value)) {
        let (first, _) = known[clash.first];
        let (_, matcher) = known[clash.second];
        report.problem(
            &matcher.place,
            format!("matches requests that {} already matches", first.describe()),
        );
    }
}

/// Two guarded routes must not share an operation. It is part of a record's identity, so they would
/// replay each other's responses.
pub(super) fn check_operations(routes: &[CheckedRoute], report: &Report) {
    let mut taken: HashMap<&Operation, &CheckedRoute> = HashMap::new();
    for route in routes.iter().filter(|route| route.guarded) {
        let Some(operation) = &route.operation else { continue };
        match taken.get(&operation.value) {
            None => {
                taken.insert(&operation.value, route);
            }
            Some(first) => report.problem(
                &operation.place,
                format!(
                    "must not be shared with {}: the two routes would share their records",
                    first.describe()
                ),
            ),
        }
    }
}

/// Warns if a request with another `Host` bypasses a guarded route and reaches the same upstream.
/// Most upstreams ignore the host.
pub(super) fn warn_of_other_hosts(routes: &[CheckedRoute], report: &Report) {
    // Methods to try in addition to the listed ones. `{}` represents any unlisted method.
    const METHODS: &[&str] = &["POST", "PUT", "PATCH", "DELETE", "{}"];
    let known: Vec<(&CheckedRoute, &Route)> =
        routes.iter().filter_map(|checked| Some((checked, checked.route.as_ref()?))).collect();
    let matcher = Matcher::new(known.iter().map(|(_, route)| &route.matcher));
    let takes = |index: usize, host: &str, method: &str, path: &str| {
        matcher.find(host, method, path) == Some(index)
    };
    let mut unguarded = RouteIndex::default();
    for (position, (_, route)) in known.iter().enumerate() {
        if route.guard.is_none() && route.matcher.host.is_none() {
            unguarded.insert(&route.matcher, position);
        }
    }
    for (position, (checked, guarded)) in known.iter().enumerate() {
        let (Some(host), Some(at)) = (&guarded.matcher.host, &checked.matcher) else { continue };
        if guarded.guard.is_none() {
            continue;
        }
        // Look for a request that takes the guarded route with its host, and an unguarded route without it.
        let bypass = unguarded.candidates(&guarded.matcher).into_iter().find(|index| {
            let route = known[*index].1;
            let path = match route.upstream.shares_endpoint(&guarded.upstream) {
                true => guarded.matcher.path.common(&route.matcher.path),
                false => None,
            };
            let configured = guarded.matcher.methods.iter().chain(&route.matcher.methods);
            let mut methods = configured.map(String::as_str).chain(METHODS.iter().copied());
            path.is_some_and(|path| {
                methods.any(|method| {
                    guarded.guard_for(method).is_some()
                        && takes(position, host, method, &path)
                        && takes(*index, "", method, &path)
                })
            })
        });
        if let Some(bypass) = bypass {
            report.warn(
                &at.place,
                format!(
                    "does not protect {} from a request with another `Host`: such a request takes {}, which is not protected and has the same upstream. Remove `host` here, or set it there too",
                    checked.describe(),
                    known[bypass].0.describe()
                ),
            );
        }
    }
}

pub(super) fn warn_of_unused(references: &References, routes: &[Route], report: &Report) {
    let mut upstreams: BTreeSet<&str> =
        routes.iter().map(|route| route.upstream.name.as_str()).collect();
    upstreams.extend(references.auths.values().filter_map(|(_, auth)| upstream_of(auth.as_ref()?)));
    let guards = routes.iter().filter_map(|route| route.guard.as_ref());
    let principals: BTreeSet<&str> = guards.clone().flat_map(Guard::auths).collect();
    let plugins: BTreeSet<&str> = guards.flat_map(plugins_of).collect();
    warn_unless_used(&references.upstreams, &upstreams, report);
    warn_unless_used(&references.auths, &principals, report);
    warn_unless_used(&references.plugins, &plugins, report);
}

fn warn_unless_used<T>(defined: &Defined<T>, used: &BTreeSet<&str>, report: &Report) {
    for (name, (place, _)) in defined {
        if !used.contains(name.as_str()) {
            report.warn(place, "is not used by any route");
        }
    }
}

/// The plugins that a guard calls, for any purpose.
fn plugins_of(guard: &Guard) -> impl Iterator<Item = &str> {
    let old = guard.overlap.rules().iter().flat_map(|old| &old.plugins);
    let by_probe = guard.probe.as_ref().and_then(|probe| probe.asking.plugin());
    let besides = guard.settle.plugin.as_deref().into_iter().chain(by_probe);
    guard.plugins.iter().chain(old).map(String::as_str).chain(besides)
}

/// The upstream that an authenticator calls.
fn upstream_of(auth: &Authenticator) -> Option<&str> {
    match &auth.proof {
        AuthMethod::Jwt(jwt) => match &jwt.keys {
            JwtKeys::File(_) => None,
            JwtKeys::Upstream { upstream, .. } => Some(&upstream.name),
        },
        AuthMethod::Forward(forward) => Some(&forward.upstream.name),
        AuthMethod::ApiKey(_) | AuthMethod::ClientCertificate(_) => None,
    }
}
