//! Size limits and streaming.

use oncegate_test_support::live::{Reader, Version};
use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::wait::patiently;
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{Gate, Reply, Request, World, case};

/// The default limit for request bodies and for stored responses.
const MIB: usize = 1024 * 1024;

case!(on all,
    /// With or without `Content-Length`. Nothing is reserved or forwarded. A body at the limit is
    /// accepted.
    async fn a_body_over_the_limit_is_refused(store) {
        let world = World::payments(store).await;
        let sized = |size: usize| Request::post(PAYMENTS).key(KEY).body(vec![b'x'; size]);
        world.send(sized(MIB + 1)).await.is_problem(413, "body-too-large", "never");
        world.send(sized(MIB + 1).chunked(8192)).await.is_problem(413, "body-too-large", "never");
        assert_eq!(world.upstream.runs(), 0);
        world.send(sized(MIB)).await.is_fresh(201);
        assert_eq!(world.upstream.the_run().body.len(), MIB);
    }
);

case!(on all,
    /// Its retry gets `answer-not-kept` and does not run. A response at the limit is stored.
    async fn a_response_over_the_limit_is_forwarded_but_not_stored(store) {
        let world = World::payments(store).await;
        for (number, reply) in [
            Reply::status(200).body(vec![b'y'; MIB + 1]),
            Reply::status(200).body(vec![b'y'; MIB + 1]).chunked(),
        ]
        .into_iter()
        .enumerate()
        {
            let key = format!("\"large-{number}\"");
            world.upstream.next(reply);
            let first = world.pay(&key).await;
            assert_eq!((first.status, first.body.len()), (200, MIB + 1));
            world.pay(&key).await.is_problem(409, "answer-not-kept", "never");
        }
        world.upstream.next(Reply::status(200).body(vec![b'z'; MIB]));
        let first = world.pay("\"exact\"").await;
        world.pay("\"exact\"").await.is_replay_of(first.is_fresh(200));
        assert_eq!(world.upstream.runs(), 3);
    }
);

case!(on all,
    async fn an_event_stream_flows_and_is_replayed(store) {
        let world = World::payments(store).await;
        let gate = Gate::new();
        world.upstream.next(
            Reply::status(200)
                .header("Content-Type", "text/event-stream")
                .body("data: 1\n\n")
                .then_after(&gate, "data: 2\n\n")
                .chunked(),
        );
        let mut client = Reader::open(Version::Http1, world.gateway.address(), &payment(KEY)).await;
        client.reads("data: 1\n\n").await;
        gate.open();
        client.reads("data: 2\n\n").await;
        let first = client.finish().await;
        world.pay(KEY).await.is_replay_of(first.is_fresh(200));
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    /// The request whose body is complete first gets the reservation.
    async fn a_slow_upload_reserves_nothing(store) {
        let world = World::payments(store).await;
        let mut slow = world.gateway.connect().await;
        let request = payment(KEY).header("Expect", "100-continue");
        slow.send_head(&request).await.expect("the head is sent");
        let interim = patiently("leave to continue", async { slow.next_bytes().await }).await;
        let interim = String::from_utf8_lossy(&interim.expect("bytes")).into_owned();
        assert!(interim.starts_with("HTTP/1.1 100 "), "{interim:?}");
        let (half, rest) = BODY.as_bytes().split_at(10);
        slow.send_bytes(half).await.expect("half the body is sent");

        let first = world.send(request).await;
        first.is_fresh(201);

        slow.send_bytes(rest).await.expect("the rest is sent");
        let late = patiently("the answer to the slow one", async { slow.response("POST").await }).await;
        late.expect("an answer").is_replay_of(&first);
        let seen = world.upstream.the_run();
        assert!(!seen.headers.has("Expect"), "the expectation was met here: {seen:?}");
    }
);
