//! `contract` of a route: refusals and headers as an API has published them.
//!
//! Some tests name their store, because a contract changes only how an outcome is written.

mod echo;
mod refusals;
mod repeatable;
mod should_retry;

use oncegate_test_support::{Policy, Response, StoreKind, World};
use serde_json::Value;

const OTHER_BODY: &str = "{\"amount\":1}";

/// The payments route with this contract.
async fn world_with(contract: &str) -> World {
    let policy = |upstream: &_| Policy::payments_with(upstream, "contract", contract);
    World::start(StoreKind::Embedded, policy).await
}

#[track_caller]
fn json_of(response: &Response) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_else(|error| panic!("{error}: {response:?}"))
}
