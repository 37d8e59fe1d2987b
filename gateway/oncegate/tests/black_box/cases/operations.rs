//! Counting outcomes, and reloads that fail.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{Gate, Policy, Reply, Request, Route, World, case, guests};

case!(on all,
    async fn every_request_is_counted_with_exactly_one_outcome(store) {
        let world = World::start(store, |upstream| {
            let optional = Route::guarded("optional", "/v1/optional")
                .set("missing_key", "\"forward\"");
            Policy::payments(upstream).without_waiting().route(optional)
        })
        .await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        world.pay(KEY).await.is_in_progress();
        gate.open();
        first.await.expect("the client lives").is_fresh(201);
        for _ in 0..3 {
            assert_eq!(world.pay(KEY).await.outcome(), Some("replayed"));
        }
        world.send(payment_of(KEY, "{}")).await.is_mismatch();
        world.pay("\"").await.is_invalid_key();
        world.send(Request::post("/v1/optional").json(BODY)).await;
        world.upstream.next(Reply::nothing(End::Close));
        world.pay("\"lost\"").await.is_ambiguous_failure();
        world.pay("\"lost\"").await.is_unknown();
        world.upstream.next(Reply::busy());
        assert_eq!(world.pay("\"busy\"").await.status, 503);

        let metrics = until("all eleven requests to be counted", async || {
            let metrics = world.gateway.metrics().await;
            (metrics.requests() >= 11).then_some(metrics)
        })
        .await;
        let expected = [
            ("fresh", 1),
            ("in-progress", 1),
            ("replayed", 3),
            ("mismatch", 1),
            ("invalid", 1),
            ("unprotected", 1),
            ("unknown", 2),
            ("released", 1),
        ];
        for (outcome, count) in expected {
            assert_eq!(metrics.outcome(outcome), count, "{outcome}\n{}", metrics.text);
        }
        assert_eq!(metrics.requests(), 11, "{}", metrics.text);
        let optional = [("operation", "optional")];
        assert_eq!(metrics.sum("oncegate_requests_total", &optional), 1);
    }
);

case!(on all,
    /// After a broken policy or plugin, the old policy goes on serving and the reason is shown.
    /// Nothing runs unprotected.
    async fn a_broken_reload_changes_nothing(store) {
        let world = World::payments(store).await;
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        let generation = world.gateway.generation().await;
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let garbage = guests::write(directory.path(), "garbage.wasm", b"not a component");
        let good = || Policy::payments(&world.upstream);
        let broken = [
            ("retention", Policy::payments_with(&world.upstream, "retention", "\"0s\"")),
            ("no_such_field", Policy::payments_with(&world.upstream, "no_such_field", "1")),
            ("garbage.wasm", good().plugin("broken", &garbage.display().to_string(), "{}")),
        ];
        for (reason, policy) in broken {
            world.gateway.reload_refused(policy, reason).await;
            world.gateway.until_logged(reason).await;
            assert_eq!(world.gateway.generation().await, generation);
            assert!(world.gateway.is_ready().await, "the old policy serves");
            world.pay(KEY).await.is_replay_of(&first);
            let keyless = world.send(Request::post(PAYMENTS).json(BODY)).await;
            keyless.is_problem(400, "key-missing", "new-key");
        }
        world.gateway.reload(good().route(Route::guarded("create-receipt", "/v1/receipts"))).await;
        assert_eq!(world.gateway.status().await["last_reload"]["ok"], true);
        assert_eq!(world.upstream.runs(), 1);
    }
);
