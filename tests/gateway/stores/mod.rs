//! The gateway and its store: cost, topologies, outages and data loss.
//!
//! Some tests name their store, because they are about that store, or look into it with its commands.

mod backup;
mod compression;
mod costs;
mod cuts;
mod data_loss;
mod former_primary;
mod moving;
mod outages;
mod postgres;
mod restore;
mod sealing_rollout;
mod topologies;
pub(crate) mod wire;

use oncegate_test_support::wait::until;
use oncegate_test_support::world::payment;
use oncegate_test_support::{Gateway, Response, operator};

/// Waits until `oncegate status` says this about the store.
async fn until_status(gateway: &Gateway, text: &str) {
    until(text, async || gateway.status().await["store"].to_string().contains(text).then_some(()))
        .await;
    let status = operator::command(gateway, &["status"], &[]);
    assert!(status.out.contains(text), "{status:?}");
}

/// Retries a payment while the store is unavailable.
async fn pay_when_possible(gateway: &Gateway, key: &str) -> Response {
    until("the store", async || {
        Some(gateway.send(payment(key)).await).filter(|response| response.status != 503)
    })
    .await
}

/// Waits until the store has acknowledged a heartbeat that was sent after this call.
async fn until_next_heartbeat(gateway: &Gateway) {
    let name = "oncegate_store_command_duration_seconds_count";
    let count = async || gateway.metrics().await.sum(name, &[("command", "sign")]);
    let before = count().await;
    until("two heartbeats", async || (count().await >= before + 2).then_some(())).await;
}
