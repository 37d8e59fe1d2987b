//! HTTP/1.0 upstreams, empty bodies and reason phrases.

use oncegate_test_support::http1::{Framing, Head, Wire};
use oncegate_test_support::wait::patiently;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gate, Gateway, Reply, Request, StoreKind, World};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::all_methods_open;
use crate::common::OPEN;

/// Sends these requests in turn on one connection, and returns the response heads.
async fn heads(gateway: &Gateway, requests: &[Request]) -> Vec<Head> {
    let peer = gateway.address();
    let mut wire = Wire::new(TcpStream::connect(peer).await.expect("connected"));
    let mut heads = Vec::new();
    for request in requests {
        wire.stream.write_all(&request.bytes(peer)).await.expect("written");
        let head = patiently("an answer", wire.head()).await.expect("HTTP").expect("not closed");
        let framing = head.framing().expect("one framing");
        assert_ne!(framing, Framing::Empty, "the end of the connection ends this answer: {head:?}");
        wire.body(framing, |_| ()).await.expect("a whole answer");
        heads.push(head);
    }
    heads
}

/// The client gets HTTP/1.1, however the upstream frames and splits its response.
#[tokio::test]
async fn an_http_1_0_upstream_does_not_close_the_clients_connection() {
    let world = World::start(StoreKind::Embedded, all_methods_open).await;
    let open = Gate::new();
    open.open();
    let responses = [
        Reply::raw("HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}"),
        Reply::raw("HTTP/1.0 200 OK\r\n\r\n{}"),
        Reply::raw("HTT").then_after(&open, "P/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}"),
    ];
    for (number, response) in responses.into_iter().enumerate() {
        world.upstream.next(response.clone());
        world.upstream.next(response);
        let key = format!("\"{number}\"");
        let requests = [Request::get(OPEN), payment(&key), payment(&key)];
        for head in heads(&world.gateway, &requests).await {
            assert_eq!(head.start, "HTTP/1.1 200 OK");
            assert!(!head.headers.has("Connection"), "{head:?}");
        }
    }
    assert_eq!(world.upstream.runs(), 6);
}

/// `Content-Length: 0` goes upstream for methods where servers require it, and if the client sent
/// it.
#[tokio::test]
async fn an_empty_request_keeps_its_length() {
    let world = World::start(StoreKind::Embedded, all_methods_open).await;
    let upstream = &world.upstream;
    let length = || {
        let run = upstream.executions().pop().expect("an execution");
        assert!(!run.headers.has("Transfer-Encoding"), "{run:?}");
        run.headers.one("Content-Length").map(str::to_owned)
    };
    let declared = "Content-Length: 0\r\n";
    for (method, line, expected) in [
        ("POST", declared, Some("0")),
        ("POST", "", Some("0")),
        ("PUT", "", Some("0")),
        ("PATCH", "", Some("0")),
        ("DELETE", declared, Some("0")),
        ("DELETE", "", None),
        ("GET", declared, Some("0")),
        ("GET", "", None),
    ] {
        let mut client = world.gateway.connect().await;
        let request = format!("{method} {OPEN} HTTP/1.1\r\nHost: api.example\r\n{line}\r\n");
        client.send_bytes(request.as_bytes()).await.expect("written");
        let response = patiently("an answer", client.response(method)).await.expect("an answer");
        assert_eq!((response.status, length().as_deref()), (201, expected), "{method} {line:?}");
    }
    world.gateway.send_h2(&Request::post(OPEN)).await;
    assert_eq!(length().as_deref(), Some("0"), "over HTTP/2");
    world.send(payment(KEY).body("")).await.is_fresh(201);
    assert_eq!(length().as_deref(), Some("0"), "guarded");
}

/// The header that stores the reason phrase does not reach the client.
#[tokio::test]
async fn a_replay_has_the_reason_phrase_of_the_first_response() {
    let world = World::start(StoreKind::Embedded, all_methods_open).await;
    for (reason, key) in [("Paid in full", "\"own\""), ("", "\"none\""), ("Created", "\"usual\"")] {
        let response = format!("HTTP/1.1 201 {reason}\r\nContent-Length: 2\r\n\r\n{{}}");
        world.upstream.next(Reply::raw(response));
        for head in heads(&world.gateway, &[payment(key), payment(key)]).await {
            assert_eq!(head.start, format!("HTTP/1.1 201 {reason}"));
            assert!(!head.headers.has("Idempotency-Reason"), "{head:?}");
        }
    }
    assert_eq!(world.upstream.runs(), 3);
}
