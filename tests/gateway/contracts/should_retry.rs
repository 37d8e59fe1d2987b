//! `contract.should_retry`: SDKs retry only where a retry can get another response.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment, payment_of};
use oncegate_test_support::{Policy, Reply, Request, Response, Route, StoreKind, World};

use super::{OTHER_BODY, world_with};

const HEADER: &str = "Stripe-Should-Retry";

fn advice(response: &Response) -> (u16, Option<&str>) {
    (response.status, response.header(HEADER))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_advises_a_retry_only_if_the_same_request_can_succeed() {
    let mut world = world_with("\"stripe\"").await;
    assert_eq!(advice(&world.pay(KEY).await), (201, None));
    assert_eq!(advice(&world.send(payment_of(KEY, OTHER_BODY)).await), (400, Some("false")));
    world.upstream.next(Reply::nothing(End::Close));
    assert_eq!(advice(&world.pay("lost").await), (502, Some("false")));
    assert_eq!(advice(&world.pay("lost").await), (409, Some("false")));
    world.upstream.refuse().await;
    assert_eq!(advice(&world.pay("unsent").await), (502, Some("true")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_that_would_be_replayed_advises_no_retry() {
    let world = world_with("\"stripe\"").await;
    for status in [409, 500] {
        world.upstream.next(Reply::status(status).header(HEADER, "true"));
        for _attempt in 0..2 {
            assert_eq!(advice(&world.pay(status.to_string()).await), (status, Some("false")));
        }
    }
    world.upstream.next(Reply::status(429));
    assert_eq!(advice(&world.pay("released").await), (429, None));
    assert_eq!(world.upstream.runs(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_depends_on_the_route_the_credentials_and_the_method() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS).scope_header("X-Tenant");
        Policy::with(upstream)
            .route(route.set("on_unknown", "\"retry\"").set("contract", "\"stripe\""))
            .route(Route::open("open", &["GET", "POST"], "/open").set("contract", "\"stripe\""))
    })
    .await;
    assert_eq!(advice(&world.pay(KEY).await), (401, Some("false")));
    let pay = || payment(KEY).header("X-Tenant", "a");
    world.upstream.next(Reply::nothing(End::Close));
    assert_eq!(advice(&world.send(pay()).await), (502, Some("true")));
    world.upstream.next(Reply::status(500));
    assert_eq!(advice(&world.send(pay()).await), (500, None));
    world.send(pay()).await.is_fresh(201);

    world.upstream.always(|_| Reply::nothing(End::Close));
    assert_eq!(advice(&world.send(Request::post("/open").json("{}")).await), (502, Some("false")));
    assert_eq!(advice(&world.send(Request::get("/open")).await), (502, None));
}
