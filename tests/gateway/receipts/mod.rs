//! `receipts = true`: an upstream that keeps receipts has no unknown outcomes.

mod content_keys;
mod id_keys;
mod other_features;
mod resends;
mod trust;

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::{Gateway, Policy, Route, Upstream};

fn route() -> Route {
    Route::guarded(OPERATION, PAYMENTS).set("receipts", "true")
}

fn without_receipts(upstream: &Upstream) -> Policy {
    Policy::with(upstream).route(route().without("receipts"))
}

fn policy(upstream: &Upstream) -> Policy {
    Policy::with(upstream).route(route())
}

async fn has_fallen_back(gateway: &Gateway) -> bool {
    gateway.metrics().await.sum("oncegate_receipts_distrusted", &[]) > 0
}
