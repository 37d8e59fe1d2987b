//! `GET /activity` and `GET /routes`, which the console shows.

use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Reply, Route, Store, StoreKind, Upstream, wait};
use serde_json::{Value, json};

async fn get(gateway: &Gateway, path: &str) -> Value {
    serde_json::from_slice(&gateway.ask(path).await.body).expect("JSON")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn activity_counts_each_request_once_by_time_operation_and_endpoint() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    gateway.send(payment(KEY)).await;
    upstream.next(Reply::nothing(End::Reset));
    gateway.send(payment("\"lost\"")).await.is_ambiguous_failure();

    let activity = wait::until("a sample with all three requests", async || {
        let activity = get(&gateway, "/activity?minutes=5").await;
        let intervals = activity["intervals"].as_array()?.iter();
        let requests: u64 = intervals.filter_map(|each| each["requests"]["count"].as_u64()).sum();
        (requests == 3).then_some(activity)
    })
    .await;
    let outcomes = json!({ "fresh": 1, "replayed": 1, "unknown": 1 });
    assert_eq!(activity["last_minute"]["outcomes"], outcomes);
    assert_eq!(activity["last_minute"]["upstream"]["count"], 2);
    assert!(activity["last_minute"]["store"]["p99_ms"].as_f64() > Some(0.0), "{activity}");
    assert_eq!(activity["operations"][0]["operation"], OPERATION);
    assert_eq!(activity["operations"][0]["outcomes"], outcomes);
    assert_eq!(activity["endpoints"][0]["results"], json!({ "2xx": 1, "lost": 1 }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_shows_its_effective_settings_and_no_credential() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let probe = r#"{ path = "/by-key/{key}?token=hunter2", headers = { X-Token = "hunter2" }, completed = { status = [200] } }"#;
    let refund = Route::guarded("refund", "/refunds")
        .set("retention", "\"2h\"")
        .set("client_retries_for", "\"1h\"")
        .set("replay_drop", r#"["X-Shard"]"#)
        .set("on_store_error", "\"forward\"")
        .set("settle", "{ store = [500] }")
        .set("probe", probe);
    let gateway = Gateway::start(&store, Policy::payments(&upstream).route(refund)).await;

    let found = get(&gateway, "/routes?operation=refund").await;
    assert!(!found.to_string().contains("hunter2"), "{found}");
    let route = &found["routes"][0];
    assert_eq!(route["settings"]["retention"], "2h");
    assert_eq!(route["settings"]["max_body"], "1MiB", "a default");
    assert_eq!(route["settings"]["client_retries_for"], "1h");
    let dropped = route["settings"]["replay_drop"].as_array().expect("a list");
    assert!(dropped.contains(&json!("x-shard")) && dropped.contains(&json!("date")), "{route}");
    assert_eq!(route["statuses"]["unknown"], json!([[408, 408], [502, 510], [512, 599]]));
    assert_eq!(route["exceptions"][0]["setting"], "on_store_error = \"forward\"");
    assert_eq!(get(&gateway, "/routes?operation=none").await, json!({ "routes": [] }));
}
