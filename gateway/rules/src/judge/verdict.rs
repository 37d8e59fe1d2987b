//! What the judge says about one route.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use oncegate_policy::matching::{RequestPattern, Samples};
use oncegate_policy::routes::{Guard, Route, record_lifetime};

use super::kept::Flaw;
use crate::history::EarlierRoute;
use crate::route::RouteRules;
use crate::rule::{Part, Rule};

/// How long the old policy may go on serving after an overlap is written.
const ROLL_OUT: Duration = Duration::from_secs(24 * 60 * 60);
/// An overlap that is written already is kept, if it leaves this much time for the roll-out.
const ROLL_OUT_MIN: Duration = Duration::from_secs(60 * 60);

/// The verdict on one guarded route of the new policy.
pub struct Verdict<'a> {
    /// The route.
    pub route: &'a Route,
    /// Its guard.
    pub guard: &'a Guard,
    /// Its rules.
    pub rules: RouteRules,
    /// Its requests.
    pub samples: Samples,
    /// The routes that have had these requests, by their operation.
    pub predecessors: BTreeMap<&'a str, &'a RouteRules>,
    /// The old rules that it needs. Those of one predecessor are in their order, the oldest first.
    pub old_rules: Vec<OldRule<'a>>,
    /// What overlaps have had while they served, and no longer have.
    pub(crate) narrowed: BTreeSet<Flaw>,
    /// The predecessors' own rules that need no overlap, because they have served only in shadow mode.
    pub(crate) only_tried: BTreeMap<&'a str, &'a Rule>,
    /// By the position of the overlap.
    pub(crate) flaws: BTreeMap<usize, Flaw>,
    /// When the last record that only its rule has made expires, by the position of the overlap.
    pub(crate) last_records: BTreeMap<usize, SystemTime>,
}

/// A rule that has served, and whose records the route's own rule does not find.
pub struct OldRule<'a> {
    /// The route that had it.
    pub from: EarlierRoute<'a>,
    /// The settings that an overlap must have.
    pub rule: Rule,
    /// What it was in that route.
    pub served_as: ServedAs,
    /// The positions of the samples that need it.
    pub requests: BTreeSet<usize>,
    /// What the new policy does about it.
    pub outcome: Outcome,
}

/// What an old rule was before the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "`last_record` is when its last record expires")]
pub enum ServedAs {
    /// The route's own rule.
    OwnRule { last_record: SystemTime },
    /// A running overlap.
    Overlap { until: SystemTime },
    /// An overlap that has ended. Its fingerprint is still in records that another rule finds.
    EndedOverlap { until: SystemTime, last_record: SystemTime },
}

/// What the new policy does about an old rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The overlap at this position has the rule.
    Found(usize),
    /// The rule is lost, so the change is refused.
    Refused(Loss),
    /// The rule is lost, and the change is still accepted.
    Accepted(Loss, Reason),
}

/// How an old rule is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// No overlap has it.
    NoOverlap,
    /// Its overlap ends at this time, before clients stop retrying.
    EndsEarly(SystemTime),
    /// The namespace or a secret differs, and no overlap covers that.
    OtherSettings,
}

/// Why a change is accepted although it loses an old rule. The first one that applies counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// Only the old fingerprint is lost. Retries get 422, and do not run.
    OnlyFingerprint,
    /// The route returns to an earlier rule, which has stored the same requests all the time.
    Rollback,
    /// The route has `overlap = "none"`.
    OverlapNone,
    /// The operation has no records.
    NoRecords,
    /// The rule's authenticator has never identified a caller.
    DeadAuthenticator,
    /// The rule may be that of another service.
    OtherService,
    /// Its records are past their retention, except for unknown and resolved outcomes.
    Expired,
    /// The new rules are serving already. Or the whole policy has served, and starts again: that may be an old gateway
    /// during a roll-out, which must not be refused.
    HasServed,
}

/// The ends that suit the overlap of an old rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    /// The earliest one that is enough.
    pub earliest: SystemTime,
    /// The one that a new overlap gets.
    pub usual: SystemTime,
}

/// Until when an old rule is needed if the change is postponed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NeededUntil {
    /// Until this time.
    Time(SystemTime),
    /// A route's own rule goes on making records.
    Always,
}

impl ServedAs {
    pub(crate) fn is_own_rule(self) -> bool {
        matches!(self, Self::OwnRule { .. })
    }
}

impl Verdict<'_> {
    /// The route's `match`.
    pub fn pattern(&self) -> RequestPattern {
        RequestPattern {
            matcher: self.route.matcher.clone(),
            has_variants: self.guard.matches_variants,
        }
    }

    /// When the overlap of this old rule should end.
    pub fn ends_of(&self, old: &OldRule<'_>, now: SystemTime) -> Ends {
        let last_record = match old.served_as {
            ServedAs::OwnRule { last_record } => last_record,
            ServedAs::Overlap { until } | ServedAs::EndedOverlap { until, .. } => {
                let end = self.end_of_continued(old, until);
                return Ends { earliest: end, usual: end };
            }
        };
        let retries = self.guard.client_retries_for.unwrap_or_default();
        let lifetime = old.from.rules.record_lifetime(self.guard).max(retries);
        // Requests that are running at the change get their final records later.
        let running = self.route.upstream_timeout + self.guard.lease;
        let last = last_record.max(now + lifetime) + running;
        if self.rules.own.gives_second_record(&old.rule) {
            return Ends { earliest: last + ROLL_OUT_MIN, usual: last + ROLL_OUT };
        }
        // Only the fingerprint differs. The route stores the new one from the end of the overlap on, and then accepts the
        // old one for as long as its own records can live.
        let earliest = (now + retries + running).max(last - record_lifetime(self.guard));
        Ends { earliest, usual: earliest + ROLL_OUT }
    }

    /// An overlap that has served keeps its end, unless only its fingerprint differed from another rule. Its records then
    /// outlive that end, and the new route may no longer compare them for as long.
    fn end_of_continued(&self, old: &OldRule<'_>, until: SystemTime) -> SystemTime {
        let shares_records = |other: &Rule| old.rule.has_only_changed(other, Part::Fingerprint);
        if !old.from.rules.all().any(shares_records) {
            return until;
        }
        let last_record = until + old.from.rules.record_lifetime(self.guard);
        let mut new_rules = self.old_rules.iter().map(|other| &other.rule).chain([&self.rules.own]);
        match new_rules.any(shares_records) {
            true => until.max(last_record - record_lifetime(self.guard)),
            false => last_record,
        }
    }

    /// Until when the route would need this old rule if the change were postponed.
    pub fn needed_until(&self, old: &OldRule<'_>) -> NeededUntil {
        let route = old.from.rules;
        let shares_records = |other: &Rule| other.needs_fingerprint_of(&old.rule);
        match old.served_as {
            ServedAs::OwnRule { .. } => NeededUntil::Always,
            ServedAs::Overlap { until } if route.all().any(shares_records) => {
                NeededUntil::Time(until + route.record_lifetime(self.guard))
            }
            ServedAs::Overlap { until } => NeededUntil::Time(until),
            ServedAs::EndedOverlap { last_record, .. } => NeededUntil::Time(last_record),
        }
    }
}
