//! Reviews a change of policies for keys that may still be retried. The change is allowed, allowed with
//! a warning, or refused with advice.
//!
//! A reload is compared with the serving generation, a start with the store's history
//! ([`super::stored`]).

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use oncegate_config::error::{Problem, Problems};
use oncegate_policy::routes::{Guard, OldKeys, Overlap, Route};

use super::advice::advice;
use super::previous::{PreviousOverlap, PreviousRoute, PreviousRoutes};
use super::removed::removed_guards;
use super::{Epoch, ended_overlaps, format_time, guarded, of_old};
use crate::rules::generation::Generation;

/// An advised overlap is this much longer than needed, so that there is time to roll it out.
const ADVICE_RESERVE: Duration = Duration::from_secs(15 * 60);

/// The effect of a change of policies on keys that may still be retried.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// Why the change is refused.
    pub problems: Vec<Problem>,
    /// Warnings for the operator.
    pub notes: Vec<String>,
}

impl Review {
    pub(crate) fn and(mut self, other: Self) -> Self {
        self.problems.extend(other.problems);
        self.notes.extend(other.notes);
        self
    }

    /// Two previous routes can produce the same message.
    pub(super) fn deduplicated(mut self) -> Self {
        let (mut problems, mut notes) = (HashSet::new(), HashSet::new());
        self.problems.retain(|one| problems.insert(one.clone()));
        self.notes.retain(|one| notes.insert(one.clone()));
        self
    }

    /// Whether there are problems, and all of them are about the routes of these operations.
    pub(crate) fn refuses_only<'a>(&self, operations: impl Iterator<Item = &'a str>) -> bool {
        let fields: HashSet<String> = operations.map(field_of).collect();
        !self.problems.is_empty() && self.problems.iter().all(|one| fields.contains(&one.field))
    }

    /// The notes, or every problem.
    pub fn accepted(self) -> Result<Vec<String>, Problems> {
        Problems::of(self.problems).map_or(Ok(self.notes), Err)
    }
}

/// Compares two generations, route by route.
pub fn review(before: &Generation, after: &Generation, now: SystemTime) -> Review {
    let mut review = of_keys(before, after, now);
    review.notes.extend(removed_guards(&before.coverage, &after.coverage));
    review
}

/// The part of [`review`] about the routes that are guarded afterwards.
pub(crate) fn of_keys(before: &Generation, after: &Generation, now: SystemTime) -> Review {
    compare(before, after, Trigger::Reload, now)
}

pub(super) fn compare(
    before: &Generation,
    after: &Generation,
    trigger: Trigger,
    now: SystemTime,
) -> Review {
    let mut review = Review { problems: Vec::new(), notes: ended_overlaps(after, now) };
    let before = PreviousRoutes::of(before, after);
    for (route, guard, epoch) in guarded(after) {
        for former in before.predecessors(&after.policy, route) {
            let (epoch, records_until) = (&epoch, now + former.record_lifetime(guard));
            let change =
                RouteChange { former, records_until, after, route, guard, epoch, trigger, now };
            match change.check() {
                Ok(note) => review.notes.extend(note),
                Err(rule) => review.problems.push(problem(route, rule)),
            }
        }
    }
    review
}

pub(super) fn problem(route: &Route, rule: String) -> Problem {
    Problem { file: None, field: field_of(route.operation.as_str()), rule }
}

fn field_of(operation: &str) -> String {
    format!("route `{operation}`")
}

/// Says what is wrong if the route stops finding the records of its old rule before the last of them
/// expires, at `records_until`.
pub(super) fn shortfall(route: &Route, records_until: SystemTime) -> Option<String> {
    route.old_keys(|| records_until).is_none().then(|| {
        format!(
            "records of the old rule can live until {}: a retry that comes after the overlap can run again",
            format_time(records_until)
        )
    })
}

/// What causes the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    Reload,
    /// Automatic. See [`super::rollback`].
    Rollback,
    /// Possibly of another version of the gateway. See [`Epoch::lasting`].
    Start,
}

/// One route, before and after.
pub(super) struct RouteChange<'a> {
    pub(super) former: &'a PreviousRoute,
    /// When the last record of `former` expires, at the latest.
    pub(super) records_until: SystemTime,
    pub(super) after: &'a Generation,
    pub(super) route: &'a Route,
    pub(super) guard: &'a Guard,
    pub(super) epoch: &'a Epoch,
    pub(super) trigger: Trigger,
    pub(super) now: SystemTime,
}

impl RouteChange<'_> {
    /// `Ok` allows the change, possibly with a note. `Err` says why it is refused.
    pub(super) fn check(&self) -> Result<Option<String>, String> {
        if self.epoch.extends(&self.former.epoch) {
            return self.unchanged();
        }
        let changes = self.epoch.changes(&self.former.epoch).join("; ");
        match self.overlap() {
            Overlap::Forget => Ok(Some(format!(
                "route `{}`: {changes}: overlap is \"none\", so a retry of an earlier key runs again",
                self.route.operation
            ))),
            // During an overlap, records are also written by the old rule, so a return to it loses no
            // key.
            Overlap::Unsaid
                if self.running().is_some_and(|old| old.epoch.is_compatible_with(self.epoch)) =>
            {
                Ok(None)
            }
            Overlap::Unsaid => Err(format!(
                "{changes}: a retry of an earlier key would run again. {}",
                self.advice()
            )),
            Overlap::Until(old) => self.overlapping(old, &changes),
        }
    }

    /// The route's `overlap`. A rollback ignores `"none"`: that gave up the keys of an earlier change,
    /// not those made since.
    fn overlap(&self) -> &Overlap {
        match (self.trigger, &self.guard.overlap) {
            (Trigger::Rollback, Overlap::Forget) => &Overlap::Unsaid,
            (Trigger::Reload | Trigger::Rollback | Trigger::Start, overlap) => overlap,
        }
    }

    /// The epoch is unchanged, but a running overlap must not be dropped silently.
    fn unchanged(&self) -> Result<Option<String>, String> {
        let Some(running) = self.running() else { return Ok(self.dropped_fingerprint()) };
        let (until, kept) = match self.overlap() {
            Overlap::Until(old) => (old.until, self.declared(old).covers(&running.epoch)),
            Overlap::Forget => return Ok(None),
            Overlap::Unsaid => (running.until, false),
        };
        if !kept {
            return Err(format!(
                "the overlap with what it said before runs until {}: keep it until then, or set overlap = \"none\" to forget those keys",
                format_time(running.until)
            ));
        }
        let shorter = until < running.until;
        Ok(shorter.then(|| {
            format!(
                "route `{}`: its overlap now ends at {}, and not at {}",
                self.route.operation,
                format_time(until),
                format_time(running.until)
            )
        }))
    }

    /// Records from an overlap of the fingerprint alone have the old one, also after its end. Warns if
    /// the route no longer names it.
    fn dropped_fingerprint(&self) -> Option<String> {
        let ended = self.former.overlap.as_ref()?;
        let is_dropped = match self.overlap() {
            Overlap::Until(old) => !self.declared(old).covers(&ended.epoch),
            Overlap::Unsaid => true,
            Overlap::Forget => false,
        };
        let is_of_fingerprint = ended.epoch.differing_parts(self.epoch).eq(["fingerprint"]);
        let last = ended.until + self.former.record_lifetime(self.guard);
        (is_dropped && is_of_fingerprint && self.now < last).then(|| {
            format!(
                "route `{}`: its overlap was removed, but records with the old fingerprint can live until {}: their retries get 422. Put the overlap back until then",
                self.route.operation,
                format_time(last)
            )
        })
    }

    fn overlapping(&self, old: &OldKeys, changes: &str) -> Result<Option<String>, String> {
        let (declared, was) = (self.declared(old), &self.former.epoch);
        if !declared.covers(was) {
            let wrong = declared.differing_parts(was).map(|name| {
                format!("its {name} is {}, and was {}", declared.describe(name), was.describe(name))
            });
            return Err(format!(
                "{changes}; and `overlap` is not what it said before: {}. {}",
                wrong.collect::<Vec<_>>().join("; "),
                self.advice()
            ));
        }
        if let Some(running) = self.running() {
            return Err(format!(
                "{changes}, while the overlap of an earlier change runs until {}: wait until then, or set overlap = \"none\" to forget the keys of both",
                format_time(running.until)
            ));
        }
        let left = old.until.duration_since(self.now).unwrap_or_default();
        if left.is_zero() {
            return Err(format!(
                "{changes}; and `overlap.until` ({}) is over",
                format_time(old.until)
            ));
        }
        if let Some(retries) = self.guard.client_retries_for.filter(|retries| left < *retries) {
            return Err(format!(
                "{changes}; and `overlap.until` must be at least `client_retries_for` ({}) from now, {}, not {}",
                humantime::format_duration(retries),
                format_time(self.now + retries),
                format_time(old.until)
            ));
        }
        let note = shortfall(self.route, self.records_until).map(|what| format!(", but {what}"));
        let note = note.unwrap_or_default();
        Ok(Some(format!(
            "route `{}`: {changes}: what it said before counts until {}{note}",
            self.route.operation,
            format_time(old.until)
        )))
    }

    /// The epoch that the route's `overlap` declares.
    fn declared(&self, old: &OldKeys) -> Epoch {
        let declared = of_old(self.after, self.route, old);
        match self.trigger {
            Trigger::Reload | Trigger::Rollback => declared,
            Trigger::Start => declared.lasting(),
        }
    }

    fn advice(&self) -> String {
        let last_retry = self.now + self.guard.client_retries_for.unwrap_or_default();
        // Requests that are running now get their final records later.
        let running = self.route.upstream_timeout + self.guard.lease;
        let until = self.records_until.max(last_retry) + running + ADVICE_RESERVE;
        advice(self.former, self.after, (self.guard, self.epoch), until)
    }

    /// The previous route's overlap, if it has not ended.
    fn running(&self) -> Option<&PreviousOverlap> {
        self.former.overlap.as_ref().filter(|old| self.now < old.until)
    }
}
