//! The Prometheus gauge that shows, for each route with `receipts = true`, whether the gateway has stopped
//! trusting that setting. That happens when the upstream returns a success without a receipt.
//!
//! The gauge is built for each scrape, so that a route's series disappears with its setting.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::labelled::{Labelled, PREFIX, Registered};

/// `routes` are operations, each with whether its receipts are distrusted.
pub(super) fn registry(routes: &[(&str, bool)]) -> Registry {
    let mut registry = Registry::with_prefix(PREFIX);
    let distrusted: Labelled<Gauge, 1> = Registered::registered(
        &mut registry,
        "receipts_distrusted",
        "Whether a route with receipts has fallen back to at most once, by operation",
        ["operation"],
    );
    for (operation, is_distrusted) in routes {
        distrusted.of([*operation]).set((*is_distrusted).into());
    }
    registry
}
