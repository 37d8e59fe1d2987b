//! A reader that has stopped reading holds up neither the upstream nor other readers.

use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::live::{LiveWorld, Reader};
use oncegate_test_support::{StoreKind, case};

use super::waiting;
use crate::streams::{ONE, TWO, begin, event_of};

const PIECE: usize = 64 << 10;

/// Together, far more than the gateway buffers for an HTTP/2 client.
const PIECES: usize = 32;

case!(on all,
    /// The first client stalls, and one retry at each gateway. They get everything afterwards.
    async fn stalled_readers_delay_neither_a_quick_one_nor_the_record(store) {
        let world = LiveWorld::with_peer(store, &[waiting("chat").set("max_answer", "\"4MiB\"")]).await;
        let request = world.request("chat");
        let (first, mut call) = begin(&world, Http2, &request).await;
        let mut stalled = vec![first];
        for gateway in &world.gateways {
            stalled.push(world.join(Http2, gateway, &request).await);
        }
        let last = world.gateways.last().expect("a gateway runs");
        let mut quick = world.join(Http1, last, &request).await;
        quick.reads(ONE).await;
        for number in 0..PIECES {
            call.send(event_of(number, PIECE)).await;
            quick.reads(event_of(number, PIECE)).await;
        }
        call.end().await;
        let whole = quick.finish().await;
        assert!(world.retry(&request).await.body == whole.body, "another replay");
        for reader in stalled {
            assert!(reader.finish().await.body == whole.body, "pieces were lost");
        }
    }
);

/// Such a stream is not kept. So a reader that falls behind cannot be served, and must see an error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beyond_max_answer_a_stalled_reader_is_cut_and_a_late_retry_does_not_join() {
    let route = waiting("chat").set("max_answer", "\"256KiB\"");
    let world = LiveWorld::with_peer(StoreKind::Redis, &[route]).await;
    let request = world.request("chat");
    let (mut first, mut call) = begin(&world, Http1, &request).await;
    let (mut quick, mut stalled, mut late) = (Vec::new(), Vec::new(), Vec::new());
    for gateway in &world.gateways {
        stalled.push(world.join(Http2, gateway, &request).await);
        let mut reader = world.join(Http1, gateway, &request).await;
        reader.reads(ONE).await;
        quick.push(reader);
    }
    for number in 0..PIECES {
        call.send(event_of(number, PIECE)).await;
        for reader in quick.iter_mut().chain([&mut first]) {
            reader.reads(event_of(number, PIECE)).await;
        }
    }
    for gateway in &world.gateways {
        let mut reader = Reader::open(Http1, gateway.address(), &request).await;
        reader.stays_silent().await;
        late.push(reader);
    }
    call.send(TWO).await;
    call.end().await;
    let whole = first.finish().await;
    for reader in quick {
        assert!(reader.finish().await.body == whole.body, "pieces were lost");
    }
    for reader in stalled {
        assert!(whole.body.starts_with(&reader.broken().await.body), "a gap in a cut stream");
    }
    for reader in late {
        reader.finish().await.is_problem(409, "answer-not-kept", "never");
    }
}

/// The upstream sends as fast as it can, and the only reader is at another gateway.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beyond_max_answer_the_only_reader_sets_the_pace_from_another_gateway() {
    let route = waiting("chat").set("max_answer", "\"128KiB\"");
    let world = LiveWorld::with_peer(StoreKind::Redis, &[route]).await;
    let request = world.request("chat");
    let (first, mut call) = begin(&world, Http1, &request).await;
    let mut joined = world.join(Http2, &world.gateways[1], &request).await;
    joined.reads(ONE).await;
    drop(first);
    let rest: String = (0..PIECES).map(|number| event_of(number, PIECE)).collect();
    let upstream = async {
        call.send(&rest).await;
        call.end().await;
    };
    let (joined, ()) = tokio::join!(joined.finish(), upstream);
    assert!(joined.text() == [ONE, &rest].concat(), "pieces were lost");
}

/// The stalled reader has lost its place already, so waiting for it cannot help it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_is_cut_does_not_hold_up_the_upstream_when_the_others_leave() {
    let mut world = LiveWorld::empty(StoreKind::Embedded).await;
    let listener = "[listener]\naddress = \"127.0.0.1:0\"\nh2c = true\nwrite_timeout = \"1h\"\n";
    let policy = world.policy(&[waiting("chat").set("max_answer", "\"128KiB\"")]);
    world.add_gateway(&policy.section(listener)).await;
    let request = world.request("chat");
    let (stalled, mut call) = begin(&world, Http2, &request).await;
    let mut quick = world.join(Http1, &world.gateways[0], &request).await;
    quick.reads(ONE).await;
    for number in 0..PIECES {
        call.send(event_of(number, PIECE)).await;
        quick.reads(event_of(number, PIECE)).await;
    }
    drop(quick);
    call.send(TWO).await;
    call.end().await;
    world.retry(&request).await.is_problem(409, "answer-not-kept", "never");
    stalled.broken().await;
}
