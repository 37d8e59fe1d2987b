//! What each status means for the key, wherever the protocol puts it.

use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::live::{LiveWorld, Reader};
use oncegate_test_support::{Request, StoreKind, case};
use serde_json::json;

use super::protocol::{
    ABORTED, COMPRESSED, NAMES, OK, PROTOCOLS, PUSHBACK, Protocol, RESOURCE_EXHAUSTED, UNAVAILABLE,
    connect_unary, gzip,
};
use crate::common::{RUNS, retry_outcome};

/// What a retry gets after each status, by its number.
const RETRIES: [&str; 17] = [
    "replayed", "unknown", "unknown", "replayed", "unknown", "replayed", "replayed", RUNS, RUNS,
    "replayed", "replayed", "replayed", RUNS, "unknown", "unknown", "unknown", RUNS,
];

/// Executes a call whose response has a head, no message, and this status.
async fn ends_with(world: &LiveWorld, protocol: Protocol, route: &str, code: usize) -> Request {
    let request = protocol.request(world, route);
    let (reader, mut call) = world.execute(protocol.version(), &request).await;
    protocol.head(&mut call).await;
    protocol.end(call, code).await;
    assert_eq!(protocol.status(&reader.finish().await).0, code, "{protocol:?}");
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_status_counts_like_its_http_equivalent() {
    let world = LiveWorld::start(StoreKind::Embedded, &[LiveWorld::http2_route("pay")]).await;
    for (code, expected) in RETRIES.into_iter().enumerate() {
        for protocol in PROTOCOLS {
            let request = ends_with(&world, protocol, "pay", code).await;
            assert_eq!(retry_outcome(&world, &request).await, expected, "{protocol:?} {code}");
            if expected == "replayed" {
                assert_eq!(protocol.status(&world.retry(&request).await).0, code);
            }
        }
    }
}

case!(on all,
    /// It stays one header block, also in a replay: a client that has seen a head does not retry.
    async fn a_status_in_the_only_header_block_counts_the_same(store) {
        let world = LiveWorld::start(store, &[LiveWorld::http2_route("pay")]).await;
        let statuses = RETRIES.into_iter().enumerate().map(|(code, retry)| (code, None, retry));
        let pushbacks = [("0", RUNS), ("250", RUNS), ("-1", "unknown"), ("soon", "unknown")];
        let pushbacks = pushbacks.map(|(pushback, retry)| (UNAVAILABLE, Some(pushback), retry));
        for (code, pushback, expected) in statuses.chain(pushbacks) {
            for protocol in [Protocol::Grpc, Protocol::Web] {
                let (request, number) = (protocol.request(&world, "pay"), code.to_string());
                let (reader, call) = world.execute(Http2, &request).await;
                let mut headers = vec![("content-type", protocol.media_type()), ("grpc-status", &number)];
                headers.extend(pushback.map(|pushback| (PUSHBACK, pushback)));
                call.respond(200, &headers, "").await;
                let mut responses = vec![reader.finish().await];
                assert_eq!(retry_outcome(&world, &request).await, expected, "{code} {pushback:?}");
                if expected == "replayed" {
                    responses.push(world.retry(&request).await);
                }
                for response in responses {
                    assert_eq!(response.header("grpc-status"), Some(number.as_str()), "{response:?}");
                    assert!(response.body.is_empty() && response.trailers.0.is_empty(), "{response:?}");
                }
            }
        }
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_status_frees_the_key_after_a_message() {
    let route = LiveWorld::http2_route("pay").set("settle", "{ release = [\"ABORTED\"] }");
    let world = LiveWorld::start(StoreKind::Embedded, &[route]).await;
    for protocol in PROTOCOLS {
        for code in [RESOURCE_EXHAUSTED, ABORTED] {
            let request = protocol.request(&world, "pay");
            let (reader, call) = protocol.begin(&world, &request).await;
            protocol.end(call, code).await;
            assert_eq!(protocol.status(&reader.finish().await), (code, "upstream".to_owned()));
            assert_ne!(retry_outcome(&world, &request).await, RUNS, "{protocol:?} {code}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settle_names_a_status_or_its_http_equivalent() {
    let by_name = "{ release = [\"ABORTED\", \"UNAVAILABLE\"], store = [\"INTERNAL\"], unknown = [\"NOT_FOUND\"] }";
    let routes = [
        LiveWorld::http2_route("name").set("settle", by_name),
        LiveWorld::http2_route("number")
            .set("settle", "{ release = [409], store = [\"ALREADY_EXISTS\"] }"),
    ];
    let world = LiveWorld::start(StoreKind::Embedded, &routes).await;
    for (route, name, http, expected) in [
        ("name", "aborted", 409, RUNS),
        ("name", "already_exists", 409, "replayed"),
        ("name", "unavailable", 503, RUNS),
        ("name", "internal", 500, "replayed"),
        ("name", "data_loss", 500, "unknown"),
        ("name", "not_found", 404, "unknown"),
        ("number", "aborted", 409, RUNS),
        ("number", "already_exists", 409, "replayed"),
    ] {
        let code = NAMES.iter().position(|known| *known == name).expect("a status");
        for protocol in PROTOCOLS {
            let request = ends_with(&world, protocol, route, code).await;
            assert_eq!(
                retry_outcome(&world, &request).await,
                expected,
                "{route} {protocol:?} {name}"
            );
        }
        let request = unary_fails(&world, route, http, name).await;
        assert_eq!(retry_outcome(&world, &request).await, expected, "{route} unary {name}");
    }
}

async fn unary_fails(world: &LiveWorld, route: &str, status: u16, name: &str) -> Request {
    let request = connect_unary(route).key(world.new_key());
    let (reader, call) = world.execute(Http1, &request).await;
    let error = json!({ "code": name }).to_string();
    call.respond(status, &[("content-type", "application/json")], &error).await;
    let response = reader.finish().await;
    assert_eq!((response.status, response.text()), (status, error));
    request
}

/// 499 is a client error, which would be stored. But a cancelled call may have run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_of_unary_connect_or_of_a_proxy_counts_by_its_http_status() {
    let world = LiveWorld::start(StoreKind::Embedded, &[LiveWorld::http2_route("pay")]).await;
    for (status, name, expected) in [
        (409, "aborted", "replayed"),
        (429, "resource_exhausted", RUNS),
        (499, "canceled", "unknown"),
        (503, "unavailable", "unknown"),
        (504, "deadline_exceeded", "unknown"),
    ] {
        let request = unary_fails(&world, "pay", status, name).await;
        assert_eq!(retry_outcome(&world, &request).await, expected, "{name}");
    }
    for (status, expected) in [(429, RUNS), (502, "unknown")] {
        let request = Protocol::Grpc.request(&world, "pay");
        let (reader, call) = world.execute(Http2, &request).await;
        call.respond(status, &[("content-type", "text/html")], "<h1>proxy</h1>").await;
        reader.finish().await;
        assert_eq!(retry_outcome(&world, &request).await, expected, "{status}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compressed_end_frame_is_read() {
    let world = LiveWorld::start(StoreKind::Embedded, &[LiveWorld::route("pay")]).await;
    for (protocol, header) in [
        (Protocol::Web, "grpc-encoding"),
        (Protocol::WebText, "grpc-encoding"),
        (Protocol::Connect, "connect-content-encoding"),
    ] {
        for (code, expected) in [(OK, "replayed"), (RESOURCE_EXHAUSTED, RUNS), (13, "unknown")] {
            let request = protocol.request(&world, "pay");
            let (reader, mut call) = world.execute(Http1, &request).await;
            call.head(200, &[("content-type", protocol.media_type()), (header, "gzip")]).await;
            let (flags, content) = protocol.ending(code);
            for piece in protocol.frame(flags | COMPRESSED, &gzip(&content)).chunks(3) {
                call.send(piece).await;
            }
            call.end().await;
            assert_eq!(protocol.status(&reader.finish().await).0, code);
            assert_eq!(retry_outcome(&world, &request).await, expected, "{protocol:?} {code}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_twin_runs_when_the_first_call_was_not_executed() {
    let world = LiveWorld::start(StoreKind::Embedded, &[LiveWorld::http2_route("pay")]).await;
    let (grpc, request) = (Protocol::Grpc, Protocol::Grpc.request(&world, "pay"));
    let (first, call) = world.execute(Http2, &request).await;
    let mut twin = Reader::open(Http2, world.gateways[0].address(), &request).await;
    twin.stays_silent().await;
    call.respond(200, &[("content-type", grpc.media_type()), ("grpc-status", "8")], "").await;
    assert_eq!(first.finish().await.outcome(), Some("released"));
    let mut call =
        oncegate_test_support::wait::patiently("the twin", world.upstream.next_call()).await;
    call.receive(usize::MAX).await;
    grpc.head(&mut call).await;
    grpc.end(call, OK).await;
    assert_eq!(grpc.status(twin.finish().await.is_fresh(200)).0, OK);
}

/// The response is not kept, but its status still says what became of the operation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_of_a_response_beyond_max_answer_is_read() {
    let route = LiveWorld::http2_route("pay").set("max_answer", "\"1KiB\"");
    let buffered = LiveWorld::http2_route("buffered").set("max_answer", "\"1KiB\"");
    let routes = [route, buffered.set("stream", "{ answers = \"none\" }")];
    let world = LiveWorld::start(StoreKind::Embedded, &routes).await;

    // A route without streams settles such a response before its status has come.
    let (grpc, request) = (Protocol::Grpc, Protocol::Grpc.request(&world, "buffered"));
    let (reader, mut call) = world.execute(Http2, &request).await;
    grpc.head(&mut call).await;
    call.send(grpc.message(&[7; 5000])).await;
    grpc.end(call, 13).await;
    assert_eq!(grpc.status(&reader.finish().await).0, 13);
    assert_eq!(retry_outcome(&world, &request).await, "unknown");

    for protocol in PROTOCOLS {
        for (code, expected) in [(OK, "tombstone"), (13, "unknown")] {
            let request = protocol.request(&world, "pay");
            let (reader, mut call) = protocol.begin(&world, &request).await;
            call.send(protocol.message(&[7; 5000])).await;
            protocol.end(call, code).await;
            assert_eq!(protocol.status(&reader.finish().await).0, code);
            assert_eq!(retry_outcome(&world, &request).await, expected, "{protocol:?} {code}");
        }
    }
}
