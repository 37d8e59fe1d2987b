//! Costs of requests.

use crate::gateway::{Gateway, Launch};
use crate::http1::{Connection, Request};
use crate::policy::{OPERATION, PAYMENTS, Policy, Route};
use crate::store::{Store, StoreKind};
use crate::upstream::{Reply, Upstream};
use crate::wait::{Gate, until};
use crate::world::{KEY, payment};

/// The noise of a memory measurement.
const NOISE_BYTES: u64 = 16 << 20;

/// A JSON document of about so many bytes.
pub fn document(bytes: usize) -> String {
    let items = (0..bytes / 20).map(|n| format!("{{\"n\":{n},\"x\":1.50}}"));
    format!("[{}]", items.collect::<Vec<_>>().join(","))
}

/// A guarded route that compares bodies as JSON.
pub fn json_route() -> Route {
    Route::guarded(OPERATION, PAYMENTS)
        .set("fingerprint", "{ mode = \"json\" }")
        .set("max_body", "\"8MiB\"")
}

/// Processor time of some requests with such a body, in seconds.
pub(super) async fn comparing(bytes: usize) -> f64 {
    const REQUESTS: usize = 5;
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
    const ANSWER: usize = 16 << 20;
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let route = Route::guarded(OPERATION, PAYMENTS).set("max_answer", "\"32MiB\"");
    let policy = Policy::with(&upstream).route(route);
    let policy = policy.section("[overload]\nanswer_memory = \"64MiB\"\n");
    let gateway = Launch::new(&store, policy).start().await;
    upstream.next(Reply::status(201).body(vec![b'x'; ANSWER]));
    gateway.send(payment(KEY)).await.is_fresh(201);
    let before = gateway.memory_bytes();
    let mut unread = Vec::new();
    for _ in 0..clients {
        let mut connection = Connection::to(gateway.address()).await;
        connection.send(&payment(KEY)).await.expect("sent");
        connection.answer_head("POST").await.expect("an answer");
        unread.push(connection);
    }
    gateway.memory_bytes().saturating_sub(before).max(NOISE_BYTES) as f64
}

/// The gateway's peak memory with this many answers of 1 MB that end together, and a budget of 64 MiB.
/// Every answer must arrive whole, and be replayed.
pub async fn large_answers(operations: usize) -> f64 {
    const ANSWER: usize = 1_000_000;
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Redis));
    let policy = Policy::payments(&upstream).section("[overload]\nmemory = \"64MiB\"\n");
    let launch = Launch::new(&store, policy).env("ONCEGATE_STORE__TIMEOUT", "10s");
    let gateway =
        launch.env("ONCEGATE_LISTENER__MAX_CONNECTIONS_PER_ADDRESS", "4096").start().await;
    let gate = Gate::new();
    // Answers with and without a length.
    for n in 0..operations {
        let reply = Reply::status(201).body(vec![b'x'; ANSWER]).held_by(&gate);
        upstream.next(if n % 2 == 0 { reply } else { reply.chunked() });
    }
    let request = |n| payment(format!("\"{n}\""));
    let running: Vec<_> = (0..operations).map(|n| gateway.spawn_send(request(n))).collect();
    upstream.until_runs(operations).await;
    gate.open();
    for answer in running {
        let answer = answer.await.expect("the client lives");
        assert_eq!((answer.status, answer.body.len()), (201, ANSWER));
    }
    for n in 0..operations {
        let replay = async || {
            let answer = gateway.send(request(n)).await;
            (answer.outcome() == Some("replayed")).then_some(answer.body.len())
        };
        assert_eq!(until("a replay", replay).await, ANSWER);
    }
    assert_eq!(upstream.runs(), operations);
    gateway.memory_peak_bytes() as f64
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
