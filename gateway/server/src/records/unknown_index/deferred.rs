//! Remembers which records this gateway has changed while its copy of the index of unknown outcomes was stale.
//!
//! A gateway reports an ordinary change only if its copy has an entry for the record. After a pause or an
//! outage, the copy lacks the entries that other gateways have added meanwhile, and those would never be
//! removed. So such changes are *deferred*, and compared with the next current copy.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use oncegate_core::Identity;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// For how long a copy counts as current. It must be shorter than the time after which the writer of a
/// new entry checks it once more.
const CURRENT_FOR: Duration = Duration::from_secs(3);
/// Beyond this, the gateway asks for a scan instead.
const DEFERRED_MAX: usize = 200_000;

#[derive(Default)]
pub(crate) struct Deferred {
    /// When the latest successful read of the index began.
    read_at: ArcSwapOption<Instant>,
    changed: Mutex<HashSet<Identity>>,
}

impl Deferred {
    fn lock(&self) -> MutexGuard<'_, HashSet<Identity>> {
        self.changed.lock()
    }

    pub(super) fn is_copy_current(&self) -> bool {
        self.read_at.load().as_ref().is_some_and(|at| at.elapsed() < CURRENT_FOR)
    }

    /// Returns whether there was room.
    pub(super) fn add(&self, identity: Identity) -> bool {
        let mut changed = self.lock();
        if changed.len() < DEFERRED_MAX {
            changed.insert(identity);
        }
        changed.contains(&identity)
    }

    /// Notes a read of the index that began at `began`. If that makes the copy current, takes and returns the
    /// deferred changes.
    pub(super) fn take_after_read(&self, began: Instant) -> HashSet<Identity> {
        self.read_at.store(Some(Arc::new(began)));
        let mut changed = self.lock();
        if self.is_copy_current() { std::mem::take(&mut *changed) } else { HashSet::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }
}
