//! Second passes, interruptions, and commands that would lose records.

use std::process::{Command, Stdio};

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::payment;
use oncegate_test_support::{Gate, Gateway, Policy, Reply, Store, StoreKind, Upstream};
use serde_json::Value;

use super::{copy, is_moving, refused, store, succeeded, until_ready, until_status_says};

const NEVER_HAPPENED: &str = r#"{"outcome":"never-happened","by":"ann"}"#;

async fn unmark(
    marked: &Store,
    options: &[&str],
) -> oncegate_test_support::operator::CommandOutput {
    store(&[&["unmark", &marked.url(), "--namespace", "test"], options].concat()).await
}

/// A store with one paid key, whose gateway has stopped.
async fn used(kind: StoreKind, upstream: &Upstream, key: &str) -> Store {
    let store = Store::start(kind);
    let gateway = Gateway::start(&store, Policy::payments(upstream)).await;
    gateway.send(payment(key)).await.is_fresh(201);
    assert!(gateway.terminate().await.success());
    store
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_pass_writes_what_has_changed_and_a_copy_is_opened_only_by_force() {
    let (upstream, source) = (Upstream::start().await, Store::redis());
    let target = Store::start(StoreKind::Embedded);
    let old = Gateway::start(&source, Policy::payments(&upstream)).await;
    let paid = old.send(payment("paid")).await;
    upstream.next(Reply::nothing(End::Close));
    old.send(payment("lost")).await;
    let first = copy(&source.url(), &target.url(), &[]).await;
    succeeded(&first, "copied 2 records: 2 written, 0 removed");
    assert!(first.err.contains("copying records: 0 of 2 …"), "{first:?}");

    assert_eq!(old.resolve(&old.the_unknown_key().await, NEVER_HAPPENED).await.status, 200);
    upstream.next(Reply::nothing(End::Close));
    old.send(payment("later")).await;
    succeeded(&copy(&source.url(), &target.url(), &[]).await, "2 records: 1 written, 1 removed");
    succeeded(&copy(&source.url(), &target.url(), &[]).await, "2 records: 0 written, 0 removed");
    old.send(payment("the-source-goes-on")).await.is_fresh(201);

    refused(&unmark(&target, &[]).await, 3, "add --force");
    succeeded(&unmark(&target, &["--force"]).await, "is open");
    let new = Gateway::start(&target, Policy::payments(&upstream)).await;
    new.send(payment("paid")).await.is_replay_of(&paid);
    new.send(payment("lost")).await.is_fresh(201);
    until("the unknown outcome in the target's index", async || {
        let totals: Value = serde_json::from_slice(&new.ask("/unknown").await.body).expect("JSON");
        (totals["total"] == 1 && totals["complete"] == true).then_some(())
    })
    .await;
    assert!(new.terminate().await.success());
    refused(&copy(&source.url(), &target.url(), &[]).await, 3, "add --replace");
    succeeded(&copy(&source.url(), &target.url(), &["--replace"]).await, "1 written, 1 removed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_move_refuses_changes_until_it_is_cancelled_or_finished() {
    let (upstream, gate, source) = (Upstream::start().await, Gate::new(), Store::redis());
    let target = Store::start(StoreKind::Embedded);
    let old = Gateway::start(&source, Policy::payments(&upstream)).await;
    upstream.next(Reply::nothing(End::Close));
    old.send(payment("lost")).await;
    let lost = old.the_unknown_key().await;
    upstream.next(Reply::counted(2).held_by(&gate));
    let slow = old.spawn_send(payment("slow"));
    upstream.until_runs(2).await;
    let interrupt = async || {
        let mut command = Command::new(binary());
        command.args(["store", "copy", "--move", "--namespace", "test"]);
        command.args(["--from", &source.url(), "--to", &target.url()]).stderr(Stdio::null());
        let mut moving = command.spawn().expect("the command runs");
        until_status_says(&old, "is being moved").await;
        moving.kill().and_then(|()| moving.wait()).expect("killed");
    };

    interrupt().await;
    is_moving(&old.send(payment("new")).await);
    assert_eq!(old.resolve(&lost, NEVER_HAPPENED).await.status, 503);
    let elsewhere = Store::start(StoreKind::Embedded);
    refused(&copy(&source.url(), &elsewhere.url(), &["--move"]).await, 3, "Finish that move");
    succeeded(&unmark(&source, &[]).await, "is open");
    let retry =
        async || Some(old.send(payment("new")).await).filter(|response| response.status != 503);
    let paid = until("the source to be open", retry).await;

    interrupt().await;
    let moved = copy(&source.url(), &target.url(), &["--move", "--wait", "0s"]).await;
    succeeded(&moved, "1 executions had not ended");
    gate.open();
    slow.await.expect("the client lives").is_fresh(201);
    refused(&unmark(&source, &[]).await, 3, "has moved to");
    refused(&copy(&source.url(), &elsewhere.url(), &[]).await, 3, "Copy from there");
    let new = Gateway::start(&target, Policy::payments(&upstream).without_waiting()).await;
    new.send(payment("new")).await.is_replay_of(paid.is_fresh(201));
    new.send(payment("lost")).await.is_unknown();
    assert_eq!(new.send(payment("slow")).await.status, 409);

    // The way back needs no --replace: the old store has nothing of its own.
    let later = new.send(payment("later")).await;
    assert!(new.terminate().await.success());
    succeeded(&copy(&target.url(), &source.url(), &["--move"]).await, "moved 4 records");
    until_ready(&old).await;
    old.send(payment("later")).await.is_replay_of(later.is_fresh(201));
    assert_eq!(upstream.runs(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_does_not_open_a_target_that_a_backup_has_rolled_back() {
    let (upstream, source, target) = (Upstream::start().await, Store::redis(), Store::redis());
    let backup = Store::start(StoreKind::Embedded);
    let old = Gateway::start(&source, Policy::payments(&upstream)).await;
    old.send(payment("early")).await.is_fresh(201);
    succeeded(&copy(&source.url(), &backup.url(), &[]).await, "copied 1 records");
    let late = old.send(payment("late")).await;
    let moving = || copy(&source.url(), &target.url(), &["--move"]);
    succeeded(&moving().await, "moved 2 records");
    // The marks of a move that has failed just before it opened the target.
    let fail_at_last_step = || {
        let moved = source.cli(&["GET", "test:{memo-move-0}"]);
        let mut mark: Value = serde_json::from_str(&moved).expect("a mark");
        mark["stage"] = "copy".into();
        mark["other"] = source.url().into();
        for copy in 0..8 {
            target.cli(&["SET", &format!("test:{{memo-move-{copy}}}"), &mark.to_string()]);
        }
    };
    fail_at_last_step();
    succeeded(&moving().await, "has moved already");

    fail_at_last_step();
    succeeded(&copy(&backup.url(), &target.url(), &[]).await, "1 removed");
    refused(&moving().await, 3, "a later copy has overwritten");
    succeeded(&unmark(&source, &["--force"]).await, "is open");
    succeeded(&moving().await, "moved 2 records");
    let new = Gateway::start(&target, Policy::payments(&upstream)).await;
    new.send(payment("late")).await.is_replay_of(late.is_fresh(201));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_that_was_paused_throughout_a_move_executes_nothing() {
    let (upstream, source) = (Upstream::start().await, Store::redis());
    let target = Store::start(StoreKind::Embedded);
    let old = Gateway::start(&source, Policy::payments(&upstream)).await;
    old.send(payment("paid")).await.is_fresh(201);
    old.pause();
    succeeded(&copy(&source.url(), &target.url(), &["--move"]).await, "moved 1 records");
    let waiting = old.spawn_send(payment("new"));
    old.resume();
    is_moving(&waiting.await.expect("the client lives"));
    assert_eq!((upstream.runs(), source.records().len()), (1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_store_or_namespace_is_refused() {
    let upstream = Upstream::start().await;
    let (embedded, mut redis) = tokio::join!(
        used(StoreKind::Embedded, &upstream, "one"),
        used(StoreKind::Redis, &upstream, "two")
    );
    let empty = Store::start(StoreKind::Embedded);
    let (from, to, nothing) = (embedded.url(), redis.url(), empty.url());
    refused(&copy(&from, &to, &["--move"]).await, 3, "has records or a ledger of its own");
    assert_eq!(redis.cli(&["KEYS", "*move*"]), "");
    refused(&copy(&nothing, &to, &[]).await, 2, "holds no embedded store");
    refused(&copy(&to, &to, &[]).await, 2, "the same store");
    let alias = format!("redis://127.0.0.1:{}", redis.server().port());
    refused(&copy(&to, &alias, &["--replace"]).await, 3, "the same store");
    refused(&store(&["copy", "--from", &to, "--to", &nothing]).await, 3, "namespace `oncegate`");
    // The store that this has made has noted no namespace, like one of version 0.2.0.
    let unnamed = store(&["copy", "--from", &nothing, "--to", &to]).await;
    refused(&unnamed, 2, "--namespace: is required");
    let with_password = copy(&from, "redis://:hunter2@127.0.0.1:1", &[]).await;
    refused(&with_password, 2, "ONCEGATE_TO_PASSWORD");
    assert!(!with_password.err.contains("hunter2"));

    let directory = tempfile::tempdir().expect("a directory");
    let policy = directory.path().join("oncegate.toml");
    let launch = Launch::new(&redis, Policy::payments(&upstream)).namespace("other");
    std::fs::write(&policy, launch.document()).expect("written");
    let renamed = store(&["copy", "--from", &from, "--to", &policy.to_string_lossy()]).await;
    refused(&renamed, 2, "so it cannot change");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_redis_is_left_with_the_login_from_a_policy() {
    let upstream = Upstream::start().await;
    let mut source = used(StoreKind::Redis, &upstream, "paid").await;
    let rights = "on >s3cret ~test:* +evalsha +script|load +time +get +set +del +info +scan";
    source.server().set_user("gateway", &rights.split(' ').collect::<Vec<_>>());
    source.cli(&["CONFIG", "SET", "maxmemory", "1"]);
    let directory = tempfile::tempdir().expect("a directory");
    let (policy, target) = (directory.path().join("old.toml"), Store::start(StoreKind::Embedded));
    let text =
        format!("[store]\nurl = {:?}\nnamespace = 'test'\nusername = 'gateway'", source.url());
    std::fs::write(&policy, text).expect("written");
    let mut command = Command::new(binary());
    command.args(["store", "copy", "--move", "--to", &target.url(), "--from"]).arg(&policy);
    let moved =
        oncegate_test_support::operator::run(command.env("ONCEGATE_FROM_PASSWORD", "s3cret"));
    succeeded(&moved, "moved 1 records");
    let new = Gateway::start(&target, Policy::payments(&upstream)).await;
    assert_eq!(new.send(payment("paid")).await.outcome(), Some("replayed"));
}
