//! A key is honoured although its caller cannot be verified, and the response goes to no stranger.

use std::time::{Duration, SystemTime};

use oncegate_test_support::issuer::Issuer;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, by_authorization, payment, payment_of};
use oncegate_test_support::{
    Gate, Policy, Reply, Request, Response, Route, StoreKind, Upstream, World, case,
};
use serde_json::{Value, json};

use crate::common::utc;

fn open_route() -> Route {
    Route::guarded(OPERATION, PAYMENTS)
        .scope_header("X-Api-Key")
        .set("missing_scope", "\"forward\"")
}

fn open_to_guests(upstream: &Upstream) -> Policy {
    Policy::with(upstream).route(open_route())
}

/// A table for `overlap` with these old settings.
fn overlap_with(settings: &str) -> String {
    let until = utc(SystemTime::now() + Duration::from_secs(30 * 86_400));
    format!("{{ until = {until:?}, {settings} }}")
}

#[track_caller]
fn assert_withheld(response: &Response) {
    response.is_problem(409, "answer-withheld", "never");
}

/// Resolves the one unknown record that this search finds.
async fn free(world: &World, search: Value) {
    let found = world.gateway.admin(&Request::post("/keys/find").json(&search.to_string())).await;
    let found: Value = serde_json::from_str(&found.text()).expect("JSON");
    let identity = found["identity"].as_str().expect("a record");
    let arguments = [identity, "never-happened", "--by", "kim", "--note", "checked"];
    let resolved = oncegate_test_support::operator::keys(&world.gateway, "resolve", &arguments);
    assert_eq!(resolved.code, Some(0), "{resolved:?}");
}

case!(on all, async fn a_key_without_a_caller_runs_once_and_nobody_gets_its_response(store) {
    let world = World::start(store, open_to_guests).await;
    world.pay(KEY).await.is_fresh(201);
    assert_withheld(&world.pay(KEY).await);
    assert_withheld(&world.send(payment(KEY).header("Cookie", "seen=1")).await);

    world.send(payment_of(KEY, "{\"amount\":1}")).await.is_fresh(201);
    world.pay("another").await.is_fresh(201);
    assert_eq!(world.upstream.runs(), 3);
});

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_waits_for_a_guest_does_not_join_the_response() {
    let waiting = open_route().set("in_flight", "{ wait = \"30s\" }");
    let world = World::start(StoreKind::Embedded, |api| Policy::with(api).route(waiting)).await;
    let gate = Gate::new();
    let stream = Reply::status(200).header("Content-Type", "text/event-stream").chunked();
    world.upstream.next(stream.body("data: private\n\n").then_after(&gate, "data: end\n\n"));
    let first = world.gateway.spawn_send(payment(KEY));
    world.upstream.until_runs(1).await;

    let second = world.gateway.spawn_send(payment(KEY));
    let has_asked = async || {
        let metrics = world.gateway.metrics().await;
        let name = "oncegate_store_command_duration_seconds_count";
        (metrics.sum(name, &[("command", "reserve")]) > 2).then_some(())
    };
    oncegate_test_support::wait::until("the second request to wait", has_asked).await;
    gate.open();
    assert!(first.await.expect("the client lives").text().contains("private"));
    assert_withheld(&second.await.expect("the client lives"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_guest_blocks_the_key_of_another() {
    let world = World::start(StoreKind::Embedded, open_to_guests).await;
    for status in [400, 404, 422] {
        world.upstream.next(Reply::status(status));
        assert_eq!(world.pay(KEY).await.status, status);
    }
    world.pay(KEY).await.is_fresh(201);

    let guests = [
        ("Cookie", "cart=ana"),
        ("Cookie", "cart=bob"),
        ("Authorization", "x"),
        ("X-Tenant-Id", "acme"),
        ("X-Tenant-Id", "globex"),
    ];
    for (name, value) in guests {
        world.send(payment("1").header(name, value)).await.is_fresh(201);
        assert_withheld(&world.send(payment("1").header(name, value)).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_outcome_of_a_guest_is_held_without_its_response_or_its_key() {
    let keeping = open_route().set("keep_key", "true");
    let world = World::start(StoreKind::Embedded, |api| Policy::with(api).route(keeping)).await;
    world.upstream.next(Reply::status(500).body("private"));
    assert_eq!(world.pay(KEY).await.text(), "private");
    world.pay(KEY).await.is_unknown();

    let listed = oncegate_test_support::operator::keys(&world.gateway, "list", &[]);
    assert!(listed.out.contains(OPERATION) && !listed.out.contains("8e03978e"), "{listed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_record_of_a_guest_outlasts_a_new_fingerprint_and_a_new_name() {
    let world = World::start(StoreKind::Embedded, open_to_guests).await;
    world.pay(KEY).await.is_fresh(201);
    let by_json = open_route().set("fingerprint", "{ mode = \"json\" }");
    for route in [by_json, open_route().set("operation", "\"renamed\"")] {
        world.gateway.reload_as_advised(Policy::with(&world.upstream).route(route)).await;
        assert_withheld(&world.pay(KEY).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_record_of_a_guest_outlasts_a_new_optional_scope() {
    let with_config = |api: &Upstream, config| {
        let route = open_route().set("key", "[\"sent\"]");
        Policy::with(api).plugin("sent", "builtin:header-key", config).route(route)
    };
    let world = World::start(StoreKind::Embedded, |api| with_config(api, "{}")).await;
    let for_ledger = |key| payment(key).header("X-Ledger", "east");
    world.send(for_ledger(KEY)).await.is_fresh(201);

    let config = "{ optional_scope = [\"header:X-Ledger\"] }";
    world.gateway.reload(with_config(&world.upstream, config)).await;
    assert_withheld(&world.send(for_ledger(KEY)).await);
    world.pay("later").await.is_fresh(201);
    world.send(for_ledger("later")).await.is_fresh(201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_rule_protects_guests_although_its_route_now_needs_a_caller() {
    let world = World::start(StoreKind::Embedded, open_to_guests).await;
    world.pay(KEY).await.is_fresh(201);

    let route = Route::guarded(OPERATION, PAYMENTS)
        .scope_header("X-Api-Key")
        .set("key", r#"["order-key"]"#)
        .set("missing_key", r#""forward""#)
        .set("overlap", &overlap_with(r#"key = ["client-key"]"#));
    let in_other_header = r#"{ header = "X-Order-Key" }"#;
    let policy =
        Policy::with(&world.upstream).plugin("order-key", "builtin:header-key", in_other_header);
    world.gateway.reload(policy.route(route)).await;

    assert_withheld(&world.pay(KEY).await);
    world.pay("another").await.is_fresh(201);
    assert_withheld(&world.pay("another").await);
    assert_eq!(world.upstream.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_visitor_without_the_cookie_is_protected_only_by_a_key_of_its_own() {
    let route = Route::guarded(OPERATION, PAYMENTS)
        .set("key", "[\"client-key\", \"body\"]")
        .set("scope", "{ cookie = \"session\" }")
        .set("missing_key", "\"forward\"");
    let policy = |api: &Upstream| Policy::with(api).fingerprint("body", &["body"]).route(route);
    let world = World::start(StoreKind::Embedded, policy).await;
    world.pay(KEY).await.is_fresh(201);
    assert_withheld(&world.pay(KEY).await);

    let form = "application/x-www-form-urlencoded";
    let for_token = Request::post(PAYMENTS).key(KEY).header("Content-Type", form);
    let others = [
        Request::post(PAYMENTS).json("{}"),
        for_token.body("grant_type=client_credentials"),
        payment_of(KEY, "{\"grant_type\": \"refresh_token\"}"),
    ];
    for request in others.iter().chain(&others) {
        assert_eq!(world.send(request.clone()).await.outcome(), Some("unprotected"));
    }
}

/// Each call has a new token.
fn with_token(request: Request, issuer: &Issuer, user: &str, claims: Value) -> Request {
    request.header("Authorization", format!("Bearer {}", issuer.token_with(user, claims)))
}

case!(on all, async fn a_retry_with_a_refreshed_jwt_neither_runs_nor_gets_the_response(store) {
    let world = World::start(store, by_authorization).await;
    let issuer = Issuer::new("a");
    let by = |user, claims| with_token(payment("order-17"), &issuer, user, claims);
    let first = by("ana", json!({}));
    let response = world.send(first.clone()).await;

    let refused = world.send(by("ana", json!({ "jti": "2" }))).await;
    assert_withheld(&refused);
    assert!(refused.text().contains("--caller jwt"), "{}", refused.text());
    world.send(first).await.is_replay_of(response.is_fresh(201));

    // These are other callers, or may be.
    world.send(by("ben", json!({}))).await.is_fresh(201);
    world.send(by("ana", json!({ "org_id": "acme" }))).await.is_fresh(201);
    for serial in ["3", "4"] {
        world.send(by("ana", json!({ "sub": null, "jti": serial }))).await.is_fresh(201);
    }
});

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forged_token_does_not_block_the_key_of_its_subject() {
    let world = World::start(StoreKind::Embedded, by_authorization).await;
    let forger = Issuer::new("b");
    world.upstream.next(Reply::status(404));
    world.send(with_token(payment(KEY), &forger, "ana", json!({}))).await.is_fresh(404);
    world.upstream.next(Reply::nothing(End::Reset));
    let junk = with_token(payment_of(KEY, "{}"), &forger, "ana", json!({ "jti": "2" }));
    assert_eq!(world.send(junk).await.outcome(), Some("unknown"));

    world.send(with_token(payment(KEY), &Issuer::new("a"), "ana", json!({}))).await.is_fresh(201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_an_operator_has_freed_runs_again_with_its_token() {
    let world = World::start(StoreKind::Embedded, by_authorization).await;
    let issuer = Issuer::new("a");
    let token = format!("Bearer {}", issuer.token("ana"));
    let first = payment("order-17").header("Authorization", &token);
    let refreshed = || with_token(payment("order-17"), &issuer, "ana", json!({ "jti": "2" }));
    world.upstream.next(Reply::nothing(End::Reset));
    world.send(first.clone()).await;
    world.send(refreshed()).await.is_unknown();

    free(&world, json!({ "operation": OPERATION, "scope": token, "key": "order-17" })).await;
    world.send(first).await.is_fresh(201);
    assert_withheld(&world.send(refreshed()).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deliberate_repeat_runs_whichever_token_each_write_has() {
    let route = Route::guarded(OPERATION, PAYMENTS)
        .set("key", "[\"body\"]")
        .scope_header("Authorization")
        .set("only_consecutive", "true");
    let policy = |api: &Upstream| Policy::with(api).fingerprint("body", &["body"]).route(route);
    let world = World::start(StoreKind::Embedded, policy).await;
    let issuer = Issuer::new("a");
    let [old, new] = ["1", "2"].map(|serial| issuer.token_with("ana", json!({ "jti": serial })));
    let send = |action: &str, token: &str| {
        let request = Request::post(PAYMENTS).json(&format!("{{\"do\": {action:?}}}"));
        world.send(request.header("Authorization", format!("Bearer {token}")))
    };

    for (action, token) in
        [("star", &old), ("unstar", &new), ("star", &old), ("unstar", &old), ("star", &new)]
    {
        send(action, token).await.is_fresh(201);
    }
    assert_withheld(&send("star", &old).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scope_that_is_no_secret_gives_the_response_only_for_a_random_key() {
    let world = World::start(StoreKind::Embedded, by_authorization).await;
    let signed = |signature: u8| {
        format!(
            "AWS4-HMAC-SHA256 Credential=AKID/20260101/eu/pay/aws4_request, Signature={signature}"
        )
    };
    let placeholder = || "Bearer null".to_owned();

    for (one, other) in [(signed(1), signed(2)), (placeholder(), placeholder())] {
        let send =
            |key, credential: &str| world.send(payment(key).header("Authorization", credential));
        let first = send(KEY, &one).await;
        send(KEY, &other).await.is_replay_of(first.is_fresh(201));
        send("order-17", &one).await.is_fresh(201);
        assert_withheld(&send("order-17", &other).await);
    }
    assert_eq!(world.upstream.runs(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_redelivery_of_an_unverified_webhook_gets_only_the_status() {
    let hook = Route::guarded(OPERATION, PAYMENTS).set("key", "[\"event\"]");
    let message = Route::guarded("message", "/queue").set("forward_as", "\"Delivery-Key\"");
    let world = World::start(StoreKind::Embedded, |api| {
        let policy =
            Policy::with(api).plugin("event", "builtin:webhook-id", "{ style = \"standard\" }");
        policy.route(hook).route(message)
    })
    .await;
    world.upstream.always(|_| Reply::status(202).header("Location", "/private").body("private"));

    for delivery in
        [Request::post(PAYMENTS).header("webhook-id", "1"), Request::post("/queue").key("1")]
    {
        assert_eq!(world.send(delivery.clone()).await.text(), "private");
        let replay = world.send(delivery).await;
        assert_eq!((replay.status, replay.outcome()), (202, Some("replayed")));
        assert_eq!((replay.text().as_str(), replay.header("Location")), ("", None));
    }
    assert_eq!(world.upstream.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_rule_of_an_unverified_queue_gives_only_the_status() {
    let with_plugin = |api: &Upstream| {
        let by_id = r#"{ key = ["header:Message-Id"], fingerprint = ["route"] }"#;
        Policy::with(api).plugin("message", "builtin:composite", by_id)
    };
    let queue = Route::guarded(OPERATION, PAYMENTS)
        .set("key", r#"["message"]"#)
        .set("forward_as", r#""Delivery-Key""#);
    let world = World::start(StoreKind::Embedded, |api| with_plugin(api).route(queue)).await;
    world.upstream.always(|_| Reply::status(202).body("private"));
    let message = |id| Request::post(PAYMENTS).header("Message-Id", id);
    assert_eq!(world.send(message("before")).await.text(), "private");

    let route = open_route()
        .set("missing_key", r#""forward""#)
        .set("overlap", &overlap_with(r#"key = ["message"], scope = "shared""#));
    world.gateway.reload(with_plugin(&world.upstream).route(route)).await;
    assert_eq!(world.send(message("after")).await.text(), "private");

    for id in ["before", "after"] {
        let replay = world.send(message(id)).await;
        assert_eq!((replay.status, replay.text().as_str()), (202, ""));
    }

    // The route's own rule has a record of this request too, which only its caller finds.
    let of_ana = || message("of-ana").key(KEY).header("X-Api-Key", "ana");
    let first = world.send(of_ana()).await;
    world.send(of_ana()).await.is_replay_of(first.is_fresh(202));
    assert_eq!(world.send(message("of-ana")).await.text(), "");
    assert_eq!(world.upstream.runs(), 3);
}
