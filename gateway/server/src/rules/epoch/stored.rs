//! The epochs of all routes as the store keeps them, and the review at a start, which refuses what a
//! reload would refuse.
//!
//! Gateways with other policies may be serving, and a return to earlier policies must be possible. So a
//! start is compared with the policies that serve or served last, and policies that have served before
//! only cause a warning. Gateways of other services, recognised by their upstreams, are ignored.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use oncegate_core::hex;
use oncegate_policy::definitions::Component;
use oncegate_policy::matching::{PathPattern, RouteMatch};
use oncegate_policy::routes::{
    Coverage, Guard, Mode, Overlap, PolicySet, Route, RouteOutline, longest_record_lifetime,
    record_lifetime,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::definitions::Definitions;
use super::policy_history::{SecretMarks, Usage, in_force};
use super::previous::{
    PolicyText, PreviousOverlap, PreviousRoute, PreviousRoutes, endpoints, overlaps_of,
    refusal_period,
};
use super::removed::{self, RemovedGuards};
use super::review::{Review, RouteChange, Trigger, problem, shortfall};
use super::versions::BUILTIN_VERSION;
use super::{Epoch, TenantSetting, ended_overlaps, format_time, guarded, of_overlaps, of_route};
use crate::base::clock::{from_seconds, since_1970};
use crate::base::fingerprint::FINGERPRINT_PLAIN;
use crate::rules::generation::Generation;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredRules {
    /// The versions of the built-in plugins and of the fingerprint format.
    versions: (u32, u8),
    /// `NAME MARK, …`.
    plugin_secrets: String,
    secrets: SecretMarks,
    routes: Vec<StoredRoute>,
    /// Releases up to 0.5.0 neither write nor read them.
    #[serde(default)]
    pub(super) definitions: Definitions,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredRoute {
    host: Option<String>,
    methods: Vec<String>,
    path: String,
    guard: Option<StoredGuard>,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredGuard {
    operation: String,
    epoch: Epoch,
    /// The end of the latest overlap in seconds since 1970, and its epoch.
    overlap: Option<(u64, Epoch)>,
    /// All overlaps in that form, the oldest first, and their settings. Releases up to 0.5.0 neither write nor read
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    overlaps: Vec<(u64, Epoch, PolicyText)>,
    /// In seconds. Only releases up to 0.3.0 read it.
    retention_max: u64,
    /// [`refusal_period`], in seconds.
    known_for: u64,
    /// [`record_lifetime`], in seconds. Releases up to 0.3.0 neither write nor read it.
    record_lifetime: Option<u64>,
    words: PolicyText,
    endpoints: Vec<String>,
    /// Releases up to 0.4.0 neither write nor read this and the next member.
    is_shadow: Option<bool>,
    #[serde(default)]
    has_variants: bool,
}

/// The scope under which a rule set has stored the records of one operation.
#[derive(Clone, Debug)]
pub(crate) struct ScopeUse {
    pub(crate) operation: String,
    pub(crate) setting: TenantSetting,
    /// In seconds since 1970: the end of the overlap that has this scope, if it is not the route's own.
    pub(crate) until: Option<u64>,
    /// In seconds.
    pub(crate) record_lifetime: u64,
}

impl StoredGuard {
    fn overlaps(&self) -> Vec<PreviousOverlap> {
        let all = self.overlaps.iter().map(|(until, epoch, words)| (until, epoch, Some(words)));
        let only = self.overlap.iter().filter(|_| self.overlaps.is_empty());
        let overlap =
            |(until, epoch, words): (&u64, &Epoch, Option<&PolicyText>)| PreviousOverlap {
                until: from_seconds(*until),
                epoch: epoch.clone(),
                words: words.cloned(),
            };
        all.chain(only.map(|(until, epoch)| (until, epoch, None))).map(overlap).collect()
    }
}

impl StoredRoute {
    fn matcher(&self) -> Option<RouteMatch> {
        let path = PathPattern::parse(&self.path).ok()?;
        Some(RouteMatch { host: self.host.clone(), methods: self.methods.clone(), path })
    }
}

impl StoredRules {
    pub(crate) fn of(generation: &Generation) -> Self {
        let routes = generation.policy.routes.iter().map(|route| {
            let guard = route.guard.as_ref().and_then(|guard| {
                let overlaps = overlaps_of(generation, route).into_iter().filter_map(|old| {
                    Some((since_1970(old.until).as_secs(), old.epoch.lasting(), old.words?))
                });
                let overlaps: Vec<_> = overlaps.collect();
                Some(StoredGuard {
                    operation: route.operation.to_string(),
                    epoch: of_route(generation, route)?.lasting(),
                    overlap: overlaps.last().map(|(until, epoch, _)| (*until, epoch.clone())),
                    overlaps,
                    retention_max: guard.retention_max.as_secs(),
                    known_for: refusal_period(guard).as_secs(),
                    record_lifetime: Some(record_lifetime(guard).as_secs()),
                    words: PolicyText::of(
                        route.key_rule()?,
                        &route.matcher.path,
                        guard.retention,
                        guard.only_consecutive,
                    ),
                    endpoints: endpoints(route),
                    is_shadow: Some(guard.mode == Mode::Shadow),
                    has_variants: guard.matches_variants,
                })
            });
            let matcher = &route.matcher;
            StoredRoute {
                host: matcher.host.clone(),
                methods: matcher.methods.clone(),
                path: matcher.path.as_str().to_owned(),
                guard,
            }
        });
        Self {
            versions: (BUILTIN_VERSION, FINGERPRINT_PLAIN),
            plugin_secrets: generation.plugin_secret_marks().to_owned(),
            secrets: secrets_of(generation),
            routes: routes.collect(),
            definitions: Definitions::of(generation),
        }
    }

    /// A short digest as the name, and the JSON text.
    pub(crate) fn text(&self) -> (String, Vec<u8>) {
        // Serialising strings, numbers and lists cannot fail.
        let text = serde_json::to_vec(self).unwrap_or_default();
        (hex(&Sha256::digest(&text)[..8]), text)
    }

    /// How long a record of any route can live, as far as that was stored.
    pub(crate) fn known_for(&self) -> Duration {
        self.record_lifetime(Duration::ZERO)
    }

    /// The same, with a guess for routes whose lifetime was not stored.
    fn record_lifetime(&self, guess: Duration) -> Duration {
        let lifetime = |guard: &StoredGuard| match guard.record_lifetime {
            Some(seconds) => Duration::from_secs(seconds),
            None => Duration::from_secs(guard.known_for).max(guess),
        };
        self.guards().map(lifetime).max().unwrap_or_default()
    }

    /// The scopes of all routes and their overlaps.
    pub(crate) fn scopes(&self) -> Vec<ScopeUse> {
        let mut all = Vec::new();
        for guard in self.guards() {
            let overlaps = guard.overlaps();
            let overlaps =
                overlaps.iter().map(|old| (Some(since_1970(old.until).as_secs()), &old.epoch));
            for (until, epoch) in [(None, &guard.epoch)].into_iter().chain(overlaps) {
                all.push(ScopeUse {
                    operation: epoch.describe("operation").to_owned(),
                    setting: epoch.tenant_setting(),
                    until,
                    record_lifetime: guard.record_lifetime.unwrap_or(guard.known_for),
                });
            }
        }
        all
    }

    /// Each guarded operation, and for how many seconds its records can live.
    pub(super) fn lifetimes(&self) -> impl Iterator<Item = (&str, u64)> {
        self.guards().map(|it| (it.operation.as_str(), it.record_lifetime.unwrap_or(it.known_for)))
    }

    fn guards(&self) -> impl Iterator<Item = &StoredGuard> {
        self.routes.iter().filter_map(|route| route.guard.as_ref())
    }

    /// `shadowed` are the operations that are in shadow mode today: the best guess where no mode was stored.
    fn coverage(&self, shadowed: &HashSet<&str>) -> Coverage {
        let mode = |guard: &StoredGuard| match guard
            .is_shadow
            .unwrap_or_else(|| shadowed.contains(guard.operation.as_str()))
        {
            true => Mode::Shadow,
            false => Mode::Enforce,
        };
        let routes = self.routes.iter().filter_map(|route| {
            let guard = route.guard.as_ref();
            Some(RouteOutline {
                operation: guard.map(|guard| guard.operation.clone()).unwrap_or_default(),
                matcher: route.matcher()?,
                has_variants: guard.is_some_and(|guard| guard.has_variants),
                mode: guard.map(mode),
            })
        });
        Coverage::new(routes.collect())
    }

    fn before(self, after: &Generation) -> PreviousRoutes {
        let now = secrets_of(after);
        // Compatible secrets lose no keys, so they count as equal.
        let known = now.is_compatible_with(&self.secrets);
        self.previous(|epoch| if known { epoch.with_secret(&now.current) } else { epoch })
    }

    /// `adjust` is applied to every epoch.
    pub(super) fn previous(self, adjust: impl Fn(Epoch) -> Epoch) -> PreviousRoutes {
        let definitions = Arc::new(self.definitions);
        let former = |guard: StoredGuard, path: String| {
            let adjusted =
                |old: PreviousOverlap| PreviousOverlap { epoch: adjust(old.epoch), ..old };
            PreviousRoute {
                overlaps: guard.overlaps().into_iter().map(adjusted).collect(),
                operation: guard.operation,
                epoch: adjust(guard.epoch),
                record_lifetime: guard.record_lifetime.map(Duration::from_secs),
                refusal_period: Duration::from_secs(guard.known_for),
                words: PolicyText { path: Some(path), ..guard.words },
                definitions: Arc::clone(&definitions),
                has_dead_auth: false,
                endpoints: guard.endpoints,
            }
        };
        let routes = self.routes.into_iter().filter_map(|route| {
            Some((route.matcher()?, route.guard.map(|guard| former(guard, route.path))))
        });
        PreviousRoutes::new(routes.collect())
    }

    /// Changes that come with an upgrade, or may be harmless. They never prevent a start.
    fn warnings(&self, after: &Generation) -> Vec<String> {
        let mut notes = Vec::new();
        if self.versions != (BUILTIN_VERSION, FINGERPRINT_PLAIN) {
            notes.push(
                "this version of the gateway makes some keys or fingerprints differently from the \
                 previous version: retries of earlier requests may run again, or get 422"
                    .to_owned(),
            );
        }
        let marks: Vec<&str> = after.plugin_secret_marks().split(", ").collect();
        let gone = self.plugin_secrets.split(", ").filter(|mark| !marks.contains(mark));
        let gone: Vec<&str> = gone.filter_map(|mark| Some(mark.split_once(' ')?.0)).collect();
        let mut plugins = after.policy.plugins.values();
        let from_file = plugins
            .any(|plugin| matches!(plugin.component, Component::File(_) | Component::Download(_)));
        if !gone.is_empty() && from_file {
            notes.push(format!(
                "secrets that plugins may use have changed ({}): a plugin that makes keys with one \
                 of them now makes different keys, and retries of earlier requests run again",
                gone.join(", ")
            ));
        }
        notes
    }
}

pub(crate) fn secrets_of(generation: &Generation) -> SecretMarks {
    SecretMarks { current: generation.own_secret_mark(), former: generation.former_secret_mark() }
}

/// Compares the policies of a start with the store's history.
pub(crate) fn review(
    remembered: Vec<(Usage, StoredRules)>,
    after: &Generation,
    now: SystemTime,
) -> (Review, RemovedGuards) {
    let mut review = Review { problems: Vec::new(), notes: ended_overlaps(after, now) };
    let guards = removed::review_start(&own_coverages(&remembered, after), &after.coverage, now);
    review.notes.extend(guards.notes);
    review.notes.extend(dropped_secret(&remembered, after, now));
    let latest = in_force(remembered.iter().map(|(used, rules)| (used, rules)).collect());
    review.notes.extend(latest.into_iter().flat_map(|rules| rules.warnings(after)));
    let past = past(remembered, after);
    guarded(after).for_each(|route| check(&past, after, route, now, &mut review));
    (review.deduplicated(), guards.removed)
}

/// What the earlier policies of this service have guarded. They are those with one of its upstreams. If
/// there are none, the upstream may have moved, and those with one of its operations count.
fn own_coverages<'a>(
    remembered: &'a [(Usage, StoredRules)],
    after: &Generation,
) -> Vec<(&'a Usage, Coverage)> {
    let upstreams = after.policy.upstreams.values();
    let own: HashSet<String> =
        upstreams.flat_map(|upstream| upstream.endpoints.iter().map(ToString::to_string)).collect();
    let (mut operations, mut shadowed) = (HashSet::new(), HashSet::new());
    for route in &after.policy.routes {
        operations.insert(route.operation.as_str());
        if route.guard.as_ref().is_some_and(|guard| guard.mode == Mode::Shadow) {
            shadowed.insert(route.operation.as_str());
        }
    }
    let has_own_upstream =
        |guard: &StoredGuard| guard.endpoints.iter().any(|one| own.contains(one));
    let has_past = remembered.iter().any(|(_, rules)| rules.guards().any(has_own_upstream));
    let is_own = |guard: &StoredGuard| match has_past {
        true => has_own_upstream(guard),
        false => operations.contains(guard.operation.as_str()),
    };
    let own = remembered.iter().filter(|(_, rules)| rules.guards().any(is_own));
    own.map(|(usage, rules)| (usage, rules.coverage(&shadowed))).collect()
}

/// The guarded operations of other services on this store.
///
/// A policy is of this service if it has an upstream endpoint or a guarded operation in common with today's policy,
/// or with another one of this service. In doubt it is of this service, unlike in [`own_coverages`]: a wrong answer
/// would hide the records of a removed route.
pub(crate) fn operations_of_other_services(
    remembered: &[(Usage, StoredRules)],
    today: &PolicySet,
) -> HashSet<String> {
    let mut upstreams: HashSet<String> = today.routes.iter().flat_map(|it| endpoints(it)).collect();
    let guarded = today.routes.iter().filter(|route| route.guard.is_some());
    let mut operations: HashSet<&str> = guarded.map(|route| route.operation.as_str()).collect();
    let mut others: Vec<&StoredRules> = remembered.iter().map(|(_, rules)| rules).collect();
    loop {
        let is_own = |guard: &StoredGuard| {
            operations.contains(guard.operation.as_str())
                || guard.endpoints.iter().any(|one| upstreams.contains(one))
        };
        let Some(own) = others.iter().position(|rules| rules.guards().any(is_own)) else { break };
        for guard in others.swap_remove(own).guards() {
            operations.insert(&guard.operation);
            upstreams.extend(guard.endpoints.iter().cloned());
        }
    }
    others.into_iter().flat_map(StoredRules::guards).map(|guard| guard.operation.clone()).collect()
}

/// [`review`] at a reload, for these routes alone.
pub(crate) fn review_returning_routes(
    remembered: Vec<(Usage, StoredRules)>,
    routes: Vec<(&Route, &Guard, Epoch)>,
    after: &Generation,
    now: SystemTime,
) -> Review {
    let mut review = Review::default();
    let past = past(remembered, after);
    routes.into_iter().for_each(|route| check(&past, after, route, now, &mut review));
    review.deduplicated()
}

pub(crate) fn newly_guarded<'a>(
    before: &Generation,
    after: &'a Generation,
) -> Vec<(&'a Route, &'a Guard, Epoch)> {
    let before = PreviousRoutes::of(before);
    guarded(after)
        .filter(|(route, ..)| before.predecessors(&after.policy, route).is_empty())
        .collect()
}

fn past(remembered: Vec<(Usage, StoredRules)>, after: &Generation) -> Vec<(Usage, PreviousRoutes)> {
    remembered.into_iter().map(|(used, rules)| (used, rules.before(after))).collect()
}

/// What the history has about one route.
pub(super) struct RouteHistory<'a> {
    /// Whether it has served with one of its present upstream endpoints.
    has_past: bool,
    all: Vec<(&'a Usage, &'a PreviousRoute)>,
    /// Those whose records may still exist, each with the time when the last one expires.
    living: Vec<(&'a Usage, &'a PreviousRoute, SystemTime)>,
}

impl<'a> RouteHistory<'a> {
    pub(super) fn of(
        past: &'a [(Usage, PreviousRoutes)],
        policy: &PolicySet,
        (route, guard): (&Route, &Guard),
        now: SystemTime,
    ) -> Self {
        let mut all: Vec<(&Usage, &PreviousRoute)> = Vec::new();
        for (used, before) in past {
            all.extend(before.predecessors(policy, route).into_iter().map(|one| (used, one)));
        }
        // Gateways of other services may share the store. Their routes count only if they have the same
        // operation, and this route has no history with its own upstream.
        let own = endpoints(route);
        let same_service =
            |former: &PreviousRoute| former.endpoints.iter().any(|one| own.contains(one));
        let has_past = all.iter().any(|(_, former)| same_service(former));
        all.retain(|(_, former)| match has_past {
            true => same_service(former),
            false => former.operation == route.operation.as_str(),
        });
        let living = all.iter().map(|&(used, former)| {
            (used, former, from_seconds(used.used) + former.record_lifetime(guard))
        });
        let living = living.filter(|(.., last_expiry)| *last_expiry > now).collect();
        Self { has_past, all, living }
    }

    /// When the last record of a rule expires. Earlier policies with the same rule count too: they may have kept
    /// their records for longer.
    pub(super) fn records_until(&self, rule: &Epoch) -> Option<SystemTime> {
        let alike =
            self.living.iter().filter(|(_, former, _)| rule.is_compatible_with(&former.epoch));
        alike.map(|(.., last_expiry)| *last_expiry).max()
    }

    /// The predecessors that serve or have served last, and whether they did so recently enough to refuse a start.
    pub(super) fn in_force(&self, now: SystemTime) -> (Vec<&'a PreviousRoute>, bool) {
        let living = || self.living.iter().map(|&(used, former, _)| (used, former));
        let recent =
            living().filter(|(used, it)| from_seconds(used.used) + it.refusal_period > now);
        let recent: Vec<_> = recent.collect();
        let may_refuse = !recent.is_empty();
        (in_force(if may_refuse { recent } else { living().collect() }), may_refuse)
    }
}

/// Compares one route with its predecessors.
fn check(
    past: &[(Usage, PreviousRoutes)],
    after: &Generation,
    (route, guard, epoch): (&Route, &Guard, Epoch),
    now: SystemTime,
    review: &mut Review,
) {
    let epoch = &epoch.lasting();
    let history = RouteHistory::of(past, &after.policy, (route, guard), now);
    let overlaps = of_overlaps(after, route).into_iter().map(|(old, it)| (old, it.lasting()));
    let overlaps: Vec<_> = overlaps.collect();
    let has_served = history.all.iter().any(|(_, former)| {
        let mut pairs = former.overlaps.iter().zip(&overlaps);
        former.operation == route.operation.as_str()
            && epoch.is_compatible_with(&former.epoch)
            && former.overlaps.len() == overlaps.len()
            && pairs.all(|(was, (_, is))| is.is_compatible_with(&was.epoch))
    });
    for (old, epoch) in overlaps.iter().filter(|_| has_served) {
        let too_early = history.records_until(epoch).and_then(|last| shortfall(route, old, last));
        review.notes.extend(too_early.map(|what| {
            format!("route `{}`: `overlap.until` is too early: {what}", route.operation)
        }));
    }
    let ((formers, may_refuse), has_past) = (history.in_force(now), history.has_past);
    for former in formers {
        let (records_until, trigger) =
            (history.records_until(&former.epoch).unwrap_or(now), Trigger::Start);
        let change = RouteChange {
            former,
            records_until,
            before: None,
            after,
            route,
            guard,
            epoch,
            trigger,
            now,
        };
        match (change.check(), &guard.overlap) {
            (Err(rule), Overlap::Unsaid) if has_served => review.notes.push(format!(
                "route `{}` either has its settings from before a change, or runs alongside \
                 gateways with other policies: {rule}",
                route.operation
            )),
            // It was reviewed when it first served.
            (_, _) if has_served => {}
            (Ok(notes), _) => review.notes.extend(notes),
            (Err(rule), _) if !has_past => review.notes.push(format!(
                "route `{}`: another gateway on this store uses the same operation name for a \
                 different upstream. If this gateway replaces that one: {rule}",
                route.operation
            )),
            (Err(rule), _) if !may_refuse => review.notes.push(format!(
                "route `{}`: unknown or resolved outcomes of an earlier policy can live until {}: {rule}",
                route.operation,
                format_time(records_until)
            )),
            (Err(rule), _) => review.problems.push(problem(route, rule)),
        }
    }
}

/// Warns if a former secret was removed while records made with it may still exist.
fn dropped_secret(
    remembered: &[(Usage, StoredRules)],
    after: &Generation,
    now: SystemTime,
) -> Option<String> {
    let own = secrets_of(after);
    let others = remembered.iter().filter(|(_, rules)| !own.is_compatible_with(&rules.secrets));
    let today = longest_record_lifetime(&after.policy);
    let ends = others.map(|(used, rules)| from_seconds(used.used) + rules.record_lifetime(today));
    let last = ends.max().filter(|end| *end > now)?;
    Some(format!(
        "until {} there may be records that were made with another `secrets.fingerprint`: unless \
         you set `secrets.fingerprint_former` to that secret, retries of those requests get 422, \
         or run again if their keys are derived",
        format_time(last)
    ))
}
