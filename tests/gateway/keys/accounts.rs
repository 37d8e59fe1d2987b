//! Callers with several accounts, credentials in one of two headers, and keys of any text.

use std::time::{Duration, SystemTime};

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Request, Route, StoreKind, Upstream, World};

use super::derived_by;
use crate::common::utc;

fn by_token(upstream: &Upstream, field: &str, value: &str) -> Policy {
    let route = Route::guarded(OPERATION, PAYMENTS).scope_header("X-Token").set(field, value);
    Policy::with(upstream).route(route)
}

/// Each of these runs, and its retry gets its own response.
async fn each_runs_once(world: &World, requests: &[Request]) {
    for request in requests {
        let first = world.send(request.clone()).await;
        world.send(request.clone()).await.is_replay_of(first.is_fresh(201));
    }
    assert_eq!(world.upstream.runs(), requests.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_combination_of_optional_parts_has_its_own_keys() {
    let policy = derived_by("header-key", r#"{ optional_scope = ["header:A", "header:B"] }"#);
    let world = World::start(StoreKind::Embedded, policy).await;
    let with = |name, value| payment(KEY).header(name, value);
    let both = with("A", "1").header("B", "1");
    each_runs_once(&world, &[payment(KEY), with("A", "1"), with("A", "2"), with("B", "1"), both])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_of_any_text_reaches_the_upstream_unchanged() {
    let world =
        World::start(StoreKind::Embedded, derived_by("header-key", "{ any_text = true }")).await;
    let with = |key: &str| Request::post(PAYMENTS).header("Idempotency-Key", key).json("{}");
    let keys = ["payout 13:00", "a;b", "a;c", "a, b", "\"a", "a\\b"];
    each_runs_once(&world, &keys.map(with)).await;
    for (run, key) in world.upstream.executions().iter().zip(keys) {
        assert_eq!(run.headers.one("Idempotency-Key"), Some(key));
    }
    for key in ["", "\"\"", "zwölf", &"a ".repeat(200)] {
        world.send(with(key)).await.is_invalid_key();
    }
    world.send(with("a b").header("Idempotency-Key", "c")).await.is_invalid_key();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fallback_names_the_caller_only_where_the_usual_header_is_missing() {
    let policy = |upstream: &Upstream| by_token(upstream, "scope_fallback", "'X-Other'");
    let world = World::start(StoreKind::Embedded, policy).await;
    let with = |name, value| payment(KEY).header(name, value);
    each_runs_once(&world, &[with("X-Token", "a"), with("X-Other", "a"), with("X-Other", "b")])
        .await;
    world.send(with("X-Token", "c").header("X-Other", "b")).await.is_fresh(201);
    world.send(with("X-Other", "")).await.has_code(401, "scope-missing");
    let same = by_token(&world.upstream, "scope_fallback", "'x-token'");
    world.gateway.reload_refused(&same, "with another header").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upload_that_expects_continue_is_not_refused_for_a_header_that_it_may_lack() {
    for (field, value) in [("missing_scope", "'forward'"), ("scope_fallback", "'X-Other'")] {
        let world =
            World::start(StoreKind::Embedded, |upstream| by_token(upstream, field, value)).await;
        let upload = payment(KEY).header("X-Other", "a").header("Expect", "100-continue");
        assert_eq!(world.send(upload).await.status, 201, "{field}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_in_the_fallback_keeps_its_keys_when_the_operation_is_renamed() {
    let policy = |upstream: &Upstream| by_token(upstream, "scope_fallback", "'X-Other'");
    let world = World::start(StoreKind::Embedded, policy).await;
    let request = payment(KEY).header("X-Other", "a");
    let first = world.send(request.clone()).await;
    let until = utc(SystemTime::now() + Duration::from_secs(30 * 86_400));
    let renamed = Route::guarded("renamed", PAYMENTS)
        .scope_header("X-Token")
        .set("scope_fallback", "'X-Other'")
        .set("overlap", &format!("{{ until = {until:?}, operation = {OPERATION:?} }}"));
    world.gateway.reload(Policy::with(&world.upstream).route(renamed)).await;
    world.send(request).await.is_replay_of(first.is_fresh(201));
    assert_eq!(world.upstream.runs(), 1);
}
