//! Lets a thread that parses or hashes a large body yield its CPU regularly, so that small requests do not wait for it.
//!
//! The parsers call `step` in their loops. Without that, a thread that wakes up on a busy CPU may have to wait for
//! the scheduler's next tick, often 4 ms. Computing at a lower priority would shorten that too, but on a busy gateway
//! the computation would then starve.
//!
//! Measured beside 1 MB of JSON: without this, the 99th percentile of small requests is 2.1 times as high.

use std::cell::Cell;
use std::thread;
use std::time::{Duration, Instant};

/// The least time between two yields.
const TURN: Duration = Duration::from_micros(100);
/// Steps between two readings of the clock.
const STEPS: u32 = 512;

thread_local! {
    /// Steps until the clock is read again. 0 on a thread that does not yield.
    static STEPS_LEFT: Cell<u32> = const { Cell::new(0) };
    static TURN_ENDS: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Runs `work`, which yields the CPU regularly while it parses or hashes a body. Do
/// not call it on a thread that serves requests: all of them would wait.
pub fn yielding<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(u32);
    impl Drop for Restore {
        fn drop(&mut self) {
            STEPS_LEFT.set(self.0);
        }
    }
    let _restore = Restore(STEPS_LEFT.replace(STEPS));
    // Yield once at the start, because this thread may have preempted the one that woke it.
    yield_if_due();
    work()
}

/// Counts one small step of a computation.
#[inline]
pub(crate) fn step() {
    match STEPS_LEFT.get() {
        0 => {}
        1 => yield_if_due(),
        left => STEPS_LEFT.set(left - 1),
    }
}

#[cold]
fn yield_if_due() {
    STEPS_LEFT.set(STEPS);
    let offered = Instant::now();
    if TURN_ENDS.get().is_none_or(|end| offered >= end) {
        thread::yield_now();
        TURN_ENDS.set(Some(end_of_turn(offered, Instant::now())));
    }
}

/// When to yield next, after a yield that began at `offered` and returned at `back`. The thread runs at least as long
/// as it has just waited, so yielding takes at most half of the time.
fn end_of_turn(offered: Instant, back: Instant) -> Instant {
    back + TURN.max(back - offered)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::canonical::Json;

    fn yields(work: impl FnOnce()) -> bool {
        TURN_ENDS.set(None);
        work();
        TURN_ENDS.get().is_some()
    }

    #[test]
    fn work_on_json_yields_only_where_that_was_asked_for() {
        let text = format!("[{}0]", "0,".repeat(STEPS as usize));
        let phases = || {
            let mut json = None;
            let count = |json: Json| json.root().items().map(Iterator::count);
            [
                yields(|| json = Json::parse(text.as_bytes()).ok()),
                yields(|| assert_eq!(json.and_then(count), Some(STEPS as usize + 1))),
            ]
        };
        assert_eq!(yielding(phases), [true; 2]);
        assert_eq!(phases(), [false; 2]);
    }

    #[test]
    fn a_long_wait_is_followed_by_a_long_turn() {
        let start = Instant::now();
        let wait = Duration::from_millis(4);
        assert_eq!(end_of_turn(start, start), start + TURN);
        assert_eq!(end_of_turn(start, start + wait), start + 2 * wait);
    }
}
