//! Which answers are streams, and that they flow piece by piece and are replayed.

use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::live::{LiveWorld, VERSIONS};
use oncegate_test_support::{StoreKind, case};

use super::{EVENTS, ONE, TWO, begin, until_ended};

case!(on all,
    /// The head comes before the first piece, and the replay may use the other version.
    async fn a_stream_flows_and_is_replayed_with_trailers_over_every_http_version(store) {
        let routes = [LiveWorld::route("http1").without_waiting(), LiveWorld::http2_route("http2").without_waiting()];
        let world = LiveWorld::start(store, &routes).await;
        for (route, version) in [("http1", Http1), ("http1", Http2), ("http2", Http1), ("http2", Http2)] {
            let request = world.request(route);
            let (mut reader, mut call) = world.execute(version, &request).await;
            call.head(200, &[EVENTS, ("trailer", "x-sum"), ("x-model", "small")]).await;
            reader.head().await.is_fresh(200);
            for piece in [ONE, "data: t", "wo\n", "\n"] {
                call.send(piece).await;
                reader.reads(piece).await;
            }
            world.retry(&request).await.is_in_progress();
            call.end_with(&[("x-sum", "42")]).await;
            let first = reader.finish().await;
            assert_eq!(first.trailers.one("x-sum"), Some("42"), "{route} {version:?}");
            for version in VERSIONS {
                let replay = world.retry_over(version, &request).await;
                replay.is_replay_of(&first);
                assert_eq!(replay.trailers.one("x-sum"), Some("42"), "{route} {version:?}");
                assert_eq!(replay.header("x-model"), Some("small"));
                assert_eq!(replay.header(EVENTS.0), Some(EVENTS.1));
                assert!(!replay.headers.has("x-sum"), "a trailer became a header: {replay:?}");
            }
        }

        let request = world.request("http1");
        let (reader, mut call) = world.execute(Http1, &request).await;
        call.head(200, &[EVENTS]).await;
        call.end().await;
        let empty = reader.finish().await;
        world.retry(&request).await.is_replay_of(empty.is_fresh(200));
    }
);

/// A response that breaks shows which it is: a stream has sent its head, and any other response gives 502.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_type_or_the_route_decides_what_is_a_stream() {
    let routes = [
        LiveWorld::http2_route("by-type"),
        LiveWorld::http2_route("all").set("stream", "{ answers = \"all\" }"),
        LiveWorld::http2_route("none").set("stream", "{ answers = \"none\" }"),
    ];
    let world = LiveWorld::start(StoreKind::Embedded, &routes).await;
    for (route, media_type) in [
        ("by-type", "Text/Event-Stream; charset=utf-8"),
        ("by-type", "application/x-ndjson"),
        ("by-type", "application/ndjson"),
        ("by-type", "application/jsonl"),
        ("by-type", "application/json-seq"),
        ("by-type", "application/vnd.amazon.eventstream"),
        ("all", "application/json"),
        ("all", "audio/mpeg"),
    ] {
        let request = world.request(route);
        let (mut reader, mut call) = world.execute(Http1, &request).await;
        call.head(200, &[("content-type", media_type)]).await;
        for piece in ["{\"n\":1}\n", "{\"n\":2}\n\n"] {
            call.send(piece).await;
            reader.reads(piece).await;
        }
        call.end().await;
        let first = reader.finish().await;
        world.retry(&request).await.is_replay_of(first.is_fresh(200));
    }
    for (route, status, headers) in [
        ("by-type", 200, &[("content-type", "application/json")][..]),
        ("by-type", 200, &[("content-type", "application/x-ndjson"), ("content-length", "99")]),
        ("by-type", 400, &[EVENTS]),
        ("all", 400, &[EVENTS]),
        ("none", 200, &[EVENTS]),
    ] {
        let request = world.request(route);
        let (mut reader, mut call) = world.execute(Http1, &request).await;
        call.head(status, headers).await;
        call.send(ONE).await;
        reader.stays_silent().await;
        drop(call);
        reader.finish().await.is_ambiguous_failure();
        world.retry(&request).await.is_unknown();
    }
}

case!(on all,
    /// A client that knows the length takes the last byte for the end.
    async fn a_stream_with_a_length_is_on_record_when_its_last_byte_arrives(store) {
        let routes = [LiveWorld::route("http1"), LiveWorld::http2_route("http2")];
        let world = LiveWorld::start(store, &routes).await;
        for (route, version) in [("http1", Http1), ("http2", Http1), ("http2", Http2)] {
            let request = world.request(route);
            let (reader, call) = world.execute(version, &request).await;
            call.respond(200, &[EVENTS], [ONE, TWO].concat()).await;
            let first = reader.finish().await;
            assert_eq!(first.text(), [ONE, TWO].concat());
            world.retry(&request).await.is_replay_of(first.is_fresh(200));
        }
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_is_counted_once_at_its_end_with_its_real_outcome() {
    let world = LiveWorld::start(StoreKind::Embedded, &[LiveWorld::route("chat")]).await;
    let (whole, whole_call) = begin(&world, Http1, &world.request("chat")).await;
    let (cut, cut_call) = begin(&world, Http2, &world.request("chat")).await;
    let metrics = world.gateways[0].metrics().await;
    assert_eq!((metrics.sum("oncegate_streams_running", &[]), metrics.requests()), (2, 0));

    whole_call.end().await;
    whole.finish().await;
    drop(cut_call);
    cut.broken().await;
    for (end, outcome) in [("complete", "fresh"), ("broken", "unknown")] {
        until_ended(&world, "chat", end, 1).await;
        world.until_metric("oncegate_requests_total", &[("outcome", outcome)], 1).await;
    }
    world.until_metric("oncegate_streams_running", &[], 0).await;
    world.until_metric("oncegate_reservations_held", &[], 0).await;
    let metrics = world.gateways[0].metrics().await;
    assert_eq!((metrics.requests(), metrics.sum("oncegate_violations_total", &[])), (2, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_has_no_credentials_from_the_head_or_the_trailers() {
    let world = LiveWorld::start(StoreKind::Embedded, &[LiveWorld::http2_route("chat")]).await;
    for media_type in [EVENTS.1, "text/plain"] {
        let request = world.request("chat");
        let (reader, mut call) = world.execute(Http2, &request).await;
        call.head(200, &[("content-type", media_type), ("set-cookie", "session=secret")]).await;
        call.send(ONE).await;
        call.end_with(&[("x-auth-token", "secret"), ("x-sum", "1"), ("x-sum", "2")]).await;
        let first = reader.finish().await;
        assert_eq!(first.header("set-cookie"), Some("session=secret"));
        assert_eq!(first.trailers.one("x-auth-token"), Some("secret"));
        let replay = world.retry(&request).await;
        replay.is_replay_of(&first);
        assert_eq!(replay.trailers.all("x-sum"), [b"1", b"2"], "{media_type}");
        assert!(!replay.headers.has("set-cookie") && !replay.trailers.has("x-auth-token"));
    }
}
