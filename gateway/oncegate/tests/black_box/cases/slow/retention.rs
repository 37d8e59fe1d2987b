//! Retries before and after a record expires.

use std::time::{Duration, Instant};

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{Policy, Request, Route, World, case};

case!(on all,
    /// With `after_retention`, a late retry gets 410 and does not run. When `refuse_for` has passed
    /// too, the key is new again.
    async fn a_late_retry_is_refused_while_the_key_is_remembered(store) {
        let world = World::start(store, |upstream| {
            let route = Route::guarded(OPERATION, PAYMENTS)
                .set("retention", "\"1s\"")
                .set("after_retention", "{ refuse_for = \"4s\" }");
            Policy::with(upstream).route(route)
        })
        .await;
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        until("the record to expire", async || {
            let late = world.pay(KEY).await;
            if late.outcome() == Some("replayed") {
                late.is_replay_of(&first);
                return None;
            }
            late.is_problem(410, "key-expired", "new-key");
            assert_eq!(late.outcome(), Some("expired"));
            Some(())
        })
        .await;
        // The fingerprint is gone, so another body is no mismatch.
        let other = world.send(payment_of(KEY, "{\"amount\":1}")).await;
        other.is_problem(410, "key-expired", "new-key");
        assert_eq!(world.upstream.runs(), 1);
        until("the key to be forgotten", async || {
            let later = world.gateway.send(payment(KEY)).await;
            (later.status != 410).then(|| later.is_fresh(201).status)
        })
        .await;
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn a_derived_key_lasts_for_the_retention_and_a_sent_key_wins(store) {
        let world = World::start(store, |upstream| {
            let route = Route::guarded(OPERATION, PAYMENTS)
                .set("key", "[\"client-key\", \"body\"]")
                .set("retention", "\"3s\"");
            Policy::with(upstream).fingerprint("body", &["method", "path", "body"]).route(route)
        })
        .await;
        let keyless = || Request::post(PAYMENTS).json(BODY);
        let first = world.send(keyless()).await;
        first.is_fresh(201);
        world.send(keyless()).await.is_replay_of(&first);
        world.pay("\"on-purpose\"").await.is_fresh(201);
        world.pay("\"once-more\"").await.is_fresh(201);
        assert_eq!(world.upstream.runs(), 3);
        let again = until("the window to end", async || {
            let response = world.send(keyless()).await;
            (response.outcome() == Some("fresh")).then_some(response)
        })
        .await;
        again.is_fresh(201);
        assert_eq!(world.upstream.runs(), 4);
    }
);

case!(on all,
    /// The retention starts when the execution completes.
    async fn a_key_is_new_again_exactly_after_its_retention(store) {
        const RETENTION: Duration = Duration::from_secs(2);
        const ROUNDING: Duration = Duration::from_millis(10);
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "retention", "\"2s\"")
        })
        .await;
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        let answered = Instant::now();
        let second = until("the retention to end", async || {
            let elapsed = answered.elapsed();
            let response = world.pay(KEY).await;
            if response.outcome() == Some("replayed") {
                response.is_replay_of(&first);
                // The record was completed before the response was sent. The store counts whole
                // milliseconds.
                assert!(elapsed <= RETENTION + ROUNDING, "replayed {elapsed:?} after the answer");
                return None;
            }
            Some(response)
        })
        .await;
        second.is_fresh(201);
        let runs = world.upstream.executions();
        assert_eq!(runs.len(), 2);
        let apart = runs[1].at - runs[0].at;
        assert!(apart >= RETENTION, "{apart:?}");
    }
);
