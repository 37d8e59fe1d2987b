//! A refusal is a status and a message in the caller's protocol, and says whether to retry.

use oncegate_test_support::live::LiveWorld;
use oncegate_test_support::live::Version::Http2;
use oncegate_test_support::{Request, Response, StoreKind, Upstream};
use serde_json::Value;

use super::protocol::{
    ALREADY_EXISTS, DEADLINE_EXCEEDED, INVALID_ARGUMENT, OK, PROTOCOLS, PUSHBACK, Protocol,
    UNAUTHENTICATED, UNAVAILABLE, UNKNOWN, connect_error, connect_unary,
};

/// `None` is unary Connect.
type Form = Option<Protocol>;

fn keyless(form: Form, route: &str) -> Request {
    form.map_or_else(|| connect_unary(route), |protocol| protocol.keyless(route))
}

#[track_caller]
fn assert_refusal(form: Form, response: &Response, code: usize, outcome: &str) {
    let (found, message) = match form {
        Some(protocol) => protocol.status(response),
        None => {
            assert!(response.status >= 400, "{response:?}");
            assert_eq!(response.header("content-type"), Some("application/json"));
            connect_error(&serde_json::from_slice::<Value>(&response.body).expect("JSON"))
        }
    };
    assert_eq!((found, response.outcome()), (code, Some(outcome)), "{form:?}: {message}");
    assert!(!message.is_empty() && response.headers.has("idempotency-retry"), "{response:?}");
    if form == Some(Protocol::Grpc) {
        assert!(response.headers.has("grpc-status") && response.body.is_empty(), "{response:?}");
        assert!(message.bytes().all(|byte| (0x20..0x7f).contains(&byte)), "{message:?}");
        let pushback = response.header(PUSHBACK).map(|text| text.parse::<i64>().expect("a number"));
        match code {
            // Without `Retry-After`, the client's own backoff sets the pause.
            UNAVAILABLE if !response.headers.has("retry-after") => assert_eq!(pushback, None),
            UNAVAILABLE => assert!(pushback.is_some_and(|pause| pause >= 0), "{response:?}"),
            UNKNOWN | DEADLINE_EXCEEDED => assert_eq!(pushback, Some(-1), "{response:?}"),
            _ => assert!(pushback.is_none_or(|pause| pause < 0), "{response:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_refusal_has_its_status_in_every_protocol() {
    let shut = Upstream::shut();
    let route = LiveWorld::http2_route;
    let routes = [
        route("pay").set("in_flight", "\"conflict\"").set("max_body", "\"1KiB\""),
        route("scoped").scope_header("Authorization"),
        route("once").set("settle", "{ keep = false }"),
        route("slow").set("answer_within", "\"100ms\""),
        route("timeout").set("upstream_timeout", "\"500ms\""),
        route("down").set("upstream", "\"down\""),
    ];
    let mut world = LiveWorld::empty(StoreKind::Embedded).await;
    let down = format!("[upstream.down]\nendpoints = [{:?}]\ntries = 1\n", shut.url());
    world.add_gateway(&world.policy(&routes).section(&down)).await;

    for form in PROTOCOLS.map(Some).into_iter().chain([None]) {
        let keyed = |route| keyless(form, route).key(world.new_key());
        let refuses = async |request: &Request, code, outcome: &str| {
            assert_refusal(form, &world.retry(request).await, code, outcome);
        };
        refuses(&keyless(form, "pay"), INVALID_ARGUMENT, "invalid").await;
        refuses(&keyless(form, "pay").key("\"unclosed"), INVALID_ARGUMENT, "invalid").await;
        refuses(&keyed("scoped"), UNAUTHENTICATED, "invalid").await;
        refuses(&keyed("down"), UNAVAILABLE, "released").await;

        let request = keyed("pay");
        let (reader, call) = world.execute(Http2, &request).await;
        refuses(&request, UNAVAILABLE, "in-progress").await;
        let other = form.map_or(b"[]".to_vec(), |protocol| protocol.message(b"other"));
        refuses(&request.clone().body(other), INVALID_ARGUMENT, "mismatch").await;
        drop(call);
        assert_refusal(form, &reader.finish().await, UNKNOWN, "unknown");
        refuses(&request, UNKNOWN, "unknown").await;

        let request = keyed("once");
        let (reader, mut call) = world.execute(Http2, &request).await;
        if let Some(protocol) = form {
            protocol.head(&mut call).await;
            protocol.end(call, OK).await;
        } else {
            call.respond(200, &[("content-type", "application/json")], "{}").await;
        }
        reader.finish().await;
        refuses(&request, ALREADY_EXISTS, "tombstone").await;

        for (route, code, outcome) in
            [("slow", UNAVAILABLE, "still-running"), ("timeout", DEADLINE_EXCEEDED, "unknown")]
        {
            // The refusal may come before the call does.
            let gateway = world.gateways[0].address();
            let reader =
                oncegate_test_support::live::Reader::open(Http2, gateway, &keyed(route)).await;
            assert_refusal(form, &reader.finish().await, code, outcome);
            oncegate_test_support::wait::patiently("the call", world.upstream.next_call()).await;
        }
    }

    // A library shows a refusal before the body was read, too.
    let grpc = Protocol::Grpc;
    let large = grpc.request(&world, "pay").body(grpc.message(&[0; 2000]));
    for request in [large, grpc.request(&world, "no-such-route")] {
        let (code, message) = grpc.status(&world.retry(&request).await);
        assert!(![OK, UNAVAILABLE, UNKNOWN].contains(&code), "{code}: {message}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_is_down_is_unavailable() {
    let mut world = LiveWorld::start(StoreKind::Redis, &[LiveWorld::http2_route("pay")]).await;
    world.store.server().kill();
    let response = world.retry(&Protocol::Grpc.request(&world, "pay")).await;
    assert_refusal(Some(Protocol::Grpc), &response, UNAVAILABLE, "store-error");
}
