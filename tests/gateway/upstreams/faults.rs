//! Malformed, partial, late and missing responses. The request was sent, so a retry never runs it
//! again.

use std::sync::Arc;

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::proxy::{Cut, FaultProxy, How, Since, Toward};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Route, Store, StoreKind, Upstream, World,
};

use crate::common::observed;

/// Asserts that this response gives 502, and leaves the key unknown.
async fn malformed(id: &str, response: impl AsRef<[u8]>) {
    let world = World::payments(StoreKind::Redis).await;
    world.upstream.next(Reply::raw(response));
    let first = world.pay(KEY).await;
    first.is_ambiguous_failure();
    assert_eq!(first.status, 502, "{first:?}");
    world.pay(KEY).await.is_unknown();
    assert_eq!(world.upstream.runs(), 1);
    observed(id, &world.upstream, "502, then unknown");
}

/// A head with this many header lines.
fn many_headers(count: usize) -> String {
    let lines: String = (0..count).map(|number| format!("X-{number}: 1\r\n")).collect();
    format!("HTTP/1.1 201 Created\r\n{lines}Content-Length: 0\r\n\r\n")
}

/// A head with one header line of this length.
fn long_header(length: usize) -> String {
    let value = "x".repeat(length);
    format!("HTTP/1.1 201 Created\r\nX-Long: {value}\r\nContent-Length: 0\r\n\r\n")
}

macro_rules! malformed {
    ($($name:ident: $id:expr, $response:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            malformed($id, $response).await;
        }
    )*};
}

malformed! {
    fault_f5_a_response_that_is_not_http: "F5.garbage", "\x16\x03\x01 what\r\n\r\n";
    fault_f5_a_status_of_four_digits: "F5.status",
        "HTTP/1.1 2010 Created\r\nContent-Length: 0\r\n\r\n";
    fault_f5_two_lengths: "F5.lengths",
        "HTTP/1.1 201 Created\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\n{}x";
    fault_f5_a_length_that_is_no_number: "F5.length",
        "HTTP/1.1 201 Created\r\nContent-Length: -2\r\n\r\n{}";
    fault_f5_a_chunk_without_a_size: "F5.chunk",
        "HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n{}\r\n0\r\n\r\n";
    fault_f5_a_header_without_a_colon: "F5.colon",
        "HTTP/1.1 201 Created\r\nno colon here\r\nContent-Length: 0\r\n\r\n";
    fault_f5_a_header_with_a_zero_byte: "F5.zero",
        "HTTP/1.1 201 Created\r\nX-Zero: a\0b\r\nContent-Length: 0\r\n\r\n";
    fault_f5_ten_thousand_headers: "F5.many", many_headers(10_000);
    fault_f5_a_header_of_a_mebibyte: "F5.long", long_header(1 << 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_f6_a_body_without_a_length_is_complete_unless_it_is_reset() {
    let world = World::payments(StoreKind::Redis).await;
    let response = "HTTP/1.1 201 Created\r\nContent-Type: application/json\r\n\r\n{\"run\":1}";
    world.upstream.next(Reply::raw(response));
    let first = world.pay(KEY).await;
    world.pay(KEY).await.is_replay_of(first.is_fresh(201));
    let other = "\"reset\"";
    world.upstream.next(Reply::raw(response).cut_after(response.len(), End::Reset));
    world.pay(other).await.is_ambiguous_failure();
    world.pay(other).await.is_unknown();
    assert_eq!(world.upstream.runs(), 2, "one for each key");
    println!("observed F6.close: executions=1 duplicates=0 stuck=0; FIN: kept, RST: unknown");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_f7_an_informational_response_is_not_the_response() {
    let world = World::payments(StoreKind::Redis).await;
    for status in [100, 102, 103] {
        let key = format!("\"after-{status}\"");
        world.upstream.next(Reply::counted(1).after_informational(status));
        let first = world.pay(&key).await;
        world.pay(&key).await.is_replay_of(first.is_fresh(201));
    }
    assert_eq!(world.upstream.runs(), 3, "one for each key");
    println!("observed F7: executions=1 duplicates=0 stuck=0; after 100, 102 and 103");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_f7_nothing_after_an_informational_response() {
    malformed("F7.end", "HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\n").await;
}

/// Long enough to connect and to send, also on a busy machine.
const SHORT_TIMEOUT: &str = "2s";

/// The payments route, with these endpoints and this upstream timeout.
fn policy_with_timeout(endpoints: &[&str], timeout: &str) -> Policy {
    let section =
        format!("[upstream.payments]\nendpoints = {endpoints:?}\ntimeout = {timeout:?}\n");
    Policy::new()
        .section(&section)
        .plugin("client-key", "builtin:header-key", "{ header = \"Idempotency-Key\" }")
        .route(Route::guarded(OPERATION, PAYMENTS))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_f3_an_upstream_that_never_answers() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let gateway =
        Gateway::start(&store, policy_with_timeout(&[&upstream.url()], SHORT_TIMEOUT)).await;
    upstream.next(Reply::counted(1).held_by(&Gate::new()));
    let first = gateway.send(payment(KEY)).await;
    first.is_ambiguous_failure();
    assert_eq!(first.status, 504, "{first:?}");
    gateway.send(payment(KEY)).await.is_unknown();
    upstream.until_runs(1).await;
    assert_eq!(upstream.runs(), 1);
    observed("F3.never", &upstream, "504, then unknown");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_f3_a_response_body_that_stalls() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let gateway =
        Gateway::start(&store, policy_with_timeout(&[&upstream.url()], SHORT_TIMEOUT)).await;
    let reply = Reply::status(201).header("Content-Length", "9").body("{\"r");
    upstream.next(reply.then_after(&Gate::new(), "un\":1}"));
    let first = gateway.send(payment(KEY)).await;
    first.is_ambiguous_failure();
    gateway.send(payment(KEY)).await.is_unknown();
    assert_eq!(upstream.runs(), 1);
    observed("F3.still", &upstream, &format!("{}, then unknown", first.status));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_e4_an_upstream_that_stops_reading() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let proxy = FaultProxy::start(upstream.address());
    let url = format!("http://{}", proxy.address());
    let gateway = Gateway::start(&store, policy_with_timeout(&[&url], SHORT_TIMEOUT)).await;
    proxy.arm(Cut {
        toward: Toward::Server,
        after: 40,
        how: How::Stall,
        from: Since::Connection(1),
    });
    let first = gateway.send(payment(KEY)).await;
    first.is_ambiguous_failure();
    assert_eq!(first.status, 504, "{first:?}");
    gateway.send(payment(KEY)).await.is_unknown();
    assert_eq!(upstream.runs(), 0);
    observed("E4", &upstream, "504, then unknown");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_e6_a_sent_request_is_not_retried_at_another_endpoint() {
    let upstreams = Arc::new([Upstream::start().await, Upstream::start().await]);
    for upstream in upstreams.iter() {
        upstream.always(|_| Reply::nothing(End::Reset));
    }
    let store = Store::redis();
    let urls = upstreams.each_ref().map(Upstream::url);
    let gateway = Gateway::start(&store, policy_with_timeout(&[&urls[0], &urls[1]], "30s")).await;
    for number in 1..=6 {
        let key = format!("\"{number}\"");
        gateway.send(payment(&key)).await.is_ambiguous_failure();
        gateway.send(payment(&key)).await.is_unknown();
        let runs: usize = upstreams.iter().map(Upstream::runs).sum();
        assert_eq!(runs, number, "one execution for each key");
    }
    println!("observed E6: executions=1 duplicates=0 stuck=0; 502, then unknown, six keys");
}
