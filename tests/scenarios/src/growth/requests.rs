//! Costs of requests.

use oncegate_test_support::gateway::{Gateway, Launch};
use oncegate_test_support::http1::{Connection, Request};
use oncegate_test_support::large::{document, json_route};
use oncegate_test_support::policy::{OPERATION, PAYMENTS, Policy, Route};
use oncegate_test_support::store::{Store, StoreKind};
use oncegate_test_support::upstream::{Reply, Upstream};
use oncegate_test_support::world::{KEY, payment};

/// The noise of a memory measurement.
const NOISE_BYTES: u64 = 16 << 20;

/// Processor time of some requests with such a body, in seconds.
pub(super) async fn comparing(bytes: usize) -> f64 {
    const REQUESTS: usize = 100;
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, Policy::with(&upstream).route(json_route())).await;
    gateway.send(payment("\"first\"")).await.is_fresh(201);
    let body = document(bytes);
    let before = gateway.processor_time();
    for n in 0..REQUESTS {
        let request = Request::post(PAYMENTS).key(format!("\"{n}\"")).json(&body);
        gateway.send(request).await.is_fresh(201);
    }
    (gateway.processor_time() - before).as_secs_f64()
}

/// The gateway's memory while this many clients request a large replay and do not read it.
pub(super) async fn unread_replays(clients: usize) -> f64 {
    const RESPONSE: usize = 16 << 20;
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let route = Route::guarded(OPERATION, PAYMENTS).set("max_answer", "\"32MiB\"");
    let policy = Policy::with(&upstream).route(route);
    let policy = policy.section("[overload]\nanswer_memory = \"64MiB\"\n");
    let gateway = Launch::new(&store, policy).start().await;
    upstream.next(Reply::status(201).body(vec![b'x'; RESPONSE]));
    gateway.send(payment(KEY)).await.is_fresh(201);
    let before = gateway.memory_bytes();
    let mut unread = Vec::new();
    for _ in 0..clients {
        let mut connection = Connection::to(gateway.address()).await;
        connection.send(&payment(KEY)).await.expect("sent");
        connection.response_head("POST").await.expect("an answer");
        unread.push(connection);
    }
    gateway.memory_bytes().saturating_sub(before).max(NOISE_BYTES) as f64
}

/// The length of `/metrics` when so many routes have served a request, in bytes.
pub(super) async fn metrics(routes: usize) -> f64 {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let route = |n: usize| Route::guarded(&format!("operation-{n}"), &format!("/r{n}"));
    let policy = (0..routes).map(route).fold(Policy::with(&upstream), Policy::route);
    let gateway = Gateway::start(&store, policy).await;
    for n in 0..routes {
        gateway.send(Request::post(&format!("/r{n}")).key(KEY)).await.is_fresh(201);
    }
    gateway.metrics().await.text.len() as f64
}
