//! The records that a request has reserved, and the store commands that renew, finish and release them. A
//! *permit*, the request's right to execute, wraps one `Reservation`.
//!
//! The request is the *owner* of these records, and must keep renewing their lease. If the lease ends, an operator
//! or a probe can resolve or erase a record, and leaves a note in the store. So an owner that has lost its lease
//! reads the notes of [`crate::records::intervention`] before it writes or raises an alert.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oncegate_core::backoff::Backoff;
use oncegate_core::{
    Claim, Ending, Fence, Fingerprint, Finish, FinishVerdict, Identity, Operation, OwnerToken,
    Reassert, ReassertVerdict, Release, ReleaseVerdict, Renew, RenewVerdict, Timestamp,
    TombstoneReason, UnknownReason,
};
use oncegate_http::upstream::LeaseEnd;
use oncegate_store::{Certainty, Error};
use tokio::time::{Instant, timeout_at};

use crate::base::owner::prefix_of;
use crate::exchange::gateway::Gateway;
use crate::records::intervention::{self, Removal};
use crate::records::label::{Label, Serial};
use crate::records::overload::{Charge, ExecutionSlot, ScopeDigest, WritingTurn};
use crate::telemetry::metrics::Violation;

/// How long a client waits for its response to be stored. After that it gets the response anyway.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the write is then retried in the background.
const FINISH_RETRY_FOR: Duration = Duration::from_secs(3600);
/// How long a release is retried at least. This outlasts a failover of the store.
const RELEASE_RETRY_FOR: Duration = Duration::from_secs(600);
/// The first and the longest delay between retries of a write.
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// The state inside a `Reserved` or a `Dispatched` permit.
pub(crate) struct Reservation {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) operation: Operation,
    /// One or more, in the order in which they were reserved.
    pub(crate) records: Vec<ClaimedRecord>,
    pub(crate) lease: Duration,
    /// The shortest retention of a record whose outcome is not known.
    pub(crate) keep_unknown: Duration,
    /// When the lease ends by this gateway's monotonic clock, counted from before the reserve command. After this
    /// time the store may treat the reservation as abandoned.
    pub(crate) lease_ends: LeaseEnd,
    /// For the limit of live keys in a scope.
    pub(crate) scope: ScopeDigest,
    /// Counts towards `overload.max_running`.
    pub(crate) slot: Option<ExecutionSlot>,
    /// The memory of the response, until it is stored.
    pub(crate) memory: Option<Charge>,
    /// When the call's timeout was suspended, because the response is a stream or has waited for memory.
    pub(crate) untimed_since: Option<Instant>,
    /// Whether a lease has ended before it was extended.
    pub(crate) lease_has_lapsed: AtomicBool,
    /// Why an earlier attempt may have run, also one whose record was taken over. While this is
    /// set, a release leaves the outcome unknown.
    pub(crate) doubt: Option<UnknownReason>,
    /// On a route with receipts: the serials of the records, if every record has one. A serial is a random number
    /// that gives one execution a receipt of its own.
    pub(crate) serials: Vec<Serial>,
    /// The digests of its label, for the stored response.
    pub(crate) label: Label,
}

/// One reserved record.
#[derive(Clone, Copy)]
pub(crate) struct ClaimedRecord {
    pub(crate) identity: Identity,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) claim: Claim,
    pub(crate) retention: Duration,
    /// For how long a key is refused after its record has expired.
    pub(crate) refuse_for: Duration,
    /// Whether the response is stored in it. Otherwise it only says that the request has run.
    pub(crate) keeps_response: bool,
    /// When the upstream call must have ended, by the store's clock.
    pub(crate) call_ends: Timestamp,
    /// An earlier copy of the reserve command got no reply, and may still be applied, even after a
    /// release.
    pub(crate) may_land_late: bool,
}

/// Whether an ending reached the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteResult {
    /// The ending is stored, or a resolution has made it needless.
    Stored,
    /// Not yet. A background task retries.
    Pending,
    /// Another owner holds the key: the operation ran twice, and the other record stays.
    Superseded,
}

/// Reports a lost record on drop. It covers a renewal that may have restored the record without learning so: the
/// store's reply was lost, or the upstream's response cancelled the renewal. Later commands find the record in
/// place, so they cannot report the loss.
struct PendingLoss<'a> {
    reservation: &'a Reservation,
    claimed: &'a ClaimedRecord,
    is_due: bool,
}

impl Drop for PendingLoss<'_> {
    fn drop(&mut self) {
        if self.is_due {
            self.reservation.report_loss(self.claimed, Violation::Reasserted, "reassert");
        }
    }
}

/// When the lease is first renewed. After a slow reserve command less than the whole lease is left, so this waits
/// for at most half of the rest.
pub(super) fn first_renewal(reservation: &Reservation, now: Instant) -> Instant {
    let left = reservation.lease_ends.at().saturating_duration_since(now);
    now + renewal_interval(reservation).min(left / 2)
}

/// A third of the lease, minus a jitter of up to 20 %, so that gateways do not renew in step.
fn renewal_interval(reservation: &Reservation) -> Duration {
    let third = reservation.lease / 3;
    // The first byte of the owner token, from 0 to 255.
    let jitter =
        reservation.records.first().map_or(0, |claimed| u32::from(claimed.claim.owner.0[0]));
    third - third * jitter / (5 * 256)
}

impl Reservation {
    /// The fence for the upstream: higher than that of every earlier reservation of any of the
    /// records.
    pub(crate) fn fence(&self) -> Option<Fence> {
        self.records.iter().map(|claimed| claimed.claim.fence).max()
    }

    /// The retention until the outcome is known. A running record becomes unknown if this gateway dies.
    pub(super) fn open_retention(&self, claimed: &ClaimedRecord) -> Duration {
        claimed.retention.max(self.keep_unknown)
    }

    pub(super) fn set_lease_end(&self, at: Instant) {
        if at != self.lease_ends.at() && self.lease_ends.is_over() {
            self.lease_has_lapsed.store(true, Ordering::Relaxed);
        }
        self.lease_ends.set(at);
    }

    /// Whether the lease has ended, now or earlier, so that others may have mistaken this owner for dead.
    fn has_lost_lease(&self) -> bool {
        self.lease_ends.is_over() || self.lease_has_lapsed.load(Ordering::Relaxed)
    }

    /// Whether the upstream is known to execute the request: it has begun a long response, or `ending` is
    /// final.
    fn has_run(&self, ending: Option<&Ending>) -> bool {
        self.untimed_since.is_some()
            || ending.is_some_and(|ending| !matches!(ending, Ending::Unknown { .. }))
    }

    /// Reads the note that a resolution has left if it removed this record.
    async fn removal(&self, claimed: &ClaimedRecord) -> Result<Option<Removal>, Error> {
        intervention::removal(&self.gateway.store, &claimed.identity, claimed.claim.fence).await
    }

    /// Whether a resolution has freed the key, and nothing that this owner has seen contradicts it.
    async fn is_freed(
        &self,
        claimed: &ClaimedRecord,
        ending: Option<&Ending>,
    ) -> Result<bool, Error> {
        Ok(self.removal(claimed).await?.is_some_and(|removal| removal.stands(self.has_run(ending))))
    }

    /// The short identities, for the log.
    pub(crate) fn identities(&self) -> String {
        let short: Vec<String> =
            self.records.iter().map(|claimed| claimed.identity.short().to_string()).collect();
        short.join(" ")
    }

    pub(super) async fn renew_for_ever(&self) -> std::convert::Infallible {
        loop {
            let sent_at = Instant::now();
            let renewals = self.records.iter().map(|claimed| self.renew(claimed));
            let renewed = futures::future::join_all(renewals).await;
            if renewed.iter().all(|renewed| *renewed) {
                self.set_lease_end(sent_at + self.lease);
            }
            tokio::time::sleep(renewal_interval(self)).await;
        }
    }

    /// Whether the lease was extended.
    async fn renew(&self, claimed: &ClaimedRecord) -> bool {
        let event = Renew {
            claim: claimed.claim,
            lease: self.lease,
            retention: self.open_retention(claimed),
        };
        match self.gateway.store.renew(&claimed.identity, event).await {
            Ok(RenewVerdict::Renewed) => {
                self.gateway.metrics.lease_renewed();
                return true;
            }
            Ok(RenewVerdict::Superseded) => self.renewal_refused(claimed, "renew").await,
            Ok(RenewVerdict::Gone) => return self.reassert(claimed).await,
            Err(error) => self.store_failed(claimed, "renew", &error),
        }
        false
    }

    /// Handles a renewal that the store refused, because the record is resolved or has another owner.
    async fn renewal_refused(&self, claimed: &ClaimedRecord, command: &'static str) {
        // End the lease, so that a request that is not sent yet never is.
        self.lease_ends.set(Instant::now());
        // If this read fails, the other owner is noticed later, when the ending is written.
        let found = self.gateway.store.peek(&claimed.identity).await;
        if found.is_ok_and(|record| record.is_some_and(|record| record.claim != claimed.claim)) {
            self.taken_over(claimed, None, command).await;
        }
    }

    /// Restores a reservation that the store lost while its call is still running.
    async fn reassert(&self, claimed: &ClaimedRecord) -> bool {
        let removal = self.removal(claimed).await.unwrap_or(None);
        if removal.is_some_and(|removal| removal.stands(self.has_run(None))) {
            self.lease_ends.set(Instant::now());
            return false;
        }
        let untimed_for = self.untimed_since.map_or(Duration::ZERO, |since| since.elapsed());
        let event = Reassert {
            claim: claimed.claim,
            fingerprint: claimed.fingerprint,
            lease: self.lease,
            retention: self.open_retention(claimed),
            refuse_for: claimed.refuse_for,
            not_after: claimed.call_ends.after(untimed_for),
        };
        let mut loss = PendingLoss { reservation: self, claimed, is_due: removal.is_none() };
        let verdict = self.gateway.store.reassert(&claimed.identity, event).await;
        if matches!(verdict, Ok(ReassertVerdict::Restored)) {
            self.restored(claimed, Violation::Reasserted, "reassert").await;
        }
        loss.is_due &=
            verdict.as_ref().is_err_and(|error| error.certainty() == Certainty::MaybeApplied);
        drop(loss);
        match verdict {
            Ok(ReassertVerdict::Restored) => return true,
            Ok(ReassertVerdict::Renewed) => {
                self.gateway.metrics.lease_renewed();
                return true;
            }
            Ok(ReassertVerdict::Superseded) => self.renewal_refused(claimed, "reassert").await,
            Ok(ReassertVerdict::TooLate) => {}
            Err(error) => self.store_failed(claimed, "reassert", &error),
        }
        false
    }

    /// Keeps trying to store the ending, after the client has stopped waiting for the write.
    async fn finish_late(&self, claimed: &ClaimedRecord, ending: &Ending, started: Instant) {
        let until = started + claimed.retention.min(FINISH_RETRY_FOR);
        if self.try_finish(claimed, ending, until, None, true).await.is_none() {
            tracing::error!(
                identity = claimed.identity.short(),
                operation = %self.operation,
                "the outcome of an execution could not be stored; its key stays unknown"
            );
        }
    }

    /// Retries the write until it succeeds. `None` if `until` or the drain deadline comes first.
    async fn try_finish(
        &self,
        claimed: &ClaimedRecord,
        ending: &Ending,
        until: Instant,
        mut turn: Option<WritingTurn>,
        mut is_repeat: bool,
    ) -> Option<WriteResult> {
        let mut backoff = BACKOFF;
        loop {
            if turn.is_none() && self.memory.is_some() {
                let waiting = self.gateway.overload.writing(response_bytes(ending));
                turn = Box::pin(timeout_at(until, waiting)).await.ok()?;
            }
            let result = self.write_ending(claimed, ending, is_repeat).await;
            drop(turn.take());
            match result {
                Ok(result) => return Some(result),
                Err(error) => self.store_failed(claimed, "finish", &error),
            }
            is_repeat = true;
            if Instant::now() + backoff.delay() >= until || self.gateway.drain_over.is_cancelled() {
                return None;
            }
            tokio::time::sleep(backoff.advance()).await;
        }
    }

    /// One try to store an ending. `is_repeat`: an earlier try may have been applied.
    async fn write_ending(
        &self,
        claimed: &ClaimedRecord,
        ending: &Ending,
        is_repeat: bool,
    ) -> Result<WriteResult, Error> {
        let store = &self.gateway.store;
        let identity = &claimed.identity;
        let fence = claimed.claim.fence;
        let mut is_erased = false;
        // The rare steps are boxed, because every request carries this future.
        if is_repeat || self.has_lost_lease() {
            if Box::pin(self.is_freed(claimed, Some(ending))).await? {
                return Ok(WriteResult::Stored);
            }
            is_erased = Box::pin(intervention::was_erased(store, identity, fence)).await?;
        }
        let event = Finish {
            claim: claimed.claim,
            fingerprint: claimed.fingerprint,
            ending: if is_erased || !claimed.keeps_response {
                without_response(ending)
            } else {
                ending.clone()
            },
            retention: match ending {
                Ending::Unknown { .. } => self.open_retention(claimed),
                Ending::Completed(_) | Ending::Tombstone { .. } => claimed.retention,
            },
            refuse_for: claimed.refuse_for,
        };
        match store.finish(identity, event).await? {
            FinishVerdict::Stored => {}
            FinishVerdict::Restored => {
                Box::pin(self.restored(claimed, Violation::Restored, "finish")).await;
            }
            FinishVerdict::Superseded => {
                Box::pin(self.taken_over(claimed, Some(ending), "finish")).await;
                return Ok(WriteResult::Superseded);
            }
        }
        self.gateway.waiters.wake(identity);
        if self.has_lost_lease() {
            // An erasure may have come while the write was on its way.
            Box::pin(intervention::erase_if_noted(store, identity, fence)).await?;
        }
        Ok(WriteResult::Stored)
    }

    /// Releases in reverse order, so that a request that gets the first record also gets the
    /// others.
    pub(super) async fn release(self: Box<Self>) {
        self.gateway.metrics.reservations_held.dec();
        for claimed in self.records.iter().rev() {
            let Claim { owner, fence } = claimed.claim;
            if claimed.may_land_late {
                let gateway = Arc::clone(&self.gateway);
                release_later(gateway, claimed.identity, owner, None, self.lease * 2);
            }
            let event = Release { owner, fence: Some(fence) };
            match self.gateway.store.release(&claimed.identity, event).await {
                Ok(ReleaseVerdict::Released) => self.gateway.waiters.wake(&claimed.identity),
                // Nothing ran under this reservation, and others were right to pass over it.
                Ok(ReleaseVerdict::Superseded) if self.has_lost_lease() => tracing::warn!(
                    identity = claimed.identity.short(),
                    operation = %self.operation,
                    "a request was not executed, but its key was resolved or taken over meanwhile"
                ),
                Ok(ReleaseVerdict::Superseded) => self.superseded(claimed, "release"),
                Err(error) => {
                    self.store_failed(claimed, "release", &error);
                    let gateway = Arc::clone(&self.gateway);
                    let retry_for = claimed.retention.min(FINISH_RETRY_FOR);
                    release_later(gateway, claimed.identity, owner, Some(fence), retry_for);
                }
            }
        }
    }

    /// Reports that another owner has the key, unless a resolution has rightly freed it.
    async fn taken_over(
        &self,
        claimed: &ClaimedRecord,
        ending: Option<&Ending>,
        command: &'static str,
    ) {
        if !self.is_freed(claimed, ending).await.unwrap_or(false) {
            self.superseded(claimed, command);
        }
    }

    fn superseded(&self, claimed: &ClaimedRecord, command: &'static str) {
        // If the request was sent with a receipt, a takeover is expected: the upstream runs only one of the two
        // attempts.
        let Claim { owner, fence } = claimed.claim;
        if self.gateway.fleet.receipts.resendable().has(&prefix_of(&owner), fence) {
            return;
        }
        self.gateway.metrics.violation(Violation::Superseded);
        tracing::error!(
            identity = claimed.identity.short(),
            operation = %self.operation,
            command,
            "another owner holds the key of a running execution: it may have run twice"
        );
    }

    /// Reports that the record was missing, and has been written again. The store has lost it, unless a resolution
    /// removed it.
    async fn restored(&self, claimed: &ClaimedRecord, violation: Violation, command: &'static str) {
        if let Ok(Some(_)) = self.removal(claimed).await {
            tracing::error!(
                identity = claimed.identity.to_hex(),
                operation = %self.operation,
                command,
                "a key was freed while its request was under way; it is held again"
            );
            return;
        }
        self.report_loss(claimed, violation, command);
    }

    fn report_loss(&self, claimed: &ClaimedRecord, violation: Violation, command: &'static str) {
        self.gateway.metrics.violation(violation);
        tracing::error!(
            identity = claimed.identity.short(),
            operation = %self.operation,
            command,
            "the store lost an acknowledged reservation"
        );
    }

    fn store_failed(&self, claimed: &ClaimedRecord, command: &'static str, error: &Error) {
        tracing::warn!(
            identity = claimed.identity.short(),
            operation = %self.operation,
            command,
            reason = error.code(),
            error = oncegate_http::errors::chain(error),
            "a store command failed"
        );
    }
}

/// The ending without its response, for a record that keeps none, or that an operator has erased.
fn without_response(ending: &Ending) -> Ending {
    match *ending {
        Ending::Completed(ref response) => {
            Ending::Tombstone { status: response.status, reason: TombstoneReason::ToldNotTo }
        }
        Ending::Tombstone { status, reason } => Ending::Tombstone { status, reason },
        Ending::Unknown { reason, .. } => Ending::Unknown { reason, response: None },
    }
}

pub(super) fn response_bytes(ending: &Ending) -> usize {
    match ending {
        Ending::Completed(response) => response.body.len(),
        Ending::Unknown { response, .. } => {
            response.as_ref().map_or(0, |response| response.body.len())
        }
        Ending::Tombstone { .. } => 0,
    }
}

/// An ending that is being written. If this is dropped first (drain deadline, panic, timeout), a
/// background task writes it. A task for every ending would cost more than the write itself.
pub(super) struct PendingFinish(Option<(Box<Reservation>, Ending)>);

impl PendingFinish {
    /// Counts the execution as ended, whether or not the write succeeds.
    pub(super) fn begin(reservation: Box<Reservation>, ending: Ending) -> Self {
        reservation.gateway.metrics.reservations_held.dec();
        reservation
            .gateway
            .metrics
            .operation(reservation.operation.as_str())
            .execution_ended(&ending);
        for claimed in &reservation.records {
            reservation.gateway.overload.scopes.recorded(&reservation.scope, claimed.retention);
        }
        Self(Some((reservation, ending)))
    }

    pub(super) async fn finish(mut self, mut turn: Option<WritingTurn>) -> WriteResult {
        let Some((reservation, ending)) = &mut self.0 else { return WriteResult::Pending };
        let started = Instant::now();
        let mut result = WriteResult::Stored;
        let mut unwritten = Vec::new();
        for claimed in &reservation.records {
            match reservation
                .try_finish(claimed, ending, started + FINISH_TIMEOUT, turn.take(), false)
                .await
            {
                Some(WriteResult::Superseded) => result = WriteResult::Superseded,
                Some(WriteResult::Stored | WriteResult::Pending) => {}
                None => unwritten.push(*claimed),
            }
        }
        reservation.records = unwritten;
        if reservation.records.is_empty() {
            self.0 = None;
            return result;
        }
        WriteResult::Pending
    }
}

impl Drop for PendingFinish {
    fn drop(&mut self) {
        let Some((mut reservation, ending)) = self.0.take() else { return };
        // Free the slot: retries against an unavailable store must not block new executions.
        reservation.slot = None;
        let started = Instant::now();
        let tasks = reservation.gateway.tasks.clone();
        tasks.spawn(async move {
            let late = reservation
                .records
                .iter()
                .map(|claimed| reservation.finish_late(claimed, &ending, started));
            futures::future::join_all(late).await;
        });
    }
}

/// Releases an owner token in the background. Nothing was sent under it, so the key must not stay
/// blocked.
///
/// It retries until the store answers, also after the lease has ended. Without a fence, the reserve command
/// itself may still arrive, so a release that succeeded is repeated with backoff for `repeat_for`.
pub(crate) fn release_later(
    gateway: Arc<Gateway>,
    identity: Identity,
    owner: OwnerToken,
    fence: Option<Fence>,
    repeat_for: Duration,
) {
    let tasks = gateway.tasks.clone();
    tasks.spawn(async move {
        let began = Instant::now();
        let mut retries = BACKOFF;
        let mut repeats = Backoff::new(BACKOFF.delay(), repeat_for);
        let mut is_draining_seen = false;
        loop {
            let released = gateway.store.release(&identity, Release { owner, fence }).await;
            let is_draining = gateway.is_draining();
            let (delay, limit) = match released {
                // During a drain, one release is enough. The rest is left to the lease.
                Ok(_) if fence.is_some() || is_draining => return,
                Ok(_) => (repeats.advance(), repeat_for),
                Err(_) if is_draining => (retries.advance(), repeat_for),
                Err(_) => (retries.advance(), RELEASE_RETRY_FOR.max(repeat_for)),
            };
            if began.elapsed() + delay >= limit {
                if let Err(error) = released {
                    tracing::warn!(
                        identity = identity.short(),
                        reason = error.code(),
                        "a request was not sent, but the store did not free its key. If the key \
                         becomes unknown, resolve it as the runbook says"
                    );
                }
                return;
            }
            tokio::select! {
                biased;
                () = gateway.drain_over.cancelled() => return,
                () = gateway.drain_began.cancelled(), if !is_draining_seen => {
                    // The drain waits for this task, so restart the backoff.
                    is_draining_seen = true;
                    retries = BACKOFF;
                    tokio::time::sleep(retries.delay()).await;
                }
                () = tokio::time::sleep(delay) => {}
            }
        }
    });
}
