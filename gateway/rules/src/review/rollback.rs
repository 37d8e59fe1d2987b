//! Decides whether the gateway may roll back to an earlier policy automatically.
//!
//! The review refuses all that a reload refuses. It also refuses a rollback that would give up keys or the
//! protection of a route, because only an operator may decide that.

use std::time::SystemTime;

use oncegate_config::error::Problem;
use oncegate_policy::routes::Handling;

use super::report::{ChangeReview, Review};
use crate::history::{History, KeyHistory};
use crate::judge::{Outcome, Reason, judge};
use crate::policy::Policy;

/// Reviews a rollback from the policy `before`, whose history is `source`, to the policy `after`.
pub fn review_rollback(
    source: KeyHistory,
    before: Policy<'_>,
    after: Policy<'_>,
    now: SystemTime,
) -> Review {
    // Find the requests that are guarded now, and would be forwarded without protection after the rollback.
    let lost = before.coverage.lost_in(after.coverage);
    let gaps = lost.iter().flat_map(|writes| after.coverage.gaps_in(writes));
    let problems = gaps.filter_map(|(handling, writes)| match handling {
        Handling::Shadow(by) | Handling::Unguarded(by) => Some(Problem {
            file: None,
            field: format!("route `{by}`"),
            rule: format!("does not protect what route `{}` protects now", writes.operation),
        }),
        Handling::Guarded | Handling::NoRoute => None,
    });
    let history = History::new(source, after);
    let mut verdicts = judge(&history, after, now);
    // If the earlier policy has `overlap = "none"`, the operator gave up the keys from before that policy. That is
    // no permission to give up the keys that were made since.
    for old in verdicts.iter_mut().flat_map(|verdict| &mut verdict.old_rules) {
        if let Outcome::Accepted(loss, Reason::OverlapNone) = old.outcome {
            old.outcome = Outcome::Refused(loss);
        }
    }
    let mut review = ChangeReview::of(&history, &verdicts, after, now).review;
    review.problems.extend(problems);
    review.deduplicated()
}
