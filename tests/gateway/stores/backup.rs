//! Backups of the embedded store.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::world::payment;
use oncegate_test_support::{
    Connection, Gateway, Policy, Request, Response, Store, StoreKind, Upstream,
};

use crate::common::ADMIN_TOKEN;

async fn post(gateway: &Gateway, path: &str) -> Response {
    let mut connection = Connection::to(gateway.admin_address()).await;
    let request = Request::post(path).header("Authorization", format!("Bearer {ADMIN_TOKEN}"));
    connection.exchange(&request).await
}

async fn launch(store: &Store, upstream: &Upstream) -> Gateway {
    let launch = Launch::new(store, Policy::payments(upstream));
    launch.env("ONCEGATE_ADMIN__TOKEN", ADMIN_TOKEN).start().await
}

#[tokio::test]
async fn a_gateway_started_from_a_backup_replays_what_was_done_before_it() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = launch(&store, &upstream).await;
    let first = gateway.send(payment("\"paid-once\"")).await;
    let backup = post(&gateway, "/store/backup?name=nightly").await;
    assert_eq!(backup.status, 201, "{backup:?}");
    let report: serde_json::Value = serde_json::from_slice(&backup.body).expect("JSON");
    assert_eq!(report["records"], 1);
    let directory = report["directory"].as_str().expect("a path").to_owned();
    assert!(directory.ends_with("/backups/nightly"), "{directory}");
    // An existing backup is not overwritten. Without a name, the gateway chooses one.
    assert_eq!(post(&gateway, "/store/backup?name=nightly").await.status, 409);
    assert_eq!(post(&gateway, "/store/backup").await.status, 201);
    gateway.kill();

    let url = format!("embedded:{directory}");
    let restored = Launch::on_url(&url, Policy::payments(&upstream)).start().await;
    let again = restored.send(payment("\"paid-once\"")).await;
    assert_eq!((again.status, &again.body), (first.status, &first.body));
    assert_eq!(upstream.runs(), 1);
}

#[tokio::test]
async fn a_backup_needs_the_token_and_a_safe_name() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = launch(&store, &upstream).await;
    let mut connection = Connection::to(gateway.admin_address()).await;
    assert_eq!(connection.exchange(&Request::post("/store/backup")).await.status, 401);
    for query in ["name=../outside", "name=", "name=.hidden", "to=/tmp", "name=a/b"] {
        let refused = post(&gateway, &format!("/store/backup?{query}")).await;
        assert_eq!(refused.status, 400, "{query}: {refused:?}");
        assert_eq!(refused.header("content-type"), Some("application/problem+json"));
    }
    let page = Request::post("/store/backup")
        .header("Authorization", format!("Bearer {ADMIN_TOKEN}"))
        .header("Origin", "https://example.com");
    assert_eq!(connection.exchange(&page).await.status, 403);
    assert!(!store.directory().expect("embedded").join("backups").exists());
}

#[tokio::test]
async fn a_backup_of_redis_is_refused() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Redis);
    let gateway = launch(&store, &upstream).await;
    let refused = post(&gateway, "/store/backup").await;
    assert_eq!(refused.status, 409, "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.body).contains("Redis"));
}
