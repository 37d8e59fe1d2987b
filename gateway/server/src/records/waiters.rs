//! Requests that wait for the first attempt's response, instead of getting "in progress".
//!
//! The first attempt wakes them when its outcome is stored, so nobody polls. Beyond the limits per key
//! and per gateway, a request gets "in progress". An attempt in another gateway is reported by
//! `Store::watch`.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use oncegate_core::Identity;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};

const WAITERS_PER_KEY_MAX: usize = 100;
const WAITERS_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct Waiters {
    queues: Mutex<Queues>,
    /// Written under the lock and read without it, so that `wake` takes no lock while nobody waits.
    count: AtomicUsize,
}

type Queues = HashMap<Identity, Queue>;

struct Queue {
    wake: Arc<Notify>,
    waiters: usize,
    /// Dropped with the queue. See [`Waiters::emptied`].
    on_empty: Option<oneshot::Sender<()>>,
}

/// A place in the queue of one key. Dropping it leaves the queue.
pub(crate) struct Ticket {
    waiters: Arc<Waiters>,
    identity: Identity,
    wake: Arc<Notify>,
}

impl Waiters {
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock()
    }

    /// Joins the queue of a key, or returns `None` if it is full. Ask the store again before waiting,
    /// so that an attempt which has just finished is not missed.
    pub(crate) fn enter(self: &Arc<Self>, identity: Identity) -> Option<Ticket> {
        let mut queues = self.lock();
        if self.count.load(Ordering::SeqCst) >= WAITERS_MAX {
            return None;
        }
        let queue = queues.entry(identity).or_insert_with(|| Queue {
            wake: Arc::new(Notify::new()),
            waiters: 0,
            on_empty: None,
        });
        if queue.waiters >= WAITERS_PER_KEY_MAX {
            return None;
        }
        queue.waiters += 1;
        let wake = Arc::clone(&queue.wake);
        self.count.fetch_add(1, Ordering::SeqCst);
        Some(Ticket { waiters: Arc::clone(self), identity, wake })
    }

    pub(crate) fn has_any(&self, identity: &Identity) -> bool {
        self.count.load(Ordering::SeqCst) > 0 && self.lock().contains_key(identity)
    }

    /// Completes when the queue of a key is empty. Only the key's owner may call this.
    pub(crate) async fn emptied(&self, identity: &Identity) {
        let (sender, dropped) = oneshot::channel();
        match self.lock().get_mut(identity) {
            Some(queue) => queue.on_empty = Some(sender),
            None => return,
        }
        let _ = dropped.await;
    }

    /// Call this when the key's outcome is stored, or the key is released.
    pub(crate) fn wake(&self, identity: &Identity) {
        if self.count.load(Ordering::SeqCst) > 0
            && let Some(queue) = self.lock().get(identity)
        {
            queue.wake.notify_waiters();
        }
    }
}

impl Ticket {
    /// Resolves at the next wake after this call. Create it before calling the store.
    pub(crate) fn woken(&self) -> impl Future<Output = ()> + '_ {
        let mut notified = Box::pin(self.wake.notified());
        notified.as_mut().enable();
        notified
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut queues = self.waiters.lock();
        self.waiters.count.fetch_sub(1, Ordering::SeqCst);
        let left = queues.get_mut(&self.identity).map(|queue| {
            queue.waiters -= 1;
            queue.waiters
        });
        if left == Some(0) {
            queues.remove(&self.identity);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const KEY: Identity = Identity([1; 32]);

    #[test]
    fn a_wake_between_looking_and_waiting_is_not_missed() {
        let waiters = Arc::new(Waiters::default());
        let ticket = waiters.enter(KEY).expect("room");
        let woken = ticket.woken();
        waiters.wake(&KEY);
        assert_eq!(woken.now_or_never(), Some(()));
        assert_eq!(ticket.woken().now_or_never(), None, "one wake, one look");
    }

    #[test]
    fn queues_are_bounded_and_leave_nothing_behind() {
        let waiters = Arc::new(Waiters::default());
        let tickets: Vec<Ticket> =
            (0..WAITERS_PER_KEY_MAX).map_while(|_| waiters.enter(KEY)).collect();
        assert_eq!(tickets.len(), WAITERS_PER_KEY_MAX);
        assert!(waiters.enter(KEY).is_none());
        assert!(waiters.enter(Identity([2; 32])).is_some());
        drop(tickets);
        assert!(waiters.lock().is_empty());
        assert_eq!(waiters.count.load(Ordering::SeqCst), 0);
    }
}
