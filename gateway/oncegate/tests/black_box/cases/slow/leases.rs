//! Leases that are renewed, and leases that expire.

use std::time::{Duration, Instant};

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment, retry_until_finished};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Response, Route, Store, Upstream, World, case,
};

use crate::cases::kill_in_flight;

case!(on all,
    /// The call takes three leases. The gateway renews the lease meanwhile.
    async fn a_call_longer_than_its_lease_keeps_its_reservation(store) {
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "lease", "\"2s\"").without_waiting()
        })
        .await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let begun = Instant::now();
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        until("three leases to pass", async || {
            world.pay(KEY).await.is_in_progress();
            (begun.elapsed() > Duration::from_millis(6200)).then_some(())
        })
        .await;
        gate.open();
        let first = first.await.expect("the client lives");
        world.pay(KEY).await.is_replay_of(first.is_fresh(201));
        assert_eq!(world.upstream.runs(), 1);
    }
);

/// A route whose upstream honours the key, so that an abandoned key may run again.
fn retrying_policy(upstream: &Upstream) -> Policy {
    let route =
        Route::guarded(OPERATION, PAYMENTS).set("lease", "\"2s\"").set("on_unknown", "\"retry\"");
    Policy::with(upstream).route(route)
}

/// Pauses the gateway while the upstream executes its request. Returns the waiting client.
async fn pause_in_flight(
    gateway: &Gateway,
    upstream: &Upstream,
) -> tokio::task::JoinHandle<Response> {
    let client = gateway.spawn_send(payment(KEY));
    upstream.until_runs(1).await;
    gateway.pause();
    client
}

case!(on shared because "it needs two gateways",
    /// The owner is paused beyond its lease, and another gateway takes over. The new owner's
    /// response is stored. The old owner's client gets its own response, marked `not-stored`.
    async fn a_stalled_owner_does_not_overwrite_its_successor(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = retrying_policy(&upstream).to_string();
        let one = Gateway::start(&store, &policy).await;
        let two = Gateway::start(&store, &policy).await;
        let gate = Gate::new();
        upstream.next(Reply::counted(1).held_by(&gate));
        let client = pause_in_flight(&one, &upstream).await;
        let successor = retry_until_finished(&two, KEY).await;
        successor.is_fresh(201);
        gate.open();
        one.resume();
        let own = client.await.expect("the client lives");
        assert_eq!((own.status, own.text().as_str()), (201, "{\"run\":1}"), "{own:?}");
        assert_eq!(own.outcome(), Some("not-stored"), "{own:?}");
        one.send(payment(KEY)).await.is_replay_of(&successor);
        assert_eq!(upstream.runs(), 2);
    }
);

case!(on shared because "it needs two gateways",
    /// The upstream tells the old owner that nothing was executed. That release must not remove the
    /// successor's reservation.
    async fn a_stalled_owner_does_not_release_its_successor(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = retrying_policy(&upstream).without_waiting().to_string();
        let one = Gateway::start(&store, &policy).await;
        let two = Gateway::start(&store, &policy).await;
        let (first, second) = (Gate::new(), Gate::new());
        upstream.next(Reply::busy().held_by(&first));
        upstream.next(Reply::counted(2).held_by(&second));
        let client = pause_in_flight(&one, &upstream).await;
        let old_owner = async {
            upstream.until_runs(2).await;
            first.open();
            one.resume();
            assert_eq!(client.await.expect("the client lives").status, 503);
            one.send(payment(KEY)).await.is_in_progress();
            second.open();
        };
        let (successor, ()) = tokio::join!(retry_until_finished(&two, KEY), old_owner);
        one.send(payment(KEY)).await.is_replay_of(successor.is_fresh(201));
        assert_eq!(upstream.runs(), 2);
    }
);

case!(on all,
    async fn exactly_one_of_many_retries_takes_over_an_abandoned_key(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = retrying_policy(&upstream).to_string();
        let gateway = Gateway::start(&store, &policy).await;
        upstream.next(Reply::counted(1).held_by(&Gate::new()));
        kill_in_flight(gateway, &upstream).await;
        let died = Instant::now();

        let gateway = Gateway::start(&store, &policy).await;
        let gate = Gate::new();
        upstream.next(Reply::counted(2).held_by(&gate));
        until("the lease to end", async || {
            (died.elapsed() > Duration::from_millis(2100)).then_some(())
        })
        .await;
        let clients: Vec<_> = (0..10).map(|_| gateway.spawn_send(payment(KEY))).collect();
        upstream.until_runs(2).await;
        gate.open();
        let mut fresh = 0;
        for client in clients {
            let response = client.await.expect("the client lives");
            match response.outcome() {
                Some("fresh") => fresh += 1,
                Some("replayed") => {}
                _ => drop(response.is_in_progress()),
            }
        }
        assert_eq!(fresh, 1);
        assert_eq!(upstream.runs(), 2);
    }
);

case!(on all,
    /// With `on_unknown = "retry"` the key runs once more after its lease. By default it never
    /// does.
    async fn an_abandoned_call_runs_again_only_where_the_route_says_so(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = retrying_policy(&upstream).to_string();
        let gateway = Gateway::start(&store, &policy).await;
        upstream.next(Reply::counted(1).held_by(&Gate::new()));
        kill_in_flight(gateway, &upstream).await;

        let gateway = Gateway::start(&store, &policy).await;
        let again = retry_until_finished(&gateway, KEY).await;
        gateway.send(payment(KEY)).await.is_replay_of(again.is_fresh(201));
        assert_eq!(upstream.runs(), 2);
    }
);

case!(on all,
    /// The gateway is killed before it calls the upstream. With two phases the key is free after
    /// the lease. With one phase it is then unknown, and does not stay in progress for its whole
    /// retention.
    async fn a_crash_after_the_reservation_frees_the_key_only_with_two_phases(store) {
        for two_phase in [true, false] {
            let upstream = Upstream::start().await;
            let store = Store::start(store);
            let route = Route::guarded(OPERATION, PAYMENTS)
                .set("lease", "\"1s\"")
                .set("two_phase", &two_phase.to_string());
            let policy = Policy::with(&upstream).route(route);
            let launch = Launch::new(&store, &policy).env("ONCEGATE_FAIL_AT", "reserved:kill");
            let mut doomed = launch.start().await;
            let mut client = doomed.connect().await;
            client.send(&payment(KEY)).await.expect("the request is sent");
            doomed.exited().await;
            assert_eq!(upstream.runs(), 0);

            let gateway = Gateway::start(&store, &policy).await;
            let response = retry_until_finished(&gateway, KEY).await;
            if two_phase {
                response.is_fresh(201);
            } else {
                response.is_unknown();
            }
            assert_eq!(upstream.runs(), usize::from(two_phase));
        }
    }
);
