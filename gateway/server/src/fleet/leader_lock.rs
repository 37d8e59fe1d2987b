//! A lock in the store that lets one gateway do a background task for all gateways that share the store.
//!
//! The lock only saves work. If its holder is paused, two gateways may both believe for a moment that they hold
//! it, so the task must be safe to do twice.

use std::time::Duration;

use crate::records::lock::{Lock, while_renewing};
use crate::records::metered::MeteredStore;

/// After a crash, the leader lock is free after this time.
const HELD_FOR: Duration = Duration::from_secs(6);
const RENEW_EVERY: Duration = Duration::from_secs(2);

pub(crate) struct LeaderLock<'a>(Lock<'a>);

impl<'a> LeaderLock<'a> {
    pub(crate) fn new(store: &'a MeteredStore, name: String) -> Self {
        Self(Lock::new(store, name, HELD_FOR))
    }

    /// Runs `work` while this gateway holds the lock. `None` if it does not get the lock, or loses it.
    pub(crate) async fn hold<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        if !self.0.take_from(None).await.ok()? {
            return None;
        }
        let done = while_renewing(work, RENEW_EVERY, || self.renew()).await.ok()?;
        self.0.release().await;
        Some(done)
    }

    /// Fails only if another gateway has taken the lock. A lock that has merely expired is taken again, and an
    /// error of the store does not count as losing it.
    async fn renew(&self) -> Result<(), ()> {
        let is_lost = matches!(self.0.renew().await, Ok(false))
            && matches!(self.0.take_from(None).await, Ok(false));
        if is_lost { Err(()) } else { Ok(()) }
    }
}
