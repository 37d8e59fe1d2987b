//! Implements the route setting `in_flight = { wait = … }`: a duplicate of a running request waits for that
//! request's response, instead of getting 409.

use std::time::Duration;

use oncegate_core::{Identity, OnUnknown, ReserveVerdict, TombstoneReason};
use oncegate_store::Watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::attempt::{ReserveError, ReserveOutcome, log_store_error, reserve_all};
use crate::exchange::execution::stage::Keyed;
use crate::exchange::keys::lookup::PlannedRecord;
use crate::exchange::stream::Joiner;

/// Reserves, and waits up to `timeout` while another execution holds the key.
pub(super) async fn reserve_or_wait(
    keyed: &Keyed,
    on_unknown: OnUnknown,
    timeout: Duration,
) -> Result<ReserveOutcome, ReserveError> {
    let deadline = Instant::now() + timeout;
    let joiner = Joiner::new(keyed);
    match reserve_all(keyed, on_unknown).await? {
        busy @ ReserveOutcome::Refused { verdict: ReserveVerdict::Busy { .. }, .. } => {
            Box::pin(wait(keyed, on_unknown, deadline, joiner, busy)).await
        }
        outcome @ (ReserveOutcome::Granted(_)
        | ReserveOutcome::Refused { .. }
        | ReserveOutcome::Joined(_)) => Ok(outcome),
    }
}

/// Waits after the store has reported the key as `busy`.
///
/// Asks the store again when the running execution ends, in this gateway or another one, and when its lease or
/// the timeout is over. If the execution releases the key, one of the waiters becomes the new owner. If its
/// response is a stream, or too large to be stored, the waiter joins it and reads along.
async fn wait(
    keyed: &Keyed,
    on_unknown: OnUnknown,
    deadline: Instant,
    mut joiner: Joiner<'_>,
    busy: ReserveOutcome,
) -> Result<ReserveOutcome, ReserveError> {
    let waiters = &keyed.buffered.context.gateway.waiters;
    // A request can have several records, for example while old and new key settings overlap. It takes a place
    // (a ticket) in this gateway's queue of waiters for each of them.
    let enter =
        |planned: &PlannedRecord| Some((planned.identity, waiters.enter(planned.identity)?));
    let Some(tickets) = keyed.plan.in_order().map(enter).collect::<Option<Vec<_>>>() else {
        // Too many requests wait already.
        return Ok(busy);
    };
    let mut watches: Vec<(Identity, Watch)> = Vec::new();
    let mut first_outcome = Some(busy);
    let mut has_changed = false;
    loop {
        // Listen before asking the store, so that no wake-up is missed in between.
        let woken: Vec<_> =
            tickets.iter().map(|(identity, ticket)| (*identity, ticket.woken())).collect();
        let outcome = match first_outcome.take() {
            Some(busy) => busy,
            None => reserve_all(keyed, on_unknown).await?,
        };
        let ReserveOutcome::Refused { verdict: ReserveVerdict::Busy { lease_left, .. }, identity } =
            outcome
        else {
            // Another gateway sends the head of a large response just before it stores the tombstone.
            if let ReserveOutcome::Refused {
                verdict: ReserveVerdict::NotKept { reason: TombstoneReason::TooLarge, .. },
                ..
            } = outcome
                && let Some(reply) = joiner.join_late().await
            {
                return Ok(ReserveOutcome::Joined(Box::new(reply)));
            }
            return Ok(outcome);
        };
        if std::mem::take(&mut has_changed) {
            joiner.reset();
        }
        if let Some(reply) = joiner.join_here(&identity) {
            return Ok(ReserveOutcome::Joined(Box::new(reply)));
        }
        let now = Instant::now();
        if now >= deadline {
            return Ok(outcome);
        }
        // Wait only for the record that is busy. This request has just released its other records, which wakes
        // the waiters of those.
        let Some((_, watch)) = watches.iter_mut().find(|(other, _)| *other == identity) else {
            // Subscribe only now, because most requests never wait. Then ask again, in case the
            // execution ended before the tickets were taken, or before the subscription.
            watches.push((identity, subscribe(keyed, &identity, deadline).await));
            continue;
        };
        let Some((_, woken)) = woken.into_iter().find(|(other, _)| *other == identity) else {
            return Ok(outcome);
        };
        joiner.look_elsewhere(&identity, deadline).await;
        tokio::select! {
            biased;
            reply = joiner.join_there() => return Ok(ReserveOutcome::Joined(Box::new(reply))),
            () = woken => {}
            () = watch.changed() => has_changed = true,
            () = sleep_until(deadline.min(now + lease_left)) => {}
        }
    }
}

/// Subscribes to the end of an execution in another gateway. If that fails, the waiter wakes when the
/// lease ends.
async fn subscribe(keyed: &Keyed, identity: &Identity, deadline: Instant) -> Watch {
    match timeout_at(deadline, keyed.buffered.context.gateway.store.watch(identity)).await {
        Ok(Ok(watch)) => watch,
        Ok(Err(error)) => {
            log_store_error(keyed, identity, "watch", &error);
            Watch::quiet()
        }
        Err(_elapsed) => Watch::quiet(),
    }
}
