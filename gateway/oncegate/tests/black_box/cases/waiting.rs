//! Retries that wait for a first attempt in another gateway.

use std::time::Duration;

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment, payment_of};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Route, Store, StoreKind, Upstream, case, wait,
};

/// A wait or lease that outlasts every test. So only a notification can wake a retry in time.
const LONG: &str = "300s";

/// Two gateways on one store. The first attempt runs in the first gateway.
struct Pair {
    gateways: [Gateway; 2],
    upstream: Upstream,
    store: Store,
}

impl Pair {
    async fn start(kind: StoreKind, wait_for: &str, lease: &str) -> Self {
        let upstream = Upstream::start().await;
        let store = Store::start(kind);
        let route = Route::guarded(OPERATION, PAYMENTS)
            .set("in_flight", &format!("{{ wait = {wait_for:?} }}"))
            .set("lease", &format!("{lease:?}"));
        let policy = Policy::with(&upstream).route(route);
        let first = Gateway::start(&store, &policy).await;
        let second = Gateway::start(&store, &policy).await;
        Self { gateways: [first, second], upstream, store }
    }

    /// Waits until the second gateway has subscribed, and has read the record again.
    async fn until_waiting(&self, callers: u64) {
        // One call for the first attempt, and two for each waiting retry.
        let expected = 1 + 2 * callers;
        let are_waiting = async || (self.record_calls().await >= expected).then_some(());
        wait::until("the callers to wait", are_waiting).await;
    }

    /// The store calls for records, of both gateways. Redis's own count varies, because calls share commands.
    async fn record_calls(&self) -> u64 {
        let name = "oncegate_store_command_duration_seconds_count";
        let mut calls = 0;
        for gateway in &self.gateways {
            let metrics = gateway.metrics().await;
            let of = |command| metrics.sum(name, &[("command", command)]);
            calls += of("reserve") + of("peek") + of("finish");
        }
        calls
    }
}

case!(on redis because "PostgreSQL is polled, and has no subscription",
    async fn waiting_retries_in_another_gateway_are_woken_without_polling(store) {
        let pair = Pair::start(store, LONG, LONG).await;
        let gate = Gate::new();
        pair.upstream.next(Reply::counted(1).held_by(&gate));
        let first = pair.gateways[0].spawn_send(payment(KEY));
        pair.upstream.until_runs(1).await;
        let waiting: Vec<_> = (0..5).map(|_| pair.gateways[1].spawn_send(payment(KEY))).collect();
        pair.until_waiting(5).await;

        // A mismatch does not wait.
        pair.gateways[1].send(payment_of(KEY, "{\"amount\":1}")).await.is_mismatch();
        let before = pair.record_calls().await;
        assert_eq!(before, 1 + 2 * 5 + 1, "waiting asks nothing");

        gate.open();
        let first = first.await.expect("the client lives");
        for waiting in waiting {
            waiting.await.expect("the client lives").is_replay_of(first.is_fresh(201));
        }
        assert_eq!(pair.upstream.runs(), 1);
        // The completion, and one read for each retry.
        assert_eq!(pair.record_calls().await - before, 1 + 5);
    }
);

case!(on shared because "it needs two gateways",
    async fn a_released_key_is_run_once_by_a_waiting_retry_in_another_gateway(store) {
        let pair = Pair::start(store, LONG, LONG).await;
        let gate = Gate::new();
        pair.upstream.next(Reply::busy().held_by(&gate));
        let first = pair.gateways[0].spawn_send(payment(KEY));
        pair.upstream.until_runs(1).await;
        let waiting: Vec<_> = (0..5).map(|_| pair.gateways[1].spawn_send(payment(KEY))).collect();
        pair.until_waiting(5).await;
        gate.open();
        assert_eq!(first.await.expect("the client lives").outcome(), Some("released"));
        let mut fresh = 0;
        for waiting in waiting {
            let response = waiting.await.expect("the client lives");
            assert_eq!(response.status, 201, "{response:?}");
            fresh += usize::from(response.outcome() == Some("fresh"));
        }
        assert_eq!(fresh, 1);
        assert_eq!(pair.upstream.runs(), 2, "the refused attempt and one more");
    }
);

case!(on shared because "it needs two gateways",
    async fn waiting_retries_get_unknown_when_the_lease_of_a_dead_owner_expires(kind) {
        let pair = Pair::start(kind, LONG, "1s").await;
        let gate = Gate::new();
        pair.upstream.next(Reply::counted(1).held_by(&gate));
        let first = pair.gateways[0].spawn_send(payment(KEY));
        pair.upstream.until_runs(1).await;
        let waiting = pair.gateways[1].spawn_send(payment(KEY));
        pair.until_waiting(1).await;
        let Pair { gateways: [winner, _other], upstream, store: _store } = pair;
        winner.kill();
        first.abort();
        let response = waiting.await.expect("the client lives");
        response.is_problem(409, "outcome-unknown", "after-resolution");
        assert_eq!(upstream.runs(), 1, "never a second time");
    }
);

case!(on shared because "it needs two gateways",
    async fn waiting_retries_are_told_of_an_unknown_outcome(store) {
        let pair = Pair::start(store, LONG, LONG).await;
        let gate = Gate::new();
        pair.upstream.next(Reply::status(500).held_by(&gate));
        let first = pair.gateways[0].spawn_send(payment(KEY));
        pair.upstream.until_runs(1).await;
        let waiting = pair.gateways[1].spawn_send(payment(KEY));
        pair.until_waiting(1).await;
        gate.open();
        assert_eq!(first.await.expect("the client lives").outcome(), Some("unknown"));
        assert_eq!(waiting.await.expect("the client lives").outcome(), Some("unknown"));
        assert_eq!(pair.upstream.runs(), 1);
    }
);

case!(on shared because "it needs two gateways",
    async fn a_wait_ends_at_its_deadline_after_the_first_client_has_disconnected(store) {
        let pair = Pair::start(store, "100ms", LONG).await;
        let gate = Gate::new();
        pair.upstream.next(Reply::counted(1).held_by(&gate));
        let first = pair.gateways[0].spawn_send(payment(KEY));
        pair.upstream.until_runs(1).await;
        first.abort();
        let sent = tokio::time::Instant::now();
        pair.gateways[1].send(payment(KEY)).await.is_in_progress();
        assert!(sent.elapsed() >= Duration::from_millis(100), "{:?}", sent.elapsed());
        gate.open();
        assert_eq!(pair.upstream.runs(), 1);
    }
);

case!(on redis because "PostgreSQL is polled, and has no subscription",
    async fn a_waiting_retry_survives_a_broken_subscription(store) {
        let pair = Pair::start(store, LONG, LONG).await;
        let gate = Gate::new();
        pair.upstream.next(Reply::counted(1).held_by(&gate));
        let first = pair.gateways[0].spawn_send(payment(KEY));
        pair.upstream.until_runs(1).await;
        let waiting = pair.gateways[1].spawn_send(payment(KEY));
        pair.until_waiting(1).await;
        // The first gateway subscribes too, in the background, to hear of retries that join a stream.
        let killed = pair.store.cli(&["CLIENT", "KILL", "TYPE", "pubsub"]);
        assert!(["1", "2"].contains(&killed.as_str()), "{killed}");
        gate.open();
        let first = first.await.expect("the client lives");
        waiting.await.expect("the client lives").is_replay_of(first.is_fresh(201));
        assert_eq!(pair.upstream.runs(), 1);
    }
);
