//! No change of the policies removes a guard unseen.

use std::fmt::Display;

use oncegate_test_support::operator::command;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::KEY;
use oncegate_test_support::{Gateway, Policy, Route, StoreKind, Upstream, World};

const NAMED: &str = "`POST /v1/payments` is no longer guarded";

fn unguarded(upstream: &Upstream) -> Policy {
    Policy::with(upstream).route(Route::open("everything-else", &["POST"], "/{*rest}"))
}

fn guarding(upstream: &Upstream, path: &str) -> Policy {
    unguarded(upstream).route(Route::guarded(OPERATION, path))
}

async fn guarded_world() -> World {
    World::start(StoreKind::Embedded, |upstream| guarding(upstream, PAYMENTS)).await
}

/// Saves a policy, and returns when the watcher has held it back.
async fn save_and_see_it_wait(gateway: &Gateway, policy: impl Display) {
    gateway.write(policy);
    until("the change to wait", async || {
        gateway.status().await["last_reload"]["waits_until"].as_str().map(drop)
    })
    .await;
}

/// Saves a policy, and fails if the watcher holds it back.
async fn save_and_see_it_apply(gateway: &Gateway, policy: impl Display) {
    let before = gateway.generation().await;
    gateway.write(policy);
    until("the change to apply", async || {
        let status = gateway.status().await;
        assert!(status["last_reload"]["waits_until"].is_null(), "{status}");
        (status["generation"].as_u64() > Some(before)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_half_written_file_removes_no_guard_even_if_the_finished_one_is_refused() {
    let world = guarded_world().await;
    let first = world.pay(KEY).await;
    save_and_see_it_wait(&world.gateway, unguarded(&world.upstream)).await;
    world.pay(KEY).await.is_replay_of(&first);
    let status = command(&world.gateway, &["status"], &[]).out;
    assert!(
        status.contains(": waits, the old") && status.contains("POST /v1/payments"),
        "{status}"
    );
    let refusals = [("result", "refused")];
    assert_eq!(world.gateway.metrics().await.sum("oncegate_reloads_total", &refusals), 0);

    let finished = Policy::payments_with(&world.upstream, "retension", "\"1h\"");
    world.gateway.reload_refused(finished, "retension").await;
    assert!(world.gateway.status().await["last_reload"]["waits_until"].is_null());
    world.pay(KEY).await.is_replay_of(&first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_stands_is_applied_and_one_that_was_overwritten_is_not() {
    let (overwritten, standing) = (guarded_world().await, guarded_world().await);
    save_and_see_it_wait(&overwritten.gateway, unguarded(&overwritten.upstream)).await;
    overwritten.gateway.reload_refused("[[route]\n", "oncegate.toml").await;
    save_and_see_it_wait(&standing.gateway, unguarded(&standing.upstream)).await;
    standing.gateway.until_logged(NAMED).await;
    until("the removal", async || (standing.gateway.generation().await == 2).then_some(())).await;
    assert_eq!(standing.pay(KEY).await.outcome(), None);
    overwritten.pay(KEY).await.is_fresh(201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn saving_the_same_routes_again_does_not_prolong_the_wait() {
    let world = guarded_world().await;
    save_and_see_it_wait(&world.gateway, unguarded(&world.upstream)).await;
    let first = world.gateway.status().await["last_reload"].take();
    let later = until("a reload in another second", async || {
        world.gateway.write(unguarded(&world.upstream));
        Some(world.gateway.status().await["last_reload"].take())
            .filter(|it| it["at"] != first["at"])
    })
    .await;
    assert_eq!(later["waits_until"], first["waits_until"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_and_the_signal_remove_a_guard_at_once_and_name_it() {
    let world = guarded_world().await;
    save_and_see_it_wait(&world.gateway, unguarded(&world.upstream)).await;
    let reload = command(&world.gateway, &["reload"], &["--by", "test"]);
    assert!(reload.code == Some(0) && reload.out.contains(NAMED), "{reload:?}");
    assert_eq!(world.pay(KEY).await.outcome(), None);

    let world = guarded_world().await;
    save_and_see_it_wait(&world.gateway, unguarded(&world.upstream)).await;
    let waits_until = world.gateway.status().await["last_reload"]["waits_until"].take();
    world.gateway.hang_up();
    let applied = until("the reload", async || {
        Some(world.gateway.status().await["last_reload"].take()).filter(|it| it["ok"] == true)
    })
    .await;
    assert!(applied["at"].as_str() < waits_until.as_str(), "{applied}");
    world.gateway.until_logged(NAMED).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shadow_mode_applies_at_once() {
    let world = World::payments(StoreKind::Embedded).await;
    let shadow = Policy::payments_with(&world.upstream, "mode", "\"shadow\"");
    save_and_see_it_apply(&world.gateway, shadow).await;
    world.gateway.until_logged(NAMED).await;
    assert_eq!(world.gateway.status().await["route_warnings"], serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_that_disappears_and_returns_without_its_key_is_held_back() {
    let world = World::payments(StoreKind::Embedded).await;
    let other = || Policy::with(&world.upstream).route(Route::guarded("other", "/other"));
    save_and_see_it_apply(&world.gateway, other()).await;
    let half = other().route(Route::open(OPERATION, &["POST"], PAYMENTS));
    save_and_see_it_wait(&world.gateway, half).await;
    assert_eq!((world.pay(KEY).await.status, world.upstream.runs()), (404, 0));
}
