//! The *ledger* counts, for each operation and hour, the executions and what replays have saved.
//!
//! Requests only update metrics. The increase of these metrics is periodically added to the ledger in the
//! store, which sums all gateways and outlives them.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use oncegate_store::{Certainty, LedgerPage};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::handle::Handle;
use crate::base::{clock, periodic};

/// A crash loses the counts of up to this time.
const FLUSH_EVERY: Duration = Duration::from_secs(10);

pub(crate) struct Ledger {
    handle: Arc<Handle>,
    /// The totals that were already written.
    flushed: Mutex<LedgerPage>,
}

impl Ledger {
    pub(super) fn new(handle: Arc<Handle>) -> Self {
        Self { handle, flushed: Mutex::default() }
    }

    /// Flushes until `stop` fires.
    pub(super) fn start(self: &Arc<Self>, stop: &CancellationToken) {
        periodic::spawn(stop, self, FLUSH_EVERY, |ledger| async move {
            ledger.flush().await;
            FLUSH_EVERY
        });
    }

    /// Writes the increase of the metrics since the last flush.
    pub(super) async fn flush(&self) {
        let Handle { store, metrics, .. } = &*self.handle;
        // `oncegate store copy` overwrites the ledger of its target. So keep the counts until the store is open.
        if store.mark.known().is_some_and(|mark| !mark.is_current()) {
            return;
        }
        let mut flushed = self.flushed.lock().await;
        let totals = metrics.ledger_totals();
        let rise = |(name, number): (&String, &u64)| {
            let rise = number.saturating_sub(flushed.get(name).copied().unwrap_or(0));
            (rise > 0).then(|| (name.clone(), rise))
        };
        let added: LedgerPage = totals.iter().filter_map(rise).collect();
        if added.is_empty() {
            return;
        }
        match store.note(hour_of(clock::wall()), added).await {
            Ok(()) => *flushed = totals,
            // Do not retry a write that may have been applied: it would count twice.
            Err(error) if error.certainty() == Certainty::MaybeApplied => *flushed = totals,
            Err(error) => tracing::debug!(%error, "the ledger was not written; it is tried again"),
        }
    }
}

/// Hours since 1970.
pub(crate) fn hour_of(time: SystemTime) -> u64 {
    clock::since_1970(time).as_secs() / 3600
}
