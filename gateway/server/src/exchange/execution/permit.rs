//! A *permit* is the right to execute a request, which the request gets by reserving its key in the store.
//!
//! It has two types. With [`Reserved`], nothing was sent, so the key may be released. With [`Dispatched`], a byte
//! may have been sent. The key may then be released only with a proof that the request was not executed. Otherwise
//! the record is finished or left unknown.
//!
//! Dropping a permit without a decision is a bug or a shutdown. It is counted and logged, and a background task
//! makes the safe decision.
//!
//! One permit can hold several records (see [`crate::exchange::keys::lookup`]). Each event goes to all of them, in
//! the order of reservation. So if the gateway dies in between, the record that a retry reads first
//! is up to date.

mod reservation;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use oncegate_core::{Claim, Dispatch, DispatchVerdict, Ending, UnknownReason};
use oncegate_store::{Certainty, Error, ErrorKind};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

pub(crate) use self::reservation::{ClaimedRecord, Reservation, WriteResult, release_later};
use self::reservation::{PendingFinish, first_renewal, response_bytes};
use crate::exchange::gateway::Gateway;
use crate::records::overload::Charge;
use crate::telemetry::metrics::Violation;

/// The delays between retries of a dispatch command whose reply was lost.
const DISPATCH_RETRY_DELAYS: [Duration; 5] = [
    Duration::ZERO,
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(400),
];

/// Nothing was sent, so the key may be released.
pub(crate) struct Reserved(Option<Box<Reservation>>);

/// The request may have been sent.
pub(crate) struct Dispatched(Option<Box<Reservation>>);

impl Reserved {
    pub(crate) fn new(reservation: Reservation) -> Self {
        reservation.gateway.metrics.reservations_held.inc();
        Self(Some(Box::new(reservation)))
    }

    pub(crate) fn reservation(&self) -> &Reservation {
        self.0.as_deref().expect("a permit holds its reservation until it is consumed")
    }

    /// On a route with `two_phase`: sends the dispatch command, which marks the records as sent. Retries the
    /// command if its reply is lost.
    ///
    /// A record that refuses the dispatch is removed from the permit. Usually it has another owner
    /// by now. But an earlier dispatch with a lost reply may have been applied, and its lease may
    /// have ended. Then the key is unknown although nothing was sent, and only its owner can
    /// release it.
    pub(crate) async fn announce(&mut self, lease: Duration) -> Result<DispatchVerdict, Error> {
        let Some(reservation) = &mut self.0 else { return Ok(DispatchVerdict::Lost) };
        for (n, claimed) in reservation.records.iter().enumerate() {
            let retention = reservation.open_retention(claimed);
            match reservation.gateway.announce(claimed, lease, retention).await? {
                DispatchVerdict::Go => {}
                DispatchVerdict::Lost => {
                    let ClaimedRecord { identity, claim: Claim { owner, fence }, .. } =
                        reservation.records.remove(n);
                    let gateway = Arc::clone(&reservation.gateway);
                    release_later(gateway, identity, owner, Some(fence), reservation.lease * 2);
                    return Ok(DispatchVerdict::Lost);
                }
            }
        }
        Ok(DispatchVerdict::Go)
    }

    /// Notes that an earlier attempt has an unknown outcome. A release then leaves the key unknown.
    pub(crate) fn follow_unknown(&mut self) {
        if let Some(reservation) = &mut self.0 {
            reservation.doubt = Some(UnknownReason::AmbiguousStatus);
        }
    }

    /// From here on the request may have been sent.
    pub(crate) fn dispatch(mut self, lease: Duration, lease_ends: Instant) -> Dispatched {
        if let Some(reservation) = &mut self.0 {
            reservation.set_lease_end(lease_ends);
            reservation.lease = lease;
        }
        Dispatched(self.0.take())
    }

    /// Releases the key. Nothing was sent.
    pub(crate) async fn release(mut self) {
        if let Some(reservation) = self.0.take() {
            drop(release_detached(reservation).await);
        }
    }
}

impl Gateway {
    async fn announce(
        &self,
        claimed: &ClaimedRecord,
        lease: Duration,
        retention: Duration,
    ) -> Result<DispatchVerdict, Error> {
        let event = Dispatch { claim: claimed.claim, lease, retention };
        let mut result = self.store.dispatch(&claimed.identity, event.clone()).await;
        let is_lost = |error: &Error| error.certainty() == Certainty::MaybeApplied;
        if !result.as_ref().is_err_and(is_lost) {
            return result;
        }
        // The command may have been applied, so retry while the store reconnects.
        for wait in DISPATCH_RETRY_DELAYS {
            tokio::time::sleep(wait).await;
            result = self.store.dispatch(&claimed.identity, event.clone()).await;
            let transient = [ErrorKind::Unavailable, ErrorKind::TimedOut, ErrorKind::HeldBack];
            if !result.as_ref().is_err_and(|error| transient.contains(&error.kind())) {
                break;
            }
        }
        result
    }
}

impl Dispatched {
    pub(crate) fn reservation(&self) -> &Reservation {
        self.0.as_deref().expect("a permit holds its reservation until it is consumed")
    }

    /// Notes that the response is a stream. It may last for hours, so it no longer counts towards
    /// `overload.max_running`. Its client's connection and the limits of the route bound it instead.
    pub(crate) fn begin_stream(&mut self) {
        if let Some(reservation) = &mut self.0 {
            (reservation.slot, reservation.untimed_since) = (None, Some(Instant::now()));
        }
    }

    /// Notes that the response begins to wait for memory, which pauses the call's timeout. Returns the current
    /// time.
    pub(crate) fn begin_wait(&mut self) -> Instant {
        let now = Instant::now();
        if let Some(reservation) = &mut self.0 {
            reservation.untimed_since = Some(now);
        }
        now
    }

    /// Replaces the memory that is kept for the response until it is stored.
    pub(crate) fn hold(&mut self, memory: Option<Charge>) {
        if let Some(reservation) = &mut self.0 {
            reservation.memory = memory;
        }
    }

    /// See [`Reservation::doubt`].
    pub(crate) fn set_doubt(&mut self, doubt: Option<UnknownReason>) {
        if let Some(reservation) = &mut self.0 {
            reservation.doubt = doubt;
        }
    }

    /// Forgets the serials, the random numbers that give this execution receipts of its own. From here on, the
    /// receipt of the key counts as that of this execution. See `exchange/receipts/header.rs`.
    pub(crate) fn drop_serials(&mut self) {
        if let Some(reservation) = &mut self.0 {
            reservation.serials.clear();
        }
    }

    /// Changes the retention of the records.
    pub(crate) fn keep_for(&mut self, retention: Duration) {
        for claimed in self.0.iter_mut().flat_map(|reservation| &mut reservation.records) {
            claimed.retention = retention;
        }
    }

    /// Raises the retention of the records.
    pub(crate) fn keep_at_least(&mut self, retention: Duration) {
        for claimed in self.0.iter_mut().flat_map(|reservation| &mut reservation.records) {
            claimed.retention = claimed.retention.max(retention);
        }
    }

    /// Stores the *ending*: the response, a tombstone, or an unknown outcome. Waits a bounded time for the store
    /// and then retries in the background, because a lost ending would leave a finished execution unknown.
    ///
    /// A large response first waits for its turn to be written. That wait has no timeout, but the store's timeout
    /// bounds each write ahead of it.
    pub(crate) async fn finish(mut self, ending: Ending) -> WriteResult {
        let overload = &self.reservation().gateway.overload;
        let bytes = response_bytes(&ending);
        let memory = overload.copy_of(bytes);
        self.hold(memory);
        let Reservation { gateway, memory, .. } = self.reservation();
        let turn = match memory {
            Some(_) => self.renewing(Box::pin(gateway.overload.writing(bytes)).as_mut()).await,
            None => None,
        };
        match self.0.take() {
            Some(reservation) => PendingFinish::begin(reservation, ending).finish(turn).await,
            None => WriteResult::Pending,
        }
    }

    /// Releases the key. The caller needs a proof that the request was not executed.
    pub(crate) async fn release(mut self) {
        self.hold(None);
        if let Some(reservation) = self.0.take() {
            drop(release_detached(reservation).await);
        }
    }

    /// Awaits `call`, and renews the lease after each third of it. A faster call costs no store
    /// command.
    pub(crate) async fn renewing<T>(&self, call: Pin<&mut impl Future<Output = T>>) -> T {
        let reservation = self.reservation();
        let renewals = async {
            sleep_until(first_renewal(reservation, Instant::now())).await;
            Box::pin(reservation.renew_for_ever()).await
        };
        tokio::select! {
            biased;
            done = call => done,
            never = renewals => match never {},
        }
    }

    /// A timeout that renews the lease while it is awaited, as [`Dispatched::renewing`] does. A
    /// fast call then needs one timer for both.
    pub(crate) fn renewing_timeout(
        &self,
        now: Instant,
        timeout: Duration,
    ) -> impl Future<Output = ()> {
        let reservation = self.reservation();
        let first = first_renewal(reservation, now);
        let deadline = now + timeout;
        async move {
            sleep_until(first.min(deadline)).await;
            if first < deadline {
                let Err(_elapsed) =
                    Box::pin(timeout_at(deadline, reservation.renew_for_ever())).await;
            }
        }
    }
}

/// Releases in its own task. The caller can be dropped by the drain deadline or a panic, and
/// the write must not be.
fn release_detached(reservation: Box<Reservation>) -> JoinHandle<()> {
    let tasks = reservation.gateway.tasks.clone();
    let Some(reason) = reservation.doubt else { return tasks.spawn(reservation.release()) };
    let finishing = PendingFinish::begin(reservation, Ending::Unknown { reason, response: None });
    tasks.spawn(async move {
        finishing.finish(None).await;
    })
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let Some(reservation) = self.0.take() else { return };
        reservation.gateway.metrics.violation(Violation::ReservedDropped);
        tracing::warn!(identity = reservation.identities(), operation = %reservation.operation, "reservation released: its request was dropped before it was sent");
        release_detached(reservation);
    }
}

impl Drop for Dispatched {
    fn drop(&mut self) {
        let Some(reservation) = self.0.take() else { return };
        let reason = if reservation.gateway.drain_over.is_cancelled() {
            UnknownReason::Drain
        } else {
            reservation.gateway.metrics.violation(Violation::DispatchedDropped);
            UnknownReason::GatewayFailure
        };
        tracing::warn!(identity = reservation.identities(), operation = %reservation.operation, reason = reason.as_str(), "execution marked unknown: its request was dropped before the response came");
        let tasks = reservation.gateway.tasks.clone();
        let finishing =
            PendingFinish::begin(reservation, Ending::Unknown { reason, response: None });
        tasks.spawn(finishing.finish(None));
    }
}

#[cfg(test)]
pub(crate) mod tests;
