//! The policies whose keys are carried over, and the key rules that a new route needs from them.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, SystemTime};

use oncegate_policy::routes::{Guard, PolicySet, Route};
use serde::{Deserialize, Serialize};

use super::components::Digests;
use crate::rules::epoch::Epoch;
use crate::rules::epoch::definitions::Definitions;
use crate::rules::epoch::policy_history::{Usage, in_force};
use crate::rules::epoch::previous::{PolicyText, PreviousRoute, PreviousRoutes};
use crate::rules::epoch::stored::{RouteHistory, StoredRules};
use crate::rules::generation::Generation;

/// How long the old policy may go on serving after the overlap is written.
const ROLLOUT_TIME: Duration = Duration::from_secs(24 * 60 * 60);
/// An overlap that is written already is kept, if it leaves this much time for the roll-out.
const ROLLOUT_TIME_MIN: Duration = Duration::from_secs(60 * 60);

/// The advice whenever the gateway or the store lacks something.
pub(super) const NAME_THE_FILE: &str = "Pass a copy of the earlier policy with --against PATH";

/// The key rules of a running gateway and of its store, without secrets. `GET /key-history` returns it.
#[derive(Default, Serialize, Deserialize)]
pub struct KeyHistory {
    serving: Option<StoredRules>,
    stored: Vec<(Usage, StoredRules)>,
}

impl KeyHistory {
    pub(crate) fn of_store(stored: Vec<(Usage, StoredRules)>) -> Self {
        Self { serving: None, stored }
    }

    /// Of the stored rule sets, it keeps those that other gateways serve, those with a route that may return, and
    /// those whose records live longer than today's.
    pub(crate) fn of_gateway(serving: &Generation, mut stored: Vec<(Usage, StoredRules)>) -> Self {
        let serving = StoredRules::of(serving);
        let own: HashMap<&str, u64> = serving.lifetimes().collect();
        let adds_something =
            |(name, lifetime): (&str, u64)| own.get(name).is_none_or(|own| lifetime > *own);
        let in_force = in_force(stored.iter().map(|(used, _)| (used, used.clone())).collect());
        stored.retain(|(used, rules)| {
            in_force.contains(used) || rules.lifetimes().any(adds_something)
        });
        Self { serving: Some(serving), stored }
    }
}

/// The input of [`carry_over`](super::carry_over).
pub struct EarlierPolicies(KeyHistory);

impl From<KeyHistory> for EarlierPolicies {
    fn from(history: KeyHistory) -> Self {
        Self(history)
    }
}

impl EarlierPolicies {
    /// A policy that is read from files, and is assumed to be serving.
    pub fn of_files(policy: PolicySet, digests: Digests) -> Self {
        let generation = Generation::outline(policy, digests.0);
        let mut serving = StoredRules::of(&generation);
        serving.definitions = Definitions::whole(&generation);
        Self(KeyHistory { serving: Some(serving), stored: Vec::new() })
    }

    pub(super) fn into_routes(self) -> EarlierRoutes {
        let routes = |rules: StoredRules| rules.previous(Epoch::without_settings);
        let KeyHistory { serving, stored } = self.0;
        let stored = stored.into_iter().map(|(used, rules)| (used, routes(rules)));
        EarlierRoutes { serving: serving.map(routes), stored: stored.collect() }
    }
}

pub(super) struct EarlierRoutes {
    serving: Option<PreviousRoutes>,
    stored: Vec<(Usage, PreviousRoutes)>,
}

/// An earlier key rule whose records a route must find.
pub(super) struct NeededRule<'a> {
    pub(super) epoch: &'a Epoch,
    pub(super) words: Option<&'a PolicyText>,
    pub(super) definitions: &'a Definitions,
    /// The end for a new overlap.
    pub(super) until: SystemTime,
    /// The earliest end that is enough.
    pub(super) until_min: SystemTime,
}

impl NeededRule<'_> {
    /// Whether its overlap begins with this change. A running one needs no time for a roll-out.
    pub(super) fn is_new(&self) -> bool {
        self.until_min < self.until
    }
}

impl EarlierRoutes {
    /// The rules that the route must look up beside its own `epoch`, the oldest first. `None` if it has no predecessor.
    pub(super) fn needed(
        &self,
        policy: &PolicySet,
        (route, guard): (&Route, &Guard),
        epoch: &Epoch,
        now: SystemTime,
    ) -> Option<Vec<NeededRule<'_>>> {
        let history = RouteHistory::of(&self.stored, policy, (route, guard), now);
        let serving = self.serving.iter().flat_map(|routes| routes.predecessors(policy, route));
        let mut formers: Vec<&PreviousRoute> = serving.collect();
        formers.extend(history.in_force(now).0);
        let mut all: Vec<NeededRule<'_>> = Vec::new();
        for former in &formers {
            let definitions = &*former.definitions;
            let lingering = former.lingering(guard, now);
            let is_in_use = |old: &&_| {
                let mut in_use = former.running(now).chain(lingering.iter().map(|(it, _)| *it));
                in_use.any(|it| std::ptr::eq(it, *old))
            };
            all.extend(former.overlaps.iter().filter(is_in_use).map(|old| NeededRule {
                epoch: &old.epoch,
                words: old.words.as_ref(),
                definitions,
                until: old.until,
                until_min: old.until,
            }));
            let lifetime =
                former.record_lifetime(guard).max(guard.client_retries_for.unwrap_or_default());
            let last = (now + lifetime).max(history.records_until(&former.epoch).unwrap_or(now));
            // Requests that are running at the change get their final records later.
            let last = last + route.upstream_timeout + guard.lease;
            all.push(NeededRule {
                epoch: &former.epoch,
                words: Some(&former.words),
                definitions,
                until: last + ROLLOUT_TIME,
                until_min: last + ROLLOUT_TIME_MIN,
            });
        }
        all.retain(|rule| !epoch.extends(rule.epoch));
        (!formers.is_empty()).then(|| distinct(all))
    }

    /// The guarded operations of the serving policy that no route of `policy` continues.
    pub(super) fn without_successor(&self, policy: &PolicySet) -> Vec<String> {
        let Some(serving) = &self.serving else { return Vec::new() };
        let guarded = policy.routes.iter().filter(|route| route.guard.is_some());
        let continued = guarded.flat_map(|route| serving.predecessors(policy, route));
        let continued: HashSet<&String> = continued.map(|former| &former.operation).collect();
        let all = serving.guarded().map(|former| &former.operation);
        all.filter(|operation| !continued.contains(operation)).cloned().collect()
    }
}

/// A rule that comes again keeps its first position, and gets the latest end.
fn distinct(rules: Vec<NeededRule<'_>>) -> Vec<NeededRule<'_>> {
    let mut all: Vec<NeededRule<'_>> = Vec::new();
    for rule in rules {
        let Some(same) = all.iter_mut().find(|it| it.epoch.is_compatible_with(rule.epoch)) else {
            all.push(rule);
            continue;
        };
        let (until, until_min) = (same.until.max(rule.until), same.until_min.max(rule.until_min));
        if same.words.is_none() {
            *same = rule;
        }
        (same.until, same.until_min) = (until, until_min);
    }
    all
}
