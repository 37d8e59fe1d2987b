//! Which responses are stored.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{Gateway, Policy, Reply, Request, Store, Upstream, World, case};

case!(on all,
    async fn a_replay_keeps_status_and_headers(store) {
        let world = World::payments(store).await;
        world.upstream.next(
            Reply::status(201)
                .header("Location", "/v1/payments/7")
                .header("X-Tag", "one")
                .header("X-Tag", "two")
                .json("{\"id\":7}"),
        );
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        let replay = world.pay(KEY).await;
        replay.is_replay_of(&first);
        assert_eq!(replay.header("Location"), Some("/v1/payments/7"));
        assert_eq!(replay.headers.all("X-Tag"), [b"one", b"two"]);
        assert_eq!(replay.header("Content-Type"), Some("application/json"));
    }
);

case!(on all,
    async fn client_errors_are_stored_by_default(store) {
        let world = World::payments(store).await;
        for status in [400, 404, 409] {
            let key = format!("\"status-{status}\"");
            world.upstream.next(Reply::status(status).json("{\"error\":\"from the upstream\"}"));
            let first = world.pay(&key).await;
            first.is_fresh(status);
            world.pay(&key).await.is_replay_of(&first);
        }
        assert_eq!(world.upstream.runs(), 3);
    }
);

case!(on all,
    /// Then the same key runs again when the client has corrected its request.
    async fn client_errors_can_be_released(store) {
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "settle", "{ release = [400, 503] }")
        })
        .await;
        world.upstream.next(Reply::status(400).json("{\"error\":\"wrong code\"}"));
        let refused = world.pay(KEY).await;
        assert_eq!((refused.status, refused.outcome()), (400, Some("released")), "{refused:?}");
        world.pay(KEY).await.is_fresh(201);
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn a_401_or_403_releases_the_key(store) {
        let world = World::payments(store).await;
        for status in [401, 403] {
            let key = format!("\"status-{status}\"");
            world.upstream.next(Reply::status(status).json("{\"error\":\"who are you\"}"));
            let refused = world.pay(&key).await;
            assert_eq!((refused.status, refused.outcome()), (status, Some("released")));
            world.pay(&key).await.is_fresh(201);
        }
        assert_eq!(world.upstream.runs(), 4);
    }
);

case!(on all,
    async fn a_temporary_refusal_releases_the_key(store) {
        let world = World::payments(store).await;
        for status in [408, 421, 425, 429, 501, 503] {
            let key = format!("\"status-{status}\"");
            world.upstream.next(Reply::status(status).header("Retry-After", "1"));
            let refused = world.pay(&key).await;
            assert_eq!((refused.status, refused.outcome()), (status, Some("released")));
            assert_eq!(refused.header("Retry-After"), Some("1"));
            world.pay(&key).await.is_fresh(201);
        }
        assert_eq!(world.upstream.runs(), 12);
    }
);

case!(on all,
    /// This is for upstreams that promise that a 500 means "nothing happened".
    async fn a_500_can_be_released_by_policy(store) {
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "settle", "{ release = [500] }")
        })
        .await;
        world.upstream.next(Reply::status(500).json("{\"error\":\"rolled back\"}"));
        let failed = world.pay(KEY).await;
        assert_eq!((failed.status, failed.outcome()), (500, Some("released")), "{failed:?}");
        world.pay(KEY).await.is_fresh(201);
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    /// The upstream may have done the work. A retry gets the same response, marked `unknown`, and
    /// does not run.
    async fn a_server_error_is_unknown(store) {
        let world = World::payments(store).await;
        for (number, status) in [500, 502, 504, 507].into_iter().enumerate() {
            let key = format!("\"status-{status}\"");
            world.upstream.next(Reply::status(status).json("{\"error\":\"after the write\"}"));
            let first = world.pay(&key).await;
            assert_eq!((first.status, first.outcome()), (status, Some("unknown")), "{first:?}");
            let retry = world.pay(&key).await;
            assert_eq!((retry.status, retry.outcome()), (status, Some("unknown")), "{retry:?}");
            assert_eq!(retry.text(), first.text());
            assert_eq!(world.upstream.runs(), number + 1);
        }
    }
);

case!(on all,
    async fn the_gateways_own_responses_are_not_stored(store) {
        let mut upstream = Upstream::shut();
        let store = Store::start(store);
        let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;

        gateway.send(payment("\"down\"")).await
            .is_problem(502, "upstream-unreachable", "same-key");
        upstream.open();
        let first = gateway.send(payment("\"down\"")).await;
        first.is_fresh(201);

        let huge = Request::post(PAYMENTS).key("\"huge\"").body(vec![b'x'; 1024 * 1024 + 1]);
        gateway.send(huge).await.is_problem(413, "body-too-large", "never");
        gateway.send(payment("\"huge\"")).await.is_fresh(201);

        gateway.send(payment_of("\"down\"", "{}")).await.is_mismatch();
        gateway.send(payment("\"down\"")).await.is_replay_of(&first);
        assert_eq!(upstream.runs(), 2);
    }
);

case!(on all,
    /// An upgrade cannot be replayed. Nothing is reserved.
    async fn an_upgrade_is_refused_on_a_guarded_route(store) {
        let world = World::payments(store).await;
        let upgrade = Request::post(PAYMENTS)
            .key(KEY)
            .header("Connection", "Upgrade")
            .header("Upgrade", "websocket")
            .json(BODY);
        assert_eq!(world.send(upgrade).await.status, 501);
        assert_eq!(world.upstream.runs(), 0);
        world.pay(KEY).await.is_fresh(201);
    }
);

case!(on all,
    /// Over HTTP/1.1, only a client that sends `TE: trailers` gets them.
    async fn a_response_with_trailers_is_replayed_with_them(store) {
        let world = World::payments(store).await;
        world.upstream.next(Reply::status(200).header("Trailer", "X-Sum").body("answer").trailer("X-Sum", "42"));
        let request = payment(KEY).header("TE", "trailers");
        let first = world.send(request.clone()).await;
        assert_eq!(first.is_fresh(200).trailers.one("X-Sum"), Some("42"), "{first:?}");
        for replay in [world.send(request).await, world.gateway.send_h2(&payment(KEY)).await] {
            assert_eq!(replay.is_replay_of(&first).trailers.one("X-Sum"), Some("42"), "{replay:?}");
        }
        world.pay(KEY).await.is_replay_of(&first);
        assert_eq!(world.upstream.runs(), 1);
    }
);
