//! What the gateway logs about plugins.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Request, Route, Store, StoreKind, Upstream};
use serde_json::{Value, json};

use super::{TRIGGER, Workspace};

/// Starts a gateway whose plugin has this behaviour for requests with [`TRIGGER`].
async fn start_with_plugin(behaviour: &str) -> (Gateway, Upstream, Store, Workspace) {
    let (workspace, upstream) = (Workspace::new(), Upstream::start().await);
    let store = Store::start(StoreKind::Embedded);
    let component = workspace.path().join("my.wasm").display().to_string();
    let config = format!("{{ behaviour = {behaviour:?}, when_header = {TRIGGER:?} }}");
    let policy = Policy::with(&upstream)
        .plugin("my", &component, &config)
        .route(Route::guarded(OPERATION, PAYMENTS).set("key", "[\"my\"]"));
    let launch = Launch::new(&store, policy).argument("--log-format=json");
    let gateway = launch.env("ONCEGATE_LISTENER__ACCESS_LOG", "text").start().await;
    (gateway, upstream, store, workspace)
}

fn triggering() -> Request {
    payment(KEY).header(TRIGGER, "1")
}

/// Waits for a line of the JSON log with this text, and checks that it has `message` only once.
async fn logged(gateway: &Gateway, text: &str) -> Value {
    gateway.until_logged(text).await;
    let log = gateway.log();
    let line = log.lines().find(|line| line.contains(text)).expect("it was logged");
    assert_eq!(line.matches("\"message\":").count(), 1, "{line}");
    serde_json::from_str(line).expect("a line of JSON")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_plugin_prints_is_not_logged_by_default() {
    let (gateway, _upstream, _store, _workspace) = start_with_plugin("chatter").await;
    gateway.send(triggering()).await.is_fresh(201);
    gateway.until_logged("line 16").await;
    assert!(!gateway.log().contains("a printed key"), "{}", gateway.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trap_has_its_reason_in_the_log_and_not_in_the_response() {
    let (gateway, upstream, _store, _workspace) = start_with_plugin("last-words").await;
    let refused = gateway.send(triggering()).await;
    refused.has_code(500, "plugin-failed");
    assert!(!refused.text().contains("currency"), "{}", refused.text());
    let line = logged(&gateway, "a plugin failed").await;
    let error = line["fields"]["error"].as_str().expect("text");
    assert!(error.contains("there is no rate for the currency"), "{line}");
    assert_eq!(upstream.runs(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reason_of_a_bypass_is_in_the_access_log() {
    let (gateway, _upstream, _store, _workspace) = start_with_plugin("bypass").await;
    gateway.send(triggering()).await;
    until("the request in the access log", async || {
        gateway.printed().contains("maintenance window").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retention_above_the_maximum_is_logged_once() {
    let (gateway, _upstream, _store, _workspace) = start_with_plugin("for-ever").await;
    for _ in 0..2 {
        gateway.send(triggering()).await;
    }
    let line = logged(&gateway, "a longer retention than `retention_max`").await;
    assert_eq!(line["fields"]["operation"], OPERATION);
    assert_eq!(gateway.log().matches("a longer retention than").count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plugin_log_lines_name_the_request_and_count_dropped_lines() {
    let (gateway, _upstream, _store, _workspace) = start_with_plugin("chatter").await;
    gateway.send(triggering()).await.is_fresh(201);
    let dropped = logged(&gateway, "plugin messages dropped").await;
    assert_eq!(dropped["fields"]["dropped"], 4);
    let first = logged(&gateway, "line 1").await;
    let fields = &first["fields"];
    assert_eq!((&fields["plugin"], &fields["text"]), (&json!("my"), &json!("line 1")));
    assert_eq!(fields["operation"], OPERATION);
    assert!(fields["request"].is_string(), "{first}");
    assert_eq!(fields["request"], dropped["fields"]["request"], "lines of one request");
}
