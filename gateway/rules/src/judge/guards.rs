//! Finds the requests that lose their *guard*, the protection against duplicates, in a change of policy. See
//! "Removed guards" in `docs/reference/overlaps.md`.
//!
//! A half-written file or a mistyped path looks like such a change. So a policy must not forward requests that were
//! enforced and may still have records. An operator who means it says so with shadow mode.

use std::time::SystemTime;

use oncegate_policy::routes::{GuardedWrites, Handling};

use crate::history::{History, ServedPolicy};
use crate::policy::Policy;

/// Writes that an earlier policy has enforced, and the new one does not.
pub(crate) struct RemovedGuard<'a> {
    pub(crate) writes: GuardedWrites,
    /// What the new policy does with them.
    pub(crate) handling: Handling<'a>,
    pub(crate) is_refused: bool,
}

/// The guards that `after` removes from the policies that it replaces, and those of older policies for which it is
/// refused.
pub(crate) fn removed_guards<'a>(
    history: &History,
    after: Policy<'a>,
    now: SystemTime,
) -> Vec<RemovedGuard<'a>> {
    let replaced = history.replaced();
    let starts_again = replaced.iter().any(|policy| policy.has_routes_of(after.coverage));

    let mut removed = Vec::new();
    for policy in &history.policies {
        let is_replaced = replaced.iter().any(|other| std::ptr::eq(*other, policy));
        if starts_again && !is_replaced {
            continue;
        }
        let refused = if starts_again { Vec::new() } else { refused(history, policy, after, now) };
        if refused.is_empty() && is_replaced {
            removed.extend(with_handling(policy.coverage.lost_in(after.coverage), after, false));
        }
        removed.extend(refused);
    }
    removed
}

/// The guards of `policy` that `after` must not remove. A request that a later policy has already forwarded, as one in
/// shadow mode does, has been given up. The other requests of its route have not.
fn refused<'a>(
    history: &History,
    policy: &ServedPolicy,
    after: Policy<'a>,
    now: SystemTime,
) -> Vec<RemovedGuard<'a>> {
    let successors: Vec<_> =
        history.successors_of(policy, now).map(|later| &later.coverage).collect();
    let lost = policy.coverage.first_lost_in(&successors, after.coverage);

    let is_harmful = |RemovedGuard { writes, handling, .. }: &RemovedGuard<'_>| {
        matches!(handling, Handling::Unguarded(_))
            && may_have_records(history, policy, writes, now)
            && !undoes_new_guard(history, after, writes)
    };
    with_handling(lost, after, true).filter(is_harmful).collect()
}

/// Groups the `lost` writes by what `after` does with them.
fn with_handling(
    lost: Vec<GuardedWrites>,
    after: Policy<'_>,
    is_refused: bool,
) -> impl Iterator<Item = RemovedGuard<'_>> {
    let gaps = lost.into_iter().flat_map(|lost| after.coverage.gaps_in(&lost));
    gaps.map(move |(handling, writes)| RemovedGuard { writes, handling, is_refused })
}

fn may_have_records(
    history: &History,
    policy: &ServedPolicy,
    writes: &GuardedWrites,
    now: SystemTime,
) -> bool {
    let operation = &writes.operation;
    let mut routes =
        policy.routes_with(operation).filter(|route| route.own.operation == *operation);
    !history.without_records.contains(operation)
        && routes.any(|route| !policy.is_stored() || now < policy.end_of_records(route, now))
}

/// Whether `after` has the routes from just before the writes got their guard.
fn undoes_new_guard(history: &History, after: Policy<'_>, writes: &GuardedWrites) -> bool {
    let mut latest_first = history.policies.iter();
    let without_guard = latest_first.find(|policy| !policy.coverage.gaps_in(writes).is_empty());
    without_guard.is_some_and(|policy| policy.has_routes_of(after.coverage))
}
