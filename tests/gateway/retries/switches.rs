//! Route settings: waiting retries, two phases, retrying an unknown outcome, and the fence.

use oncegate_test_support::gateway::Metrics;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Route, Store, StoreKind, Upstream, World, case,
};

use crate::common::read_file;

/// A client whose connection was cut retries at once. It must not get 409, which the usual
/// libraries do not retry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_the_demo_policy_a_retry_waits_for_the_first_attempt() {
    let demo = read_file("policies/demo.toml");
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway =
        Gateway::start(&store, demo.replace("http://127.0.0.1:9001", &upstream.url())).await;
    let pay = || payment(KEY).header("X-Api-Key", "k");
    let gate = Gate::new();
    upstream.next(Reply::counted(1).held_by(&gate));
    let first = gateway.spawn_send(pay());
    upstream.until_runs(1).await;
    let retry = gateway.spawn_send(pay());
    // One store call for the first attempt, and two for a waiting retry.
    let reserve_calls = |metrics: &Metrics| {
        metrics.sum("oncegate_store_command_duration_seconds_count", &[("command", "reserve")])
    };
    until("the retry to wait", async || {
        (reserve_calls(&gateway.metrics().await) >= 3).then_some(())
    })
    .await;
    gate.open();
    let first = first.await.expect("the client lives");
    first.is_fresh(201);
    retry.await.expect("the client lives").is_replay_of(&first);
    assert_eq!(upstream.runs(), 1);
}

case!(on all,
    async fn a_waiting_caller_gets_the_first_response(store) {
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "in_flight", "{ wait = \"20s\" }")
        })
        .await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        let waiting: Vec<_> = (0..5).map(|_| world.gateway.spawn_send(payment(KEY))).collect();
        gate.open();
        let first = first.await.expect("the client lives");
        for waiting in waiting {
            waiting.await.expect("the client lives").is_replay_of(first.is_fresh(201));
        }
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn a_waiting_caller_is_told_in_progress_at_its_deadline(store) {
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "in_flight", "{ wait = \"100ms\" }")
        })
        .await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        world.pay(KEY).await.is_in_progress();
        gate.open();
        first.await.expect("the client lives").is_fresh(201);
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    /// Exactly one of the waiting retries runs.
    async fn a_waiting_caller_takes_over_a_released_key(store) {
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "in_flight", "{ wait = \"20s\" }")
        })
        .await;
        let gate = Gate::new();
        world.upstream.next(Reply::busy().held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        let waiting: Vec<_> = (0..5).map(|_| world.gateway.spawn_send(payment(KEY))).collect();
        gate.open();
        assert_eq!(first.await.expect("the client lives").outcome(), Some("released"));
        let mut fresh = 0;
        for waiting in waiting {
            let response = waiting.await.expect("the client lives");
            assert_eq!(response.status, 201, "{response:?}");
            fresh += usize::from(response.outcome() == Some("fresh"));
        }
        assert_eq!(fresh, 1);
        assert_eq!(world.upstream.runs(), 2, "the refused attempt and one more");
    }
);

case!(on all,
    /// Two phases cost one more store command, and change nothing for the client.
    async fn two_phases_run_once_and_replay(store) {
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "two_phase", "true")
        })
        .await;
        let first = world.pay(KEY).await;
        world.pay(KEY).await.is_replay_of(first.is_fresh(201));
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    /// The fence lets the upstream refuse the older attempt.
    async fn on_unknown_retry_runs_an_unknown_key_again_with_a_higher_fence(store) {
        let world = World::start(store, |upstream| {
            let route = Route::guarded(OPERATION, PAYMENTS)
                .set("on_unknown", "\"retry\"")
                .set("forward_fence", "true");
            Policy::with(upstream).route(route)
        })
        .await;
        world.upstream.next(Reply::nothing(End::Reset));
        assert_eq!(world.pay(KEY).await.outcome(), Some("unknown"));
        let second = world.pay(KEY).await;
        second.is_fresh(201);
        world.pay(KEY).await.is_replay_of(&second);
        let fences: Vec<u64> = world
            .upstream
            .executions()
            .iter()
            .map(|run| run.fence().expect("a fence").parse().expect("a number"))
            .collect();
        assert_eq!(fences.len(), 2, "{fences:?}");
        assert!(fences[0] < fences[1], "{fences:?}");
    }
);

case!(on all,
    /// They leave no record, even with a key.
    async fn safe_methods_pass_a_route_that_matches_only_post(store) {
        let world = World::payments(store).await;
        world.pay(KEY).await.is_fresh(201);
        let preflight = Request::new("OPTIONS", PAYMENTS)
            .header("Origin", "https://shop.example")
            .header("Access-Control-Request-Method", "POST")
            .header("Access-Control-Request-Headers", "idempotency-key");
        for request in [preflight, Request::get(PAYMENTS).key(KEY), Request::new("HEAD", PAYMENTS)] {
            let before = world.upstream.runs();
            for round in 1..=2 {
                let response = world.send(request.clone()).await;
                assert_eq!((response.status, response.outcome()), (201, None), "{response:?}");
                assert_eq!(world.upstream.runs(), before + round);
            }
        }
        let unlisted = world.send(Request::new("DELETE", PAYMENTS).key(KEY)).await;
        unlisted.is_problem(404, "no-route", "never");
    }
);

case!(on all,
    /// A client cannot set it either.
    async fn no_fence_goes_upstream_by_default(store) {
        let world = World::payments(store).await;
        world.send(payment(KEY).header("Idempotency-Fence", "7")).await.is_fresh(201);
        assert_eq!(world.upstream.the_run().fence(), None);
    }
);
