//! The routes before a change: their epochs, and which requests they matched.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use oncegate_config::format::quoted;
use oncegate_policy::matching::{Matcher, PathPattern, RouteIndex, RouteMatch};
use oncegate_policy::routes::{
    FingerprintRule, Guard, KeyRule, PolicySet, Route, ScopeSource, record_lifetime,
};
use serde::{Deserialize, Serialize};

use super::definitions::Definitions;
use super::{Epoch, of_overlaps, of_route};
use crate::rules::generation::Generation;

/// A guarded route before the change.
pub(super) struct PreviousRoute {
    pub(super) operation: String,
    pub(super) epoch: Epoch,
    /// The oldest first.
    pub(super) overlaps: Vec<PreviousOverlap>,
    /// [`record_lifetime`]. Releases up to 0.3.0 do not store it.
    pub(super) record_lifetime: Option<Duration>,
    /// See [`refusal_period`].
    pub(super) refusal_period: Duration,
    pub(super) words: PolicyText,
    /// The definitions that `words` and the overlaps name. Only a stored policy has them.
    pub(super) definitions: Arc<Definitions>,
    /// Whether its authenticator is known never to have identified a caller.
    pub(super) has_dead_auth: bool,
    pub(super) endpoints: Vec<String>,
}

impl PreviousRoute {
    /// The overlaps that have not ended.
    pub(super) fn running(&self, now: SystemTime) -> impl Iterator<Item = &PreviousOverlap> {
        self.overlaps.iter().filter(move |old| now < old.until)
    }

    /// The overlaps that have ended, but whose fingerprint is still in records that the route finds. Each comes with
    /// the time when the last of those expires.
    pub(super) fn lingering(
        &self,
        today: &Guard,
        now: SystemTime,
    ) -> Vec<(&PreviousOverlap, SystemTime)> {
        let is_looked_up = |ended: &PreviousOverlap| {
            let mut in_use = self.running(now).map(|old| &old.epoch).chain([&self.epoch]);
            in_use.any(|epoch| ended.epoch.differing_parts(epoch).eq(["fingerprint"]))
        };
        let ended = self.overlaps.iter().filter(|old| old.until <= now && is_looked_up(old));
        let ended = ended.map(|old| (old, old.until + self.record_lifetime(today)));
        ended.filter(|(_, last)| now < *last).collect()
    }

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
    /// Releases up to 0.5.0 do not store them.
    pub(super) words: Option<PolicyText>,
}

/// The key settings of a route or an overlap, in policy syntax.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PolicyText {
    pub(super) plugins: Vec<String>,
    pub(super) scope: String,
    pub(super) fingerprint: String,
    /// Releases up to 0.5.0 neither write nor read this and the next fields.
    pub(super) only_forms: Option<bool>,
    pub(super) only_consecutive: Option<bool>,
    pub(super) path: Option<String>,
    /// In milliseconds.
    pub(super) retention: Option<u64>,
}

impl PolicyText {
    pub(super) fn of(
        rule: KeyRule<'_>,
        path: &PathPattern,
        retention: Duration,
        only_consecutive: bool,
    ) -> Self {
        Self {
            plugins: rule.plugins.to_vec(),
            scope: scope_toml(rule.scope),
            fingerprint: fingerprint_toml(rule.fingerprint),
            only_forms: Some(rule.only_forms),
            only_consecutive: Some(only_consecutive),
            path: Some(path.as_str().to_owned()),
            retention: u64::try_from(retention.as_millis()).ok(),
        }
    }
}

/// The overlaps of a route, also those that have ended.
pub(super) fn overlaps_of(generation: &Generation, route: &Route) -> Vec<PreviousOverlap> {
    let Some(guard) = &route.guard else { return Vec::new() };
    let overlaps = of_overlaps(generation, route).into_iter().map(|(old, epoch)| {
        let path = old.path.as_ref().unwrap_or(&route.matcher.path);
        let words = PolicyText::of(
            old.rule(),
            path,
            old.retention.unwrap_or(guard.retention),
            old.only_consecutive.unwrap_or(guard.only_consecutive),
        );
        PreviousOverlap { until: old.until, epoch, words: Some(words) }
    });
    overlaps.collect()
}

/// All routes before the change, guarded or not.
pub(super) struct PreviousRoutes {
    routes: Vec<(RouteMatch, Option<PreviousRoute>)>,
    matcher: Matcher,
    guarded: RouteIndex,
    operations: HashMap<String, Vec<usize>>,
}

impl PreviousRoutes {
    pub(super) fn of(before: &Generation) -> Self {
        let definitions = Arc::default();
        let former = |route: &Route| {
            let guard = route.guard.as_ref()?;
            let is_dead = |auth| before.new_auths.has_never_worked(auth);
            Some(PreviousRoute {
                operation: route.operation.to_string(),
                epoch: of_route(before, route)?,
                overlaps: overlaps_of(before, route),
                record_lifetime: Some(record_lifetime(guard)),
                refusal_period: refusal_period(guard),
                words: PolicyText::of(
                    route.key_rule()?,
                    &route.matcher.path,
                    guard.retention,
                    guard.only_consecutive,
                ),
                definitions: Arc::clone(&definitions),
                has_dead_auth: guard.scope.auth().is_some_and(is_dead),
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

    pub(super) fn guarded(&self) -> impl Iterator<Item = &PreviousRoute> {
        self.routes.iter().filter_map(|(_, former)| former.as_ref())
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
    let list = |name: &str, items: Vec<&str>| {
        let items: Vec<String> = items.into_iter().map(quoted).collect();
        (!items.is_empty()).then(|| format!("{name} = [{}]", items.join(", ")))
    };
    let fields = [
        Some(format!("mode = {:?}", rule.body.name())),
        list("ignore", rule.body.ignored().iter().map(|at| at.as_str()).collect()),
        list("headers", rule.headers.iter().map(String::as_str).collect()),
    ];
    format!("{{ {} }}", fields.into_iter().flatten().collect::<Vec<_>>().join(", "))
}
