//! The engine's clock: at each tick a running guest makes room for others, or is stopped.
//!
//! A tick wakes a thread, which costs more than most guests do. So the clock is only as fast as it has to
//! be. It never stops: a guest ends, also if the clock was not told of its start.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Thread};
use std::time::Duration;

use wasmtime::Engine;

/// While ticks meet a guest at work. One tick is also the shortest time-out.
pub(crate) const TICK: Duration = Duration::from_millis(1);
/// While guests end before a tick meets them, as most do.
const TICK_ALONE: Duration = Duration::from_millis(5);
/// While no guest is called, as with keys that the gateway reads itself. The next call ends it.
const TICK_IDLE: Duration = Duration::from_millis(100);
/// Ticks without a call after which the clock is idle.
const IDLE_AFTER: u32 = 4;

/// See the module.
pub(crate) struct Ticker {
    seen: Arc<Seen>,
    thread: Thread,
}

/// What has happened since the last tick.
#[derive(Default)]
struct Seen {
    call: AtomicBool,
    work: AtomicBool,
}

impl Ticker {
    /// One thread for the whole engine. It holds the engine weakly, so it ends with it.
    pub(crate) fn start(engine: &Engine) -> std::io::Result<Self> {
        let (engine, seen) = (engine.weak(), Arc::<Seen>::default());
        let mut pace = Pace { seen: Arc::clone(&seen), quiet_ticks: 0 };
        let thread = thread::Builder::new().name("oncegate-epoch".into()).spawn(move || {
            loop {
                let pause = pace.next_pause();
                if pause.is_none() {
                    thread::park_timeout(TICK_IDLE);
                }
                thread::sleep(pause.unwrap_or(TICK_ALONE));
                match engine.upgrade() {
                    Some(engine) => engine.increment_epoch(),
                    None => return,
                }
            }
        })?;
        Ok(Self { seen, thread: thread.thread().clone() })
    }

    /// A guest is about to be called.
    pub(crate) fn calling(&self) {
        self.note(&self.seen.call);
    }

    /// A tick has met a guest at work.
    pub(crate) fn met_guest(&self) {
        self.note(&self.seen.work);
    }

    fn note(&self, seen: &AtomicBool) {
        if !seen.load(Ordering::Relaxed) {
            seen.store(true, Ordering::Relaxed);
            self.thread.unpark();
        }
    }
}

struct Pace {
    seen: Arc<Seen>,
    quiet_ticks: u32,
}

impl Pace {
    /// The time until the next tick; `None` while the clock is idle.
    fn next_pause(&mut self) -> Option<Duration> {
        let [call, work] =
            [&self.seen.call, &self.seen.work].map(|seen| seen.swap(false, Ordering::Relaxed));
        self.quiet_ticks = if call || work { 0 } else { self.quiet_ticks.saturating_add(1) };
        (self.quiet_ticks <= IDLE_AFTER).then_some(if work { TICK } else { TICK_ALONE })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_idle_without_calls_and_fast_while_a_guest_works() {
        let ticker = Ticker { seen: Arc::default(), thread: thread::current() };
        let mut pace = Pace { seen: Arc::clone(&ticker.seen), quiet_ticks: 0 };
        for (note, expected) in [(Ticker::calling as fn(_), TICK_ALONE), (Ticker::met_guest, TICK)]
        {
            for _ in 0..IDLE_AFTER {
                assert_eq!(pace.next_pause(), Some(TICK_ALONE));
            }
            assert_eq!(pace.next_pause(), None);
            note(&ticker);
            assert_eq!(pace.next_pause(), Some(expected));
        }
    }
}
