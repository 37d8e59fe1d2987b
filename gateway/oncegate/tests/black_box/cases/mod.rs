//! The main cases, by group. `case!` makes one test for each store.
//!
//! `make quick` runs them on Redis, so none may take more than 3 s. Longer
//! ones go to `slow`.

mod chain;
mod completion;
mod fingerprint;
mod headers;
mod in_flight;
mod keys;
mod lost;
mod methods;
mod operations;
mod replies;
mod scope;
mod sealed;
mod security;
mod size;
mod slow;
mod store;
mod unverified;
mod waiting;
mod webhooks;

use oncegate_test_support::wait::patiently;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Upstream};

/// Kills the gateway while the upstream executes its request. The client gets no response.
async fn kill_in_flight(gateway: Gateway, upstream: &Upstream) {
    let mut client = gateway.connect().await;
    client.send(&payment(KEY)).await.expect("the request is sent");
    upstream.until_runs(1).await;
    gateway.kill();
    let response = patiently("the connection to end", client.response("POST")).await;
    assert!(response.is_err(), "an answer from a dead gateway: {response:?}");
}
