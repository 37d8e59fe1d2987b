//! SIGTERM: readiness goes off and running requests finish. What cannot finish becomes unknown, and
//! never stays in progress.

use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Connection, Gate, Gateway, Policy, Reply, Store, Upstream, case};

case!(on all,
    /// A draining gateway is healthy but not ready, and accepts no new connection. The next gateway
    /// replays the response.
    async fn running_work_is_finished(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = Policy::payments(&upstream);
        let mut gateway = Gateway::start(&store, &policy).await;
        assert!(gateway.is_ready().await);
        let gate = Gate::new();
        upstream.next(Reply::counted(1).held_by(&gate));
        let first = gateway.spawn_send(payment(KEY));
        upstream.until_runs(1).await;

        gateway.ask_to_stop();
        until("readiness to go off", async || (!gateway.is_ready().await).then_some(())).await;
        assert_eq!(gateway.ask("/healthz").await.status, 200, "draining is no illness");
        until("the listener to close", async || {
            Connection::try_to(gateway.address()).await.is_err().then_some(())
        })
        .await;

        gate.open();
        let first = first.await.expect("the client lives");
        first.is_fresh(201);
        assert!(gateway.exited().await.success(), "{}", gateway.log());

        let next = Gateway::start(&store, &policy).await;
        next.send(payment(KEY)).await.is_replay_of(&first);
        assert_eq!(upstream.runs(), 1);
    }
);

case!(on all,
    /// A request that still runs at the drain deadline was sent, so it never runs again.
    async fn unfinished_work_is_left_unknown(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy =
            Policy::payments(&upstream).section("[drain]\ndeadline = \"300ms\"\n");
        let mut gateway = Gateway::start(&store, &policy).await;
        upstream.next(Reply::counted(1).held_by(&Gate::new()));
        let mut client = gateway.connect().await;
        client.send(&payment(KEY)).await.expect("the request is sent");
        upstream.until_runs(1).await;
        gateway.ask_to_stop();
        if let Ok(response) = client.response("POST").await {
            response.is_ambiguous_failure();
        }
        gateway.exited().await;

        let next = Gateway::start(&store, &policy).await;
        // The stopping gateway has marked the key unknown, so no lease has to expire first.
        next.send(payment(KEY)).await.is_unknown();
        assert_eq!(upstream.runs(), 1);
    }
);

case!(on all,
    async fn idle_connections_do_not_delay_the_end(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        // Longer than the test's timeout: a gateway that waits for its deadline fails the test.
        let policy = Policy::payments(&upstream).section("[drain]\ndeadline = \"10m\"\n");
        let gateway = Gateway::start(&store, policy).await;
        let silent = gateway.connect().await;
        let mut idle = gateway.connect().await;
        idle.exchange(&payment(KEY)).await.is_fresh(201);
        let status = gateway.terminate().await;
        assert!(status.success(), "{status}");
        drop((silent, idle));
    }
);
