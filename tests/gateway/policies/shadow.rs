//! Shadow mode changes no request and no response, and reports what enforcement would have done.

use oncegate_test_support::operator::{command, keys};
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Route, Store, StoreKind, Upstream, World, case,
};
use serde_json::Value;

fn shadow_policy(upstream: &Upstream) -> Policy {
    Policy::payments_with(upstream, "mode", "\"shadow\"")
}

/// Waits until this outcome has this count.
async fn until_counted(gateway: &Gateway, outcome: &str, count: u64) {
    until(&format!("{count} times {outcome}"), async || {
        (gateway.metrics().await.outcome(outcome) == count).then_some(())
    })
    .await
}

/// Waits until this many responses are stored. Shadow mode stores a response after the client has
/// it, so an immediate retry would count as in progress.
async fn until_recorded(gateway: &Gateway, count: u64) {
    until(&format!("{count} answers on record"), async || {
        let metrics = gateway.metrics().await;
        let completed = metrics.sum("oncegate_executions_total", &[("ending", "completed")]);
        (completed == count).then_some(())
    })
    .await
}

case!(on all,
    async fn repeats_run_again_and_are_counted(store) {
        let world = World::start(store, shadow_policy).await;
        for run in 1..=3 {
            let response = world.pay(KEY).await;
            assert_eq!((response.status, response.text()), (201, format!("{{\"run\":{run}}}")));
            assert!(!response.headers.has("Idempotency-Status"), "{response:?}");
            until_recorded(&world.gateway, 1).await;
        }
        assert_eq!(world.upstream.runs(), 3);
        assert_eq!(world.upstream.executions()[0].key(), Some(KEY));
        assert_eq!(world.send(payment_of(KEY, "{}")).await.status, 201);
        for (outcome, count) in [("fresh", 1), ("replayed", 2), ("mismatch", 1)] {
            until_counted(&world.gateway, &format!("shadow-{outcome}"), count).await;
        }
        let other = [("key", "client"), ("answer", "other")];
        until("both answers to be compared", async || {
            let metrics = world.gateway.metrics().await;
            (metrics.sum("oncegate_shadow_answers_total", &other) == 2).then_some(())
        })
        .await;

        // After a reload the route is enforced, and the first response is already stored.
        world.gateway.reload(Policy::payments(&world.upstream)).await;
        let replay = world.pay(KEY).await;
        assert_eq!((replay.outcome(), replay.text().as_str()), (Some("replayed"), "{\"run\":1}"));
        assert_eq!(world.upstream.runs(), 4);
    }
);

case!(on all,
    async fn what_would_be_refused_passes(store) {
        let policy = |upstream: &Upstream| {
            let route = Route::guarded(OPERATION, PAYMENTS)
                .set("mode", "\"shadow\"")
                .set("max_body", "1024");
            Policy::with(upstream).route(route)
        };
        let world = World::start(store, policy).await;
        let large = "x".repeat(100_000);
        let requests = [
            Request::post(PAYMENTS).json(BODY),
            payment("\"broken"),
            payment(KEY).body(&large),
            payment(KEY).body(&large).chunked(1000),
            payment(KEY).header("Upgrade", "websocket").header("Connection", "Upgrade"),
            payment(KEY).header("Early-Data", "1"),
        ];
        for (run, request) in requests.iter().enumerate() {
            assert_eq!(world.send(request.clone()).await.status, 201, "{request:?}");
            let execution = &world.upstream.executions()[run];
            assert_eq!(execution.body, request.content(), "{request:?}");
        }
        until_counted(&world.gateway, "shadow-invalid", requests.len() as u64).await;
    }
);

case!(on all,
    async fn a_retry_in_flight_runs_and_is_counted_as_in_progress(store) {
        let world = World::start(store, shadow_policy).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        assert_eq!(world.pay(KEY).await.text(), "{\"run\":2}");
        gate.open();
        assert_eq!(first.await.expect("the client lives").text(), "{\"run\":1}");
        until_counted(&world.gateway, "shadow-in-progress", 1).await;
    }
);

case!(on all,
    async fn the_retry_of_a_client_that_disconnected_is_counted_as_a_replay(store) {
        let world = World::start(store, shadow_policy).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let mut client = world.gateway.connect().await;
        client.send(&payment(KEY)).await.expect("sent");
        world.upstream.until_runs(1).await;
        drop(client);
        until_counted(&world.gateway, "client-gone", 1).await;
        gate.open();
        until_recorded(&world.gateway, 1).await;
        assert_eq!(world.pay(KEY).await.text(), "{\"run\":2}");
        until_counted(&world.gateway, "shadow-replayed", 1).await;
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_is_streamed() {
    let world = World::start(StoreKind::Embedded, shadow_policy).await;
    let gate = Gate::new();
    world.upstream.next(Reply::status(200).chunked().body("first").then_after(&gate, "second"));
    let mut client = world.gateway.connect().await;
    client.send(&payment(KEY)).await.expect("sent");
    let head = client.response_head("POST").await.expect("the head does not wait for the rest");
    assert_eq!(head.status, 200);
    gate.open();
    until_counted(&world.gateway, "shadow-fresh", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncated_response_reaches_the_client_truncated() {
    let world = World::start(StoreKind::Embedded, shadow_policy).await;
    let whole = Reply::counted(1);
    let cut = whole.length() - 3;
    world.upstream.next(whole.cut_after(cut, End::Close));
    let mut client = world.gateway.connect().await;
    client.send(&payment(KEY)).await.expect("sent");
    client.response("POST").await.expect_err("half an answer is no answer");
    world.upstream.next(Reply::nothing(End::Reset));
    assert_eq!(world.pay("\"other\"").await.status, 502);
    until_counted(&world.gateway, "shadow-unknown", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_pass_while_the_store_is_down() {
    let mut world = World::start(StoreKind::Redis, shadow_policy).await;
    world.pay(KEY).await;
    world.store.server().kill();
    for run in 2..=4 {
        assert_eq!(world.pay(KEY).await.text(), format!("{{\"run\":{run}}}"));
    }
    until_counted(&world.gateway, "shadow-store-error", 3).await;
}

/// The counts are stored when the gateway stops, and the next gateway reports them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_report_says_whether_to_enforce() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let policy = shadow_policy(&upstream)
        .fingerprint("body", &["method", "path", "body"])
        .route(
            Route::guarded("create-order", "/v1/orders")
                .set("key", "[\"body\"]")
                .set("mode", "\"shadow\""),
        )
        .route(Route::guarded("unseen", "/v1/unseen").set("mode", "\"shadow\""));
    let first = Gateway::start(&store, &policy).await;
    for n in 0..100 {
        first.send(payment(format!("\"key-{n}\""))).await;
    }
    for _ in 0..2 {
        for n in 0..50 {
            first.send(Request::post("/v1/orders").json(&format!("{{\"n\":{n}}}"))).await;
        }
        until_recorded(&first, 150).await;
    }
    first.send(payment("\"key-7\"")).await;
    assert!(first.terminate().await.success());

    let second = Gateway::start(&store, &policy).await;
    let report = command(&second, &["shadow", "report"], &["--json"]);
    assert_eq!(report.code, Some(3), "{report:?}");
    let report = report.json();
    let route = |name: &str| -> &Value {
        let routes = report["routes"].as_array().expect("routes");
        routes.iter().find(|route| route["operation"] == name).expect("a route")
    };
    let payments = route(OPERATION);
    assert_eq!(payments["enforce"], "yes", "{payments}");
    assert_eq!((&payments["requests"], &payments["duplicates"]), (&101.into(), &1.into()));
    let orders = route("create-order");
    assert_eq!(orders["enforce"], "no", "two equal orders may be two wishes: {orders}");
    assert_eq!(orders["answers"]["other_derived"], 50, "{orders}");
    assert_eq!(route("unseen")["enforce"], "wait");
    let text = command(&second, &["shadow", "report"], &[]).out;
    assert!(text.contains("create-payment: yes, this policy may be enforced"), "{text}");

    let ledger: Value = serde_json::from_slice(&second.ask("/ledger").await.body).expect("JSON");
    assert!(ledger.to_string().contains("\"shadow-replayed\":1"), "{ledger}");
    assert_eq!(keys(&second, "tail", &["--once"]).out, "", "a new gateway has decided nothing");
}
