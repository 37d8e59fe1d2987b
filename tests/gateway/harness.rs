//! Tests of the harness itself, without a gateway: the client talks directly to the upstream.
//!
//! Some tests name their store, because these tools are for Redis.

use std::io::ErrorKind;
use std::process::Command;

use oncegate_test_support::http1::Framing;
use oncegate_test_support::operator::run;
use oncegate_test_support::redis_wire::RedisWire;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{Connection, Gate, Reply, Request, Store, StoreKind, Upstream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

#[tokio::test]
async fn bytes_arrive_as_they_were_sent() {
    let upstream = Upstream::start().await;
    let mut client = Connection::to(upstream.address()).await;
    for request in [payment(KEY), payment(KEY).chunked(7)] {
        let request = request.header("X-Twice", "a").header("x-twice", b"\xff");
        let response = client.exchange(&request).await;
        assert_eq!((response.status, response.framing), (201, Framing::Length(9)));
    }
    let runs = upstream.executions();
    assert_eq!(runs.len(), 2);
    for run in &runs {
        assert_eq!((run.key(), run.body.as_slice()), (Some(KEY), BODY.as_bytes()));
        let twice: [&[u8]; 2] = [b"a", b"\xff"];
        assert_eq!(run.headers.all("X-TWICE"), twice);
        assert_eq!(run.connection, 1, "one connection carried both");
    }
}

#[tokio::test]
async fn replies_are_what_was_scripted() {
    let upstream = Upstream::start().await;
    let mut client = Connection::to(upstream.address()).await;
    upstream.next(
        Reply::status(200)
            .after_informational(103)
            .header("Set-Cookie", "a")
            .header("Set-Cookie", "b")
            .body("hello")
            .trailer("grpc-status", "0"),
    );
    let response = client.exchange(&Request::get("/")).await;
    assert_eq!((response.status, response.text().as_str()), (200, "hello"));
    assert_eq!(response.informational, [103]);
    assert_eq!(response.headers.all("set-cookie").len(), 2);
    assert_eq!(response.trailers.one("grpc-status"), Some("0"));

    let head = client.exchange(&Request::new("HEAD", "/")).await;
    assert_eq!((head.status, head.framing), (201, Framing::Empty));
    upstream.next(Reply::status(204));
    assert_eq!(client.exchange(&Request::get("/")).await.status, 204);
    assert_eq!(client.exchange(&Request::get("/")).await.text(), "{\"run\":4}");
}

#[tokio::test]
async fn a_gate_delays_the_response_and_not_the_execution() {
    let upstream = Upstream::start().await;
    let gate = Gate::new();
    upstream.next(Reply::counted(1).held_by(&gate));
    let mut client = Connection::to(upstream.address()).await;
    client.send(&payment(KEY)).await.expect("the request is sent");
    upstream.until_runs(1).await;
    gate.open();
    gate.passed().await;
    assert_eq!(client.response("POST").await.expect("an answer").status, 201);
}

#[tokio::test]
async fn broken_replies_give_the_client_the_expected_error() {
    let upstream = Upstream::start().await;
    for (reply, expected) in [
        (Reply::nothing(End::Close), ErrorKind::UnexpectedEof),
        (Reply::nothing(End::Reset), ErrorKind::ConnectionReset),
        (Reply::counted(1).cut_after(10, End::Close), ErrorKind::UnexpectedEof),
        (Reply::status(200).body("hello").cut_after(40, End::Close), ErrorKind::UnexpectedEof),
        (Reply::raw("HTTP/1.1 2x0 OK\r\n\r\n"), ErrorKind::Other),
    ] {
        let shown = format!("{reply:?}");
        upstream.next(reply);
        let mut client = Connection::to(upstream.address()).await;
        client.send(&payment(KEY)).await.expect("the request is sent");
        let error = client.response("POST").await.expect_err("it was broken");
        assert_eq!(error.kind(), expected, "{shown}");
    }
    assert_eq!(upstream.runs(), 5, "all of them were executed");
}

#[tokio::test]
async fn a_shut_upstream_refuses_and_an_open_one_does_not() {
    let mut upstream = Upstream::shut();
    let refused = |error: std::io::Error| error.kind() == ErrorKind::ConnectionRefused;
    assert!(Connection::try_to(upstream.address()).await.is_err_and(refused));
    upstream.open();
    let mut client = Connection::to(upstream.address()).await;
    assert_eq!(client.exchange(&payment(KEY)).await.status, 201);
    upstream.refuse().await;
    assert!(Connection::try_to(upstream.address()).await.is_err_and(refused));
    assert!(client.send(&payment(KEY)).await.is_err() || client.response("POST").await.is_err());
    upstream.open();
    Connection::to(upstream.address()).await.exchange(&payment(KEY)).await;
    assert_eq!(upstream.runs(), 2);
}

#[tokio::test]
async fn the_redis_proxy_counts_commands_and_drops_one_reply() {
    let mut store = Store::redis();
    let wire = RedisWire::start(store.server().address());
    let address = wire.url().replace("redis://", "");
    let mut redis = TcpStream::connect(&address).await.expect("the wire listens");
    redis.write_all(b"*1\r\n$4\r\nping\r\n*1\r\n$4\r\nPING\r\n").await.expect("sent");
    let mut response = [0; 14];
    redis.read_exact(&mut response).await.expect("answered");
    assert_eq!(&response, b"+PONG\r\n+PONG\r\n");
    assert_eq!(wire.commands().get("PING"), Some(&2));

    wire.lose_next_response();
    let script = "return redis.call('SET', 'landed', '1')";
    let eval = format!("*3\r\n$4\r\nEVAL\r\n${}\r\n{script}\r\n$1\r\n0\r\n", script.len());
    redis.write_all(eval.as_bytes()).await.expect("sent");
    assert_eq!(redis.read(&mut response).await.unwrap_or_default(), 0, "the answer is lost");
    assert_eq!(wire.lost(), 1);
    assert_eq!(store.cli(&["GET", "landed"]).trim(), "1", "and the command is not");
}

#[test]
fn progress_lines_of_a_slow_command_are_not_among_its_errors() {
    let errors = "warning: two orders are taken for one …\nerror: compiling took too long\n";
    let printed = format!("compiling plugins …\nown.wasm: compiling …\n{errors}");
    let output = run(Command::new("sh").args(["-c", "printf %s \"$0\" >&2", &printed]));
    assert_eq!(output.err, errors);
}

#[test]
fn a_store_is_named_by_its_url() {
    assert!(Store::start(StoreKind::Embedded).url().starts_with("embedded:"));
    assert!(Store::start(StoreKind::Redis).url().starts_with("redis://"));
}
