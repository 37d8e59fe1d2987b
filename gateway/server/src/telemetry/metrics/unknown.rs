//! Prometheus gauges of the records whose outcome is unknown. They are built for each scrape, so that the
//! series of an operation and reason disappears when all its records have been resolved.

use std::sync::atomic::AtomicU64;

use oncegate_core::Timestamp;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::labelled::{Labelled, PREFIX, Registered};

type Number = Gauge<u64, AtomicU64>;

/// The values for one scrape.
#[derive(Default)]
pub(crate) struct UnknownGauges<'a> {
    /// By operation and reason.
    pub(crate) groups: Vec<([&'a str; 2], u64)>,
    pub(crate) oldest: Option<Timestamp>,
    pub(crate) first_expiry: Option<Timestamp>,
    pub(crate) is_complete: bool,
}

pub(super) fn registry(values: &UnknownGauges<'_>) -> Registry {
    let mut registry = Registry::with_prefix(PREFIX);
    let keys: Labelled<Number, 2> = Registered::registered(
        &mut registry,
        "unknown_keys",
        "Records in the store whose outcome is unknown, by operation and reason",
        ["operation", "reason"],
    );
    for (labels, count) in &values.groups {
        keys.of(*labels).set(*count);
    }
    let seconds = |at: Option<Timestamp>| at.map_or(0, |at| at.0 / 1_000_000);
    for (name, help, value) in [
        (
            "unknown_oldest_timestamp_seconds",
            "When the oldest unknown outcome became unknown; 0 if there is none",
            seconds(values.oldest),
        ),
        (
            "unknown_first_expiry_timestamp_seconds",
            "When the first record with an unknown outcome expires; 0 if there is none",
            seconds(values.first_expiry),
        ),
        (
            "unknown_complete",
            "Whether all unknown outcomes are counted; 0 while a scan is due or running",
            values.is_complete.into(),
        ),
    ] {
        let gauge: Number = Registered::registered(&mut registry, name, help, []);
        gauge.set(value);
    }
    registry
}
