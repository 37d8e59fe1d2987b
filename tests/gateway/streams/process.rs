//! A reload, a drain and a crash in the middle of a stream.

use oncegate_test_support::live::LiveWorld;
use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::wait::until;
use oncegate_test_support::{StoreKind, case};

use super::{ONE, TWO, begin};

case!(on all,
    /// One stream has lost its client, so no connection keeps the gateway alive for it.
    async fn a_drain_waits_for_running_streams(store) {
        let routes = [LiveWorld::route("chat")];
        let mut world = LiveWorld::start(store, &routes).await;
        let requests = [world.request("chat"), world.request("chat"), world.request("chat")];
        let first = begin(&world, Http1, &requests[0]).await;
        let second = begin(&world, Http2, &requests[1]).await;
        let (_, mut unread) = begin(&world, Http1, &requests[2]).await;
        let mut gateway = world.gateways.remove(0);
        gateway.ask_to_stop();
        until("readiness to go off", async || (!gateway.is_ready().await).then_some(())).await;

        for (mut reader, mut call) in [first, second] {
            call.send(TWO).await;
            reader.reads(TWO).await;
            reader.stays_silent().await;
            call.end().await;
            reader.finish().await;
        }
        unread.send(TWO).await;
        unread.end().await;
        assert!(gateway.exited().await.success(), "{}", gateway.log());

        world.add_gateway(&world.policy(&routes)).await;
        for request in &requests {
            let replay = world.retry(request).await;
            assert_eq!((replay.outcome(), replay.text()), (Some("replayed"), [ONE, TWO].concat()));
        }
    }
);

case!(on all,
    /// The stopping gateway marks the key, so no lease has to expire first.
    async fn a_stream_that_runs_at_the_drain_deadline_is_unknown(store) {
        let mut world = LiveWorld::empty(store).await;
        let policy = world.policy(&[LiveWorld::route("chat").set("lease", "\"1h\"")]);
        let policy = policy.section("[drain]\ndeadline = \"300ms\"\n");
        world.add_gateway(&policy).await;
        let request = world.request("chat");
        let (reader, _call) = begin(&world, Http1, &request).await;
        world.gateways.remove(0).terminate().await;
        reader.broken().await;
        world.add_gateway(&policy).await;
        world.retry(&request).await.is_unknown();
    }
);

case!(on all,
    async fn a_crash_keeps_the_streams_that_ended_and_leaves_the_others_unknown(store) {
        let routes = [LiveWorld::route("chat").set("lease", "\"2s\"")];
        let mut world = LiveWorld::start(store, &routes).await;
        let (running, ended) = (world.request("chat"), world.request("chat"));
        let (running_reader, _call) = begin(&world, Http1, &running).await;
        let (reader, call) = begin(&world, Http1, &ended).await;
        call.end().await;
        let first = reader.finish().await;
        world.gateways.remove(0).kill();
        running_reader.broken().await;

        world.add_gateway(&world.policy(&routes)).await;
        world.retry(&ended).await.is_replay_of(&first);
        world.settled(&running).await.is_unknown();
    }
);

/// The stream keeps the policy that it began with, and a retry under the new policy joins it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_does_not_disturb_a_running_stream() {
    let route = LiveWorld::http2_route("chat").set("in_flight", "{ wait = \"30s\" }");
    let world = LiveWorld::start(StoreKind::Embedded, std::slice::from_ref(&route)).await;
    let request = world.request("chat");
    let (reader, mut call) = begin(&world, Http1, &request).await;
    let changed = route.set("upstream", "\"payments\"").set("max_answer", "\"20B\"");
    world.gateways[0].reload(world.policy(&[changed])).await;

    let mut joined = world.join(Http2, &world.gateways[0], &request).await;
    joined.reads(ONE).await;
    call.send(TWO).await;
    joined.reads(TWO).await;
    call.end().await;
    let first = reader.finish().await;
    joined.finish().await.is_replay_of(&first);
    world.retry(&request).await.is_replay_of(&first);
}
