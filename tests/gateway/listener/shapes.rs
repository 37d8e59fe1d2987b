//! Bodies with very many values take little memory, or are refused. `make growth` sends more shapes, at `max_body`.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::shapes::{FIELDS, NOT_FINITE, NUMBERS, OBJECTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Reply, Request, Route, StoreKind, World};

const BODY_BYTES: usize = 1 << 20;
/// Eight times the body, and as much again for a new thread and its code.
const GROWTH_BYTES_MAX: u64 = 16 << 20;

/// The response's status, if the request has not raised the gateway's memory by much.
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
    for (shape, status) in [(FIELDS, 413), (NUMBERS, 201), (NOT_FINITE, 201)] {
        let request = Request::post(PAYMENTS).key(KEY).header("Content-Type", shape.media_type);
        assert_eq!(send(request.body(shape.body(BODY_BYTES)), Reply::status(201)).await, status);
    }
}

#[tokio::test]
async fn a_refusal_with_many_values_takes_a_small_multiple_of_its_bytes() {
    let refusal = Reply::status(403).header("Content-Type", OBJECTS.media_type);
    assert_eq!(send(payment(KEY), refusal.body(OBJECTS.body(BODY_BYTES))).await, 403);
}

#[tokio::test]
async fn a_form_may_have_a_hundred_thousand_fields_if_it_is_parsed() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS);
        let parsing = route.set("fingerprint", r#"{ mode = "media-type" }"#);
        let raw = Route::guarded("import", "/import").set("fingerprint", r#"{ mode = "raw" }"#);
        Policy::with(upstream).route(parsing).route(raw)
    })
    .await;
    let form = |path: &str, fields: usize| {
        let request = Request::post(path).key(fields.to_string());
        request.header("Content-Type", FIELDS.media_type).body(vec!["a="; fields].join("&"))
    };

    world.send(form(PAYMENTS, 100_000)).await.is_fresh(201);
    let refused = world.send(form(PAYMENTS, 100_001)).await;
    refused.is_problem(413, "body-too-large", "never");
    assert!(refused.text().contains("100000 form fields"), "{refused:?}");
    world.send(form("/import", 100_001)).await.is_fresh(201);
    assert_eq!(world.upstream.runs(), 2);
}

#[tokio::test]
async fn a_body_in_tiny_chunks_is_the_same_request_as_in_one_piece() {
    let world = World::payments(StoreKind::Embedded).await;
    let body: Vec<u8> = (0..=250).cycle().take(600_000).collect();
    let request = Request::post(PAYMENTS).key(KEY).body(&body);

    let first = world.send(request.clone().chunked(1)).await;
    world.send(request).await.is_replay_of(first.is_fresh(201));
}
