//! Reads counters and histograms back as numbers, for the console. The difference of two readings is
//! what happened between them.

use std::array::from_fn;
use std::collections::BTreeMap;

use super::Metrics;
use super::latency::{BOUNDS_MICROS, Latency};
use super::operation::{OperationMetrics, StepDuration, TimedStep, counted};
use crate::base::outcome::Outcome;

/// How many durations fell into each bucket of a [`Latency`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Distribution([u64; BOUNDS_MICROS.len() + 1]);

impl Distribution {
    pub(crate) fn of<const FROM: usize>(latency: &Latency<FROM>) -> Self {
        Self(latency.counts())
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self(from_fn(|at| self.0[at] + other.0[at]))
    }

    pub(crate) fn since(&self, before: &Self) -> Self {
        Self(from_fn(|at| self.0[at].saturating_sub(before.0[at])))
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Estimates a percentile by linear interpolation within its bucket. A duration above all bounds
    /// counts as the highest bound. `None` without durations.
    pub(crate) fn percentile_ms(&self, percent: u8) -> Option<f64> {
        let rank = self.count() as f64 * f64::from(percent) / 100.0;
        let mut below = 0.0;
        let mut lower = 0.0;
        for (at, count) in self.0.iter().map(|count| *count as f64).enumerate() {
            let upper = BOUNDS_MICROS.get(at).map_or(lower, |bound| *bound as f64);
            if count > 0.0 && below + count >= rank {
                let micros = lower + (upper - lower) * (rank - below) / count;
                return Some(micros.round() / 1e3);
            }
            (below, lower) = (below + count, upper);
        }
        None
    }
}

/// The finished requests of one operation, or of several.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Requests {
    /// Indexed by `is_shadow`, then by outcome.
    counts: [[u64; Outcome::ALL.len()]; 2],
    pub(crate) durations: Distribution,
}

impl Requests {
    fn of(operation: &OperationMetrics) -> Self {
        Self {
            counts: from_fn(|mode| from_fn(|at| counted(&operation.requests[mode][at]))),
            durations: Distribution::of(&operation.duration),
        }
    }

    pub(crate) fn plus(self, other: &Self) -> Self {
        Self {
            counts: self.combine(other, u64::saturating_add),
            durations: self.durations.plus(other.durations),
        }
    }

    pub(crate) fn since(&self, before: &Self) -> Self {
        Self {
            counts: self.combine(before, u64::saturating_sub),
            durations: self.durations.since(&before.durations),
        }
    }

    /// The count of one outcome, without shadow routes.
    pub(crate) fn enforced(&self, outcome: Outcome) -> u64 {
        self.counts[0][outcome as usize]
    }

    /// The counts by the outcome's metric label, without zeros.
    pub(crate) fn outcomes(&self) -> BTreeMap<&'static str, u64> {
        let modes = [false, true].into_iter().zip(self.counts);
        let named = modes.flat_map(|(is_shadow, counts)| {
            Outcome::ALL.map(|outcome| outcome.name(is_shadow)).into_iter().zip(counts)
        });
        named.filter(|(_, count)| *count > 0).collect()
    }

    fn combine(&self, other: &Self, with: fn(u64, u64) -> u64) -> [[u64; Outcome::ALL.len()]; 2] {
        from_fn(|mode| from_fn(|at| with(self.counts[mode][at], other.counts[mode][at])))
    }
}

impl Metrics {
    /// The requests of each operation since the start.
    pub(crate) fn requests_by_operation(&self) -> BTreeMap<String, Requests> {
        let mut by_operation = BTreeMap::new();
        self.operations.each(|operation| {
            by_operation.insert(operation.name.clone(), Requests::of(operation));
        });
        by_operation
    }

    /// The durations of all guarded upstream calls since the start.
    pub(crate) fn upstream_durations(&self) -> Distribution {
        let mut sum = Distribution::default();
        self.operations.each(|operation| {
            let durations = Distribution::of(&operation.steps[TimedStep::Forward as usize]);
            sum = match self.step_duration {
                // All operations share one histogram.
                StepDuration::Together(_) => durations,
                StepDuration::ByOperation(_) => sum.plus(durations),
            };
        });
        sum
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn distribution(millis: &[(u64, usize)]) -> Distribution {
        let latency = Latency::<0>::default();
        for (millis, times) in millis {
            (0..*times).for_each(|_| latency.observe(Duration::from_millis(*millis)));
        }
        Distribution::of(&latency)
    }

    #[test]
    fn a_percentile_is_interpolated_within_its_bucket() {
        let durations = distribution(&[(7, 90), (200, 10)]);
        assert_eq!(durations.percentile_ms(45), Some(7.5));
        assert_eq!(durations.percentile_ms(95), Some(175.0));
        assert_eq!(distribution(&[(90_000, 1)]).percentile_ms(50), Some(30_000.0));
        assert_eq!(distribution(&[]).percentile_ms(50), None);
    }

    #[test]
    fn each_upstream_call_counts_once_with_or_without_the_operation_label() {
        for by_operation in [false, true] {
            let metrics = Metrics::with_steps(by_operation);
            for name in ["pay", "order", "order"] {
                metrics.operation(name).step_ended(TimedStep::Forward, Duration::from_millis(3));
            }
            assert_eq!(metrics.upstream_durations().count(), 3, "{by_operation}");
        }
    }
}
