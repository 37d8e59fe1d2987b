//! Enforces the time limit of one plugin call. It counts CPU time, so a busy machine makes no plugin time out.
//!
//! Reading the CPU time is a system call, and most calls end before a tick of the `ticker`. So the count begins at the
//! call's first tick.

use std::sync::Arc;
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use nix::time::ClockId;
use parking_lot::Mutex;

use crate::base::limits::Limits;
use crate::run::ticker::TICK;
use crate::run::time_slices::TIME_SLICE;

/// A call never loses its instance to another plugin within the first quarter of its limit.
const GUARANTEED_SHARE_DIVISOR: u32 = 4;

/// The time that one call has used. It includes `configure` if the instance has to run that first.
pub(crate) struct TimeLimit {
    limit: Duration,
    started: Instant,
    /// The CPU time since the call's first tick.
    used: Duration,
    /// The part of `used` in which the host parsed a body. It does not count against the limit.
    excused: Duration,
    used_at_last_pause: Duration,
    stopwatch: Option<Arc<CpuStopwatch>>,
}

/// What a running call does after a tick.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TickAction {
    Continue,
    /// Yield the thread, because the call has used up its time slice.
    Pause,
    TimeOut,
    /// End, so that another plugin gets the instance slot.
    FreeSlot,
}

impl TimeLimit {
    pub(crate) fn start(limits: &Limits) -> Self {
        Self {
            limit: limits.wall_time,
            started: Instant::now(),
            used: Duration::ZERO,
            excused: Duration::ZERO,
            used_at_last_pause: Duration::ZERO,
            stopwatch: None,
        }
    }

    /// Exempts CPU time of the host from the limit. This does nothing before the first tick, because no time has
    /// been counted until then.
    pub(crate) fn excuse(&mut self, cpu_time: Duration) {
        if self.stopwatch.as_ref().is_some_and(|stopwatch| stopwatch.is_running()) {
            self.excused += cpu_time;
        }
    }

    /// The call's stopwatch. After each pause, call `lap` and discard its result, so that the work of other tasks
    /// is not counted.
    pub(crate) fn stopwatch(&mut self) -> &Arc<CpuStopwatch> {
        self.stopwatch.get_or_insert_default()
    }

    /// Call this at each tick that finds the guest running.
    pub(crate) fn tick(&mut self, other_plugin_waits: bool) -> TickAction {
        let lap = self.stopwatch().lap();
        self.count(lap, self.started.elapsed(), other_plugin_waits)
    }

    fn count(&mut self, lap: Duration, elapsed: Duration, other_plugin_waits: bool) -> TickAction {
        self.used += lap;
        let by_guest = self.used.saturating_sub(self.excused);
        // Several endless loops share the CPU, so together they would hold their instance slots for many times the
        // limit. So a call that has exceeded the limit in wall-clock time gives way to another plugin that waits.
        let is_overdue = elapsed >= self.limit && by_guest >= self.limit / GUARANTEED_SHARE_DIVISOR;
        if by_guest >= self.limit {
            TickAction::TimeOut
        } else if is_overdue && other_plugin_waits {
            TickAction::FreeSlot
        } else if self.used - self.used_at_last_pause >= TIME_SLICE {
            self.used_at_last_pause = self.used;
            TickAction::Pause
        } else {
            TickAction::Continue
        }
    }
}

/// Measures the CPU time of a task, which may change its thread when it yields. It holds the thread of the previous
/// lap, and that thread's CPU time then.
#[derive(Default)]
pub(crate) struct CpuStopwatch(Mutex<Option<(ThreadId, Duration)>>);

impl CpuStopwatch {
    fn is_running(&self) -> bool {
        self.0.lock().is_some()
    }

    /// The CPU time since the previous lap. If that is unknown, it counts as one tick, so that every loop ends.
    pub(crate) fn lap(&self) -> Duration {
        let (thread, Some(now)) = (thread::current().id(), thread_cpu_time()) else { return TICK };
        match self.0.lock().replace((thread, now)) {
            None => Duration::ZERO,
            Some((previous, before)) if previous == thread => now.saturating_sub(before),
            Some(_) => TICK,
        }
    }
}

/// Unlike the time on the clock, this does not grow while other threads and processes use the CPU.
pub(crate) fn thread_cpu_time() -> Option<Duration> {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from).ok()
}

#[cfg(test)]
mod tests {
    use super::TickAction::{Continue, FreeSlot, Pause, TimeOut};
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn limit_of_100_ms() -> TimeLimit {
        TimeLimit::start(&Limits { wall_time: 100 * MS, ..Limits::default() })
    }

    #[test]
    fn a_guest_that_waited_for_the_cpu_does_not_time_out() {
        let mut limit = limit_of_100_ms();
        let actions = [0, 99, 0, 1].map(|lap| limit.count(lap * MS, 5000 * MS, false));
        assert_eq!(actions, [Continue, Pause, Continue, TimeOut]);
    }

    #[test]
    fn the_work_of_the_host_is_excused_only_if_it_was_counted() {
        let mut limit = limit_of_100_ms();
        limit.excuse(900 * MS);
        limit.stopwatch().lap();
        limit.excuse(300 * MS);
        // The guest keeps its slot too, until it has used a quarter of its own time.
        let laps = [(324, true), (75, false), (1, false)];
        let actions = laps.map(|(lap, other_waits)| limit.count(lap * MS, 5000 * MS, other_waits));
        assert_eq!(actions, [Pause, Pause, TimeOut]);
    }

    #[test]
    fn only_an_overdue_call_frees_its_slot_for_another_plugin() {
        for (used, elapsed, expected) in [(24, 5000, Pause), (90, 99, Pause), (25, 100, FreeSlot)] {
            assert_eq!(limit_of_100_ms().count(used * MS, elapsed * MS, true), expected);
        }
    }
}
