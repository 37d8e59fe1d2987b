//! Each default of edition 1, beside that of edition 2, which all other tests have.
//!
//! Four more are with their subjects: `settle.release_refusals` in `responses::demands`, `stream.client_streams`
//! in `grpc::client_streams`, `keep_unknown` in `unknown::totals`, and `store.compress` in `stores::compression`.

use std::time::Duration;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::wait::within;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gate, Policy, Reply, StoreKind, Upstream, World, case};
use serde_json::Value;

fn edition_1(upstream: &Upstream) -> Policy {
    Policy::payments(upstream).edition_1()
}

/// Edition 1 and edition 2.
async fn both() -> [World; 2] {
    [World::start(StoreKind::Embedded, edition_1).await, World::payments(StoreKind::Embedded).await]
}

case!(on all,
    async fn edition_1_does_not_let_a_retry_wait(store) {
        let (world, gate) = (World::start(store, edition_1).await, Gate::new());
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        // Edition 2 gives the same answer after 30 seconds.
        within(Duration::from_secs(20), "the refusal", world.pay(KEY)).await.is_in_progress();
        gate.open();
        let first = first.await.expect("the client lives");
        world.pay(KEY).await.is_replay_of(first.is_fresh(201));
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_edition_1_frees_a_key_after_a_503_or_408_without_evidence() {
    for (world, expected) in both().await.iter().zip([["released", "fresh"], ["unknown"; 2]]) {
        for status in [503, 408] {
            world.upstream.next(Reply::status(status));
            for outcome in expected {
                assert_eq!(
                    world.pay(status.to_string()).await.outcome(),
                    Some(outcome),
                    "{status}"
                );
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_edition_1_replays_the_request_id_of_an_unknown_vendor() {
    let names = ["request-id", "requestid", "correlation-id", "interaction-id", "trace-id"]
        .map(|ending| format!("x-acme-{ending}"));
    for (world, expected) in both().await.iter().zip([Some("7"), None]) {
        world.upstream.next(names.iter().fold(Reply::counted(1), |it, name| it.header(name, "7")));
        let (first, replay) = (world.pay(KEY).await, world.pay(KEY).await);
        for name in &names {
            assert_eq!(replay.is_replay_of(&first).header(name), expected, "{name}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_edition_2_has_one_budget_for_memory() {
    for (World { gateway, .. }, expected) in both().await.iter().zip([false, true]) {
        gateway.until_logged("resources").await;
        assert_eq!(gateway.log().contains(" memory="), expected, "{}", gateway.log());
    }
}

/// No test can wait that long. But the digest of a policy covers its effective settings.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_may_be_silent_for_a_day_in_edition_1_and_for_15_minutes_in_edition_2() {
    let digest = async |edition: u8, stream: &str| {
        let policy = |it: &_| {
            format!("edition = {edition}\n{}", Policy::payments_with(it, "stream", stream))
        };
        let world = World::start(StoreKind::Embedded, policy).await;
        let fleet: Value =
            serde_json::from_slice(&world.gateway.ask("/fleet").await.body).expect("JSON");
        fleet["gateways"][0]["policy_digest"].as_str().expect("a digest").to_owned()
    };
    let (day, minutes) = ("{ idle_timeout = \"24h\" }", "{ idle_timeout = \"15m\" }");
    let first = digest(1, "{}").await;
    assert_eq!(first, digest(1, day).await);
    assert_ne!(first, digest(1, minutes).await);
    assert_eq!(digest(2, "{}").await, digest(2, minutes).await);
}

case!(on shared because "it needs two gateways",
    async fn only_edition_1_seals_with_a_key_that_another_gateway_lacks(store) {
        let World { gateway: keyless, upstream, store } = &World::payments(store).await;
        for (policy, outcome) in [(Policy::payments(upstream), "replayed"), (edition_1(upstream), "unknown")] {
            let launch = Launch::new(store, policy).env("ONCEGATE_SEALING_KEYS__ONE", &"ab".repeat(32));
            let sealing = launch.env("ONCEGATE_SEALING__CURRENT", "one").start().await;
            sealing.send(payment(outcome)).await.is_fresh(201);
            assert_eq!(keyless.send(payment(outcome)).await.outcome(), Some(outcome));
        }
        assert_eq!(upstream.runs(), 2);
    }
);
