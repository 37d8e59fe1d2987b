//! The program's metrics, and the readiness of each job.
//!
//! The label `task` is the configured name of a relay or a consumer. Prometheus reserves `job`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The label `outcome` of an attempt.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, EncodeLabelValue)]
#[allow(non_camel_case_types)]
pub(crate) enum Outcome {
    done,
    later,
    failed,
    parked,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct JobLabels {
    task: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct OutcomeLabels {
    task: String,
    outcome: Outcome,
}

type FloatGauge = Gauge<f64, AtomicU64>;

#[derive(Default)]
pub(crate) struct Metrics {
    registry: Registry,
    events: Family<OutcomeLabels, Counter>,
    returned: Family<JobLabels, Counter>,
    oldest: Family<JobLabels, FloatGauge>,
    oldest_publishing: Family<JobLabels, FloatGauge>,
    parked: Family<JobLabels, Gauge>,
    in_flight: Family<JobLabels, Gauge>,
    stopped: Family<JobLabels, Gauge>,
    /// Why each job is not ready; empty if it is.
    health: Mutex<BTreeMap<String, String>>,
}

impl Metrics {
    pub(crate) fn new() -> Arc<Self> {
        let mut metrics = Self::default();
        let mut registry = Registry::with_prefix("oncegate_events");
        registry.register(
            "attempts",
            "Attempts, by what became of the event",
            metrics.events.clone(),
        );
        registry.register(
            "returned",
            "Rows that went back to PENDING because their relay was gone",
            metrics.returned.clone(),
        );
        registry.register(
            "oldest_unfinished_seconds",
            "Age of the oldest event that is not finished",
            metrics.oldest.clone(),
        );
        registry.register(
            "oldest_publishing_seconds",
            "How long the oldest PUBLISHING row has been claimed",
            metrics.oldest_publishing.clone(),
        );
        registry.register("parked", "Rows that wait for an operator", metrics.parked.clone());
        registry.register(
            "in_flight",
            "Events that this process works on",
            metrics.in_flight.clone(),
        );
        registry.register(
            "stopped",
            "1 when a job has stopped because its settings are wrong",
            metrics.stopped.clone(),
        );
        metrics.registry = registry;
        Arc::new(metrics)
    }

    /// The metrics in the OpenMetrics text format.
    pub(crate) fn encode(&self) -> String {
        let mut page = String::new();
        // Writing to a `String` cannot fail.
        let _ = encode(&mut page, &self.registry);
        page
    }

    /// Why jobs are not ready, one per line; empty if all are.
    pub(crate) fn unready_reasons(&self) -> String {
        let health = self.health.lock();
        let unready = health.iter().filter(|(_, reason)| !reason.is_empty());
        unready.map(|(job, reason)| format!("{job}: {reason}\n")).collect()
    }

    /// The metrics of one job.
    pub(crate) fn job(self: &Arc<Self>, name: &str) -> JobMetrics {
        let job = JobMetrics { name: name.to_owned(), all: Arc::clone(self) };
        job.all.stopped.get_or_create(&job.label()).set(0);
        job.set_health("it has not begun yet");
        job
    }
}

/// The metrics of one job.
#[derive(Clone)]
pub(crate) struct JobMetrics {
    pub(crate) name: String,
    all: Arc<Metrics>,
}

impl JobMetrics {
    fn label(&self) -> JobLabels {
        JobLabels { task: self.name.clone() }
    }

    fn set_health(&self, reason: &str) {
        let mut health = self.all.health.lock();
        health.insert(self.name.clone(), reason.to_owned());
    }

    /// Sets whether its database or its broker answers.
    pub(crate) fn set_connected(&self, is_connected: bool) {
        self.set_health(if is_connected {
            ""
        } else {
            "its database or its broker does not answer"
        });
    }

    pub(crate) fn stopped(&self, reason: &str) {
        self.all.stopped.get_or_create(&self.label()).set(1);
        self.set_health(&format!("stopped: {reason}"));
    }

    pub(crate) fn set_in_flight(&self, rows: usize) {
        let rows = i64::try_from(rows).unwrap_or(i64::MAX);
        self.all.in_flight.get_or_create(&self.label()).set(rows);
    }

    /// Counts attempts with this outcome.
    pub(crate) fn count(&self, outcome: Outcome, events: usize) {
        let label = OutcomeLabels { task: self.name.clone(), outcome };
        self.all.events.get_or_create(&label).inc_by(events as u64);
    }

    pub(crate) fn returned(&self, rows: u64) {
        self.all.returned.get_or_create(&self.label()).inc_by(rows);
    }

    /// Sets the age of the oldest unfinished record, in seconds.
    pub(crate) fn oldest(&self, age: f64) {
        self.all.oldest.get_or_create(&self.label()).set(age.max(0.0));
    }

    /// Sets the ages of the oldest unfinished row and of the oldest claim, in seconds, and the
    /// number of parked rows.
    pub(crate) fn set_table_stats(&self, oldest: f64, oldest_publishing: f64, parked: i64) {
        let label = self.label();
        self.all.oldest.get_or_create(&label).set(oldest);
        self.all.oldest_publishing.get_or_create(&label).set(oldest_publishing);
        self.all.parked.get_or_create(&label).set(parked);
    }
}
