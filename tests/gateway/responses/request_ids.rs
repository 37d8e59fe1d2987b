//! A replay has no request ids and no rate limits of the first attempt.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gate, Policy, Reply, Request, Route, StoreKind, World};

/// The upstream copies these from the request. Only the first is known by its name.
const ECHOED: [&str; 2] = ["x-fapi-interaction-id", "x-acme-correlation-id"];

const OF_THE_ATTEMPT: [&str; 2] = ["x-ms-request-id", "anthropic-ratelimit-requests-remaining"];

/// The second is in the request too, but it describes the result.
const OF_THE_RESULT: [&str; 2] = ["x-refund-request-id", "api-version"];

fn attempt(value: &str) -> Request {
    let names = ECHOED.iter().chain(&["api-version"]);
    names.fold(payment(KEY), |request, name| request.header(name, value))
}

fn first_response() -> Reply {
    let names = [ECHOED, OF_THE_ATTEMPT, OF_THE_RESULT].concat();
    names.iter().fold(Reply::status(201), |reply, name| reply.header(name, "first"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_echoes_the_ids_of_the_retry_and_keeps_those_of_the_result() {
    let world =
        World::start(StoreKind::Embedded, |it| Policy::payments_with(it, "replay_drop", "[]"))
            .await;
    world.upstream.next(first_response());
    let first = world.send(attempt("first")).await;
    assert_eq!(ECHOED.map(|name| first.header(name)), [Some("first"); 2]);
    let too_long = "a".repeat(1025);
    for (retry, id) in
        [(attempt("second"), Some("second")), (payment(KEY), None), (attempt(&too_long), None)]
    {
        let replay = world.send(retry).await;
        replay.is_replay_of(&first);
        assert_eq!(ECHOED.map(|name| replay.header(name)), [id; 2]);
        assert_eq!(OF_THE_ATTEMPT.map(|name| replay.header(name)), [None; 2]);
        assert_eq!(OF_THE_RESULT.map(|name| replay.header(name)), [Some("first"); 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_keep_wins_and_a_record_that_has_more_is_filtered() {
    let kept = [ECHOED, OF_THE_ATTEMPT].concat();
    let world = World::start(StoreKind::Embedded, |upstream| {
        Policy::payments_with(upstream, "replay_keep", &format!("{kept:?}"))
    })
    .await;
    world.upstream.next(first_response());
    let first = world.send(attempt("first")).await;
    let replay = world.send(attempt("second")).await;
    for name in &kept {
        assert_eq!(replay.is_replay_of(&first).header(name), Some("first"), "{name}");
    }

    // The record now has what an earlier release stored by default.
    world.gateway.reload(Policy::payments(&world.upstream)).await;
    let replay = world.send(attempt("third")).await;
    assert_eq!(replay.is_replay_of(&first).header(ECHOED[0]), Some("third"));
    assert_eq!(OF_THE_ATTEMPT.map(|name| replay.header(name)), [None; 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_that_joins_a_stream_gets_its_own_ids() {
    let route = Route::guarded(OPERATION, PAYMENTS).set("in_flight", "{ wait = \"30s\" }");
    let world =
        World::start(StoreKind::Embedded, |upstream| Policy::with(upstream).route(route)).await;
    let gate = Gate::new();
    let events = first_response().header("Content-Type", "text/event-stream");
    let events = events.header("Trailer", "x-ms-request-id, x-total").body("data: 1\n\n");
    let events = events.then_after(&gate, "data: 2\n\n").chunked();
    world.upstream.next(events.trailer("x-ms-request-id", "first").trailer("x-total", "2"));
    let mut connections = Vec::new();
    for id in ["first", "second"] {
        let mut connection = world.gateway.connect().await;
        connection.send(&attempt(id).header("TE", "trailers")).await.expect("sent");
        let head = connection.response_head("POST").await.expect("a head");
        assert_eq!(ECHOED.map(|name| head.header(name)), [Some(id); 2]);
        assert_eq!(head.headers.has(OF_THE_ATTEMPT[0]), id == "first");
        connections.push(connection);
    }
    gate.open();
    let mut rest = Vec::new();
    while !rest.ends_with(b"\r\n\r\n") {
        let bytes = connections[1].next_bytes().await.expect("the stream");
        assert!(!bytes.is_empty(), "the stream broke off");
        rest.extend(bytes);
    }
    let rest = String::from_utf8_lossy(&rest).to_lowercase();
    assert!(rest.contains("x-total: 2") && !rest.contains("x-ms-request-id"), "{rest}");
    assert_eq!(world.upstream.runs(), 1);
}
