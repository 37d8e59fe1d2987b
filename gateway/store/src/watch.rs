//! Notifications about a record, so that waiting callers need not poll.

use std::fmt;

use tokio::sync::watch;

/// Notifies when the execution of one record ends or is released. Dropping it unsubscribes.
///
/// A notification is only a hint, so read the record afterwards. It may come without a change, and
/// it may be lost in a failover, so every waiter needs its own deadline.
pub struct Watch(WatchSource);

enum WatchSource {
    /// Never notifies.
    Quiet,
    Subscription {
        changes: watch::Receiver<()>,
        /// Unsubscribes when it is dropped. It must be dropped after `changes`.
        _subscription: Box<dyn Send + Sync>,
    },
}

impl Watch {
    /// A watch that never notifies, for a store that only this process writes to.
    pub fn quiet() -> Self {
        Self(WatchSource::Quiet)
    }

    /// A watch that reports `changes`, and owns `subscription`.
    pub(crate) fn subscribed(
        changes: watch::Receiver<()>,
        subscription: impl Send + Sync + 'static,
    ) -> Self {
        Self(WatchSource::Subscription { changes, _subscription: Box::new(subscription) })
    }

    /// Waits for the next hint since this watch began or since the last call returned.
    pub async fn changed(&mut self) {
        match &mut self.0 {
            WatchSource::Quiet => std::future::pending().await,
            WatchSource::Subscription { changes, .. } => {
                if changes.changed().await.is_err() {
                    // The sender is gone. Report that as one last notification.
                    self.0 = WatchSource::Quiet;
                }
            }
        }
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self.0 {
            WatchSource::Quiet => "Watch(quiet)",
            WatchSource::Subscription { .. } => "Watch(told)",
        };
        f.write_str(name)
    }
}
