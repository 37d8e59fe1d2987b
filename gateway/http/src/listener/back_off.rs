//! Delays the next request of a connection whose request was refused because of overload.
//!
//! A refusal costs CPU too. Clients that ignore `Retry-After` would get thousands of refusals a second, and
//! take that CPU from the operations that are running.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A response extension. It makes one later request on the same connection wait until this duration has
/// passed.
#[derive(Clone, Copy, Debug)]
pub struct BackOff(pub Duration);

/// The delays of one connection. Each refusal delays one request, so an HTTP/2 connection loses only as many streams
/// as were refused. The limit of its streams bounds the list.
#[derive(Debug, Default)]
pub(super) struct Delays {
    /// Whether `ends` has entries. It lets most requests skip the lock.
    has_any: AtomicBool,
    /// When each delay ends.
    ends: Mutex<VecDeque<Instant>>,
}

impl Delays {
    pub(super) fn add(&self, BackOff(delay): BackOff) {
        let mut ends = self.ends.lock();
        ends.push_back(Instant::now() + delay);
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// Until when a new request must wait, if it must.
    pub(super) fn take(&self) -> Option<Instant> {
        if !self.has_any.load(Ordering::Relaxed) {
            return None;
        }
        let mut ends = self.ends.lock();
        let now = Instant::now();
        let end = std::iter::from_fn(|| ends.pop_front()).find(|end| now < *end);
        self.has_any.store(!ends.is_empty(), Ordering::Relaxed);
        end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn each_refusal_delays_one_request_unless_its_client_has_waited() {
        let delays = Delays::default();
        let start = Instant::now();
        assert_eq!(delays.take(), None);
        (0..2).for_each(|_| delays.add(BackOff(SECOND)));
        assert_eq!(
            [delays.take(), delays.take(), delays.take()],
            [Some(start + SECOND), Some(start + SECOND), None]
        );
        delays.add(BackOff(SECOND));
        tokio::time::advance(SECOND).await;
        assert_eq!(delays.take(), None);
    }
}
