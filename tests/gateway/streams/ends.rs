//! Streams that break, whose clients leave, or that outlast a timeout.

use std::time::Duration;

use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::live::{LiveWorld, Reader, VERSIONS};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::payment;
use oncegate_test_support::{Reply, StoreKind, World, case};
use tokio::time::timeout;

use super::{EVENTS, ONE, THREE, TWO, begin, event_of, until_ended};

const CANCEL: &str = "{ on_disconnect = \"cancel\" }";

case!(on all,
    async fn a_stream_that_the_upstream_breaks_off_is_unknown(store) {
        let routes = [LiveWorld::route("http1"), LiveWorld::http2_route("http2")];
        let world = LiveWorld::start(store, &routes).await;
        for route in ["http1", "http2"] {
            for version in VERSIONS {
                let request = world.request(route);
                let (reader, call) = begin(&world, version, &request).await;
                drop(call);
                assert_eq!(reader.broken().await.text(), ONE);
                world.retry(&request).await.is_unknown();
            }
        }
        assert_eq!(world.gateways[0].unknown_keys().await.len(), 4);
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_whose_end_http_shows_is_whole_without_a_last_line_break() {
    let routes = [LiveWorld::route("http1"), LiveWorld::http2_route("http2")];
    let world = LiveWorld::start(StoreKind::Embedded, &routes).await;
    for route in ["http1", "http2"] {
        for last in ["data: [DONE]", "data: two\n", "data: two\r\r", "data: {"] {
            let request = world.request(route);
            let (reader, mut call) = begin(&world, Http1, &request).await;
            call.send(last).await;
            call.end().await;
            let first = reader.finish().await;
            assert_eq!(first.text(), [ONE, last].concat());
            world.retry(&request).await.is_replay_of(&first);
        }
        let request = world.request(route);
        let (reader, call) = world.execute(Http1, &request).await;
        call.respond(200, &[EVENTS], "data: [DONE]").await;
        let first = reader.finish().await;
        world.retry(&request).await.is_replay_of(&first);
    }
}

case!(on all,
    /// The client of the second route leaves later. So when its call is cancelled, the gateway has
    /// noticed that both have left.
    async fn a_stream_goes_on_without_its_client_unless_the_route_cancels(store) {
        let routes = [
            LiveWorld::route("http1").without_waiting(),
            LiveWorld::http2_route("http2").without_waiting(),
            LiveWorld::route("http1-cancel").set("stream", CANCEL),
            LiveWorld::http2_route("http2-cancel").set("stream", CANCEL),
        ];
        let world = LiveWorld::start(store, &routes).await;
        for (route, version, resets) in [("http1", Http1, false), ("http2", Http2, false), ("http1", Http2, true)] {
            let cancelling = format!("{route}-cancel");
            let (kept, cancelled) = (world.request(route), world.request(&cancelling));
            let (reader, mut call) = begin(&world, version, &kept).await;
            let (later_reader, cancelled_call) = begin(&world, version, &cancelled).await;
            let mut readers = vec![reader, later_reader];
            match resets {
                true => readers.iter_mut().for_each(|reader| reader.reset()),
                false => readers.clear(),
            }
            cancelled_call.until_cancelled().await;
            world.until_unknown(&cancelled).await;

            world.retry(&kept).await.is_in_progress();
            call.send(TWO).await;
            call.end().await;
            let replay = world.settled(&kept).await;
            assert_eq!((replay.outcome(), replay.text()), (Some("replayed"), [ONE, TWO].concat()));
        }
        until_ended(&world, "http1-cancel", "cancelled", 2).await;
        until_ended(&world, "http1", "complete", 2).await;
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_leaves_before_the_head_counts_like_one_that_leaves_later() {
    let routes = [LiveWorld::route("chat"), LiveWorld::route("cancel").set("stream", CANCEL)];
    let world = LiveWorld::start(StoreKind::Embedded, &routes).await;
    let (kept, cancelled) = (world.request("chat"), world.request("cancel"));
    let (reader, mut call) = world.execute(Http1, &kept).await;
    let (later_reader, mut cancelled_call) = world.execute(Http2, &cancelled).await;
    drop((reader, later_reader));
    cancelled_call.head(200, &[EVENTS]).await;
    cancelled_call.until_cancelled().await;
    world.until_unknown(&cancelled).await;

    call.head(200, &[EVENTS]).await;
    call.send(ONE).await;
    call.end().await;
    assert_eq!(world.settled(&kept).await.text(), ONE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_without_a_reader_is_cancelled_at_its_limits() {
    let routes = [
        LiveWorld::route("time").set("stream", "{ continue_for = \"1s\" }"),
        LiveWorld::http2_route("size").set("stream", "{ continue_size = \"64KiB\" }"),
    ];
    let world = LiveWorld::start(StoreKind::Embedded, &routes).await;
    let (read_long, read_large) = (world.request("time"), world.request("size"));
    let (long_reader, long_call) = begin(&world, Http1, &read_long).await;
    let (mut large_reader, mut large_call) = begin(&world, Http1, &read_large).await;
    large_call.send(event_of(2, 200_000)).await;
    large_reader.reads(event_of(2, 200_000)).await;

    let (silent, endless) = (world.request("time"), world.request("size"));
    let (_, silent_call) = begin(&world, Http1, &silent).await;
    let (_, mut endless_call) = begin(&world, Http2, &endless).await;
    let event = event_of(2, 16 << 10);
    until("the gateway to stop reading", async || {
        (!endless_call.try_send(event.as_bytes()).await).then_some(())
    })
    .await;
    silent_call.until_cancelled().await;
    for (route, request) in [("time", &silent), ("size", &endless)] {
        world.until_unknown(request).await;
        until_ended(&world, route, "limit", 1).await;
    }

    // The streams that have a reader are beyond the same limits by now.
    for (request, reader, call) in
        [(read_long, long_reader, long_call), (read_large, large_reader, large_call)]
    {
        call.end().await;
        let first = reader.finish().await;
        world.retry(&request).await.is_replay_of(&first);
    }
}

case!(on all,
    async fn a_stream_outlasts_its_lease_and_the_timeouts_for_its_head(store) {
        let route = LiveWorld::route("chat").without_waiting()
            .set("lease", "\"2s\"")
            .set("upstream_timeout", "\"2500ms\"")
            .set("answer_within", "\"2s\"");
        let world = LiveWorld::start(store, &[route]).await;
        let request = world.request("chat");
        let (mut reader, mut call) = begin(&world, Http1, &request).await;

        // A call without a head is the clock: it starts later, and reaches both timeouts.
        let headless = world.request("chat");
        let (waiting, headless_call) = world.execute(Http1, &headless).await;
        assert_eq!(waiting.finish().await.outcome(), Some("still-running"));
        headless_call.until_cancelled().await;
        world.until_unknown(&headless).await;

        world.retry(&request).await.is_in_progress();
        call.send(TWO).await;
        reader.reads(TWO).await;
        call.end().await;
        let first = reader.finish().await;
        world.retry(&request).await.is_replay_of(first.is_fresh(200));
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_begins_after_answer_within_is_joined_and_stored() {
    let route = LiveWorld::route("chat").set("answer_within", "\"1s\"");
    let route = route.set("in_flight", "{ wait = \"30s\" }");
    let world = LiveWorld::start(StoreKind::Embedded, &[route]).await;
    let request = world.request("chat");
    let (reader, mut call) = world.execute(Http1, &request).await;
    reader.finish().await.is_problem(504, "still-running", "same-key");
    call.head(200, &[EVENTS]).await;
    call.send([ONE, TWO].concat()).await;
    let mut joined = world.join(Http1, &world.gateways[0], &request).await;
    joined.reads([ONE, TWO].concat()).await;
    call.send(THREE).await;
    call.end().await;
    let joined = joined.finish().await;
    assert_eq!(joined.text(), [ONE, TWO, THREE].concat());
    world.retry(&request).await.is_replay_of(&joined);
}

/// A client that waits is no limit: an upstream whose machine has died would hold the key for ever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_is_silent_for_its_idle_timeout_is_unknown() {
    let route = LiveWorld::route("chat").set("stream", "{ idle_timeout = \"2s\" }");
    let world = LiveWorld::start(StoreKind::Embedded, &[route]).await;
    let (busy_reader, mut busy_call) = begin(&world, Http1, &world.request("chat")).await;
    let request = world.request("chat");
    let (reader, call) = begin(&world, Http1, &request).await;

    // The older stream keeps sending, so the limit does not end it.
    let mut cancelled = std::pin::pin!(call.until_cancelled());
    while timeout(Duration::from_millis(100), &mut cancelled).await.is_err() {
        busy_call.send(": ping\n\n").await;
    }
    busy_call.end().await;
    busy_reader.finish().await;
    reader.broken().await;
    world.retry(&request).await.is_unknown();
    until_ended(&world, "chat", "limit", 1).await;
}

/// Such a body has no end marker, so only its content can show that the upstream has died.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_ends_with_its_connection_is_unknown_only_within_json() {
    let world = World::payments(StoreKind::Embedded).await;
    for (number, (media_type, body, outcome)) in [
        (EVENTS.1, ONE, "replayed"),
        (EVENTS.1, "data: 1\n\ndata: [DONE]", "replayed"),
        (EVENTS.1, "data: {}\n", "replayed"),
        (EVENTS.1, "data: {\"text\":\"on", "unknown"),
        ("application/x-ndjson", "{}\n{\"n\":2}", "replayed"),
        ("application/x-ndjson", "{}\n", "replayed"),
        ("application/x-ndjson", "{}\n{\"n\":", "unknown"),
    ]
    .into_iter()
    .enumerate()
    {
        let request = payment(format!("key-{number}"));
        world.upstream.next(Reply::raw(format!(
            "HTTP/1.1 200 OK\r\nContent-Type: {media_type}\r\n\r\n{body}"
        )));
        let first = Reader::open(Http1, world.gateway.address(), &request).await.try_finish().await;
        assert_eq!(first.is_ok(), outcome == "replayed", "{body:?}");
        assert_eq!(world.send(request).await.outcome(), Some(outcome), "{body:?}");
    }
    assert_eq!(world.upstream.runs(), 7);
}
