//! Streams and their store: the end waits for the record, and a stream costs no further commands.

use std::time::Duration;

use oncegate_test_support::StoreKind;
use oncegate_test_support::gateway::Launch;
use oncegate_test_support::live::LiveWorld;
use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::proxy::{FaultProxy, Network};
use oncegate_test_support::redis_wire::RedisWire;
use oncegate_test_support::wait::until;

use super::{EVENTS, ONE, TWO, begin};
use crate::grpc::Protocol;
use crate::stores::wire::HOUSEKEEPING;

/// Only the executing gateway has a slow way to Redis. So a retry at the other one would overtake the record.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_stream_waits_for_a_slow_store() {
    let mut world = LiveWorld::empty(StoreKind::Redis).await;
    let policy = world.policy(&[LiveWorld::http2_route("chat").set("in_flight", "\"conflict\"")]);
    let network = Network { latency: Duration::from_millis(30), ..Network::default() };
    let slow = FaultProxy::start_with(world.store.server().address(), network);
    let url = format!("redis://{}", slow.address());
    let launch = Launch::on_url(&url, &policy).env("ONCEGATE_STORE__TIMEOUT", "20s");
    world.gateways.push(launch.start().await);
    world.add_gateway(&policy).await;

    for (version, has_length) in [(Http1, false), (Http2, false), (Http1, true)] {
        let request = world.request("chat");
        let (reader, mut call) = world.execute(version, &request).await;
        if has_length {
            call.respond(200, &[EVENTS], ONE).await;
        } else {
            call.head(200, &[EVENTS]).await;
            call.send(ONE).await;
            call.end().await;
        }
        let first = reader.finish().await;
        world.retry(&request).await.is_replay_of(first.is_fresh(200));
    }

    // These clients take the end frame for the end, and do not wait for the end of the body.
    for protocol in [Protocol::Web, Protocol::WebText, Protocol::Connect] {
        let request = protocol.request(&world, "chat");
        let (mut reader, mut call) = world.execute(Http1, &request).await;
        protocol.head(&mut call).await;
        let body = [protocol.message(b"reply"), protocol.end_frame(0)].concat();
        call.send(&body).await;
        call.end().await;
        reader.reads(&body).await;
        assert_eq!(world.retry(&request).await.outcome(), Some("replayed"), "{protocol:?}");
    }
}

/// The pieces still flow. The record is written when the store is back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_whose_record_cannot_be_stored_is_broken_off() {
    let mut world = LiveWorld::start(StoreKind::Redis, &[LiveWorld::http2_route("chat")]).await;
    let (events, unary) = (world.request("chat"), Protocol::Grpc.request(&world, "chat"));
    let (mut reader, mut call) = begin(&world, Http1, &events).await;
    let (grpc_reader, mut grpc_call) = world.execute(Http2, &unary).await;
    world.store.server().pause();
    call.send(TWO).await;
    reader.reads(TWO).await;
    call.end().await;
    Protocol::Grpc.head(&mut grpc_call).await;
    grpc_call.send(Protocol::Grpc.message(b"reply")).await;
    Protocol::Grpc.end(grpc_call, 0).await;

    assert_eq!(reader.broken().await.text(), [ONE, TWO].concat());
    if let Ok(response) = grpc_reader.try_finish().await {
        assert_ne!(Protocol::Grpc.status(&response).0, 0);
    }
    world.store.server().resume();
    let replay = world.settled(&events).await;
    assert_eq!((replay.outcome(), replay.text()), (Some("replayed"), [ONE, TWO].concat()));
    assert_eq!(Protocol::Grpc.status(&world.settled(&unary).await).0, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_nobody_joins_costs_the_commands_of_any_other_response() {
    let mut world = LiveWorld::empty(StoreKind::Redis).await;
    let route = LiveWorld::route("chat").set("in_flight", "{ wait = \"30s\" }");
    let policy = world.policy(&[route.set("lease", "\"1h\"")]);
    let wire = RedisWire::start(world.store.server().address());
    world.gateways.push(Launch::on_url(&wire.url(), &policy).start().await);

    let commands_of = async |media_type: &str| {
        wire.reset();
        let (reader, mut call) = world.execute(Http1, &world.request("chat")).await;
        call.head(200, &[("content-type", media_type)]).await;
        for _ in 0..50 {
            call.send(ONE).await;
        }
        call.end().await;
        reader.finish().await.is_fresh(200);
        let mut commands = wire.reset();
        commands.retain(|name, _| !HOUSEKEEPING.contains(&name.as_str()));
        commands
    };
    // The first requests load the scripts, and the gateway may subscribe once.
    commands_of(EVENTS.1).await;
    until("the gateway's subscriptions", async || {
        (!world.store.cli(&["PUBSUB", "CHANNELS"]).is_empty()).then_some(())
    })
    .await;
    commands_of("text/plain").await;
    let ordinary = commands_of("text/plain").await;
    assert_eq!(ordinary.values().sum::<usize>(), 2, "{ordinary:?}");
    assert_eq!(commands_of(EVENTS.1).await, ordinary);
}

/// The reservation of an ordinary call is restored only until its `upstream_timeout`. A stream lasts longer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reservation_that_redis_loses_is_restored_late_in_a_stream() {
    let route = LiveWorld::route("chat")
        .without_waiting()
        .set("lease", "\"2s\"")
        .set("upstream_timeout", "\"1s\"");
    let world = LiveWorld::start(StoreKind::Redis, &[route]).await;
    let request = world.request("chat");
    let (reader, call) = begin(&world, Http1, &request).await;
    until("more than the timeout and a lease to pass", async || {
        let metrics = world.gateways[0].metrics().await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        (metrics.sum("oncegate_lease_renewals_total", &[]) >= 5).then_some(())
    })
    .await;
    for record in world.store.records() {
        world.store.cli(&["DEL", &record]);
    }
    until("the reservation to be restored", async || world.store.records().pop()).await;
    world.retry(&request).await.is_in_progress();
    call.end().await;
    let first = reader.finish().await;
    world.retry(&request).await.is_replay_of(&first);
}
