//! Request heads that two servers could read differently are refused before anything is reserved.

use std::net::SocketAddr;

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{Connection, Policy, Reply, Request, Route, StoreKind, World};

use super::{tenant_payment, tenant_world};
use crate::common::refusal_count;

/// Some clients send JSON in a query unescaped. Browsers escape it, and so does the gateway, so
/// both spellings are the same request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unescaped_characters_in_a_query_are_escaped() {
    let world = tenant_world().await;
    let pay = |query: &str| {
        let request = Request::post(&format!("{PAYMENTS}?{query}")).key(KEY).json(BODY);
        world.send(request.header("X-Api-Key", "tenant"))
    };
    let first = pay("q={\"a\":\"<b>\"}").await;
    first.is_fresh(201);
    assert_eq!(world.upstream.the_run().query(), Some("q={%22a%22:%22%3Cb%3E%22}"));
    pay("q={%22a%22:%22%3Cb%3E%22}").await.is_replay_of(&first);
    world.upstream.next(Reply::status(200).body("open"));
    assert_eq!(world.send(Request::get("/open?<\"`>")).await.text(), "open");
    assert_eq!(world.upstream.executions()[1].query(), Some("%3C%22`%3E"));
    // An invalid target is refused and counted.
    for target in ["open", "./open", "http://"] {
        let response = world.send(Request::get(target)).await;
        response.is_problem(400, "bad-request", "never");
    }
    assert!(refusal_count(&world.gateway.metrics().await, "bad-request") >= 2);
    assert_eq!(world.upstream.runs(), 2);
}

/// RFC 8470, 5.1: the value does not matter.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_early_data_header_gives_425() {
    let world = tenant_world().await;
    for values in [&["1"][..], &["0"], &["1, 1"], &["1", "1"], &["0", "1"], &[""], &["?1"]] {
        let early = |key| {
            values.iter().fold(tenant_payment(key), |request, v| request.header("Early-Data", v))
        };
        world.send(early(KEY)).await.is_problem(425, "too-early", "same-key");
        world.gateway.send_h2(&early(KEY)).await.is_problem(425, "too-early", "same-key");
    }
    assert_eq!(world.upstream.runs(), 0);
    world.send(tenant_payment(KEY)).await.is_fresh(201);
}

/// A keyed request with exactly this request line and these first header lines.
fn raw(method: &str, target: &str, lines: &[&str]) -> Vec<u8> {
    let mut head = format!("{method} {target} HTTP/1.1\r\n");
    for line in lines {
        head.push_str(line);
        head.push_str("\r\n");
    }
    head.push_str(&format!("X-Api-Key: tenant\r\nIdempotency-Key: {KEY}\r\n"));
    head.push_str(&format!("Content-Length: {}\r\n\r\n{BODY}", BODY.len()));
    head.into_bytes()
}

#[tokio::test]
async fn an_ambiguous_head_is_refused_and_nothing_is_forwarded() {
    let world = World::payments(StoreKind::Embedded).await;
    for (method, target, lines) in [
        ("POST", PAYMENTS, vec![]),
        ("POST", PAYMENTS, vec!["Host: a.example", "Host: b.example"]),
        ("POST", PAYMENTS, vec!["Host: a.example/b"]),
        ("POST", PAYMENTS, vec!["Host: user@a.example"]),
        ("POST", "http://b.example/v1/payments", vec!["Host: a.example"]),
        ("post", PAYMENTS, vec!["Host: a.example"]),
        ("POST", "/v1//payments", vec!["Host: a.example"]),
        ("POST", "/v1/%2e%2e/payments", vec!["Host: a.example"]),
        ("POST", "/v1/payments%2f", vec!["Host: a.example"]),
        ("POST", "/v1/payments;x=1", vec!["Host: a.example"]),
    ] {
        let mut connection = Connection::to(world.gateway.address()).await;
        connection.send_bytes(&raw(method, target, &lines)).await.expect("sent");
        let response = connection.response("POST").await.expect("an answer");
        response.is_problem(400, "bad-request", "never");
    }
    assert_eq!(world.upstream.runs(), 0);
    world.pay(KEY).await.is_fresh(201);
}

/// A header that `Connection` names is not forwarded, so it cannot be the scope.
#[tokio::test]
async fn a_scope_named_in_connection_is_absent() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        Policy::with(upstream).route(Route::guarded(OPERATION, PAYMENTS).scope_header("X-Api-Key"))
    })
    .await;
    let tenant = || payment(KEY).header("X-Api-Key", "tenant");
    let stripped = world.send(tenant().header("Connection", "X-Api-Key")).await;
    stripped.is_problem(401, "scope-missing", "same-key");
    assert_eq!(world.upstream.runs(), 0);
    world.send(tenant()).await.is_fresh(201);
}

#[tokio::test]
async fn early_data_gets_425() {
    let world = World::payments(StoreKind::Embedded).await;
    let early = world.send(payment(KEY).header("Early-Data", "1")).await;
    early.is_problem(425, "too-early", "same-key");
    assert_eq!(world.upstream.runs(), 0);
    world.pay(KEY).await.is_fresh(201);
}

#[tokio::test]
async fn an_empty_body_is_forwarded_with_content_length_0() {
    let world = World::payments(StoreKind::Embedded).await;
    world.send(Request::post(PAYMENTS).key(KEY)).await.is_fresh(201);
    let run = world.upstream.the_run();
    assert_eq!(run.headers.one("content-length"), Some("0"));
}

/// hyper alone would accept some of these heads. The connection is closed.
#[tokio::test]
async fn a_malformed_head_is_refused_with_its_reason() {
    let world = World::payments(StoreKind::Redis).await;
    let host: SocketAddr = world.gateway.address();
    let good = payment(KEY).bytes(host);
    let good = String::from_utf8(good).expect("text");
    let long = format!("{PAYMENTS}?{}", "a".repeat(9000));
    let many = format!("\r\n{}", "X: y\r\n".repeat(70));
    for (status, code, from, to) in [
        (400, "bad-request", "Content-Length", "Transfer-Encoding: chunked\r\nContent-Length"),
        (400, "bad-request", "Content-Length: 3", "Content-Length: 03"),
        (400, "bad-request", "\r\nHost", "\nHost"),
        (400, "bad-request", PAYMENTS, "/v1/payments#a"),
        (414, "target-too-long", PAYMENTS, &long),
        (431, "head-too-large", "\r\n", &many),
        (505, "version-unsupported", "HTTP/1.1", "HTTP/2.1"),
    ] {
        // It is pipelined after a valid request, whose response comes first.
        let bad = good.replacen(from, to, 1);
        let mut client = world.gateway.connect().await;
        client.send_bytes(format!("{good}{bad}").as_bytes()).await.expect("sent");
        assert_eq!(client.response("POST").await.expect("the good one's").status, 201);
        let response =
            client.response("POST").await.unwrap_or_else(|error| panic!("{to}: {error}"));
        response.is_problem(status, code, "never");
        assert_eq!(response.headers.one("Connection"), Some("close"));
        assert!(client.next_bytes().await.expect("the end").is_empty());
    }
    assert_eq!(world.upstream.runs(), 1);
    assert_eq!(refusal_count(&world.gateway.metrics().await, "bad-request"), 4);
}
