//! A circuit breaker for a server that times out.
//!
//! Each timeout delays a client, and adds load to a server that is in trouble. So after several
//! timeouts in a row the breaker opens, and calls fail at once. Later it is half-open, and admits
//! one call as a test. A refused connection needs no breaker, because it fails at once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use oncegate_core::backoff::Backoff;
use parking_lot::{Mutex, MutexGuard};

use crate::backoff::with_jitter;

/// The breaker opens after this many timeouts in a row.
const THRESHOLD: u32 = 5;
/// How long the breaker stays open, at first and at most.
const OPEN_FOR: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));

/// The breaker of one server. All calls share it, and it survives reconnects.
#[derive(Debug, Default)]
pub(super) struct Breaker {
    state: Mutex<BreakerState>,
    /// Whether a call has timed out since the last reply. Written under the lock but read without
    /// it, so calls to a healthy server take no shared lock.
    has_timeouts: AtomicBool,
}

#[derive(Debug, Default)]
struct BreakerState {
    timeouts: u32,
    /// Set while the breaker is open or half-open.
    open: Option<OpenPeriod>,
}

#[derive(Debug)]
struct OpenPeriod {
    until: Instant,
    /// The length of the next period.
    backoff: Backoff,
}

/// The state in which the breaker admitted a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The breaker is closed.
    Normal,
    /// The call tests whether the server has recovered.
    HalfOpen,
}

impl Breaker {
    /// Admits a call, or returns why not. After a half-open call, the next one is admitted only
    /// after `timeout`.
    pub(super) fn admit(&self, now: Instant, timeout: Duration) -> Result<Admission, String> {
        if self.is_healthy() {
            return Ok(Admission::Normal);
        }
        let mut state = self.state();
        let timeouts = state.timeouts;
        match &mut state.open {
            None => Ok(Admission::Normal),
            Some(open) if now < open.until => Err(open_message(timeouts, open.until - now)),
            Some(open) => {
                open.until = now + timeout;
                Ok(Admission::HalfOpen)
            }
        }
    }

    /// Closes the breaker. Any reply counts, even an error reply.
    pub(super) fn record_success(&self) {
        if !self.is_healthy() {
            let mut state = self.state();
            *state = BreakerState::default();
            self.has_timeouts.store(false, Ordering::Relaxed);
        }
    }

    /// Counts a timeout. Returns `true` if this opens the breaker, or opens it again.
    pub(super) fn record_timeout(&self, admission: Admission, now: Instant) -> bool {
        let mut state = self.state();
        state.timeouts = state.timeouts.saturating_add(1);
        self.has_timeouts.store(true, Ordering::Relaxed);
        let mut backoff = match (&state.open, admission) {
            (Some(open), Admission::HalfOpen) => open.backoff,
            // This call was sent before the breaker opened.
            (Some(_), Admission::Normal) => return false,
            (None, _) if state.timeouts < THRESHOLD => return false,
            (None, _) => OPEN_FOR,
        };
        let until = now + with_jitter(backoff.advance());
        state.open = Some(OpenPeriod { until, backoff });
        true
    }

    /// The health problem while the breaker is open. A half-open breaker reports none, because it
    /// needs a call to close.
    pub(super) fn problem(&self, now: Instant) -> Option<String> {
        if self.is_healthy() {
            return None;
        }
        let state = self.state();
        let open = state.open.as_ref().filter(|open| now < open.until)?;
        Some(open_message(state.timeouts, open.until - now))
    }

    pub(super) fn is_healthy(&self) -> bool {
        !self.has_timeouts.load(Ordering::Relaxed)
    }

    fn state(&self) -> MutexGuard<'_, BreakerState> {
        self.state.lock()
    }
}

fn open_message(timeouts: u32, left: Duration) -> String {
    let left = left.as_millis();
    format!("Redis timed out {timeouts} times in a row; calls are held back for another {left} ms")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    fn tripped(now: Instant) -> Breaker {
        let breaker = Breaker::default();
        for _ in 1..THRESHOLD {
            assert!(!breaker.record_timeout(Admission::Normal, now));
        }
        assert!(breaker.record_timeout(Admission::Normal, now));
        breaker
    }

    #[test]
    fn a_response_between_time_outs_keeps_it_closed() {
        let breaker = Breaker::default();
        let now = Instant::now();
        for _ in 0..10 * THRESHOLD {
            assert!(!breaker.record_timeout(Admission::Normal, now));
            breaker.record_success();
        }
        assert_eq!(breaker.admit(now, TIMEOUT), Ok(Admission::Normal));
    }

    #[test]
    fn a_half_open_breaker_admits_one_call() {
        let now = Instant::now();
        let breaker = tripped(now);
        assert!(breaker.admit(now, TIMEOUT).is_err());
        assert!(breaker.problem(now).is_some_and(|message| message.contains("5 times in a row")));
        let later = now + OPEN_FOR.delay();
        assert!(breaker.problem(later).is_none());
        assert_eq!(breaker.admit(later, TIMEOUT), Ok(Admission::HalfOpen));
        assert!(breaker.admit(later, TIMEOUT).is_err());
        // A half-open call that never returns does not keep the breaker open.
        assert_eq!(breaker.admit(later + TIMEOUT, TIMEOUT), Ok(Admission::HalfOpen));
        breaker.record_success();
        assert_eq!(breaker.admit(later, TIMEOUT), Ok(Admission::Normal));
    }

    #[test]
    fn each_half_open_timeout_doubles_the_open_period_up_to_a_limit() {
        let mut now = Instant::now();
        let breaker = tripped(now);
        for doubled in 1..10 {
            now += OPEN_FOR.delay_after(u32::MAX);
            assert_eq!(breaker.admit(now, TIMEOUT), Ok(Admission::HalfOpen));
            // A call from before the breaker opened does not extend the period.
            assert!(!breaker.record_timeout(Admission::Normal, now));
            assert!(breaker.record_timeout(Admission::HalfOpen, now));
            let span = OPEN_FOR.delay_after(doubled);
            assert!(breaker.admit(now + span / 3, TIMEOUT).is_err());
            assert!(breaker.problem(now + span).is_none());
        }
    }
}
