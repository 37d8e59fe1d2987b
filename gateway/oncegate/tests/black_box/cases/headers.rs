//! The headers of a replay.

use oncegate_test_support::http1::Framing;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Reply, Response, World, case};

/// Headers that apply to one connection only.
const HOP_BY_HOP: &[&str] =
    &["Keep-Alive", "Transfer-Encoding", "Proxy-Connection", "Trailer", "Upgrade", "X-Per-Hop"];

async fn first_and_replay(world: &World, reply: Reply) -> (Response, Response) {
    world.upstream.next(reply);
    let first = world.pay(KEY).await;
    let replay = world.pay(KEY).await;
    replay.is_replay_of(first.is_fresh(first.status));
    assert_eq!(world.upstream.runs(), 1);
    (first, replay)
}

case!(on all,
    async fn set_cookie_is_not_replayed(store) {
        let world = World::payments(store).await;
        let reply = Reply::counted(1)
            .header("Set-Cookie", "session=s1; HttpOnly")
            .header("Set-Cookie", "csrf=c1");
        let (first, replay) = first_and_replay(&world, reply).await;
        let cookies: [&[u8]; 2] = [b"session=s1; HttpOnly", b"csrf=c1"];
        assert_eq!(first.headers.all("Set-Cookie"), cookies);
        assert!(!replay.headers.has("Set-Cookie"), "{replay:?}");
    }
);

case!(on all,
    async fn hop_by_hop_headers_are_neither_forwarded_nor_replayed(store) {
        let world = World::payments(store).await;
        let reply = Reply::status(200)
            .header("Connection", "keep-alive, X-Per-Hop")
            .header("Keep-Alive", "timeout=5")
            .header("X-Per-Hop", "1")
            .header("X-End-To-End", "1")
            .json("{\"run\":1}")
            .chunked();
        let (first, replay) = first_and_replay(&world, reply).await;
        for response in [&first, &replay] {
            assert_eq!(response.header("X-End-To-End"), Some("1"));
            for name in HOP_BY_HOP.iter().filter(|name| **name != "Transfer-Encoding") {
                assert!(!response.headers.has(name), "{name}: {response:?}");
            }
        }
        assert!(!replay.headers.has("Transfer-Encoding"), "{replay:?}");
    }
);

case!(on all,
    async fn date_tracing_and_rate_limit_headers_are_not_replayed(store) {
        let world = World::payments(store).await;
        let old = "Tue, 01 Feb 2000 00:00:00 GMT";
        let reply = Reply::counted(1)
            .header("Date", old)
            .header("Server", "payments/1.0")
            .header("X-Request-Id", "request-1")
            .header("Traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
            .header("RateLimit-Remaining", "41")
            .header("X-RateLimit-Remaining", "41");
        let (_, replay) = first_and_replay(&world, reply).await;
        assert_ne!(replay.header("Date"), Some(old), "the date of another day");
        for name in ["X-Request-Id", "Traceparent"] {
            assert!(
                replay.header(name).is_none_or(|value| !value.contains("request-1") && !value.contains("b7ad6b7169203331")),
                "{name}: {replay:?}"
            );
        }
        for name in ["RateLimit-Remaining", "X-RateLimit-Remaining"] {
            assert!(!replay.headers.has(name), "{name}: {replay:?}");
        }
        assert_ne!(replay.header("Server"), Some("payments/1.0"));
    }
);

case!(on all,
    async fn a_replay_of_a_chunked_response_has_one_content_length(store) {
        let world = World::payments(store).await;
        let reply = Reply::status(200).body("in two ").then_after(&open_gate(), "pieces").chunked();
        let (first, replay) = first_and_replay(&world, reply).await;
        assert_eq!(first.text(), "in two pieces");
        assert_eq!(replay.framing, Framing::Length("in two pieces".len()), "{replay:?}");
        assert_eq!(replay.headers.all("Content-Length").len(), 1);
    }
);

fn open_gate() -> oncegate_test_support::Gate {
    let gate = oncegate_test_support::Gate::new();
    gate.open();
    gate
}

case!(on all,
    /// Both also have `Idempotency-Expires`.
    async fn replays_are_marked_and_fresh_responses_are_not(store) {
        let world = World::payments(store).await;
        // The upstream's own markers are ignored.
        let reply = Reply::counted(1)
            .header("Idempotent-Replayed", "true")
            .header("Idempotency-Status", "replayed");
        let (first, replay) = first_and_replay(&world, reply).await;
        for response in [&first, &replay] {
            assert!(response.header("Idempotency-Expires").is_some(), "{response:?}");
        }
        for _ in 0..3 {
            world.pay(KEY).await.is_replay_of(&first);
        }
    }
);

case!(on all,
    async fn the_gateways_own_headers_are_dropped_from_requests(store) {
        let world = World::payments(store).await;
        let forged = payment(KEY)
            .header("Idempotency-Status", "fresh")
            .header("Idempotent-Replayed", "true")
            .header("Idempotency-Fence", "1")
            .header("Idempotency-Expires", "never");
        world.send(forged).await.is_fresh(201);
        let seen = world.upstream.the_run();
        for name in ["Idempotency-Status", "Idempotent-Replayed", "Idempotency-Expires"] {
            assert!(!seen.headers.has(name), "{name}: {seen:?}");
        }
        assert_ne!(seen.fence(), Some("1"), "a fence made by a client");
    }
);

case!(on all,
    async fn a_response_is_replayed_across_http_versions(store) {
        let world = World::payments(store).await;
        let first = world.pay("\"one-then-two\"").await;
        first.is_fresh(201);
        let replay = world.gateway.send_h2(&payment("\"one-then-two\"")).await;
        replay.is_replay_of(&first);
        for name in ["connection", "keep-alive", "transfer-encoding"] {
            assert!(!replay.headers.has(name), "{name}: {replay:?}");
        }

        let first = world.gateway.send_h2(&payment("\"two-then-one\"")).await;
        first.is_fresh(201);
        world.pay("\"two-then-one\"").await.is_replay_of(&first);
        assert_eq!(world.upstream.runs(), 2);
    }
);
