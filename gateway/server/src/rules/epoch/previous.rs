//! The routes before a change: their epochs, and which requests they matched.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, SystemTime};

use oncegate_policy::matching::{Matcher, RouteIndex, RouteMatch};
use oncegate_policy::routes::{
    FingerprintRule, Guard, PolicySet, Route, ScopeSource, record_lifetime,
};
use serde::{Deserialize, Serialize};

use super::{Epoch, of_overlap, of_route};
use crate::rules::generation::Generation;

/// A guarded route before the change.
pub(super) struct PreviousRoute {
    pub(super) operation: String,
    pub(super) epoch: Epoch,
    pub(super) overlap: Option<PreviousOverlap>,
    /// [`record_lifetime`]. Releases up to 0.3.0 do not store it.
    pub(super) record_lifetime: Option<Duration>,
    /// See [`refusal_period`].
    pub(super) refusal_period: Duration,
    pub(super) words: PolicyText,
    /// Whether its authenticator has changed.
    pub(super) other_auth: bool,
    pub(super) endpoints: Vec<String>,
}

impl PreviousRoute {
    /// How long its records can live. If that was not stored, the times of `today` are the best guess.
    pub(super) fn record_lifetime(&self, today: &Guard) -> Duration {
        self.record_lifetime.unwrap_or_else(|| record_lifetime(today).max(self.refusal_period))
    }
}

/// How long after a route's last use a start that would lose its keys is refused. For the rest of
/// [`record_lifetime`] it gets a warning, because releases up to 0.3.0 allow such a start.
pub(super) fn refusal_period(guard: &Guard) -> Duration {
    guard.retention_max + guard.refuse_for
}

pub(super) fn endpoints(route: &Route) -> Vec<String> {
    route.upstream.endpoints.iter().map(ToString::to_string).collect()
}

pub(super) struct PreviousOverlap {
    pub(super) until: SystemTime,
    pub(super) epoch: Epoch,
}

/// The key settings of a route, in policy syntax.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PolicyText {
    pub(super) plugins: Vec<String>,
    pub(super) scope: String,
    pub(super) fingerprint: String,
}

impl PolicyText {
    pub(super) fn of(guard: &Guard) -> Self {
        Self {
            plugins: guard.plugins.clone(),
            scope: scope_toml(&guard.scope),
            fingerprint: fingerprint_toml(&guard.fingerprint),
        }
    }
}

/// All routes before the change, guarded or not.
pub(super) struct PreviousRoutes {
    routes: Vec<(RouteMatch, Option<PreviousRoute>)>,
    matcher: Matcher,
    guarded: RouteIndex,
    operations: HashMap<String, Vec<usize>>,
}

impl PreviousRoutes {
    pub(super) fn of(before: &Generation, after: &Generation) -> Self {
        let former = |route: &Route| {
            let guard = route.guard.as_ref()?;
            let auth =
                |generation: &Generation| generation.policy.auths.get(guard.scope.auth()?).cloned();
            let overlap =
                of_overlap(before, route).map(|(until, epoch)| PreviousOverlap { until, epoch });
            Some(PreviousRoute {
                operation: route.operation.to_string(),
                epoch: of_route(before, route)?,
                overlap,
                record_lifetime: Some(record_lifetime(guard)),
                refusal_period: refusal_period(guard),
                words: PolicyText::of(guard),
                other_auth: auth(before) != auth(after),
                endpoints: endpoints(route),
            })
        };
        let routes = before.policy.routes.iter();
        Self::new(routes.map(|route| (route.matcher.clone(), former(route))).collect())
    }

    pub(super) fn new(routes: Vec<(RouteMatch, Option<PreviousRoute>)>) -> Self {
        let matcher = Matcher::new(routes.iter().map(|(matcher, _)| matcher));
        let (mut guarded, mut operations) =
            (RouteIndex::default(), HashMap::<_, Vec<usize>>::new());
        for (index, (matcher, former)) in routes.iter().enumerate() {
            if let Some(former) = former {
                guarded.insert(matcher, index);
                operations.entry(former.operation.clone()).or_default().push(index);
            }
        }
        Self { routes, matcher, guarded, operations }
    }

    /// The previous guarded routes that have this route's operation, or matched one of its requests.
    pub(super) fn predecessors(&self, after: &PolicySet, route: &Route) -> Vec<&PreviousRoute> {
        let same = self.operations.get(route.operation.as_str());
        let mut found: BTreeSet<usize> = same.into_iter().flatten().copied().collect();
        let like = self.guarded.candidates(&route.matcher).into_iter();
        found.extend(like.filter(|former| self.took(*former, after, route)));
        let routes = found.into_iter().filter_map(|index| self.routes.get(index));
        routes.filter_map(|(_, former)| former.as_ref()).collect()
    }

    /// Whether a request matched `former` and now matches `route`. Tries one sample for each method,
    /// with a path that fits both patterns.
    fn took(&self, former: usize, after: &PolicySet, route: &Route) -> bool {
        const ANY: &[&str] = &["POST", "PUT", "PATCH", "DELETE"];
        let Some((matcher, _)) = self.routes.get(former) else { return false };
        let Some(path) = matcher.path.common(&route.matcher.path) else { return false };
        let host = route.matcher.host.as_ref().or(matcher.host.as_ref());
        let host = host.map_or("", String::as_str);
        let listed = matcher.methods.iter().chain(&route.matcher.methods);
        listed.map(String::as_str).chain(ANY.iter().copied()).any(|method| {
            route.guard_for(method).is_some()
                && self.matcher.find(host, method, &path) == Some(former)
                && after
                    .route(host, method, &path)
                    .is_some_and(|found| std::ptr::eq(&**found.route, route))
        })
    }
}

fn scope_toml(scope: &ScopeSource) -> String {
    match scope {
        ScopeSource::Shared => "\"shared\"".to_owned(),
        ScopeSource::Principal { auth, .. } => format!("{{ auth = \"{auth}\" }}"),
        ScopeSource::Header(_) | ScopeSource::Cookie { .. } => {
            let header = scope.header().map(|name| format!("header = \"{name}\""));
            let cookie = scope.cookie().map(|name| format!("cookie = \"{name}\""));
            format!("{{ {} }}", header.into_iter().chain(cookie).collect::<Vec<_>>().join(", "))
        }
    }
}

fn fingerprint_toml(rule: &FingerprintRule) -> String {
    let pointers: Vec<&str> = rule.body.ignored().iter().map(|at| at.as_str()).collect();
    let mode = match pointers.is_empty() {
        true => format!("mode = {:?}", rule.body.name()),
        false => format!("mode = {:?}, ignore = {pointers:?}", rule.body.name()),
    };
    match rule.headers.is_empty() {
        true => format!("{{ {mode} }}"),
        false => format!("{{ {mode}, headers = {:?} }}", rule.headers),
    }
}
