//! A background thread that interrupts running plugins regularly, so that their time limit can be checked.
//!
//! Each *tick* advances wasmtime's epoch counter, which makes a running guest call back into `time_limit`. A tick
//! wakes a thread, which costs more than most calls. So the ticker slows down when it can. It never stops, so a
//! guest times out even if nobody has called `note_call` for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Thread};
use std::time::Duration;

use wasmtime::Engine;

/// The interval while calls outlast their time slice.
pub(crate) const TICK: Duration = Duration::from_millis(1);
/// The interval while calls end before a tick, as most do.
const TICK_SLOW: Duration = Duration::from_millis(5);
/// The interval while no guest is called, as when the host reads all keys itself (see `plain_key`). The next call
/// wakes the thread.
const TICK_IDLE: Duration = Duration::from_millis(100);
/// Ticks without a call after which the ticker is idle.
const IDLE_AFTER: u32 = 4;

/// A handle to the ticker's thread.
pub(crate) struct Ticker {
    activity: Arc<Activity>,
    thread: Thread,
}

/// What has happened since the last tick.
#[derive(Default)]
struct Activity {
    /// A guest was called.
    call: AtomicBool,
    /// A call has outlasted its time slice.
    work: AtomicBool,
}

impl Ticker {
    /// One thread for the whole engine. It holds the engine weakly, so it ends with it.
    pub(crate) fn start(engine: &Engine) -> std::io::Result<Self> {
        let engine = engine.weak();
        let activity = Arc::<Activity>::default();
        let mut pacer = Pacer { activity: Arc::clone(&activity), quiet_ticks: 0 };
        let thread = thread::Builder::new().name("oncegate-epoch".into()).spawn(move || {
            loop {
                let pause = pacer.next_pause();
                if pause.is_none() {
                    thread::park_timeout(TICK_IDLE);
                }
                thread::sleep(pause.unwrap_or(TICK_SLOW));
                match engine.upgrade() {
                    Some(engine) => engine.increment_epoch(),
                    None => return,
                }
            }
        })?;
        Ok(Self { activity, thread: thread.thread().clone() })
    }

    /// A guest is about to be called.
    pub(crate) fn note_call(&self) {
        self.note(&self.activity.call);
    }

    /// A call has outlasted its time slice.
    pub(crate) fn note_long_call(&self) {
        self.note(&self.activity.work);
    }

    fn note(&self, activity: &AtomicBool) {
        if !activity.load(Ordering::Relaxed) {
            activity.store(true, Ordering::Relaxed);
            self.thread.unpark();
        }
    }
}

/// Chooses the interval between ticks from the recent activity.
struct Pacer {
    activity: Arc<Activity>,
    quiet_ticks: u32,
}

impl Pacer {
    /// The time until the next tick; `None` while the ticker is idle.
    fn next_pause(&mut self) -> Option<Duration> {
        let [call, work] = [&self.activity.call, &self.activity.work]
            .map(|activity| activity.swap(false, Ordering::Relaxed));
        self.quiet_ticks = if call || work { 0 } else { self.quiet_ticks.saturating_add(1) };
        (self.quiet_ticks <= IDLE_AFTER).then_some(if work { TICK } else { TICK_SLOW })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ticker_is_idle_without_calls_and_fast_during_a_long_call() {
        let ticker = Ticker { activity: Arc::default(), thread: thread::current() };
        let mut pacer = Pacer { activity: Arc::clone(&ticker.activity), quiet_ticks: 0 };
        for (note, expected) in
            [(Ticker::note_call as fn(_), TICK_SLOW), (Ticker::note_long_call, TICK)]
        {
            for _ in 0..IDLE_AFTER {
                assert_eq!(pacer.next_pause(), Some(TICK_SLOW));
            }
            assert_eq!(pacer.next_pause(), None);
            note(&ticker);
            assert_eq!(pacer.next_pause(), Some(expected));
        }
    }
}
