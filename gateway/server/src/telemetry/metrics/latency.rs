//! A histogram of durations without a lock. Each request updates several of them.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::{MetricType, TypedMetric};

/// The upper bounds of the buckets: from a plugin call to a slow upstream.
pub(super) const BOUNDS_MICROS: [u64; 17] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 10_000_000, 30_000_000,
];

/// Clones share one histogram. In the export, the buckets below index `FROM` are merged into bucket `FROM`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Latency<const FROM: usize = 0>(Arc<Buckets>);

/// For whole requests, from 1 ms. Each operation has one, so a bucket costs a series for each route.
pub(crate) type RequestLatency = Latency<4>;

#[derive(Debug, Default)]
struct Buckets {
    /// Not cumulative. The last one counts what is above all bounds.
    buckets: [AtomicU64; BOUNDS_MICROS.len() + 1],
    micros: AtomicU64,
}

impl<const FROM: usize> Latency<FROM> {
    pub(crate) fn observe(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_MICROS.partition_point(|bound| *bound < micros);
        self.0.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.0.micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// The count of each bucket, not cumulative.
    pub(super) fn counts(&self) -> [u64; BOUNDS_MICROS.len() + 1] {
        self.0.buckets.each_ref().map(|count| count.load(Ordering::Relaxed))
    }
}

impl<const FROM: usize> TypedMetric for Latency<FROM> {
    const TYPE: MetricType = MetricType::Histogram;
}

impl<const FROM: usize> EncodeMetric for Latency<FROM> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> Result<(), fmt::Error> {
        let bounds = BOUNDS_MICROS.iter().map(|micros| *micros as f64 / 1e6).chain([f64::INFINITY]);
        let mut buckets: Vec<(f64, u64)> = bounds.zip(self.counts()).collect();
        let before: u64 = buckets.drain(..FROM).map(|(_, count)| count).sum();
        if let Some((_, first)) = buckets.first_mut() {
            *first += before;
        }
        let count = buckets.iter().map(|(_, count)| count).sum();
        let sum = self.0.micros.load(Ordering::Relaxed) as f64 / 1e6;
        encoder.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        Self::TYPE
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;

    fn page<const FROM: usize>() -> String {
        let latency = Latency::<FROM>::default();
        for micros in [50, 51, 2_000_000, 60_000_000] {
            latency.clone().observe(Duration::from_micros(micros));
        }
        let mut registry = Registry::default();
        registry.register("t_seconds", "Times", latency);
        let mut text = String::new();
        encode(&mut text, &registry).expect("a string takes everything");
        text
    }

    #[test]
    fn short_times_count_in_the_first_bucket_that_is_shown() {
        let text = page::<4>();
        let first = text.lines().find(|line| line.contains("_bucket"));
        assert_eq!(first, Some("t_seconds_bucket{le=\"0.001\"} 2"), "{text}");
        assert!(text.contains("t_seconds_count 4\n"), "{text}");
    }

    #[test]
    fn a_time_is_counted_in_every_bucket_that_it_fits_into() {
        let text = page::<0>();
        for line in [
            "t_seconds_sum 62.000101",
            "t_seconds_count 4",
            "t_seconds_bucket{le=\"0.00005\"} 1",
            "t_seconds_bucket{le=\"0.0001\"} 2",
            "t_seconds_bucket{le=\"2.5\"} 3",
            "t_seconds_bucket{le=\"30.0\"} 3",
            "t_seconds_bucket{le=\"+Inf\"} 4",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }
}
