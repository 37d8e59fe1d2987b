//! A memory budget: counts the bytes of request bodies or responses against a limit. Each user holds a
//! `Charge`, which returns its bytes to the budget when it is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::{Mutex, Notify};

#[derive(Debug)]
pub(super) struct Budget {
    limit: usize,
    taken: AtomicUsize,
    /// Held by the first of those who wait for room. The others wait for it, in order.
    first_waiter: Mutex<()>,
    /// Whether the first waiter has found no room, and sleeps until a refund.
    has_waiter: AtomicBool,
    refunded: Notify,
}

impl Budget {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        let (taken, first_waiter, has_waiter, refunded) = Default::default();
        Arc::new(Self { limit, taken, first_waiter, has_waiter, refunded })
    }

    /// An empty charge.
    pub(super) fn charge(self: &Arc<Self>) -> Charge {
        Charge { bytes: 0, budget: Arc::clone(self) }
    }

    /// The bytes above the limit.
    pub(super) fn excess(&self) -> usize {
        self.taken.load(Ordering::Relaxed).saturating_sub(self.limit)
    }

    pub(super) fn has_waiter(&self) -> bool {
        self.has_waiter.load(Ordering::SeqCst)
    }

    /// Returns when those who wait for room now have stopped waiting.
    pub(super) async fn after_waiters(&self) {
        drop(self.first_waiter.lock().await);
    }

    /// Waits until `bytes` fit. Streams may keep all but a quarter for hours, so a free quarter is enough
    /// for any size.
    pub(super) async fn wait_for(self: &Arc<Self>, bytes: usize) -> Charge {
        let mut charge = self.charge();
        let enough = bytes.min(self.limit / 4);
        let _first = self.first_waiter.lock().await;
        if !charge.try_set(enough) {
            let _announced = Waiter::new(self);
            while !charge.try_set(enough) {
                self.refunded.notified().await;
            }
        }
        charge.set(bytes);
        charge
    }
}

/// Keeps `has_waiter` set while it lives. It also clears the flag if the waiting future is cancelled.
struct Waiter<'a>(&'a Budget);

impl<'a> Waiter<'a> {
    fn new(budget: &'a Budget) -> Self {
        budget.has_waiter.store(true, Ordering::SeqCst);
        Self(budget)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.has_waiter.store(false, Ordering::SeqCst);
    }
}

/// Some bytes of a budget. Dropping it refunds them.
#[derive(Debug)]
pub(crate) struct Charge {
    bytes: usize,
    budget: Arc<Budget>,
}

impl Charge {
    /// Raises the charge, unless that exceeds the limit.
    pub(super) fn try_set(&mut self, bytes: usize) -> bool {
        let limit = self.budget.limit;
        self.raise_if(bytes, |_, after| after <= limit)
    }

    /// Raises the charge as if `ignored` bytes were free. If the budget is then unused, any size fits.
    pub(super) fn try_set_ignoring(&mut self, bytes: usize, ignored: usize) -> bool {
        let limit = self.budget.limit + ignored;
        self.raise_if(bytes, |before, after| before <= ignored || after <= limit)
    }

    /// Raises the charge, unless that fills more than three quarters of the budget. Streams last long, and
    /// must leave room for other responses.
    pub(crate) fn try_set_with_reserve(&mut self, bytes: usize) -> bool {
        let limit = self.budget.limit / 4 * 3;
        self.raise_if(bytes, |_, after| after <= limit)
    }

    fn raise_if(&mut self, bytes: usize, fits: impl Fn(usize, usize) -> bool) -> bool {
        let more = bytes.saturating_sub(self.bytes);
        let raised = |before: usize| before.checked_add(more).filter(|after| fits(before, *after));
        let taken = &self.budget.taken;
        let has_fitted = taken.try_update(Ordering::SeqCst, Ordering::SeqCst, raised).is_ok();
        if has_fitted {
            self.bytes += more;
        }
        has_fitted
    }

    /// Sets the charge, even beyond the limit.
    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes == before {
            return;
        }
        // Adding the wrapped difference also subtracts. The count changes before `has_waiter` is read, so a
        // waiter either sees the refund, or is seen here and woken.
        self.budget.taken.fetch_add(bytes.wrapping_sub(before), Ordering::SeqCst);
        if bytes < before && self.budget.has_waiter() {
            self.budget.refunded.notify_one();
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
