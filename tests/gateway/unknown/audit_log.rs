//! Every resolution is written to the audit log first.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::operator::{audit_lines, keys};
use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gate, Policy, Reply, Store, StoreKind, Upstream};

use super::{make_unknown, start_with_audit_log};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_its_audit_line_nothing_is_resolved() {
    let directory = tempfile::tempdir().expect("a directory");
    let folder = directory.path().join("audit");
    std::fs::create_dir(&folder).expect("made");
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let (gateway, audit) = start_with_audit_log(&store, &upstream, &folder).await;
    make_unknown(&gateway, &upstream, KEY).await;
    let identity = gateway.the_unknown_key().await;
    std::fs::remove_dir_all(&folder).expect("removed");
    let resolution = r#"{"outcome":"never-happened","by":"ana"}"#;
    gateway.resolve(&identity, resolution).await.has_code(503, "audit-unavailable");
    gateway.until_logged("the audit log cannot be written").await;
    gateway.send(payment(KEY)).await.is_unknown();
    assert_eq!(gateway.metrics().await.sum("oncegate_resolutions_total", &[]), 0);
    let failed = keys(&gateway, "resolve", &[&identity, "never-happened", "--by", "ana"]);
    assert_eq!(failed.code, Some(1), "{failed:?}");

    std::fs::create_dir(&folder).expect("made again");
    assert_eq!(gateway.resolve(&identity, resolution).await.status, 200);
    assert_eq!(audit_lines(&audit).len(), 1);
    gateway.send(payment(KEY)).await.is_fresh(201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_resolution_gets_a_second_line_in_the_audit_log() {
    let directory = tempfile::tempdir().expect("a directory");
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let (gateway, audit) = start_with_audit_log(&store, &upstream, directory.path()).await;
    let gate = Gate::new();
    upstream.next(Reply::counted(1).held_by(&gate));
    let running = gateway.spawn_send(payment(KEY));
    upstream.until_runs(1).await;
    let found = keys(&gateway, "get", &["--operation", OPERATION, "--key", KEY, "--json"]).json();
    let identity = found["identity"].as_str().expect("an identity");
    let resolution = r#"{"outcome":"never-happened","by":"ana"}"#;
    gateway.resolve(identity, resolution).await.has_code(409, "not-unsettled");
    let lines = audit_lines(&audit);
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert_eq!(lines[1]["event"], "not-resolved", "{lines:?}");
    assert_eq!(lines[1]["result"], "moved-on", "{lines:?}");
    assert_eq!(lines[1]["state"], "dispatched", "{lines:?}");
    gate.open();
    running.await.expect("the client lives").is_fresh(201);
}

/// Frees a key, stops the gateway, and returns its log as soon as that has `expected`.
async fn log_of_a_resolution(variables: &[(&str, &str)], expected: &str) -> String {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let mut launch = Launch::new(&store, Policy::payments(&upstream));
    for (name, value) in variables {
        launch = launch.env(name, value);
    }
    let gateway = launch.start().await;
    make_unknown(&gateway, &upstream, KEY).await;
    let identity = gateway.the_unknown_key().await;
    let resolution = r#"{"outcome":"never-happened","by":"ana","note":"INC-1"}"#;
    assert_eq!(gateway.resolve(&identity, resolution).await.status, 200);
    gateway.ask_to_stop();
    gateway.until_logged(expected).await;
    gateway.log()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_filter_hides_the_only_copy_of_an_audit_line() {
    for filter in ["warn", "off", "warn,oncegate_audit=off,oncegate_audit[{by}]=off"] {
        let log = log_of_a_resolution(&[("RUST_LOG", filter)], "INC-1").await;
        let lines: Vec<&str> = log.lines().filter(|line| line.contains(" INFO ")).collect();
        assert!(matches!(lines[..], [line] if line.contains("INC-1")), "{filter}: {log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_an_audit_file_the_filter_applies_to_audit_lines() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("audit.jsonl").display().to_string();
    for (filter, is_logged) in [("warn", false), ("warn,oncegate_audit=info", true)] {
        // The last line of the log shows that no audit line is still on its way.
        let filter = format!("{filter},oncegate_server::app=info");
        let variables = [("RUST_LOG", filter.as_str()), ("ONCEGATE_ADMIN__AUDIT_LOG", &path)];
        let log = log_of_a_resolution(&variables, "drained").await;
        assert_eq!(log.contains("INC-1"), is_logged, "{filter}: {log}");
    }
}

#[tokio::test]
async fn an_unwritable_audit_log_fails_the_start() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let refusal = Launch::new(&store, Policy::payments(&upstream))
        .env("ONCEGATE_ADMIN__AUDIT_LOG", "/nonexistent/folder/audit.jsonl")
        .refused()
        .await;
    assert_eq!(refusal.code, Some(1));
    let expected = "admin.audit_log: /nonexistent/folder/audit.jsonl cannot be written";
    assert!(refusal.log.contains(expected), "{}", refusal.log);
}
