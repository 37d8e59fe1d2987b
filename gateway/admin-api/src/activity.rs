//! The responses of two calls of the admin API that show a gateway's recent traffic.
//!
//! `GET /activity` returns counts and latencies by time interval. `GET /decisions` returns the latest
//! *decisions*: one entry for each request, with its outcome.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::Time;

// Generic, because the server crate defines the type of a decision: it is also a line of the access log.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Decisions")]
pub struct Decisions<Decision> {
    /// The number of the newest decision. Pass it as `after` to get the decisions that follow.
    pub latest: u64,
    /// Oldest first.
    pub decisions: Vec<Decision>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Activity {
    pub minutes: u64,
    /// The usual length of an interval.
    pub interval_seconds: u64,
    /// Oldest first.
    pub intervals: Vec<Interval>,
    pub last_minute: Interval,
    /// The operations that had requests in the last minute.
    pub operations: Vec<OperationActivity>,
    pub endpoints: Vec<EndpointActivity>,
    /// Operations that this gateway executes now.
    pub running: i64,
    pub store: StoreReadiness,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Interval {
    pub until: Time,
    /// The length of the interval.
    pub seconds: f64,
    /// Finished requests.
    pub outcomes: BTreeMap<String, u64>,
    pub requests: Latency,
    pub upstream: Latency,
    pub store: Latency,
    pub store_errors: u64,
}

/// Percentiles are estimated from the buckets of the metrics, up to 30 seconds. They are null if `count`
/// is 0.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Latency {
    pub count: u64,
    pub p50_ms: Option<f64>,
    pub p95_ms: Option<f64>,
    pub p99_ms: Option<f64>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct OperationActivity {
    /// `-` for requests without a route.
    pub operation: String,
    pub outcomes: BTreeMap<String, u64>,
    pub requests: Latency,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct EndpointActivity {
    pub upstream: String,
    pub endpoint: String,
    /// False while it is ejected or unhealthy.
    pub up: bool,
    pub running: usize,
    /// Tries in the last minute: `2xx`, `4xx`, …, `unsent`, `lost`.
    pub results: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct StoreReadiness {
    pub ready: bool,
    pub problem: Option<String>,
}
