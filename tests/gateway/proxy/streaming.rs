//! Unguarded routes stream bodies of any size in both directions.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::wait::patiently;
use oncegate_test_support::world::{BODY, KEY};
use oncegate_test_support::{
    Gate, Policy, Reply, Request, Route, StoreKind, Upstream, World, case,
};

const STREAM: &str = "/stream";

/// Larger than any limit of a guarded route.
const LARGE: usize = 64 * 1024 * 1024;

fn open_route(upstream: &Upstream) -> Policy {
    Policy::payments(upstream).route(Route::open("stream", &["GET", "POST"], STREAM))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_byte_of_a_response_does_not_wait_for_the_last() {
    let world = World::start(StoreKind::Embedded, open_route).await;
    let gate = Gate::new();
    world.upstream.next(Reply::status(200).body("first").then_after(&gate, "last").chunked());
    let mut client = world.gateway.connect().await;
    client.send(&Request::get(STREAM)).await.expect("the request is sent");
    let text = patiently("the first byte while the last is held", async {
        let head = client.response_head("GET").await.expect("a head");
        assert_eq!(head.status, 200, "{head:?}");
        String::from_utf8_lossy(&client.next_bytes().await.expect("bytes")).into_owned()
    })
    .await;
    assert!(text.contains("first") && !text.contains("last"), "{text:?}");
    gate.open();
    let rest = patiently("the last byte", client.next_bytes()).await.expect("bytes");
    assert!(String::from_utf8_lossy(&rest).contains("last"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_byte_of_an_upload_does_not_wait_for_the_last() {
    let world = World::start(StoreKind::Embedded, open_route).await;
    let upload = Request::post(STREAM).body(BODY);
    let (half, rest) = BODY.as_bytes().split_at(10);
    let mut client = world.gateway.connect().await;
    client.send_head(&upload).await.expect("the head is sent");
    client.send_bytes(half).await.expect("half the body is sent");
    world.upstream.until("half the body at the upstream", |seen| seen.body_bytes == 10).await;
    assert_eq!(world.upstream.runs(), 0, "the request is not whole yet");
    client.send_bytes(rest).await.expect("the rest is sent");
    let response = patiently("the answer", client.response("POST")).await.expect("an answer");
    assert_eq!(response.status, 201, "{response:?}");
    assert_eq!(world.upstream.the_run().body, BODY.as_bytes());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_bodies_pass_whole_and_are_not_held_in_memory() {
    let world = World::start(StoreKind::Embedded, open_route).await;
    // All blocks differ, so that a lost or swapped block shows.
    let large: Vec<u8> = Vec::from_iter((0..LARGE / 8).map(usize::to_le_bytes)).into_flattened();
    let before = world.gateway.memory_bytes();
    world.upstream.next(Reply::status(200).body(&large));
    let response = world.send(Request::post(STREAM).body(&large).chunked(65_536)).await;
    assert_eq!(response.status, 200);
    assert!(response.body == large, "the answer arrived changed");
    assert!(world.upstream.the_run().body == large, "the upload arrived changed");
    let grown = world.gateway.memory_bytes().saturating_sub(before);
    assert!(grown < LARGE as u64 / 2, "{grown} bytes held for two bodies of {LARGE}");
}

case!(on shared because "the embedded store cannot be down",
    /// With or without a key.
    async fn an_open_route_does_not_need_the_store(store) {
        let mut world = World::start(store, open_route).await;
        world.store.kill();
        for run in 1..=2 {
            let response = world.send(Request::post(STREAM).key(KEY).json(BODY)).await;
            assert_eq!(response.status, 201, "{response:?}");
            assert!(!response.headers.has("Idempotent-Replayed"), "{response:?}");
            assert_eq!(world.upstream.runs(), run);
        }
        assert_eq!(world.upstream.executions()[0].key(), Some(KEY), "the key is not ours to take");
        let guarded = world.send(Request::post(PAYMENTS).key(KEY).json(BODY)).await;
        guarded.is_problem(503, "store-unavailable", "same-key");
    }
);
