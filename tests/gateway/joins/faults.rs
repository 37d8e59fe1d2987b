//! What a joined retry sees when the stream, its gateway or the way between two gateways fails.

use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::live::{LiveWorld, Reader};
use oncegate_test_support::wait::until;
use oncegate_test_support::{StoreKind, case};

use super::waiting;
use crate::streams::{EVENTS, ONE, THREE, TWO, begin};

/// Waits until a gateway listens for requests to join.
async fn until_subscribed(world: &LiveWorld) {
    until("a gateway to subscribe", async || {
        world.store.cli(&["PUBSUB", "CHANNELS"]).contains("gateway-").then_some(())
    })
    .await;
}

/// Waits until the second gateway has published a request to join.
async fn until_asked(world: &LiveWorld) {
    until("the retry to ask", async || {
        let metrics = world.gateways[1].metrics().await;
        let calls = "oncegate_store_command_duration_seconds_count";
        (metrics.sum(calls, &[("command", "publish")]) > 0).then_some(())
    })
    .await;
}

case!(on all,
    async fn a_broken_stream_is_broken_for_every_reader(store) {
        let world = LiveWorld::with_peer(store, &[waiting("chat")]).await;
        let request = world.request("chat");
        let (first, call) = begin(&world, Http1, &request).await;
        let mut readers = vec![first];
        for gateway in &world.gateways {
            for version in [Http1, Http2] {
                let mut reader = world.join(version, gateway, &request).await;
                reader.reads(ONE).await;
                readers.push(reader);
            }
        }
        drop(call);
        for reader in readers {
            assert_eq!(reader.broken().await.text(), ONE);
        }
        world.retry(&request).await.is_unknown();
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joined_stream_is_broken_off_when_its_gateway_dies() {
    let route = waiting("chat").set("lease", "\"3s\"");
    let mut world = LiveWorld::with_peer(StoreKind::Redis, &[route]).await;
    let request = world.request("chat");
    let (_first, _call) = begin(&world, Http1, &request).await;
    let mut joined = world.join(Http1, &world.gateways[1], &request).await;
    joined.reads(ONE).await;
    world.gateways.remove(0).kill();
    let late = Reader::open(Http1, world.gateways[0].address(), &request).await;
    assert_eq!(joined.broken().await.text(), ONE);
    late.finish().await.is_unknown();
}

/// Otherwise the stream would run without the limits for a stream that nobody reads. The gateway dies
/// before the head: a reader that has begun to read may be silent for a minute.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_at_a_dead_gateway_stops_counting() {
    let route = waiting("chat").set("stream", "{ on_disconnect = \"cancel\" }");
    let mut world = LiveWorld::with_peer(StoreKind::Redis, &[route]).await;
    let request = world.request("chat");
    let (mut first, mut call) = world.execute(Http1, &request).await;
    until_subscribed(&world).await;
    let _retry = Reader::open(Http1, world.gateways[1].address(), &request).await;
    until_asked(&world).await;
    world.gateways.remove(1).kill();
    call.head(200, &[EVENTS]).await;
    first.head().await;
    drop(first);
    call.until_cancelled().await;
    world.settled(&request).await.is_unknown();
}

/// Pub/Sub loses what is published meanwhile. The reader gets everything or an error, and never a gap.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_subscription_leaves_no_gap_in_a_joined_stream() {
    let world = LiveWorld::with_peer(StoreKind::Redis, &[waiting("chat")]).await;
    let request = world.request("chat");
    let (mut first, mut call) = begin(&world, Http1, &request).await;
    let mut joined = world.join(Http1, &world.gateways[1], &request).await;
    joined.reads(ONE).await;

    // A stopped gateway cannot subscribe again before the second event is published.
    world.gateways[1].pause();
    assert_ne!(world.store.cli(&["CLIENT", "KILL", "TYPE", "pubsub"]), "0");
    call.send(TWO).await;
    first.reads(TWO).await;
    first.stays_silent().await;
    world.gateways[1].resume();

    let mut later = world.join(Http1, &world.gateways[1], &request).await;
    later.reads([ONE, TWO].concat()).await;
    call.send(THREE).await;
    later.reads(THREE).await;
    call.end().await;
    let first = first.finish().await;
    later.finish().await.is_replay_of(&first);
    if let Ok(joined) = joined.try_finish().await {
        joined.is_replay_of(&first);
    }
}

/// The executing gateway stops as soon as the stream has ended. The end must leave it before that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joined_stream_ends_well_while_both_gateways_drain() {
    let mut world = LiveWorld::with_peer(StoreKind::Redis, &[waiting("chat")]).await;
    let request = world.request("chat");
    let (_, mut call) = begin(&world, Http1, &request).await;
    let mut joined = world.join(Http1, &world.gateways[1], &request).await;
    joined.reads(ONE).await;
    for gateway in &world.gateways {
        gateway.ask_to_stop();
        until("readiness to go off", async || (!gateway.is_ready().await).then_some(())).await;
    }
    call.send(TWO).await;
    call.end().await;
    assert_eq!(joined.finish().await.text(), [ONE, TWO].concat());
    for gateway in &mut world.gateways {
        assert!(gateway.exited().await.success(), "{}", gateway.log());
    }
}

/// The executing gateway has no subscription when the retry asks, so that question is lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_whose_request_to_join_is_lost_asks_again() {
    let route = waiting("chat").set("lease", "\"1h\"");
    let world = LiveWorld::with_peer(StoreKind::Redis, &[route]).await;
    let request = world.request("chat");
    let (_first, _call) = begin(&world, Http1, &request).await;
    until_subscribed(&world).await;
    world.gateways[0].pause();
    world.store.cli(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    let mut retry = Reader::open(Http1, world.gateways[1].address(), &request).await;
    until_asked(&world).await;
    world.gateways[0].resume();
    retry.reads(ONE).await;
}
