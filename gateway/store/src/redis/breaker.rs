//! Stops asking a server that only times out.
//!
//! Each call that waits for its time-out holds a client up, and a server in trouble gets more to
//! do. So after several time-outs in a row calls fail at once, for a while; then one is let
//! through to see. A refused connection needs none of this: it fails at once by itself.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::pause::shortened;

/// Time-outs in a row that are put up with.
const TOLERATED: u32 = 5;
/// How long calls are held back, at first and at most.
const HOLD: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

/// One server's breaker. Shared by all its calls, and kept over its connections.
#[derive(Debug, Default)]
pub(super) struct Breaker {
    state: Mutex<State>,
    /// Whether a call has timed out since the last answer. Written under the lock, and read without it: the
    /// calls of a healthy server take no lock that all threads share.
    has_timeouts: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    timeouts: u32,
    /// There while calls are held back.
    held: Option<Held>,
}

#[derive(Debug)]
struct Held {
    until: Instant,
    span: Duration,
}

/// Lets a call through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admitted {
    /// Like any other.
    Plainly,
    /// To see whether the server is well again.
    ToSee,
}

impl Breaker {
    /// Whether a call may be made now; `Err` says why not. One that is let through to see has
    /// `patience` for its answer before the next one is.
    pub(super) fn admit(&self, now: Instant, patience: Duration) -> Result<Admitted, String> {
        if self.is_healthy() {
            return Ok(Admitted::Plainly);
        }
        let mut state = self.state();
        let timeouts = state.timeouts;
        match &mut state.held {
            None => Ok(Admitted::Plainly),
            Some(held) if now < held.until => Err(held_back(timeouts, held.until - now)),
            Some(held) => {
                held.until = now + patience;
                Ok(Admitted::ToSee)
            }
        }
    }

    /// An answer came, whatever it was.
    pub(super) fn note_answer(&self) {
        if !self.is_healthy() {
            let mut state = self.state();
            *state = State::default();
            self.has_timeouts.store(false, Ordering::Relaxed);
        }
    }

    /// No answer came in time. `true` when calls are held back from now on, or for longer.
    pub(super) fn note_timeout(&self, admitted: Admitted, now: Instant) -> bool {
        let mut state = self.state();
        state.timeouts = state.timeouts.saturating_add(1);
        self.has_timeouts.store(true, Ordering::Relaxed);
        let span = match (&state.held, admitted) {
            (Some(held), Admitted::ToSee) => (held.span * 2).min(HOLD.1),
            // It was sent before the others were held back.
            (Some(_), Admitted::Plainly) => return false,
            (None, _) if state.timeouts < TOLERATED => return false,
            (None, _) => HOLD.0,
        };
        state.held = Some(Held { until: now + shortened(span), span });
        true
    }

    /// What to tell the operator while calls are held back. Once one of them may go through to
    /// see, there is nothing to tell: somebody has to make it.
    pub(super) fn problem(&self, now: Instant) -> Option<String> {
        if self.is_healthy() {
            return None;
        }
        let state = self.state();
        let held = state.held.as_ref().filter(|held| now < held.until)?;
        Some(held_back(state.timeouts, held.until - now))
    }

    fn is_healthy(&self) -> bool {
        !self.has_timeouts.load(Ordering::Relaxed)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Nothing panics between the assignments of one change, so none is left half done.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn held_back(timeouts: u32, left: Duration) -> String {
    let left = left.as_millis();
    format!("Redis timed out {timeouts} times in a row; calls are held back for another {left} ms")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(1);

    fn tripped(now: Instant) -> Breaker {
        let breaker = Breaker::default();
        for _ in 1..TOLERATED {
            assert!(!breaker.note_timeout(Admitted::Plainly, now));
        }
        assert!(breaker.note_timeout(Admitted::Plainly, now));
        breaker
    }

    #[test]
    fn an_answer_between_time_outs_keeps_it_closed() {
        let (breaker, now) = (Breaker::default(), Instant::now());
        for _ in 0..10 * TOLERATED {
            assert!(!breaker.note_timeout(Admitted::Plainly, now));
            breaker.note_answer();
        }
        assert_eq!(breaker.admit(now, PATIENCE), Ok(Admitted::Plainly));
    }

    #[test]
    fn only_one_call_is_let_through_to_see() {
        let now = Instant::now();
        let breaker = tripped(now);
        assert!(breaker.admit(now, PATIENCE).is_err());
        assert!(breaker.problem(now).is_some_and(|said| said.contains("5 times in a row")));
        let later = now + HOLD.0;
        assert!(breaker.problem(later).is_none());
        assert_eq!(breaker.admit(later, PATIENCE), Ok(Admitted::ToSee));
        assert!(breaker.admit(later, PATIENCE).is_err());
        // One that never came back does not close the way for good.
        assert_eq!(breaker.admit(later + PATIENCE, PATIENCE), Ok(Admitted::ToSee));
        breaker.note_answer();
        assert_eq!(breaker.admit(later, PATIENCE), Ok(Admitted::Plainly));
    }

    #[test]
    fn each_failed_look_holds_calls_back_for_longer_up_to_a_limit() {
        let mut now = Instant::now();
        let breaker = tripped(now);
        for doubled in 1..10 {
            now += HOLD.1;
            assert_eq!(breaker.admit(now, PATIENCE), Ok(Admitted::ToSee));
            // What was sent before does not count again.
            assert!(!breaker.note_timeout(Admitted::Plainly, now));
            assert!(breaker.note_timeout(Admitted::ToSee, now));
            let span = (HOLD.0 * (1 << doubled)).min(HOLD.1);
            assert!(breaker.admit(now + span / 3, PATIENCE).is_err());
            assert!(breaker.problem(now + span).is_none());
        }
    }
}
