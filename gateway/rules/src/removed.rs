//! Finds the requests that lose their *guard* (the protection against duplicates) in a change of policy, and writes
//! the warnings about them.
//!
//! Such a change is never refused, because an operator may mean it. But it is also what a half-written file or a
//! mistyped path looks like. So it is reported, and the gateway remembers it for a day.
//!
//! *Writes* are requests such as `POST /orders`. A `Coverage` says which route of a policy gets which request. Its
//! `gaps_in` returns those of some writes that the policy does not guard.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use oncegate_policy::routes::{Coverage, GuardedWrites, Handling};

use crate::stored::policy_history::{ACTIVE_WINDOW, Usage};

/// How long a removed guard is remembered.
const KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);
/// With more removed guards than this, those of earlier changes are forgotten.
const KEPT_MAX: usize = 10_000;

/// The writes that have lost their guard recently, and when.
#[derive(Clone, Debug, Default)]
pub struct RemovedGuards(BTreeMap<GuardedWrites, SystemTime>);

/// The effect of one change on the guards.
#[derive(Debug, Default)]
pub struct GuardReview {
    /// A warning for each guard that this change removes, or that is still missing after an earlier change.
    pub notes: Vec<String>,
    /// The writes that a route without a guard begins to forward, so that their retries run again. Those in shadow
    /// mode are not listed.
    pub exposed: Vec<GuardedWrites>,
    /// What to remember if the change is applied.
    pub removed: RemovedGuards,
}

impl RemovedGuards {
    /// Reviews the change from the policy `before` to the policy `after`. `self` has the guards that earlier
    /// changes removed.
    pub fn review(&self, before: &Coverage, after: &Coverage, now: SystemTime) -> GuardReview {
        let (restored, mut missing): (Vec<_>, Vec<_>) =
            self.recent(now).partition(|(writes, _)| after.gaps_in(writes).is_empty());
        // A change that restores a route's guard corrects a mistake, so what that route loses is not remembered.
        // When a mistyped `/order` becomes `/orders` again, nobody misses the guard of `/order`.
        let corrected: BTreeSet<&str> =
            restored.iter().map(|(writes, _)| writes.operation.as_str()).collect();
        let lost = before.lost_in(after);
        missing.truncate(KEPT_MAX.saturating_sub(lost.len()));
        let newly_removed =
            lost.iter().filter(|writes| !corrected.contains(writes.operation.as_str()));
        let remembered = missing.iter().copied().chain(newly_removed.map(|writes| (writes, now)));
        let removed =
            Self(remembered.map(|(writes, removed_at)| (writes.clone(), removed_at)).collect());

        // Writes that `before` already forwarded without protection are not newly exposed.
        let was_forwarded = |writes: &GuardedWrites| {
            before.gaps_in(writes).keys().any(|handling| *handling != Handling::NoRoute)
        };
        let gaps = removed.0.keys().flat_map(|writes| after.gaps_in(writes));
        let exposed = gaps.filter_map(|(handling, writes)| {
            (matches!(handling, Handling::Unguarded(_)) && !was_forwarded(&writes))
                .then_some(writes)
        });
        let reported: BTreeSet<&GuardedWrites> = lost.iter().chain(removed.0.keys()).collect();
        let notes = reported.into_iter().flat_map(|writes| notes_on(writes, after)).collect();
        GuardReview { notes, exposed: exposed.collect(), removed }
    }

    /// The operation and the text of each warning for `oncegate status`. Shadow mode needs none, because it is no
    /// mistake. `is_kept` says whether writes still have their earlier guard, because the gateway delays its
    /// removal.
    pub fn warnings(
        &self,
        serving: &Coverage,
        is_kept: impl Fn(&GuardedWrites) -> bool,
        now: SystemTime,
    ) -> Vec<(String, String)> {
        let gaps = self.recent(now).flat_map(|(writes, _)| serving.gaps_in(writes));
        gaps.filter(|(handling, writes)| {
            !matches!(handling, Handling::Shadow(_)) && !is_kept(writes)
        })
        .filter_map(|(handling, writes)| {
            Some((writes.operation.clone(), describe(&writes, handling)?))
        })
        .collect()
    }

    fn recent(&self, now: SystemTime) -> impl Iterator<Item = (&GuardedWrites, SystemTime)> {
        self.0.iter().map(|(writes, at)| (writes, *at)).filter(move |(_, at)| *at + KEPT_FOR > now)
    }
}

/// A warning for each guard of `before` that `after` lacks.
pub(crate) fn removed_guards(before: &Coverage, after: &Coverage) -> Vec<String> {
    before.lost_in(after).iter().flat_map(|writes| notes_on(writes, after)).collect()
}

/// Reviews a startup with the policy `after`, as a change from each policy in `past` that was active in the last
/// minute in which any of them was used.
pub(crate) fn review_start(
    past: &[(&Usage, &Coverage)],
    after: &Coverage,
    now: SystemTime,
) -> GuardReview {
    let mut combined = GuardReview::default();
    let latest = past.iter().map(|(usage, _)| usage.used).max().unwrap_or_default();
    for (usage, before) in past.iter().filter(|(usage, _)| usage.used + ACTIVE_WINDOW >= latest) {
        if before.lost_in(after).is_empty() {
            continue;
        }
        // Older policies matter only if this startup restores a guard that they had, and that `before` had lost.
        let earlier = past.iter().filter(|(other, _)| other.since < usage.since);
        let lost = earlier.flat_map(|(_, earlier)| earlier.lost_in(before));
        let restored = lost.filter(|writes| after.gaps_in(writes).is_empty());
        let restored = RemovedGuards(restored.map(|writes| (writes, now)).collect());
        let review = restored.review(before, after, now);
        combined.notes.extend(review.notes);
        combined.removed.0.extend(review.removed.0);
    }
    combined
}

fn notes_on(writes: &GuardedWrites, after: &Coverage) -> impl Iterator<Item = String> {
    after.gaps_in(writes).into_iter().filter_map(|(handling, writes)| {
        Some(format!("route `{}`: {}", writes.operation, describe(&writes, handling)?))
    })
}

fn describe(writes: &GuardedWrites, handling: Handling<'_>) -> Option<String> {
    const ADVICE: &str = "If that is not intended, restore the route's `match` and `key`.";
    let effect = match handling {
        Handling::Guarded => return None,
        Handling::Shadow(by) => {
            format!("the route `{by}` is in shadow mode, so retries run again.")
        }
        Handling::Unguarded(by) => {
            format!("the route `{by}` forwards it, so retries run again. {ADVICE}")
        }
        Handling::NoRoute => format!("no route matches it, so it gets 404. {ADVICE}"),
    };
    Some(format!("`{writes}` is no longer guarded: {effect}"))
}
