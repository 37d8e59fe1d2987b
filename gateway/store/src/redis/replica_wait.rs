//! Shares one Redis `WAIT` command between many calls that must wait for replicas.
//!
//! `WAIT` covers all earlier writes of its connection, and blocks the connection until the replicas
//! have them. So calls that arrive during one `WAIT` share the next one.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// The `WAIT` state of one connection.
#[derive(Debug, Default)]
pub(super) struct WaitBatcher {
    /// Counts the callers so far.
    callers: AtomicU64,
    last: Mutex<LastWait>,
}

/// The last `WAIT` that was answered.
#[derive(Debug, Default)]
struct LastWait {
    /// How many callers had arrived when it was sent. It covers the writes of all of them.
    covers: u64,
    /// How many replicas had those writes.
    acknowledged: u64,
}

impl WaitBatcher {
    /// How many replicas have the caller's earlier writes. `wait` sends the `WAIT` if one is
    /// needed.
    pub(super) async fn acknowledged<E>(
        &self,
        wait: impl AsyncFnOnce() -> Result<u64, E>,
    ) -> Result<u64, E> {
        let ticket = self.callers.fetch_add(1, Ordering::SeqCst) + 1;
        let mut last = self.last.lock().await;
        if last.covers >= ticket {
            return Ok(last.acknowledged);
        }
        let covers = self.callers.load(Ordering::SeqCst);
        let acknowledged = wait().await?;
        *last = LastWait { covers, acknowledged };
        Ok(acknowledged)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Arc;

    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn callers_that_arrive_during_a_wait_share_the_next_one() {
        let wait_batcher = Arc::new(WaitBatcher::default());
        let gate = Arc::new(Notify::new());
        let sent = Arc::new(AtomicU64::new(0));
        let call = |number: u64| {
            let wait_batcher = wait_batcher.clone();
            let gate = gate.clone();
            let sent = sent.clone();
            tokio::spawn(async move {
                let wait = async || {
                    sent.fetch_add(1, Ordering::SeqCst);
                    gate.notified().await;
                    Ok::<_, Infallible>(number)
                };
                wait_batcher.acknowledged(wait).await
            })
        };
        let first = call(1);
        while sent.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let others: Vec<_> = (2..20).map(call).collect();
        while wait_batcher.callers.load(Ordering::SeqCst) < 19 {
            tokio::task::yield_now().await;
        }
        gate.notify_one();
        assert_eq!(first.await.expect("no panic"), Ok(1));
        gate.notify_one();
        for other in others {
            let Ok(acknowledged) = other.await.expect("no panic");
            assert_ne!(acknowledged, 1, "that one was sent before its write");
        }
        assert_eq!(sent.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn a_failed_wait_covers_no_caller() {
        let wait_batcher = WaitBatcher::default();
        assert_eq!(wait_batcher.acknowledged(async || Err("broken")).await, Err("broken"));
        assert_eq!(wait_batcher.acknowledged(async || Ok::<_, &str>(2)).await, Ok(2));
    }
}
