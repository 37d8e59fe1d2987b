//! A store that is shared, unavailable or misconfigured.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::redis_wire::RedisWire;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Store, Upstream, World, case};

case!(on redis because "`stores::postgres` has this case, and the embedded store cannot be down",
    /// The upstream is not called, and the response has `Retry-After`.
    async fn without_a_store_a_route_refuses(store) {
        let mut world = World::payments(store).await;
        world.store.server().kill();
        let refused = world.pay(KEY).await;
        refused.is_problem(503, "store-unavailable", "same-key");
        assert!(refused.retry_after_s() >= 1);
        assert_eq!(world.upstream.runs(), 0);
        assert_eq!(world.gateway.metrics().await.outcome("store-error"), 1);
        world.store.server().restart();
        until("the gateway to find its store again", async || {
            let response = world.pay(KEY).await;
            if response.status == 201 { Some(()) } else { response.is_problem(503, "store-unavailable", "same-key"); None }
        })
        .await;
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on shared because "the embedded store cannot be down",
    /// The response is marked `unprotected`, and is counted.
    async fn a_route_may_forward_without_a_store(store) {
        let mut world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "on_store_error", "\"forward\"")
        })
        .await;
        world.store.kill();
        let response = world.pay(KEY).await;
        assert_eq!((response.status, response.outcome()), (201, Some("unprotected")), "{response:?}");
        assert_eq!(world.upstream.the_run().key(), Some(KEY));
        let metrics = world.gateway.metrics().await;
        assert_eq!(metrics.outcome("unprotected") + metrics.outcome("store-error"), 1, "{}", metrics.text);
    }
);

case!(on redis because "its proxy reads the protocol of Redis",
    /// The request finds its own reservation, and does not answer `in-progress`.
    async fn a_reservation_whose_reply_is_lost_is_retried_with_the_same_token(store) {
        let upstream = Upstream::start().await;
        let mut store = Store::start(store);
        let wire = RedisWire::start(store.server().address());
        let gateway = Launch::on_url(&wire.url(), Policy::payments(&upstream).without_waiting()).start().await;
        gateway.send(payment("\"warm\"")).await.is_fresh(201);
        wire.lose_next_response();
        let first = gateway.send(payment(KEY)).await;
        assert_eq!(wire.lost(), 1, "the test must have lost something");
        first.is_fresh(201);
        gateway.send(payment(KEY)).await.is_replay_of(&first);
        assert_eq!(upstream.runs(), 2);
    }
);

case!(on shared because "it needs two gateways",
    async fn two_gateways_on_one_store_run_a_key_once(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = Policy::payments(&upstream).without_waiting();
        let one = Gateway::start(&store, &policy).await;
        let two = Gateway::start(&store, &policy).await;
        let gate = oncegate_test_support::Gate::new();
        upstream.next(oncegate_test_support::Reply::counted(1).held_by(&gate));
        let first = one.spawn_send(payment(KEY));
        upstream.until_runs(1).await;
        two.send(payment(KEY)).await.is_in_progress();
        gate.open();
        let first = first.await.expect("the client lives");
        two.send(payment(KEY)).await.is_replay_of(first.is_fresh(201));
        assert_eq!(upstream.runs(), 1);
    }
);

case!(on all,
    /// The error names the field.
    async fn an_impossible_retention_is_refused_at_load(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        for wrong in ["\"0s\"", "\"-1s\"", "\"soon\"", "\"1000000y\"", "-1", "\"\""] {
            let policy = Policy::payments_with(&upstream, "retention", wrong);
            let refusal = Launch::new(&store, policy).refused().await;
            assert_eq!(refusal.code, Some(2), "retention = {wrong}: {refusal:?}");
            assert!(refusal.log.contains("retention"), "retention = {wrong}: {refusal:?}");
        }
    }
);

case!(on redis because "it flushes Redis",
    async fn a_record_that_the_store_has_lost_is_not_replayed_from_memory(store) {
        let world = World::payments(store).await;
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        world.pay(KEY).await.is_replay_of(&first);
        world.store.cli(&["FLUSHALL"]);
        world.pay(KEY).await.is_fresh(201);
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn a_retention_shorter_than_the_retries_is_refused(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let route = |retention: &str| {
            let route = oncegate_test_support::Route::guarded("create-payment", "/v1/payments")
                .set("retention", retention)
                .set("client_retries_for", "\"24h\"");
            Policy::with(&upstream).route(route)
        };
        let refusal = Launch::new(&store, route("\"15m\"")).refused().await;
        assert_eq!(refusal.code, Some(2), "{refusal:?}");
        assert!(refusal.log.contains("client_retries_for"), "{refusal:?}");

        let gateway = Launch::new(&store, route("\"48h\"")).start().await;
        let first = gateway.send(payment(KEY)).await;
        assert!(first.is_fresh(201).header("Idempotency-Expires").is_some(), "{first:?}");
    }
);
