//! Redis loses a reservation while its execution is running.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gate, Gateway, Policy, Reply, Store, Upstream, World, case};

async fn violations(gateway: &Gateway, kind: &str) -> u64 {
    gateway.metrics().await.sum("oncegate_violations_total", &[("reason", kind)])
}

case!(on redis because "only Redis evicts",
    async fn an_evicted_reservation_is_restored_and_counted_on_completion(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let gateway = Launch::new(&store, Policy::payments(&upstream))
            .env("ONCEGATE_STORE__ALLOW_EVICTION", "true")
            .start()
            .await;
        let gate = Gate::new();
        upstream.next(Reply::counted(1).held_by(&gate));
        let first = gateway.spawn_send(payment(KEY));
        upstream.until_runs(1).await;
        assert_eq!(store.records().len(), 1);
        store.cli(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
        store.cli(&["CONFIG", "SET", "maxmemory", "1"]);
        until("the eviction", async || store.records().is_empty().then_some(())).await;
        store.cli(&["CONFIG", "SET", "maxmemory", "0"]);
        gate.open();
        let first = first.await.expect("the client lives");
        first.is_fresh(201);
        assert_eq!(violations(&gateway, "restored").await, 1);
        gateway.send(payment(KEY)).await.is_replay_of(&first);
        assert_eq!(upstream.runs(), 1);
        println!("observed G6: executions=1 duplicates=0 stuck=0; evicted while running; restored and counted, then replayed");
    }
);

case!(on redis because "only Redis evicts",
    /// Unless `store.allow_eviction` is set, nothing is reserved there.
    async fn a_redis_that_evicts_is_not_used(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        store.cli(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
        let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
        gateway.send(payment(KEY)).await.is_problem(503, "store-unavailable", "same-key");
        assert_eq!(upstream.runs(), 0);
        let ready = gateway.ask("/readyz").await;
        assert_eq!(ready.status, 503);
        assert!(ready.text().contains("noeviction"), "{}", ready.text());
    }
);

case!(on redis because "it flushes Redis",
    /// The renewal of the lease finds no record and writes the reservation again. So a retry is in
    /// progress, and does not run.
    async fn fault_j9_a_flushed_reservation_is_put_back_while_its_call_runs(store) {
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "lease", "\"300ms\"").without_waiting()
        })
        .await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        world.store.cli(&["FLUSHALL"]);
        until("the reservation to be put back", async || {
            (violations(&world.gateway, "reasserted").await == 1).then_some(())
        })
        .await;
        world.pay(KEY).await.is_in_progress();
        gate.open();
        let first = first.await.expect("the client lives");
        world.pay(KEY).await.is_replay_of(first.is_fresh(201));
        assert_eq!(world.upstream.runs(), 1);
        println!("observed J9: executions=1 duplicates=0 stuck=0; flushed while running; put back and counted");
    }
);
