//! Streams that are larger than `max_answer`, or than the memory for responses.

use std::time::Duration;

use oncegate_test_support::live::LiveWorld;
use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::{StoreKind, case};

use super::{EVENTS, ONE, begin, event_of};

const PIECE: usize = 64 << 10;

case!(on all,
    async fn a_stream_is_replayed_up_to_max_answer_and_a_larger_one_is_delivered_whole(store) {
        let route = LiveWorld::route("chat").set("max_answer", "\"64KiB\"");
        let world = LiveWorld::start(store, &[route]).await;
        for size in [PIECE, PIECE + 1] {
            let request = world.request("chat");
            let (reader, mut call) = begin(&world, Http1, &request).await;
            call.send(event_of(2, size - ONE.len())).await;
            call.end().await;
            let first = reader.finish().await;
            assert_eq!(first.body.len(), size);
            let retry = world.retry(&request).await;
            match size {
                PIECE => retry.is_replay_of(&first),
                _ => retry.is_problem(409, "answer-not-kept", "never"),
            };
        }

        let request = world.request("chat");
        let (mut reader, mut call) = begin(&world, Http1, &request).await;
        call.send(event_of(2, 2 * PIECE)).await;
        reader.reads(event_of(2, 2 * PIECE)).await;
        drop(call);
        reader.broken().await;
        world.retry(&request).await.is_unknown();
    }
);

/// The gateway cannot keep such a stream. So it must stop reading the upstream until its client reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_client_of_a_large_stream_holds_back_the_upstream_and_loses_nothing() {
    /// Far more than all buffers on the way.
    const PIECES_MAX: usize = 512;
    let route = LiveWorld::http2_route("chat").set("max_answer", "\"64KiB\"");
    let world = LiveWorld::start(StoreKind::Embedded, &[route]).await;
    let request = world.request("chat");
    let (reader, mut call) = begin(&world, Http2, &request).await;

    let (progress, mut sent) = tokio::sync::watch::channel(0);
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let upstream = tokio::spawn(async move {
        let mut body = ONE.to_owned();
        for number in (2..PIECES_MAX).take_while(|_| !*stopped.borrow()) {
            let event = event_of(number, PIECE);
            call.send(&event).await;
            body.push_str(&event);
            progress.send_replace(number);
        }
        call.end().await;
        body
    });
    // A busy machine can end this wait early. That makes the test weaker, and does not fail it.
    while let Ok(changed) = tokio::time::timeout(Duration::from_millis(300), sent.changed()).await {
        changed.expect("the gateway stops reading before the stream's end");
    }
    stop.send_replace(true);
    let first = reader.finish().await;
    assert!(first.text() == upstream.await.expect("the upstream lives"), "pieces were lost");
    world.retry(&request).await.is_problem(409, "answer-not-kept", "never");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_without_room_in_answer_memory_is_delivered_whole_and_frees_its_memory() {
    let mut world = LiveWorld::empty(StoreKind::Embedded).await;
    let policy = world.policy(&[LiveWorld::route("chat").set("max_answer", "\"8MiB\"")]);
    let overload = "[overload]\nanswer_memory = \"1MiB\"\nmax_running = 1\n";
    world.add_gateway(&policy.section(overload)).await;
    // A stream may last for hours, so it does not count towards `max_running`.
    let _long = begin(&world, Http1, &world.request("chat")).await;
    // The later streams fit only if the earlier ones have given their memory back.
    for (pieces, is_kept) in [(40, false), (6, true), (6, true), (6, true), (6, true)] {
        let request = world.request("chat");
        let (mut reader, mut call) = world.execute(Http1, &request).await;
        call.head(200, &[EVENTS]).await;
        for number in 0..pieces {
            call.send(event_of(number, PIECE)).await;
            reader.reads(event_of(number, PIECE)).await;
        }
        call.end().await;
        let first = reader.finish().await;
        let retry = world.retry(&request).await;
        match is_kept {
            true => retry.is_replay_of(&first),
            false => retry.is_problem(409, "answer-not-kept", "never"),
        };
    }
}
