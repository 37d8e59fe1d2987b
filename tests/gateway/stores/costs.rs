//! Store calls that the gateway avoids.

use oncegate_test_support::world::{KEY, payment, payment_of};
use oncegate_test_support::{Gate, Gateway, Policy, Reply, Store, Upstream, wait};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_of_a_running_key_skip_the_store_until_it_finishes() {
    const REPEATS: u64 = 10;
    let (upstream, store, gate) = (Upstream::start().await, Store::redis(), Gate::new());
    let gateway = Gateway::start(&store, Policy::payments(&upstream).without_waiting()).await;
    upstream.next(Reply::counted(1).held_by(&gate));
    let first = gateway.spawn_send(payment(KEY));
    upstream.until_runs(1).await;
    let reserve_calls = async || {
        let metrics = gateway.metrics().await;
        metrics.sum("oncegate_store_command_duration_seconds_count", &[("command", "reserve")])
    };
    assert_eq!(reserve_calls().await, 1);
    let repeat = async || {
        assert_eq!(gateway.send(payment(KEY)).await.outcome(), Some("in-progress"));
    };
    wait::until("a repeat for which the store is not asked", async || {
        let before = reserve_calls().await;
        for _ in 0..REPEATS {
            repeat().await;
        }
        (reserve_calls().await - before < REPEATS).then_some(())
    })
    .await;

    repeat().await;
    gateway.send(payment_of(KEY, "{\"amount\":1}")).await.is_mismatch();
    gate.open();
    let first = first.await.expect("the client lives");
    gateway.send(payment(KEY)).await.is_replay_of(first.is_fresh(201));
    assert_eq!(upstream.runs(), 1);
}
