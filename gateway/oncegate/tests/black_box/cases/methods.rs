//! Safe methods on a guarded route.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gate, Policy, Reply, Request, Route, Upstream, World, case};

/// The guarded route without a list of methods, so that it also matches safe methods.
fn any_method(upstream: &Upstream) -> Policy {
    let matched = format!("{{ path = {PAYMENTS:?} }}");
    Policy::with(upstream).route(Route::guarded(OPERATION, PAYMENTS).set("match", &matched))
}

case!(on all,
    async fn safe_methods_are_never_reserved_nor_replayed(store) {
        let world = World::start(store, any_method).await;
        for method in ["GET", "HEAD", "OPTIONS"] {
            for _ in 0..2 {
                let response = world.send(Request::new(method, PAYMENTS).key(KEY)).await;
                assert_eq!(response.status, 201, "{method}: {response:?}");
                assert!(!response.headers.has("Idempotent-Replayed"), "{method}: {response:?}");
            }
        }
        assert_eq!(world.upstream.runs(), 6);
        world.pay(KEY).await.is_fresh(201);
        assert_eq!(world.upstream.runs(), 7);
    }
);

case!(on all,
    /// A safe method does not use the store.
    async fn a_get_is_served_while_the_post_still_runs(store) {
        let world = World::start(store, any_method).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let post = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        assert_eq!(world.send(Request::get(PAYMENTS).key(KEY)).await.status, 201);
        gate.open();
        post.await.expect("the client lives").is_fresh(201);
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn a_preflight_passes_without_a_record(store) {
        let world = World::start(store, any_method).await;
        world.upstream.next(
            Reply::status(204)
                .header("Access-Control-Allow-Origin", "https://shop.example")
                .header("Access-Control-Allow-Headers", "idempotency-key"),
        );
        let preflight = Request::new("OPTIONS", PAYMENTS)
            .header("Origin", "https://shop.example")
            .header("Access-Control-Request-Method", "POST")
            .header("Access-Control-Request-Headers", "content-type,idempotency-key");
        let response = world.send(preflight).await;
        assert_eq!(response.status, 204, "{response:?}");
        assert_eq!(response.header("Access-Control-Allow-Headers"), Some("idempotency-key"));
        let seen = world.upstream.the_run();
        assert_eq!(
            seen.headers.one("Access-Control-Request-Headers"),
            Some("content-type,idempotency-key")
        );
        world.pay(KEY).await.is_fresh(201);
    }
);
