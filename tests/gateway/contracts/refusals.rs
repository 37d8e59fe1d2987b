//! Status, code, headers and body of refusals.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{Gate, Policy, Reply, Request, Route, StoreKind, World};
use serde_json::json;

use super::{OTHER_BODY, json_of, world_with};
use crate::common::read_file;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_with_a_contract_changes_refusals_but_no_key_and_no_metric() {
    let world = World::payments(StoreKind::Embedded).await;
    let first = world.pay(KEY).await;
    world.send(payment_of(KEY, OTHER_BODY)).await.is_mismatch();
    let contract = r#"{ refusals.key-reused = { status = 409, code = "taken", headers = { X-Error = "Taken", Cache-Control = "private" } } }"#;
    world.gateway.reload(Policy::payments_with(&world.upstream, "contract", contract)).await;

    world.pay(KEY).await.is_replay_of(&first);
    let mismatch = world.send(payment_of(KEY, OTHER_BODY)).await;
    mismatch.is_problem(409, "key-reused", "new-key");
    assert_eq!(json_of(&mismatch)["code"], "taken");
    assert_eq!(mismatch.header("X-Error"), Some("Taken"));
    assert_eq!(mismatch.header("Cache-Control"), Some("private"));
    assert_eq!(mismatch.header("Idempotency-Retry"), Some("new-key"));
    assert_eq!(mismatch.outcome(), Some("mismatch"));
    let missing = world.send(Request::post(PAYMENTS).json(BODY)).await;
    assert_eq!(missing.is_problem(400, "key-missing", "new-key").header("X-Error"), None);
    assert_eq!(world.gateway.metrics().await.outcome("mismatch"), 2);
    assert_eq!(world.upstream.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acp_refusals_are_flat_and_have_its_codes_and_types() {
    let policy = |it: &_| Policy::payments_with(it, "contract", "\"acp\"").without_waiting();
    let world = World::start(StoreKind::Embedded, policy).await;
    let gate = Gate::new();
    world.upstream.next(Reply::status(201).held_by(&gate));
    let first = world.gateway.spawn_send(payment(KEY));
    world.upstream.until_runs(1).await;
    let running = world.pay(KEY).await;
    assert!(running.retry_after_s() >= 1);
    gate.open();
    first.await.expect("an answer").is_fresh(201);
    let mismatch = world.send(payment_of(KEY, OTHER_BODY)).await;
    let missing = world.send(Request::post(PAYMENTS).json(BODY)).await;
    world.upstream.next(Reply::nothing(End::Close));
    let lost = world.pay("lost").await;
    for (response, status, kind, code) in [
        (running, 409, "invalid_request", "idempotency_in_flight"),
        (mismatch, 422, "invalid_request", "idempotency_conflict"),
        (missing, 400, "invalid_request", "idempotency_key_required"),
        (lost, 502, "processing_error", "outcome-unknown"),
    ] {
        let body = json_of(&response);
        let message = body["message"].as_str().expect("a message");
        assert_eq!(body, json!({ "type": kind, "code": code, "message": message }));
        assert_eq!(response.status, status, "{response:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mismatch_has_the_status_and_body_of_each_preset() {
    for (preset, status, pointer, expected) in [
        ("\"stripe\"", 400, "/error/type", "idempotency_error"),
        ("\"openai\"", 422, "/error/code", "key-reused"),
        ("\"ucp\"", 409, "/code", "key-reused"),
    ] {
        let world = world_with(preset).await;
        world.pay(KEY).await.is_fresh(201);
        let mismatch = world.send(payment_of(KEY, OTHER_BODY)).await;
        assert_eq!(mismatch.status, status, "{mismatch:?}");
        assert_eq!(json_of(&mismatch).pointer(pointer), Some(&json!(expected)), "{preset}");
        assert_eq!(mismatch.header("Idempotency-Retry"), Some("new-key"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_manuals_template_for_ec2_gives_xml() {
    let page = read_file("docs/reference/headers-and-errors.md");
    let block = page.split("```").find(|block| block.contains("<Response>")).expect("the example");
    let fields = block.lines().filter_map(|line| line.split_once(" = "));
    let route = Route::guarded(OPERATION, PAYMENTS);
    let route = fields.fold(route, |route, (field, value)| route.set(field, value));
    let world =
        World::start(StoreKind::Embedded, |upstream| Policy::with(upstream).route(route)).await;
    world.pay(KEY).await.is_fresh(201);
    let mismatch = world.send(payment_of(KEY, OTHER_BODY)).await;
    assert_eq!((mismatch.status, mismatch.header("Content-Type")), (400, Some("text/xml")));
    let start =
        "<Response><Errors><Error><Code>IdempotentParameterMismatch</Code><Message>This key";
    assert!(mismatch.text().starts_with(start), "{mismatch:?}");
}
