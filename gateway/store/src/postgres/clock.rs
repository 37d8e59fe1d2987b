//! Estimates PostgreSQL's current time without a query.
//!
//! To save a round trip, the gateway decides a write before it has heard from the database, so it needs a time
//! beforehand. Each reply carries the database's time, and the estimate advances from there, slightly behind.
//! The machine's wall clock is never used. The database refuses a write whose time is in its future, or too far in
//! its past, so a wrong estimate only costs a second attempt.

use std::time::Instant;

use oncegate_core::Timestamp;
use parking_lot::{Mutex, MutexGuard};

use crate::Clock;

/// The estimate runs slower by one part in this many, which is more than two clocks drift apart.
const SLOWER_BY: u32 = 1000;

pub(super) struct DatabaseClock {
    /// The database's clock had reached at least this `Timestamp` at this local `Instant`.
    anchor: Mutex<(Timestamp, Instant)>,
    /// A manual clock replaces the database's, in tests.
    manual: Clock,
}

impl DatabaseClock {
    pub(super) fn new(manual: Clock) -> Self {
        Self { anchor: Mutex::new((Timestamp(0), Instant::now())), manual }
    }

    /// Not later than the database's time, unless that was set back.
    pub(super) fn estimate(&self) -> Timestamp {
        self.manual.manual_now().unwrap_or_else(|| estimate(*self.anchor(), Instant::now()))
    }

    /// Corrects the estimate with the database's time `micros`, from the reply to a statement that was sent at `sent`.
    /// Returns that time.
    pub(super) fn observe(&self, sent: Instant, micros: i64) -> Timestamp {
        let time = Timestamp(micros.try_into().unwrap_or(0));
        let received = Instant::now();
        let mut anchor = self.anchor();
        // The database read its clock between `sent` and `received`. Re-anchor only if the estimate contradicts that.
        if time > estimate(*anchor, received) || time < estimate(*anchor, sent) {
            *anchor = (time, received);
        }
        self.manual.manual_now().unwrap_or(time)
    }

    /// The SQL parameters for the period in which the database may apply a write. With a manual clock, it has no limit.
    pub(super) fn window(&self, not_before: Timestamp, not_after: Timestamp) -> [i64; 2] {
        match self.manual.manual_now() {
            Some(_) => [0, i64::MAX],
            None => [not_before, not_after].map(|time| time.0.try_into().unwrap_or(i64::MAX)),
        }
    }

    fn anchor(&self) -> MutexGuard<'_, (Timestamp, Instant)> {
        self.anchor.lock()
    }
}

fn estimate((time, then): (Timestamp, Instant), at: Instant) -> Timestamp {
    let elapsed = at.saturating_duration_since(then);
    time.after(elapsed - elapsed / SLOWER_BY)
}
