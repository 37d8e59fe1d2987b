//! `Idempotency-Status` in a response: from the API itself, from an inner gateway, or copied from a call
//! that the API made.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gateway, Policy, Reply, Response, Route, Store, StoreKind, Upstream, World,
};

fn declaring(status: u16, outcome: &str) -> Reply {
    Reply::status(status).header("Idempotency-Status", outcome)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lists_of_a_route_win_over_a_declared_release() {
    let settle = "{ unknown = [\"5xx\"], store = [409, \"2xx\"] }";
    let policy = |upstream: &Upstream| Policy::payments_with(upstream, "settle", settle);
    let world = World::start(StoreKind::Embedded, policy).await;
    for (status, declared, first, again) in [
        (502, "released", "unknown", "unknown"),
        (503, "store-error", "unknown", "unknown"),
        (409, "released", "fresh", "replayed"),
        (409, "in-progress", "unknown", "unknown"),
        (400, "released", "released", "fresh"),
        (200, "released", "released", "fresh"),
    ] {
        let key = format!("{status}-{declared}");
        world.upstream.next(declaring(status, declared));
        assert_eq!(world.pay(&key).await.outcome(), Some(first), "{key}");
        assert_eq!(world.pay(&key).await.outcome(), Some(again), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_that_an_inner_gateway_calls_executed_frees_no_key() {
    let world = World::payments(StoreKind::Embedded).await;
    world.upstream.next(declaring(403, "fresh"));
    let first = world.pay(KEY).await;
    world.pay(KEY).await.is_replay_of(first.is_fresh(403));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_inner_gateway_is_believed_only_about_the_request_that_it_got() {
    let inner = World::payments(StoreKind::Embedded).await;
    let store = Store::start(StoreKind::Embedded);
    let api = Upstream::start().await;
    let policy = Policy::with(&api)
        .upstream("inner", &[&inner.gateway.url()])
        .route(Route::guarded(OPERATION, PAYMENTS).set("upstream", "\"inner\""))
        .route(Route::guarded("order", "/orders"));
    let outer = Gateway::start(&store, policy).await;

    inner.upstream.next(declaring(500, "released"));
    assert_eq!(outer.send(payment(KEY)).await.outcome(), Some("released"));
    outer.send(payment(KEY)).await.is_fresh(201);

    // The API writes, pays under the order's key, and answers with the payment's error.
    inner.upstream.next(declaring(500, "released"));
    inner.upstream.next(Reply::status(429));
    let nested =
        [inner.pay("a").await, inner.pay("b").await, inner.send(payment(KEY).body("{}")).await];
    for (key, nested) in ["a", "b", KEY].into_iter().zip(nested) {
        api.next(copy_of(&nested));
        for _ in 0..2 {
            let response =
                outer.send(oncegate_test_support::Request::post("/orders").key(key)).await;
            assert_eq!((response.status, response.outcome()), (nested.status, Some("unknown")));
        }
    }
    assert_eq!(api.runs(), 3);
}

fn copy_of(response: &Response) -> Reply {
    let names = ["Idempotency-Status", "Idempotency-Hop"];
    names.into_iter().fold(Reply::status(response.status), |reply, name| {
        reply.header(name, response.header(name).unwrap_or_else(|| panic!("{name}: {response:?}")))
    })
}
