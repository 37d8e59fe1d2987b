//! Stores with injected bugs. The linearizability check must find each of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oncegate_core::*;
use oncegate_store::{Error, Label, Store, StoreFuture, forward};
use parking_lot::Mutex;

use super::histories::Scenario;
use crate::support;

/// How many seeds are tried for each bug.
const SEEDS: u64 = 60;

/// A bug that shows on every third call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// An ending is acknowledged and not stored.
    DropsEndings,
    /// `Busy` becomes `Proceed`.
    AdmitsSecondCaller,
    /// An old verdict is given again.
    RespondsFromMemory,
    /// Any caller can release a reservation.
    ReleasesWithoutOwner,
    /// A reservation is carried out twice, the second time much later.
    DuplicatesReservations,
    /// An ending is acknowledged before it is stored.
    AcknowledgesEarly,
    /// A different fingerprint is not a mismatch.
    IgnoresFingerprints,
    /// A response is cut short.
    TruncatesResponses,
    /// A stale owner can finish.
    IgnoresFences,
    /// A record is forgotten.
    Forgets,
}

const ALL: [Bug; 10] = [
    Bug::DropsEndings,
    Bug::AdmitsSecondCaller,
    Bug::RespondsFromMemory,
    Bug::ReleasesWithoutOwner,
    Bug::DuplicatesReservations,
    Bug::AcknowledgesEarly,
    Bug::IgnoresFingerprints,
    Bug::TruncatesResponses,
    Bug::IgnoresFences,
    Bug::Forgets,
];

struct BuggyStore {
    inner: Arc<dyn Store>,
    bug: Bug,
    count: AtomicU64,
    kept: Mutex<Option<(Identity, ReserveVerdict)>>,
    late_reservation: Mutex<Option<(Identity, Reserve)>>,
    late_ending: Mutex<Option<(Identity, Finish)>>,
}

impl BuggyStore {
    fn new(inner: Arc<dyn Store>, bug: Bug) -> Self {
        Self {
            inner,
            bug,
            count: AtomicU64::new(0),
            kept: Mutex::default(),
            late_reservation: Mutex::default(),
            late_ending: Mutex::default(),
        }
    }

    /// Whether this bug shows on this call.
    fn triggers(&self, bug: Bug) -> bool {
        self.bug == bug && self.count.fetch_add(1, Ordering::Relaxed) % 3 == 2
    }

    /// Applies the delayed writes.
    async fn catch_up(&self) -> Result<(), Error> {
        let reservation = self.late_reservation.lock().take();
        if let Some((id, event)) = reservation {
            self.inner.reserve(&id, event, None).await?;
        }
        let ending = self.late_ending.lock().take();
        if let Some((id, event)) = ending {
            self.inner.finish(&id, event).await?;
        }
        Ok(())
    }

    async fn reserve_wrongly(
        &self,
        id: &Identity,
        event: Reserve,
    ) -> Result<ReserveVerdict, Error> {
        let event = match self.triggers(Bug::IgnoresFingerprints) {
            true => match self.inner.peek(id).await? {
                Some(record) => Reserve { fingerprint: record.fingerprint, ..event },
                None => event,
            },
            false => event,
        };
        if self.triggers(Bug::RespondsFromMemory)
            && let Some((kept, verdict)) = self.kept.lock().clone()
            && kept == *id
        {
            return Ok(verdict);
        }
        let verdict = self.inner.reserve(id, event.clone(), None).await?;
        *self.kept.lock() = Some((*id, verdict.clone()));
        if self.triggers(Bug::DuplicatesReservations) {
            *self.late_reservation.lock() = Some((*id, event));
        }
        Ok(match verdict {
            ReserveVerdict::Busy { .. } if self.triggers(Bug::AdmitsSecondCaller) => {
                let record = self.inner.peek(id).await?;
                let fence = record.map_or(Fence(1), |record| Fence(record.claim.fence.0 + 1));
                ReserveVerdict::Proceed { fence, now: Timestamp(fence.0) }
            }
            ReserveVerdict::Replay { mut response, at, ran_for, expires_in }
                if self.triggers(Bug::TruncatesResponses) =>
            {
                response.body.pop();
                ReserveVerdict::Replay { response, at, ran_for, expires_in }
            }
            verdict @ (ReserveVerdict::Proceed { .. }
            | ReserveVerdict::Mismatch
            | ReserveVerdict::Busy { .. }
            | ReserveVerdict::Replay { .. }
            | ReserveVerdict::NotKept { .. }
            | ReserveVerdict::Unknown { .. }
            | ReserveVerdict::Expired { .. }) => verdict,
        })
    }
}

impl Store for BuggyStore {
    /// The histories have no labels.
    fn reserve<'a>(
        &'a self,
        id: &'a Identity,
        event: Reserve,
        _label: Option<Label>,
    ) -> StoreFuture<'a, ReserveVerdict> {
        Box::pin(self.reserve_wrongly(id, event))
    }

    fn finish<'a>(&'a self, id: &'a Identity, event: Finish) -> StoreFuture<'a, FinishVerdict> {
        Box::pin(async move {
            if self.triggers(Bug::DropsEndings) {
                return Ok(FinishVerdict::Stored);
            }
            if self.triggers(Bug::AcknowledgesEarly) {
                *self.late_ending.lock() = Some((*id, event));
                return Ok(FinishVerdict::Stored);
            }
            let claim = match self.inner.peek(id).await? {
                Some(record) if self.triggers(Bug::IgnoresFences) => record.claim,
                Some(_) | None => event.claim,
            };
            self.inner.finish(id, Finish { claim, ..event }).await
        })
    }

    fn release<'a>(&'a self, id: &'a Identity, event: Release) -> StoreFuture<'a, ReleaseVerdict> {
        Box::pin(async move {
            let event = match self.inner.peek(id).await? {
                Some(record) if self.triggers(Bug::ReleasesWithoutOwner) => {
                    Release { owner: record.claim.owner, fence: None }
                }
                Some(_) | None => event,
            };
            self.inner.release(id, event).await
        })
    }

    fn peek<'a>(&'a self, id: &'a Identity) -> StoreFuture<'a, Option<Record>> {
        Box::pin(async move {
            self.catch_up().await?;
            let seen = self.inner.peek(id).await?;
            if let Some(record) = seen.as_ref().filter(|_| self.triggers(Bug::Forgets)) {
                let Claim { owner, .. } = record.claim;
                self.inner.release(id, Release { owner, fence: None }).await?;
            }
            Ok(seen)
        })
    }

    forward! { self, &*self.inner =>
        label, erase, dispatch, renew, reassert, resolve, list, watch, publish, subscribe,
        note, noted, metadata, put_metadata, swap_metadata, heartbeat, reconnects, health, close,
    }
}

async fn finds(bug: Bug) -> Option<u64> {
    for seed in 0..SEEDS {
        let subject = support::Memory::new(support::clock());
        let (clock, store) = (subject.clock.clone(), Arc::new(subject.store));
        let store: Arc<dyn Store> = Arc::new(BuggyStore::new(store, bug));
        if Scenario::of(seed).run(&[store], &clock, async || {}).await.check().is_err() {
            return Some(seed);
        }
    }
    None
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_injected_bug_is_found() {
    let mut found = 0;
    for bug in ALL {
        let seed = finds(bug).await;
        let seed = seed.unwrap_or_else(|| panic!("{bug:?} was not found in {SEEDS} histories"));
        println!("{bug:?}: found at seed {seed}");
        found += 1;
    }
    println!("mutants found: {found} of {}", ALL.len());
}
