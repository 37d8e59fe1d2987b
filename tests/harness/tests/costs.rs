//! What the gateway takes from the store and from the system, counted and not timed.

use std::fs;

use oncegate_tests::gateway::Launch;
use oncegate_tests::policy::{OPERATION, PAYMENTS};
use oncegate_tests::world::{KEY, payment, payment_of};
use oncegate_tests::{Gate, Gateway, Policy, Reply, Route, Store, Upstream, wait};

fn policy(upstream: &Upstream) -> Policy {
    Policy::with(upstream).route(Route::guarded(OPERATION, PAYMENTS))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeats_of_a_running_operation_spare_the_store_and_see_its_end_at_once() {
    const REPEATS: u64 = 10;
    let (upstream, store, gate) = (Upstream::start().await, Store::redis(), Gate::new());
    let gateway = Gateway::start(&store, policy(&upstream)).await;
    upstream.next(Reply::counted(1).held_by(&gate));
    let first = gateway.spawn_send(payment(KEY));
    upstream.until_runs(1).await;
    let asked = async || {
        let metrics = gateway.metrics().await;
        metrics.sum("oncegate_store_command_duration_seconds_count", &[("command", "reserve")])
    };
    assert_eq!(asked().await, 1);
    let repeat = async || {
        assert_eq!(gateway.send(payment(KEY)).await.outcome(), Some("in-progress"));
    };
    wait::until("a repeat for which the store is not asked", async || {
        let before = asked().await;
        for _ in 0..REPEATS {
            repeat().await;
        }
        (asked().await - before < REPEATS).then_some(())
    })
    .await;

    repeat().await;
    gateway.send(payment_of(KEY, "{\"amount\":1}")).await.is_mismatch();
    gate.open();
    let first = first.await.expect("the client lives");
    gateway.send(payment(KEY)).await.is_replay_of(first.is_fresh(201));
    assert_eq!(upstream.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_plugin_instance_reserves_12_gib_of_address_space() {
    let upstream = Upstream::start().await;
    let reserved_gib = async |instances: &str| {
        let store = Store::redis();
        let launch = Launch::new(&store, policy(&upstream));
        let gateway = launch.env("ONCEGATE_PLUGIN_LIMITS__INSTANCES", instances).start().await;
        gateway.send(payment(KEY)).await.is_fresh(201);
        let status = fs::read_to_string(format!("/proc/{}/status", gateway.process()));
        let status = status.expect("the gateway runs");
        let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")).expect("a size");
        size.trim_end_matches("kB").trim().parse::<u64>().expect("a number") >> 20
    };
    assert_eq!((reserved_gib("102").await - reserved_gib("2").await) / 100, 12);
}
