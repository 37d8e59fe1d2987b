//! The last hour of this gateway's metrics, in memory, for the charts of the web console. An operator opens the
//! console after an incident has begun, so the gateway samples all the time. This adds no work to requests.
//!
//! A sample holds totals since startup. The difference of any two is the activity between them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use oncegate_http::upstream::EndpointState;
use parking_lot::{Mutex, MutexGuard};

use crate::records::metered::MeteredStore;
use crate::telemetry::metrics::{Distribution, Metrics, Requests};

/// The time between two samples.
pub(crate) const SAMPLE_EVERY: Duration = Duration::from_secs(2);
/// How far the samples go back. They then take 1.5 MB.
pub(crate) const MINUTES_MAX: u64 = 60;
/// The most intervals into which a requested time is divided. A longer time gets longer intervals.
const INTERVALS_MAX: u64 = 150;
/// The totals by operation and endpoint (*details*) grow with the size of the policy. So only every fifth
/// sample keeps them, and only for a minute.
const DETAILS_EVERY: u64 = 5;
const DETAILS_MAX: usize = 6;

/// The totals of all operations at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) at: Instant,
    pub(crate) requests: Requests,
    pub(crate) upstream: Distribution,
    pub(crate) store: Distribution,
    pub(crate) store_errors: u64,
}

/// A sample with the totals of each operation and endpoint.
pub(crate) struct DetailedSample {
    pub(crate) sample: Sample,
    pub(crate) operations: BTreeMap<String, Requests>,
    pub(crate) endpoints: Vec<EndpointState>,
}

impl DetailedSample {
    pub(crate) fn read(
        metrics: &Metrics,
        store: &MeteredStore,
        endpoints: Vec<EndpointState>,
    ) -> Self {
        let operations = metrics.requests_by_operation();
        let sample = Sample {
            at: Instant::now(),
            requests: operations.values().fold(Requests::default(), Requests::plus),
            upstream: metrics.upstream_durations(),
            store: store.durations(),
            store_errors: store.failures(),
        };
        Self { sample, operations, endpoints }
    }
}

#[derive(Default)]
pub(crate) struct ActivitySamples(Mutex<KeptSamples>);

/// Oldest first.
#[derive(Default)]
struct KeptSamples {
    /// The number of samples since the start.
    taken: u64,
    samples: VecDeque<Sample>,
    details: VecDeque<Arc<DetailedSample>>,
}

impl ActivitySamples {
    pub(crate) fn add(&self, details: DetailedSample) {
        let mut kept = self.lock();
        if kept.samples.len() as u64 > samples_in(MINUTES_MAX) {
            kept.samples.pop_front();
        }
        kept.samples.push_back(details.sample);
        if kept.taken.is_multiple_of(DETAILS_EVERY) {
            if kept.details.len() == DETAILS_MAX {
                kept.details.pop_front();
            }
            kept.details.push_back(Arc::new(details));
        }
        kept.taken += 1;
    }

    /// The samples that divide the last `minutes` into intervals, oldest first. They are chosen by their
    /// sequence number, so that the bounds of an interval do not move from call to call. The last interval may
    /// be shorter.
    pub(crate) fn samples(&self, minutes: u64) -> Vec<Sample> {
        let kept = self.lock();
        let wanted = samples_in(minutes);
        let step = samples_in_interval(minutes);
        let numbered = (0..kept.taken).rev().zip(kept.samples.iter().rev());
        let chosen = numbered
            .take(wanted as usize + 1)
            .filter(|(number, _)| number.is_multiple_of(step) || number + 1 == kept.taken);
        let mut samples: Vec<Sample> = chosen.map(|(_, sample)| *sample).collect();
        samples.reverse();
        samples
    }

    /// The detailed sample from 50 to 60 seconds ago, or the first one if the gateway has only just started.
    pub(crate) fn minute_ago(&self) -> Option<Arc<DetailedSample>> {
        self.lock().details.front().cloned()
    }

    fn lock(&self) -> MutexGuard<'_, KeptSamples> {
        self.0.lock()
    }
}

/// The usual length of an interval of [`ActivitySamples::samples`].
pub(crate) fn interval_seconds(minutes: u64) -> u64 {
    samples_in_interval(minutes) * SAMPLE_EVERY.as_secs()
}

fn samples_in_interval(minutes: u64) -> u64 {
    samples_in(minutes).div_ceil(INTERVALS_MAX).max(1)
}

fn samples_in(minutes: u64) -> u64 {
    minutes * 60 / SAMPLE_EVERY.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each sample has its own number as `store_errors`.
    fn activity_of(samples: u64) -> ActivitySamples {
        let activity = ActivitySamples::default();
        for store_errors in 0..samples {
            let (requests, upstream, store) = Default::default();
            let sample = Sample { at: Instant::now(), requests, upstream, store, store_errors };
            activity.add(DetailedSample {
                sample,
                operations: BTreeMap::new(),
                endpoints: Vec::new(),
            });
        }
        activity
    }

    fn numbers(activity: &ActivitySamples, minutes: u64) -> Vec<u64> {
        activity.samples(minutes).iter().map(|sample| sample.store_errors).collect()
    }

    #[test]
    fn intervals_keep_their_bounds_and_end_with_the_latest_sample() {
        assert!(numbers(&activity_of(0), 15).is_empty());
        assert_eq!(numbers(&activity_of(7), 15), [0, 3, 6]);
        assert_eq!(numbers(&activity_of(8), 15), [0, 3, 6, 7]);
        assert_eq!(numbers(&activity_of(100), 1), (69..100).collect::<Vec<_>>());
    }

    #[test]
    fn samples_are_kept_for_an_hour_and_details_for_a_minute() {
        let activity = activity_of(3601);
        assert_eq!(activity.lock().samples.len(), 1801);
        assert_eq!(numbers(&activity, 60), (1800..=3600).step_by(12).collect::<Vec<_>>());
        assert_eq!(activity.minute_ago().map(|details| details.sample.store_errors), Some(3575));
    }
}
