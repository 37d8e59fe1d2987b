//! The clock of a run, and its history: one line for each fault and each event of an order.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::StdRng;

/// It becomes `history.log`.
pub struct Journal {
    began: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    text: String,
    faults: BTreeMap<String, usize>,
}

impl Default for Journal {
    fn default() -> Self {
        Self { began: Instant::now(), state: Mutex::default() }
    }
}

impl Journal {
    /// Every time of a run counts from its start.
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// A random pause in this range of milliseconds, unless it would reach `end`.
    pub fn pause_before(
        &self,
        end: Duration,
        random: &mut StdRng,
        range_ms: Range<u64>,
    ) -> Option<Duration> {
        Some(Duration::from_millis(random.random_range(range_ms)))
            .filter(|pause| self.now() + *pause < end)
    }

    /// The line also has the time of day, as the gateways' logs do.
    pub fn note(&self, event: impl Display) {
        let time = humantime::format_rfc3339_millis(SystemTime::now());
        let line = format!("{time} {:7.2} {event}\n", self.now().as_secs_f64());
        self.state.lock().text.push_str(&line);
    }

    /// Notes a fault, and counts it.
    pub fn fault(&self, kind: &str, detail: impl Display) {
        *self.state.lock().faults.entry(kind.to_owned()).or_default() += 1;
        self.note(format_args!("FAULT {kind}: {detail}"));
    }

    /// How many there were of each kind.
    pub fn faults(&self) -> BTreeMap<String, usize> {
        self.state.lock().faults.clone()
    }

    pub(crate) fn text(&self) -> String {
        self.state.lock().text.clone()
    }
}
