//! A retry gets everything from the beginning, and then the rest as it comes.

use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::live::{LiveWorld, Reader, VERSIONS};
use oncegate_test_support::{StoreKind, case};

use super::{gzip_pieces, waiting};
use crate::streams::{EVENTS, ONE, THREE, TWO, begin, event_of};

case!(on all,
    /// Some retries come before the head, some after two events, and the first client leaves.
    async fn retries_get_the_beginning_and_then_the_rest_live(store) {
        let world = LiveWorld::with_peer(store, &[waiting("chat")]).await;
        let request = world.request("chat");
        let (mut first, mut call) = world.execute(Http1, &request).await;
        let mut readers = Vec::new();
        for gateway in &world.gateways {
            let mut early = Reader::open(Http2, gateway.address(), &request).await;
            early.stays_silent().await;
            readers.push(early);
        }
        call.head(200, &[EVENTS, ("trailer", "x-sum"), ("x-model", "small")]).await;
        for reader in &mut readers {
            assert_eq!(reader.head().await.status, 200);
        }
        call.send(ONE).await;
        call.send(TWO).await;
        first.reads([ONE, TWO].concat()).await;
        drop(first);
        for gateway in &world.gateways {
            for version in VERSIONS {
                readers.push(world.join(version, gateway, &request).await);
            }
        }
        for reader in &mut readers {
            reader.reads([ONE, TWO].concat()).await;
        }
        call.send(THREE).await;
        for reader in &mut readers {
            reader.reads(THREE).await;
        }
        call.end_with(&[("x-sum", "42")]).await;
        let count = readers.len() as u64;
        for reader in readers {
            let joined = reader.finish().await;
            joined.is_replay_of(&world.retry(&request).await);
            assert_eq!(joined.header("x-model"), Some("small"));
            assert_eq!(joined.trailers.one("x-sum"), Some("42"));
        }

        // Each join and each replay is counted once.
        oncegate_test_support::wait::until("every request to be counted", async || {
            let mut replayed = 0;
            for gateway in &world.gateways {
                replayed += gateway.metrics().await.outcome("replayed");
            }
            assert!(replayed <= 2 * count, "{replayed} of {count}");
            (replayed == 2 * count).then_some(())
        })
        .await;
    }
);

case!(on all,
    /// No retry may fall between the running stream and its record.
    async fn a_retry_at_the_moment_of_the_end_gets_the_whole_stream(store) {
        let world = LiveWorld::with_peer(store, &[waiting("chat")]).await;
        for round in 0..12 {
            let request = world.request("chat");
            let (reader, mut call) = begin(&world, Http1, &request).await;
            let mut retries = Vec::new();
            let mut retry_everywhere = async || {
                for gateway in &world.gateways {
                    retries.push(Reader::open(Http1, gateway.address(), &request).await);
                }
            };
            for _ in 0..round % 3 {
                retry_everywhere().await;
            }
            call.send(TWO).await;
            call.end().await;
            retry_everywhere().await;
            let first = reader.finish().await;
            for retry in retries {
                retry.finish().await.is_replay_of(&first);
            }
        }
    }
);

/// The beginning is larger than a Pub/Sub message, and so is one piece.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_stream_reaches_another_gateway_whole_and_in_order() {
    let route = waiting("chat").set("max_answer", "\"4MiB\"");
    let world = LiveWorld::with_peer(StoreKind::Redis, &[route]).await;
    let request = world.request("chat");
    let (mut reader, mut call) = begin(&world, Http1, &request).await;
    let beginning: String = (2..1500).map(|number| event_of(number, 1000)).collect();
    tokio::join!(call.send(&beginning), reader.reads(&beginning));
    let mut joined = world.join(Http2, &world.gateways[1], &request).await;
    for number in 0..300 {
        call.send(event_of(number, 40)).await;
    }
    joined.reads([ONE, &beginning].concat()).await;
    call.send(event_of(7, 500_000)).await;
    call.end().await;
    let (first, joined) = tokio::join!(reader.finish(), joined.finish());
    assert!(joined.body == first.body, "{} of {} bytes", joined.body.len(), first.body.len());
    assert!(world.retry(&request).await.body == first.body, "another replay");
}

case!(on all,
    /// A client that does not accept the coding must never get it.
    async fn a_compressed_stream_is_joined_and_replayed_in_a_coding_that_the_retry_accepts(store) {
        let world = LiveWorld::with_peer(store, &[waiting("chat")]).await;
        let plain = world.request("chat");
        let accepting = plain.clone().header("Accept-Encoding", "gzip");
        let pieces = gzip_pieces(&[ONE, TWO]);
        let (mut reader, mut call) = world.execute(Http1, &accepting).await;
        call.head(200, &[EVENTS, ("content-encoding", "gzip")]).await;
        call.send(&pieces[0]).await;
        reader.reads(&pieces[0]).await;

        let (mut packed, mut unpacked) = (Vec::new(), Vec::new());
        for gateway in &world.gateways {
            let mut joined = world.join(Http1, gateway, &accepting).await;
            joined.reads(&pieces[0]).await;
            packed.push(joined);
            unpacked.push(Reader::open(Http1, gateway.address(), &plain).await);
        }
        call.send(pieces[1..].concat()).await;
        call.end().await;
        let first = reader.finish().await;
        packed.push(world.join(Http1, &world.gateways[0], &accepting).await);
        unpacked.push(world.join(Http1, &world.gateways[0], &plain).await);
        for reader in packed {
            let response = reader.finish().await;
            assert_eq!(response.is_replay_of(&first).header("content-encoding"), Some("gzip"));
        }
        for reader in unpacked {
            let response = reader.finish().await;
            assert_eq!((response.header("content-encoding"), response.text()), (None, [ONE, TWO].concat()));
        }
        let resumed = world.retry(&plain.header("Last-Event-ID", "1")).await;
        assert_eq!((resumed.header("content-encoding"), resumed.text().as_str()), (None, TWO));
    }
);

/// `wait` limits only the wait for the head, and a quiet stream is not a dead gateway.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joined_stream_may_be_quiet_for_longer_than_the_wait() {
    let routes = [
        LiveWorld::route("chat").set("in_flight", "{ wait = \"3s\" }"),
        LiveWorld::route("clock").set("upstream_timeout", "\"6500ms\""),
    ];
    let world = LiveWorld::with_peer(StoreKind::Redis, &routes).await;
    let request = world.request("chat");
    let (reader, mut call) = begin(&world, Http1, &request).await;
    let mut joined = Vec::new();
    for gateway in &world.gateways {
        joined.push(world.join(Http1, gateway, &request).await);
    }
    let (clock, _unanswered) = world.execute(Http1, &world.request("clock")).await;
    clock.finish().await.is_ambiguous_failure();
    call.send(TWO).await;
    call.end().await;
    let first = reader.finish().await;
    for reader in joined {
        reader.finish().await.is_replay_of(&first);
    }
}

/// A twin stream, whose only client leaves later, shows when the gateway would have cancelled.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_that_cancels_waits_for_its_last_reader_at_any_gateway() {
    let route = waiting("chat").set("stream", "{ on_disconnect = \"cancel\" }");
    let world = LiveWorld::with_peer(StoreKind::Redis, &[route]).await;
    for gateway in &world.gateways {
        let request = world.request("chat");
        let (reader, mut call) = begin(&world, Http2, &request).await;
        let mut joined = world.join(Http2, gateway, &request).await;
        drop(reader);
        let (_, twin) = begin(&world, Http2, &world.request("chat")).await;
        twin.until_cancelled().await;
        call.send(TWO).await;
        joined.reads([ONE, TWO].concat()).await;
        drop(joined);
        call.until_cancelled().await;
        world.until_unknown(&request).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_has_at_most_a_hundred_readers() {
    let route = LiveWorld::route("chat").set("in_flight", "{ wait = \"1s\" }");
    let world = LiveWorld::start(StoreKind::Embedded, &[route]).await;
    let request = world.request("chat");
    let (reader, call) = begin(&world, Http1, &request).await;
    let mut joined = Vec::new();
    let refused = loop {
        let mut reader = world.join(Http1, &world.gateways[0], &request).await;
        if reader.head().await.status != 200 {
            break reader.finish().await;
        }
        joined.push(reader);
        assert!(joined.len() <= 100, "no limit");
    };
    refused.is_in_progress();
    assert!(joined.len() >= 99, "only {} retries have joined", joined.len());
    call.end().await;
    let first = reader.finish().await;
    for reader in joined {
        reader.finish().await.is_replay_of(&first);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_postgres_a_retry_at_another_gateway_gets_the_whole_stream_at_its_end() {
    let mut world = LiveWorld::start(StoreKind::Postgres, &[waiting("chat")]).await;
    world.add_gateway(&world.policy(&[waiting("chat")])).await;
    let request = world.request("chat");
    let (first, mut call) = begin(&world, Http1, &request).await;
    let mut retry = Reader::open(Http1, world.gateways[1].address(), &request).await;
    retry.stays_silent().await;
    call.send(TWO).await;
    call.end().await;
    retry.finish().await.is_replay_of(&first.finish().await);
}
