//! How an execution ends: completed, released or unknown.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Connection, Gate, Gateway, Policy, Reply, Store, Upstream, World, case,
};

use super::kill_in_flight;

case!(on all,
    /// The gateway dies after it has sent the request. The key becomes unknown and never runs
    /// again.
    async fn a_call_lost_in_a_crash_is_unknown(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = Policy::payments_with(&upstream, "lease", "\"1s\"").to_string();
        let gateway = Gateway::start(&store, &policy).await;
        upstream.next(Reply::counted(1).held_by(&Gate::new()));
        kill_in_flight(gateway, &upstream).await;

        let gateway = Gateway::start(&store, &policy).await;
        until("the lease of the dead gateway to end", async || {
            let response = gateway.send(payment(KEY)).await;
            if response.outcome() == Some("unknown") {
                response.is_unknown();
                return Some(());
            }
            response.is_in_progress();
            None
        })
        .await;
        gateway.send(payment(KEY)).await.is_unknown();
        assert_eq!(upstream.runs(), 1);
    }
);

case!(on all,
    /// A refused connection proves that nothing ran.
    async fn a_refused_connection_releases_the_key(store) {
        let mut upstream = Upstream::shut();
        let store = Store::start(store);
        let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
        let refused = gateway.send(payment(KEY)).await;
        assert!(matches!(refused.status, 502 | 503), "{refused:?}");
        refused.is_problem(refused.status, "upstream-unreachable", "same-key");
        assert_eq!(refused.outcome(), Some("released"));
        upstream.open();
        gateway.send(payment(KEY)).await.is_fresh(201);
        assert_eq!(upstream.runs(), 1);
    }
);

case!(on all,
    /// A reset after the request was sent does not prove that nothing ran.
    async fn a_reset_before_the_response_is_unknown(store) {
        let world = World::payments(store).await;
        for (number, end) in [End::Reset, End::Close].into_iter().enumerate() {
            let key = format!("\"reset-{number}\"");
            world.upstream.next(Reply::nothing(end));
            world.pay(&key).await.is_ambiguous_failure();
            world.pay(&key).await.is_unknown();
            assert_eq!(world.upstream.runs(), number + 1);
        }
    }
);

case!(on all,
    async fn a_truncated_or_malformed_response_is_unknown(store) {
        let world = World::payments(store).await;
        let replies = [
            Reply::counted(1).cut_after(5, End::Close),
            Reply::counted(1).cut_after(40, End::Reset),
            Reply::raw("HTTP/1.1 201 Created\r\nContent-Length: 50\r\n\r\n{\"run\""),
            Reply::raw("HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n"),
            Reply::raw("HTTP/1.1 2x1 Created\r\n\r\n"),
            Reply::raw("SSH-2.0-OpenSSH_9.2\r\n\r\n"),
        ];
        for (number, reply) in replies.into_iter().enumerate() {
            let key = format!("\"broken-{number}\"");
            world.upstream.next(reply);
            world.pay(&key).await.is_ambiguous_failure();
            world.pay(&key).await.is_unknown();
            assert_eq!(world.upstream.runs(), number + 1);
        }
    }
);

case!(on all,
    async fn a_client_disconnect_does_not_cancel_the_execution(store) {
        let world = World::without_waiting(store).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let mut client = world.gateway.connect().await;
        client.send(&payment(KEY)).await.expect("the request is sent");
        world.upstream.until_runs(1).await;
        drop(client);
        world.pay(KEY).await.is_in_progress();
        gate.open();
        let retry = until("the answer to be stored", async || {
            let response = world.pay(KEY).await;
            (response.status != 409).then_some(response)
        })
        .await;
        assert_eq!((retry.outcome(), retry.text().as_str()), (Some("replayed"), "{\"run\":1}"));
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn a_stopping_gateway_finishes_running_requests(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = Policy::payments(&upstream);
        let mut gateway = Gateway::start(&store, &policy).await;
        let gate = Gate::new();
        upstream.next(Reply::counted(1).held_by(&gate));
        let first = gateway.spawn_send(payment(KEY));
        upstream.until_runs(1).await;
        gateway.ask_to_stop();
        until("the listener to close", async || {
            Connection::try_to(gateway.address()).await.is_err().then_some(())
        })
        .await;
        gate.open();
        let first = first.await.expect("the client lives");
        first.is_fresh(201);
        assert!(gateway.exited().await.success(), "{}", gateway.log());

        let gateway = Launch::new(&store, &policy).start().await;
        gateway.send(payment(KEY)).await.is_replay_of(&first);
        assert_eq!(upstream.runs(), 1);
    }
);

case!(on all,
    async fn a_response_without_a_body_is_stored(store) {
        let world = World::payments(store).await;
        let replies = [
            Reply::status(200),
            Reply::status(204),
            Reply::raw("HTTP/1.1 200 OK\r\n\r\n"),
            Reply::status(201).chunked(),
        ];
        for (number, reply) in replies.into_iter().enumerate() {
            let key = format!("\"bodiless-{number}\"");
            world.upstream.next(reply);
            let first = world.pay(&key).await;
            first.is_fresh(first.status);
            assert!((200..300).contains(&first.status), "{first:?}");
            world.pay(&key).await.is_replay_of(&first);
            assert_eq!(world.upstream.runs(), number + 1);
        }
    }
);

case!(on all,
    async fn every_error_says_how_to_retry(store) {
        let world = World::payments(store).await;
        // A stored failure is replayed: this key never gets another response.
        world.upstream.next(Reply::status(422).json("{\"error\":\"no such account\"}"));
        let failed = world.pay("\"failed\"").await;
        failed.is_fresh(422);
        world.pay("\"failed\"").await.is_replay_of(&failed);

        world.upstream.next(Reply::nothing(End::Close));
        world.pay("\"lost\"").await.is_ambiguous_failure();
        world.pay("\"lost\"").await.is_problem(409, "outcome-unknown", "after-resolution");

        world.upstream.next(Reply::status(200).body(vec![b'x'; 1024 * 1024 + 1]));
        assert_eq!(world.pay("\"large\"").await.status, 200);
        world.pay("\"large\"").await.is_problem(409, "answer-not-kept", "never");

        world.pay("\"").await.is_problem(400, "key-invalid", "new-key");
        assert_eq!(world.upstream.runs(), 3);
    }
);
