//! The metrics of one operation (a named route). A request looks them up once, and then counts without a lookup
//! of labels.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use oncegate_core::Ending;
use oncegate_store::LedgerPage;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use super::labelled::{Labelled, Registered};
use super::latency::{Latency, RequestLatency};
use super::protection::MissedWrites;
use crate::base::outcome::Outcome;

/// The steps whose duration is measured, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimedStep {
    Body,
    /// Calling the plugins, and hashing.
    Derive,
    /// Includes waiting for another attempt.
    Reserve,
    Forward,
    Record,
}

impl TimedStep {
    pub(crate) const ALL: [Self; 5] =
        [Self::Body, Self::Derive, Self::Reserve, Self::Forward, Self::Record];

    /// The stable name: metric label and log field.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Body => "body",
            Self::Derive => "derive",
            Self::Reserve => "reserve",
            Self::Forward => "forward",
            Self::Record => "record",
        }
    }
}

/// The histograms of the steps, with the labels that `admin.steps_by_operation` chooses.
pub(super) enum StepDuration {
    Together(Labelled<Latency, 1>),
    ByOperation(Labelled<Latency, 2>),
}

impl StepDuration {
    pub(super) fn registered(to: &mut Registry, by_operation: bool) -> Self {
        let name = "step_duration_seconds";
        let help = "Time that one step of guarded requests took";
        match by_operation {
            true => {
                Self::ByOperation(Registered::registered(to, name, help, ["operation", "step"]))
            }
            false => Self::Together(Registered::registered(to, name, help, ["step"])),
        }
    }

    pub(super) fn of(&self, operation: &str, step: TimedStep) -> Latency {
        match self {
            Self::Together(all) => all.of([step.as_str()]),
            Self::ByOperation(all) => all.of([operation, step.as_str()]),
        }
    }
}

/// Signs of a client that uses keys wrongly.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyMisuse {
    /// The same request under another key.
    NewKey,
    /// Another request under the same key.
    ReusedKey,
    /// The same request and key in another scope.
    NewScope,
}

impl KeyMisuse {
    /// The metric's labels, in the order of the variants.
    pub(super) const NAMES: [&str; 3] = ["new-key", "reused-key", "new-scope"];
}

pub(super) type Seconds = Counter<f64, AtomicU64>;

/// The counters of all operations, each with the operation as its first label.
#[derive(Clone)]
pub(super) struct CounterFamilies {
    pub(super) requests: Labelled<Counter, 2>,
    pub(super) executions: Labelled<Counter, 2>,
    pub(super) again: Labelled<Counter, 3>,
    pub(super) misuse: Labelled<Counter, 2>,
    pub(super) saved: Labelled<Seconds, 1>,
    pub(super) resends: Labelled<Counter, 1>,
}

/// A counter is created, and exported, at its first use: with a thousand routes, each counter adds a
/// thousand lines to a scrape.
pub(crate) struct OperationMetrics {
    pub(crate) name: String,
    pub(super) all: CounterFamilies,
    /// Indexed by `is_shadow`, then by outcome.
    pub(super) requests: [[OnceLock<Counter>; Outcome::ALL.len()]; 2],
    pub(super) duration: RequestLatency,
    /// Shared with all operations, unless they are [`StepDuration::ByOperation`].
    pub(super) steps: [Latency; TimedStep::ALL.len()],
    pub(super) saved: OnceLock<Seconds>,
    /// The sums of the amounts that replays have saved, such as money: in thousandths, by unit.
    pub(super) amounts: Mutex<BTreeMap<String, u64>>,
    /// By [`ENDINGS`].
    pub(super) executions: [OnceLock<Counter>; ENDINGS.len()],
    /// By [`AGAIN`].
    pub(super) again: [OnceLock<Counter>; AGAIN.len()],
    pub(super) misuse: [OnceLock<Counter>; KeyMisuse::NAMES.len()],
    pub(super) resends: OnceLock<Counter>,
    /// Not exported.
    pub(crate) missed: MissedWrites,
}

pub(super) fn counted(counter: &OnceLock<Counter>) -> u64 {
    counter.get().map_or(0, Counter::get)
}

/// Amounts in further units are ignored.
const UNITS_MAX: usize = 16;

pub(super) const ENDINGS: [&str; 3] = ["completed", "tombstone", "unknown"];

/// Labels of a repeat on a shadow route: the source of its key, and whether its response was the same.
pub(super) const AGAIN: [[&str; 2]; 4] =
    [["client", "same"], ["client", "other"], ["derived", "same"], ["derived", "other"]];

impl OperationMetrics {
    pub(crate) fn requests(&self, outcome: Outcome, is_shadow: bool) -> &Counter {
        self.requests[usize::from(is_shadow)][outcome as usize]
            .get_or_init(|| self.all.requests.of([&self.name, outcome.name(is_shadow)]))
    }

    pub(crate) fn request_ended(&self, outcome: Outcome, is_shadow: bool, took: Duration) {
        self.requests(outcome, is_shadow).inc();
        self.duration.observe(took);
    }

    /// Counts the time that a replay saved, and the plugin's `amount`, such as `12.50 EUR`.
    pub(crate) fn saved(&self, span: Duration, amount: Option<&str>) {
        let saved = self.saved.get_or_init(|| self.all.saved.of([&self.name]));
        saved.inc_by(span.as_secs_f64());
        if let Some((thousandths, unit)) = amount.and_then(amount_of) {
            let mut sums = self.amounts.lock();
            if sums.len() < UNITS_MAX || sums.contains_key(unit) {
                let sum = sums.entry(unit.to_owned()).or_default();
                *sum = sum.saturating_add(thousandths);
            }
        }
    }

    pub(crate) fn execution_ended(&self, ending: &Ending) {
        let at = match ending {
            Ending::Completed(_) => 0,
            Ending::Tombstone { .. } => 1,
            Ending::Unknown { .. } => 2,
        };
        let look_up = || self.all.executions.of([&self.name, ENDINGS[at]]);
        self.executions[at].get_or_init(look_up).inc();
    }

    /// Counts a request that is sent again to an upstream that keeps receipts.
    pub(crate) fn resent(&self) {
        self.resends.get_or_init(|| self.all.resends.of([&self.name])).inc();
    }

    pub(crate) fn key_misused(&self, how: KeyMisuse) {
        let look_up = || self.all.misuse.of([&self.name, KeyMisuse::NAMES[how as usize]]);
        self.misuse[how as usize].get_or_init(look_up).inc();
    }

    /// Counts the upstream's response to a repeat on a shadow route.
    pub(crate) fn answered_again(&self, is_derived: bool, is_same: bool) {
        let at = 2 * usize::from(is_derived) + usize::from(!is_same);
        let [key, response] = AGAIN[at];
        let look_up = || self.all.again.of([&self.name, key, response]);
        self.again[at].get_or_init(look_up).inc();
    }

    /// Adds this operation's totals to `page`, for the *ledger*: the hourly counts that the store keeps.
    pub(super) fn ledger_totals(&self, page: &mut LedgerPage) {
        let mut put = |what: &str, number: u64| {
            if number > 0 {
                page.insert(format!("{}/{what}", self.name), number);
            }
        };
        for (is_shadow, outcomes) in [false, true].into_iter().zip(&self.requests) {
            for (outcome, counter) in Outcome::ALL.into_iter().zip(outcomes) {
                put(outcome.name(is_shadow), counted(counter));
            }
        }
        put("executions", self.executions.iter().map(counted).sum());
        put("saved-ms", (self.saved.get().map_or(0.0, Counter::get) * 1e3) as u64);
        for (unit, sum) in &*self.amounts.lock() {
            put(&format!("amount-{unit}"), *sum);
        }
        for ([key, response], counter) in AGAIN.iter().zip(&self.again) {
            put(&format!("again-{key}-{response}"), counted(counter));
        }
    }

    pub(crate) fn step_ended(&self, step: TimedStep, took: Duration) {
        self.steps[step as usize].observe(took);
    }
}

/// Parses a number with up to three decimals, as thousandths, and a unit of up to eight letters.
fn amount_of(text: &str) -> Option<(u64, &str)> {
    let (number, unit) = text.split_once(' ')?;
    let (whole, places) = number.split_once('.').unwrap_or((number, ""));
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let fits = (1..=8).contains(&unit.len()) && unit.bytes().all(|byte| byte.is_ascii_alphabetic());
    if !fits || whole.is_empty() || !digits(whole) || !digits(places) || places.len() > 3 {
        return None;
    }
    let number: u64 = format!("{whole}{places:0<3}").parse().ok()?;
    Some((number, unit))
}

/// A map with lock-free reads. An insert copies its whole shard, so there are many shards.
pub(super) struct ByName<T>([ArcSwap<BTreeMap<String, Arc<T>>>; SHARDS]);

const SHARDS: usize = 64;

impl<T> Default for ByName<T> {
    fn default() -> Self {
        Self(std::array::from_fn(|_| ArcSwap::default()))
    }
}

impl<T> ByName<T> {
    pub(super) fn each(&self, mut visit: impl FnMut(&Arc<T>)) {
        self.0.iter().for_each(|shard| shard.load().values().for_each(&mut visit));
    }

    /// Creates the value at its first use. `make` may run more than once. `visit` borrows the value,
    /// which avoids writing the reference count that all threads share.
    pub(super) fn with<R>(
        &self,
        name: &str,
        make: impl Fn() -> T,
        visit: impl FnOnce(&Arc<T>) -> R,
    ) -> R {
        let add = |sum: usize, byte: u8| sum.wrapping_mul(31).wrapping_add(byte.into());
        let shard = &self.0[name.bytes().fold(0, add) % SHARDS];
        if let Some(known) = shard.load().get(name) {
            return visit(known);
        }
        let made = Arc::new(make());
        shard.rcu(|known| {
            let mut known = BTreeMap::clone(known);
            known.entry(name.to_owned()).or_insert_with(|| Arc::clone(&made));
            known
        });
        visit(shard.load().get(name).unwrap_or(&made))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_is_a_number_and_a_unit() {
        for (text, expected) in [
            ("12.50 EUR", Some((12_500, "EUR"))),
            ("7 seats", Some((7_000, "seats"))),
            ("0.001 BTC", Some((1, "BTC"))),
            ("1.0001 BTC", None),
            ("-1 EUR", None),
            ("1e3 EUR", None),
            ("1 ", None),
            ("1 E/R", None),
            (" EUR", None),
            ("99999999999999999999 EUR", None),
        ] {
            assert_eq!(amount_of(text), expected, "{text:?}");
        }
    }
}
