//! Reviews a change of policies for keys that may still be retried. The change is allowed, allowed with
//! a warning, or refused with advice.
//!
//! A reload is compared with the serving generation, a start with the store's history
//! ([`super::stored`]).

use std::collections::HashSet;
use std::time::SystemTime;

use oncegate_config::error::{Problem, Problems};
use oncegate_policy::routes::{Guard, OldKeys, Overlap, Route};

use super::advice::{self, RUNS_AGAIN};
use super::previous::{PreviousOverlap, PreviousRoute, PreviousRoutes};
use super::removed::removed_guards;
use super::{Epoch, ended_overlaps, format_time, guarded, of_overlaps};
use crate::rules::generation::Generation;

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

    /// Whether `oncegate overlap` solves one of the problems.
    pub(crate) fn needs_overlap(&self) -> bool {
        self.problems.iter().any(|one| one.rule.ends_with(RUNS_AGAIN))
    }

    /// The notes, or every problem.
    pub fn accepted(self) -> Result<Vec<String>, Problems> {
        Problems::of(self.problems).map_or(Ok(self.notes), Err)
    }
}

/// Ends the problems with `command`, if that solves one of them. See [`super::overlap_command`].
pub fn with_advice(mut review: Review, command: &str) -> Review {
    if review.needs_overlap() {
        let rule = format!("To keep the earlier keys, run: {command}");
        review.problems.push(Problem { file: None, field: String::new(), rule });
    }
    review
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
    let before = PreviousRoutes::of(before);
    for (route, guard, epoch) in guarded(after) {
        for former in before.predecessors(&after.policy, route) {
            let (epoch, records_until) = (&epoch, now + former.record_lifetime(guard));
            let before = Some(&before);
            let change = RouteChange {
                former,
                records_until,
                before,
                after,
                route,
                guard,
                epoch,
                trigger,
                now,
            };
            match change.check() {
                Ok(notes) => review.notes.extend(notes),
                Err(rule) => review.problems.push(problem(route, rule)),
            }
        }
    }
    review.deduplicated()
}

pub(super) fn problem(route: &Route, rule: String) -> Problem {
    Problem { file: None, field: field_of(route.operation.as_str()), rule }
}

fn field_of(operation: &str) -> String {
    format!("route `{operation}`")
}

/// Says what is wrong if the route stops finding the records of an old rule before the last of them
/// expires, at `records_until`.
pub(super) fn shortfall(route: &Route, old: &OldKeys, records_until: SystemTime) -> Option<String> {
    route.use_of(old, records_until).is_none().then(|| {
        format!(
            "records made under the old settings can live until {}, so a retry that arrives \
             after the overlap has ended can run again",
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
    /// All routes before a reload. At startup, a policy that has served is recognised without them.
    pub(super) before: Option<&'a PreviousRoutes>,
    pub(super) after: &'a Generation,
    pub(super) route: &'a Route,
    pub(super) guard: &'a Guard,
    pub(super) epoch: &'a Epoch,
    pub(super) trigger: Trigger,
    pub(super) now: SystemTime,
}

impl RouteChange<'_> {
    /// `Ok` allows the change, possibly with notes. `Err` says why it is refused.
    ///
    /// The route must still find the records of its former rule, and of each overlap that is running.
    pub(super) fn check(&self) -> Result<Vec<String>, String> {
        let is_changed = !self.epoch.extends(&self.former.epoch);
        let changes = self.epoch.changes(&self.former.epoch).join("; ");
        let mut running: Vec<&PreviousOverlap> = self.former.running(self.now).collect();
        let mut notes = Vec::new();
        // A rollback ignores "none": that gave up the keys of an earlier change, not those made since.
        if self.guard.overlap == Overlap::Forget && self.trigger != Trigger::Rollback {
            let note =
                format!("{changes}: overlap is \"none\", so a retry of an earlier key runs again");
            return Ok(self.of_route(is_changed.then_some(note)));
        }
        let declared = self.declared();
        let covering = |epoch: &Epoch| {
            let covering = declared.iter().filter(|(_, own)| own.extends(epoch));
            covering.map(|(old, _)| *old).max_by_key(|old| old.until)
        };
        if is_changed {
            let returned_to = running.iter().position(|old| self.epoch.extends(&old.epoch));
            match (covering(&self.former.epoch), returned_to) {
                (Some(old), _) => notes.push(self.overlapping(old, &changes)?),
                // That rule has applied all the time since, so it has the records of the later ones.
                (None, Some(position)) => {
                    running.truncate(position);
                    running.retain(|old| !self.is_found_by_another_route(&old.epoch));
                    notes.push(format!(
                        "{changes}: this returns to earlier settings. If clients send their key \
                         or identify themselves in a way that only the newer settings read, \
                         their retries run again"
                    ));
                }
                (None, None) if !running.is_empty() && self.corrects_dead_auth() => notes.push(format!(
                    "{changes}: the earlier authenticator has never identified a caller, so it needs no overlap"
                )),
                (None, None) => return Err(self.refusal(&changes)),
            }
        }
        for earlier in running.into_iter().filter(|old| !self.epoch.extends(&old.epoch)) {
            let was = format_time(earlier.until);
            let Some(old) = covering(&earlier.epoch) else {
                if let Some(other) = self.split_off_with(&earlier.epoch) {
                    notes.push(format!(
                        "the route `{}` takes over the overlap that ran until {was}. If that route \
                         matches fewer requests than it did before, retries of the others run again",
                        other.operation
                    ));
                    continue;
                }
                return Err(format!(
                    "the overlap of an earlier change runs until {was}, and `overlap` no longer describes it: {RUNS_AGAIN}"
                ));
            };
            if old.until < earlier.until {
                notes.push(format!(
                    "its overlap now ends at {}, and not at {was}",
                    format_time(old.until)
                ));
            }
        }
        for (ended, last) in self.former.lingering(self.guard, self.now) {
            if covering(&ended.epoch).is_none() && !self.epoch.extends(&ended.epoch) {
                notes.push(format!(
                    "its overlap was removed, but records with the old fingerprint can live until {}: their retries get 422. Put the overlap back until then",
                    format_time(last)
                ));
            }
        }
        Ok(self.of_route(notes))
    }

    fn of_route(&self, notes: impl IntoIterator<Item = String>) -> Vec<String> {
        let field = field_of(self.route.operation.as_str());
        notes.into_iter().map(|note| format!("{field}: {note}")).collect()
    }

    /// After routes were merged, the one route has the overlaps of all. A return gives each its own again.
    fn is_found_by_another_route(&self, epoch: &Epoch) -> bool {
        self.others_with(epoch).next().is_some()
    }

    /// Another route that finds the records of `epoch`, and now takes requests from the former route.
    fn split_off_with(&self, epoch: &Epoch) -> Option<&Route> {
        let before = self.before?;
        self.others_with(epoch).find(|other| {
            let formers = before.predecessors(&self.after.policy, other);
            formers.into_iter().any(|former| std::ptr::eq(former, self.former))
        })
    }

    /// The other routes that find the records of `epoch`, by their own rule or by an overlap.
    fn others_with(&self, epoch: &Epoch) -> impl Iterator<Item = &Route> {
        let others = guarded(self.after).filter(|(route, ..)| !std::ptr::eq(*route, self.route));
        others.filter_map(move |(route, _, own)| {
            let overlaps = of_overlaps(self.after, route).into_iter().map(|(_, old)| old);
            let mut rules = overlaps.chain([own]);
            rules.any(|rule| rule.extends(epoch) || rule.lasting().extends(epoch)).then_some(route)
        })
    }

    fn corrects_dead_auth(&self) -> bool {
        self.former.has_dead_auth && self.epoch.differing_parts(&self.former.epoch).eq(["scope"])
    }

    fn refusal(&self, changes: &str) -> String {
        match advice::for_settings(self.epoch, &self.former.epoch) {
            Some(advice) => format!("{changes}: {RUNS_AGAIN}. {advice}"),
            None if self.guard.overlap.rules().is_empty() => format!("{changes}: {RUNS_AGAIN}"),
            None => format!("{changes}, and `overlap` does not cover that: {RUNS_AGAIN}"),
        }
    }

    /// Checks the end of the overlap that covers the change, and returns the note about it.
    fn overlapping(&self, old: &OldKeys, changes: &str) -> Result<String, String> {
        let (left, until) =
            (old.until.duration_since(self.now).unwrap_or_default(), format_time(old.until));
        if left.is_zero() {
            return Err(format!("{changes}; and `overlap.until` ({until}) is over: {RUNS_AGAIN}"));
        }
        if let Some(retries) = self.guard.client_retries_for.filter(|retries| left < *retries) {
            return Err(format!(
                "{changes}; and `overlap.until` must be at least `client_retries_for` ({}) from now, {}, not {until}: {RUNS_AGAIN}",
                humantime::format_duration(retries),
                format_time(self.now + retries),
            ));
        }
        let note =
            shortfall(self.route, old, self.records_until).map(|what| format!(", but {what}"));
        Ok(format!("{changes}: earlier keys are found until {until}{}", note.unwrap_or_default()))
    }

    /// The route's overlaps, with the epochs that they declare.
    fn declared(&self) -> Vec<(&OldKeys, Epoch)> {
        let declared = of_overlaps(self.after, self.route).into_iter();
        let compared = |(old, epoch): (_, Epoch)| match self.trigger {
            Trigger::Reload | Trigger::Rollback => (old, epoch),
            Trigger::Start => (old, epoch.lasting()),
        };
        declared.map(compared).collect()
    }
}
