//! Metrics of upstream endpoints. They are built for each scrape, so that endpoints which a reload
//! removed disappear.

use std::sync::atomic::AtomicU64;

use oncegate_http::upstream::EndpointState;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::labelled::{Labelled, PREFIX, Registered};

/// More endpoints are not shown: each takes about ten lines.
const ENDPOINTS_MAX: usize = 1000;

const EACH: [&str; 2] = ["upstream", "endpoint"];
const RESULT: [&str; 3] = ["upstream", "endpoint", "result"];

pub(super) fn registry(states: &[EndpointState]) -> Registry {
    let mut registry = Registry::with_prefix(PREFIX);
    let requests: Labelled<Counter, 3> = Registered::registered(
        &mut registry,
        "upstream_requests",
        "Requests at an endpoint, by the class of the response or why there is none",
        RESULT,
    );
    let running: Labelled<Gauge, 2> = Registered::registered(
        &mut registry,
        "upstream_requests_running",
        "Requests in flight at an endpoint",
        EACH,
    );
    let connections: Labelled<Counter, 3> = Registered::registered(
        &mut registry,
        "upstream_connections",
        "Connections to an endpoint that were made, and attempts that failed",
        RESULT,
    );
    let connecting: Labelled<Counter<f64, AtomicU64>, 2> = Registered::registered(
        &mut registry,
        "upstream_connect_seconds",
        "Time that all connections to an endpoint took to be made",
        EACH,
    );
    let up: Labelled<Gauge, 2> = Registered::registered(
        &mut registry,
        "upstream_up",
        "Whether an endpoint is in use; 0 while it is ejected or unhealthy",
        EACH,
    );
    for state in states.iter().take(ENDPOINTS_MAX) {
        let labels = [state.upstream.as_str(), state.endpoint.as_str()];
        let with_result = |result| [labels[0], labels[1], result];
        for (result, count) in &state.requests {
            requests.of(with_result(result)).inc_by(*count);
        }
        running.of(labels).set(i64::try_from(state.running).unwrap_or(i64::MAX));
        connections.of(with_result("made")).inc_by(state.connections.0);
        connections.of(with_result("failed")).inc_by(state.connections.1);
        connecting.of(labels).inc_by(state.connecting.as_secs_f64());
        up.of(labels).set(state.is_used.into());
    }
    registry
}
