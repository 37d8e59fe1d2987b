//! Caches the store's verdict "in progress" for operations that this gateway is executing.
//!
//! Clients can send many retries of one key, and all of them would reach one shard of the store. Without this
//! cache such a retry takes 1.27 times the CPU time, and a store command.
//!
//! The cache can only refuse an execution. An entry is removed before its operation's outcome is recorded, so a
//! client that has seen the outcome never gets "in progress". Operations of other gateways have no entry,
//! because this gateway does not learn when they end.

use std::collections::HashMap;
use std::time::Duration;

use oncegate_core::{Fingerprint, Identity, ReserveVerdict};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// How long a cached verdict is used. Then the store is asked again, because it may have lost the record.
const VERDICT_AGE_MAX: Duration = Duration::from_millis(100);
/// Spreads the threads over several locks.
const SHARDS: usize = 16;

/// One entry for each record whose upstream call is running. `overload.max_running` limits their number.
#[derive(Default)]
pub(crate) struct InFlightCache([Mutex<HashMap<Identity, InFlightEntry>>; SHARDS]);

struct InFlightEntry {
    fingerprint: Fingerprint,
    busy: Option<Busy>,
}

/// A cached `ReserveVerdict::Busy`. Its durations count from `asked_at`, when the store was asked.
#[derive(Clone, Copy)]
struct Busy {
    asked_at: Instant,
    running_for: Duration,
    lease_left: Duration,
}

/// One upstream call. Dropping it removes the entry.
pub(crate) struct InFlightGuard<'a> {
    cache: &'a InFlightCache,
    identity: Identity,
}

impl InFlightCache {
    /// Adds the entry for a request, just before it is sent to the upstream.
    pub(crate) fn begin(&self, identity: Identity, fingerprint: Fingerprint) -> InFlightGuard<'_> {
        self.shard(&identity).insert(identity, InFlightEntry { fingerprint, busy: None });
        InFlightGuard { cache: self, identity }
    }

    /// Whether this gateway is waiting for the upstream's response to this operation.
    pub(crate) fn contains(&self, identity: &Identity) -> bool {
        self.shard(identity).contains_key(identity)
    }

    /// Keeps the store's verdict on a request, if that is "busy" and the same request runs here.
    pub(crate) fn remember(
        &self,
        identity: &Identity,
        fingerprint: &Fingerprint,
        verdict: &ReserveVerdict,
        asked_at: Instant,
    ) {
        if let ReserveVerdict::Busy { running_for, lease_left } = *verdict
            && let Some(entry) = self.shard(identity).get_mut(identity)
            && entry.fingerprint == *fingerprint
        {
            entry.busy = Some(Busy { asked_at, running_for, lease_left });
        }
    }

    /// The verdict for a retry. `None` if the store has to be asked.
    pub(crate) fn verdict(
        &self,
        identity: &Identity,
        fingerprint: &Fingerprint,
        now: Instant,
    ) -> Option<ReserveVerdict> {
        let is_same = |entry: &&InFlightEntry| entry.fingerprint == *fingerprint;
        let busy = self.shard(identity).get(identity).filter(is_same)?.busy?;
        let age = now.saturating_duration_since(busy.asked_at);
        (age < VERDICT_AGE_MAX.min(busy.lease_left)).then(|| ReserveVerdict::Busy {
            running_for: busy.running_for + age,
            lease_left: busy.lease_left.saturating_sub(age),
        })
    }

    fn shard(&self, identity: &Identity) -> MutexGuard<'_, HashMap<Identity, InFlightEntry>> {
        self.0[usize::from(identity.0[0]) % SHARDS].lock()
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.cache.shard(&self.identity).remove(&self.identity);
    }
}
