//! Judges a change of policy. This is a pure function of the past, the new policy and the time.
//!
//! It has one rule: **each request must still be looked up by every key rule under which it may have a record.** The
//! rule is applied request by request, so it does not matter whether routes were renamed, moved, split or merged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use oncegate_policy::matching::{Sample, Samples};
use oncegate_policy::routes::{Guard, Overlap, PolicySet, Route};

use super::advice;
use super::excess::{self, Excess};
use super::past::{Past, PastRoute, RequestPast};
use super::served::{ServedRoute, ServedRule};
use crate::rules::generation::Generation;

/// How long the old policy may go on serving after an overlap is written.
const ROLLOUT_TIME: Duration = Duration::from_secs(24 * 60 * 60);
/// An overlap that is written already is kept, if it leaves this much time for the roll-out.
const ROLLOUT_TIME_MIN: Duration = Duration::from_secs(60 * 60);

/// The verdict on one guarded route of the new policy.
pub(super) struct RouteVerdict<'a> {
    pub(super) route: &'a Route,
    pub(super) guard: &'a Guard,
    pub(super) rules: ServedRoute,
    /// Its requests.
    pub(super) samples: Samples,
    /// The routes that have had these requests, by their operation.
    pub(super) predecessors: BTreeMap<&'a str, &'a ServedRoute>,
    /// The rules of one predecessor are in their order, the oldest first.
    pub(super) needs: Vec<Need<'a>>,
    /// By the position of the overlap.
    pub(super) too_wide: BTreeMap<usize, Excess>,
    /// When the last record that only its rule has made expires, by the position of the overlap.
    pub(super) last_records: BTreeMap<usize, SystemTime>,
}

/// An old rule whose records the route's own rule does not find.
pub(super) struct Need<'a> {
    pub(super) from: PastRoute<'a>,
    pub(super) rule: ServedRule,
    pub(super) role: Role,
    /// The positions of the samples that need it.
    pub(super) requests: BTreeSet<usize>,
    pub(super) outcome: NeedOutcome,
}

/// What an old rule was before the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Own {
        last_record: SystemTime,
    },
    Overlap {
        until: SystemTime,
    },
    /// An overlap that has ended. Its fingerprint is still in records that another rule finds.
    Fingerprint {
        until: SystemTime,
        last_record: SystemTime,
    },
}

/// When a [`Need`] ends if the change is postponed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NeedEnd {
    At(SystemTime),
    /// A route's own rule goes on making records.
    Never,
}

/// What the new policy does about a [`Need`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NeedOutcome {
    /// The overlap at this position has the rule.
    Found(usize),
    /// The change is refused.
    Lost(LossCause),
    /// The change is accepted although the rule is lost.
    Excused(LossCause, Excuse),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LossCause {
    NoOverlap,
    /// The overlap ends at this time, before clients stop retrying.
    EndsEarly(SystemTime),
    /// The namespace or a secret differs, and no overlap covers that.
    Settings,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Excuse {
    /// The route returns to an earlier rule, which has stored the same requests all the time.
    Return,
    /// Retries get 422, and do not run.
    OnlyFingerprint,
    /// The rule's authenticator has never identified a caller.
    DeadAuthenticator,
    NoRecords,
    /// The route has `overlap = "none"`.
    Forgotten,
    /// The new rules are serving already. Or the whole policy has served, and starts again: that may be an old gateway
    /// during a roll-out, which must not be refused.
    HasServed,
    /// The rule may be that of another service.
    OtherService,
    /// Its records are past their retention, except for unknown and resolved outcomes.
    Expired,
}

/// One verdict for each guarded route of `after`.
pub(super) fn judge<'a>(
    past: &'a Past,
    after: &'a Generation,
    now: SystemTime,
) -> Vec<RouteVerdict<'a>> {
    // The policies that have treated every request so far as `after` does.
    let mut alike: BTreeSet<usize> =
        (0..past.policies.len()).filter(|at| !past.policies[*at].is_doubtful).collect();
    let mut verdicts: Vec<_> = (0..after.policy.routes.len())
        .filter_map(|position| judge_route(past, after, position, now, &mut alike))
        .collect();
    if past.serving().is_none() && !alike.is_empty() {
        for need in verdicts.iter_mut().flat_map(|verdict| &mut verdict.needs) {
            if let NeedOutcome::Lost(cause) = need.outcome {
                need.outcome = NeedOutcome::Excused(cause, Excuse::HasServed);
            }
        }
    }
    verdicts
}

/// `None` if the route is not guarded. Removes from `alike` the policies that treat one of its requests differently.
fn judge_route<'a>(
    past: &'a Past,
    after: &'a Generation,
    position: usize,
    now: SystemTime,
    alike: &mut BTreeSet<usize>,
) -> Option<RouteVerdict<'a>> {
    let route = &after.policy.routes[position];
    let (guard, rules) = (route.guard.as_ref()?, ServedRoute::of(after, route, past.adjust)?);
    let pattern = after.coverage.routes()[position].pattern();
    let mut others = past.patterns_near(&pattern);
    others.extend(rules.overlaps.iter().flat_map(|(_, rule)| rule.requests.patterns()));
    let samples = Samples::of(&pattern, &others, |it| {
        after.coverage.route_for(&it.host, &it.method, &it.path) == Some(position)
    });
    let (mut needs, mut predecessors) = (BTreeMap::new(), BTreeMap::new());
    let (mut too_wide, mut last_records) = (BTreeMap::new(), BTreeMap::new());
    for (number, request) in samples.list().iter().enumerate() {
        let before = past.of_request(request);
        let latest = before.latest(route.operation.as_str());
        let case = Case { past, guard, rules: &rules, request, before, latest, now };
        alike.retain(|at| {
            case.before.routes.iter().any(|it| it.position == *at && case.is_like(it))
        });
        for from in &case.latest {
            let operation = from.route.own.operation();
            predecessors.entry(operation).or_insert(from.route);
            for (order, need) in case.needs(*from) {
                let key = (from.position, operation, order, need.role, need.outcome);
                needs.entry(key).or_insert(need).requests.insert(number);
            }
        }
        for (at, until, rule) in rules.overlaps_for(request) {
            let last = last_records.get(&at).copied().max(case.last_record(rule));
            last_records.extend(last.map(|last| (at, last)));
            if until <= now || request.is_variant || too_wide.contains_key(&at) {
                continue;
            }
            let excess = case.excess(&after.policy, &samples, at, rule);
            too_wide.extend(excess.map(|excess| (at, excess)));
        }
    }
    let needs = needs.into_values().collect();
    Some(RouteVerdict { route, guard, rules, samples, predecessors, needs, too_wide, last_records })
}

impl RouteVerdict<'_> {
    /// The earliest end that is enough for the overlap of this need, and the end that a new overlap gets.
    pub(super) fn ends_of(&self, need: &Need<'_>, now: SystemTime) -> (SystemTime, SystemTime) {
        match need.role {
            Role::Overlap { until } | Role::Fingerprint { until, .. } => (until, until),
            Role::Own { last_record } => {
                let retries = self.guard.client_retries_for.unwrap_or_default();
                let lifetime = need.from.route.record_lifetime(self.guard).max(retries);
                // Requests that are running at the change get their final records later.
                let running = self.route.upstream_timeout + self.guard.lease;
                let last = last_record.max(now + lifetime) + running;
                (last + ROLLOUT_TIME_MIN, last + ROLLOUT_TIME)
            }
        }
    }

    pub(super) fn end_if_postponed(&self, need: &Need<'_>) -> NeedEnd {
        let route = need.from.route;
        let shares_records =
            |other: &ServedRule| need.rule.epoch.differing_parts(&other.epoch).eq(["fingerprint"]);
        match need.role {
            Role::Own { .. } => NeedEnd::Never,
            Role::Overlap { until } if route.rules().any(shares_records) => {
                NeedEnd::At(until + route.record_lifetime(self.guard))
            }
            Role::Overlap { until } => NeedEnd::At(until),
            Role::Fingerprint { last_record, .. } => NeedEnd::At(last_record),
        }
    }
}

/// One request, before and after the change.
struct Case<'a, 'r> {
    past: &'a Past,
    guard: &'a Guard,
    /// Those of its new route.
    rules: &'r ServedRoute,
    request: &'r Sample,
    before: RequestPast<'a, 'r>,
    latest: Vec<PastRoute<'a>>,
    now: SystemTime,
}

impl<'a> Case<'a, '_> {
    /// The rules of one earlier route that the request still needs. Each comes with its position in that route, and
    /// with that of the policy that has its original.
    fn needs(&self, from: PastRoute<'a>) -> Vec<((usize, Option<usize>), Need<'a>)> {
        let (own, mut all, mut has_returned) = (&self.rules.own.epoch, Vec::new(), false);
        let mut add = |order, rule: ServedRule, role, has_returned| {
            let outcome = match self.covering(&rule, role) {
                Ok(overlap) => NeedOutcome::Found(overlap),
                Err(cause) => (self.excuse(from, (&rule, role), cause, has_returned))
                    .map_or(NeedOutcome::Lost(cause), |excuse| NeedOutcome::Excused(cause, excuse)),
            };
            all.push((order, Need { from, rule, role, requests: BTreeSet::new(), outcome }));
        };
        for (at, until, rule) in from.route.overlaps_for(self.request) {
            let Some(role) = self.role_of_overlap(from.route, rule, until) else { continue };
            let (origin, original) = self.before.original(rule).unzip();
            let restored = rule.restored(original.unwrap_or(rule));
            if own.extends(&restored.epoch) {
                has_returned |= self.now < until;
            } else if !self.before.never_had(rule) {
                add((at, origin), restored, role, has_returned);
            }
        }
        let rule = &from.route.own;
        if !own.extends(&rule.epoch)
            && let Some(last_record) = self.last_record(rule)
        {
            add((usize::MAX, None), rule.clone(), Role::Own { last_record }, has_returned);
        }
        all
    }

    /// What the overlap at position `at` has beyond the rule that served.
    fn excess(
        &self,
        policy: &PolicySet,
        samples: &Samples,
        at: usize,
        rule: &ServedRule,
    ) -> Option<Excess> {
        if self.before.never_had(rule) {
            return Some(Excess::Requests(samples.pattern_of(self.request).to_string()));
        }
        let (_, original) = self.before.original(rule)?;
        let route = (policy, self.guard, &self.rules.own.epoch);
        excess::of_settings(route, &self.guard.overlap.rules()[at], original)
    }

    /// `None` if the overlap is no longer in use.
    fn role_of_overlap(
        &self,
        route: &ServedRoute,
        rule: &ServedRule,
        until: SystemTime,
    ) -> Option<Role> {
        if self.now < until {
            return Some(Role::Overlap { until });
        }
        let last_record = until + route.record_lifetime(self.guard);
        let mut in_use = route.epochs_for(self.request, self.now).into_iter();
        let is_looked_up = in_use.any(|it| rule.epoch.differing_parts(it).eq(["fingerprint"]));
        (is_looked_up && self.now < last_record).then_some(Role::Fingerprint { until, last_record })
    }

    /// The position of the new route's overlap that has this rule.
    fn covering(&self, rule: &ServedRule, role: Role) -> Result<usize, LossCause> {
        let declared = self.rules.overlaps_for(self.request);
        let covering = declared.filter(|(.., own)| own.epoch.extends(&rule.epoch));
        let retries_end = self.now + self.guard.client_retries_for.unwrap_or_default();
        match covering.max_by_key(|(_, until, _)| *until) {
            // An operator may shorten an overlap that is running.
            Some((_, until, _)) if until <= retries_end && matches!(role, Role::Own { .. }) => {
                Err(LossCause::EndsEarly(until))
            }
            Some((position, ..)) => Ok(position),
            None if advice::for_settings(&self.rules.own.epoch, &rule.epoch).is_some() => {
                Err(LossCause::Settings)
            }
            None => Err(LossCause::NoOverlap),
        }
    }

    /// Why the change is accepted although it loses a rule. `has_returned` says whether the new route's own rule was an
    /// overlap of `from`, and older than the lost one.
    fn excuse(
        &self,
        from: PastRoute<'a>,
        (rule, role): (&ServedRule, Role),
        cause: LossCause,
        has_returned: bool,
    ) -> Option<Excuse> {
        let (own, past) = (&self.rules.own.epoch, self.past);
        let (is_own, is_stored) = (matches!(role, Role::Own { .. }), from.policy.usage.is_some());
        let had_new_rule_too = |it: PastRoute<'_>| {
            self.end_of_records(it) <= self.now
                || own.extends(&it.route.own.epoch)
                || it
                    .route
                    .overlaps_for(self.request)
                    .any(|(.., old)| old.epoch.repeats(own) || own.extends(&old.epoch))
        };
        let is_expired =
            |it: PastRoute<'_>| it.policy.last_use(self.now) + it.route.refusal_period <= self.now;
        Some(if matches!(role, Role::Fingerprint { .. }) {
            Excuse::OnlyFingerprint
        } else if has_returned && self.before.with_own(rule).all(had_new_rule_too) {
            Excuse::Return
        } else if self.guard.overlap == Overlap::Forget {
            Excuse::Forgotten
        } else if past.without_records.iter().any(|it| it == from.route.own.operation()) {
            Excuse::NoRecords
        } else if past.dead_scopes.contains(&rule.epoch.tenant_setting().scope)
            && from.route.epochs_for(self.request, self.now).len() > 1
            && own.differing_parts(&rule.epoch).eq(["scope"])
        {
            Excuse::DeadAuthenticator
        } else if from.policy.is_doubtful {
            Excuse::OtherService
        } else if is_stored && is_own && self.before.with_own(rule).all(is_expired) {
            Excuse::Expired
        } else if is_stored && self.latest.iter().any(|it| self.is_like(it))
            // A reload changes no setting, so the gateway has been serving with these.
            || is_stored && cause == LossCause::Settings && past.serving().is_some()
        {
            Excuse::HasServed
        } else {
            return None;
        })
    }

    /// Whether an earlier route stores the request as the new one does.
    fn is_like(&self, other: &PastRoute<'_>) -> bool {
        let [is, was] = [self.rules, other.route].map(|it| it.epochs_for(self.request, self.now));
        is.len() == was.len() && is.iter().zip(was).all(|(is, was)| is.is_compatible_with(was))
    }

    /// When the last record expires that was made while this was a route's own rule. An earlier policy may have kept its
    /// records for longer than the latest one. `None` if all have expired.
    fn last_record(&self, rule: &ServedRule) -> Option<SystemTime> {
        let is_of_service = |it: &PastRoute<'_>| {
            !it.policy.is_doubtful || self.latest.iter().any(|latest| latest.policy.is_doubtful)
        };
        let ends =
            self.before.with_own(rule).filter(is_of_service).map(|it| self.end_of_records(it));
        ends.max().filter(|last| self.now < *last)
    }

    fn end_of_records(&self, from: PastRoute<'_>) -> SystemTime {
        from.policy.last_use(self.now) + from.route.record_lifetime(self.guard)
    }
}
