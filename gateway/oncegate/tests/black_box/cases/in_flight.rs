//! Retries while the first attempt is running.

use oncegate_test_support::world::{KEY, payment, payment_of};
use oncegate_test_support::{Gate, Policy, Reply, Response, World, case, wait};

case!(on all,
    async fn a_retry_in_flight_gets_in_progress_and_does_not_run(store) {
        let world = World::without_waiting(store).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        let early = world.pay(KEY).await;
        early.is_in_progress();
        assert_eq!(early.outcome(), Some("in-progress"));
        gate.open();
        first.await.expect("the client lives").is_fresh(201);
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    /// The client must learn of its mistake at once, not after the first attempt has finished.
    async fn another_body_in_flight_is_a_mismatch(store) {
        let world = World::payments(store).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        let other = world.send(payment_of(KEY, "{\"amount\":1}")).await;
        other.is_mismatch();
        assert_eq!(other.outcome(), Some("mismatch"));
        gate.open();
        first.await.expect("the client lives").is_fresh(201);
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn fifty_concurrent_requests_with_one_key_run_once(store) {
        let world = World::without_waiting(store).await;
        let clients: Vec<_> = (0..50).map(|_| world.gateway.spawn_send(payment(KEY))).collect();
        let mut responses: Vec<Response> = Vec::new();
        for client in clients {
            responses.push(client.await.expect("the client lives"));
        }
        assert_eq!(world.upstream.runs(), 1);
        let winner = one_winner(&responses);
        for response in responses.iter().filter(|response| response.outcome() != Some("fresh")) {
            if response.status == 409 {
                response.is_in_progress();
            } else {
                response.is_replay_of(winner);
            }
        }
    }
);

case!(on all,
    /// A reload that changes `in_flight` needs no overlap. A retry then waits, also for an attempt that began
    /// before the reload.
    async fn a_retry_waits_after_a_reload_that_lets_it_wait(store) {
        let world = World::start(store, |it| Policy::payments(it).without_waiting()).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        world.gateway.reload(Policy::payments(&world.upstream)).await;
        let retry = world.gateway.spawn_send(payment(KEY));
        // One store call for the first attempt, and two for a waiting retry.
        wait::until("the retry to wait", async || {
            let name = "oncegate_store_command_duration_seconds_count";
            (world.gateway.metrics().await.sum(name, &[("command", "reserve")]) >= 3).then_some(())
        })
        .await;
        gate.open();
        let first = first.await.expect("the client lives");
        retry.await.expect("the client lives").is_replay_of(first.is_fresh(201));
        assert_eq!(world.upstream.runs(), 1);
    }
);

fn one_winner(responses: &[Response]) -> &Response {
    let fresh: Vec<_> = responses.iter().filter(|one| one.outcome() == Some("fresh")).collect();
    assert_eq!(fresh.len(), 1, "one winner: {responses:?}");
    fresh[0].is_fresh(201)
}

case!(on all,
    async fn a_retry_after_in_progress_gets_the_replay(store) {
        let world = World::without_waiting(store).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let winner = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        world.pay(KEY).await.is_in_progress();
        gate.open();
        let winner = winner.await.expect("the client lives");
        world.pay(KEY).await.is_replay_of(winner.is_fresh(201));
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn the_response_in_flight_is_409_with_retry_after(store) {
        let world = World::without_waiting(store).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        for _ in 0..3 {
            let early = world.pay(KEY).await;
            assert_eq!(early.status, 409, "{early:?}");
            assert!((1..=60).contains(&early.retry_after_s()), "{early:?}");
        }
        gate.open();
        first.await.expect("the client lives").is_fresh(201);
    }
);

case!(on all,
    /// `Retry-After` stays, whatever the status is.
    async fn the_status_for_in_progress_is_a_setting(store) {
        for status in [423, 425, 429] {
            let world = World::start(store, |upstream| {
                Policy::payments_with(upstream, "in_flight_status", &status.to_string()).without_waiting()
            })
            .await;
            let gate = Gate::new();
            world.upstream.next(Reply::counted(1).held_by(&gate));
            let first = world.gateway.spawn_send(payment(KEY));
            world.upstream.until_runs(1).await;
            let early = world.pay(KEY).await;
            early.is_problem(status, "in-progress", "same-key");
            assert!(early.retry_after_s() >= 1, "{early:?}");
            gate.open();
            first.await.expect("the client lives").is_fresh(201);
            assert_eq!(world.upstream.runs(), 1);
        }
    }
);
