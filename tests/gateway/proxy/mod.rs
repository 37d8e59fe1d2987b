//! The gateway as a plain reverse proxy.
//!
//! Some tests name their store, because forwarding does not depend on it.

mod forwarded;
mod framing;
mod informational;
mod pass_through;
mod streaming;
mod unchanged;

use oncegate_test_support::{Policy, Route, Upstream};

use crate::common::OPEN;

const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// The guarded payments route, and an unguarded route.
fn all_methods_open(upstream: &Upstream) -> Policy {
    Policy::payments(upstream).route(Route::open("open", &METHODS, OPEN))
}
