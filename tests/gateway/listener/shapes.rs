//! Bodies with very many values take little memory. `make growth` sends more shapes, at `max_body`.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::shapes::{FIELDS, NOT_FINITE, NUMBERS, OBJECTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Reply, Request, Route, StoreKind, World};

const BODY_BYTES: usize = 1 << 20;
/// Eight times the body, and as much again for a new thread and its code.
const GROWTH_BYTES_MAX: u64 = 16 << 20;

/// The answer's status, if the request has not raised the gateway's memory by much.
async fn send(request: Request, reply: Reply) -> u16 {
    let world = World::start(StoreKind::Embedded, |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS);
        Policy::with(upstream).route(route.set("fingerprint", r#"{ mode = "media-type" }"#))
    })
    .await;
    world.pay("\"first\"").await.is_fresh(201);
    // Forgets the peak of the start.
    std::fs::write(format!("/proc/{}/clear_refs", world.gateway.process()), "5").expect("Linux");
    let before = world.gateway.memory_bytes();
    world.upstream.next(reply);
    let status = world.send(request).await.status;
    let grown = world.gateway.memory_peak_bytes().saturating_sub(before);
    assert!(grown < GROWTH_BYTES_MAX, "the gateway grew by {grown} bytes");
    status
}

#[tokio::test]
async fn a_request_with_many_values_takes_a_small_multiple_of_its_bytes() {
    for shape in [FIELDS, NUMBERS, NOT_FINITE] {
        let request = Request::post(PAYMENTS).key(KEY).header("Content-Type", shape.media_type);
        assert_eq!(send(request.body(shape.body(BODY_BYTES)), Reply::status(201)).await, 201);
    }
}

#[tokio::test]
async fn a_refusal_with_many_values_takes_a_small_multiple_of_its_bytes() {
    let refusal = Reply::status(403).header("Content-Type", OBJECTS.media_type);
    assert_eq!(send(payment(KEY), refusal.body(OBJECTS.body(BODY_BYTES))).await, 403);
}
