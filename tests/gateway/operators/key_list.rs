//! `oncegate keys list` and `/keys`.

use std::collections::BTreeSet;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::large;
use oncegate_test_support::operator::{audit_lines, keys};
use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::redis_wire::RedisWire;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gateway, Policy, Reply, Request, Route, Store, StoreKind, Upstream, World, case,
};
use serde_json::Value;

/// Paging with `from` reaches all records.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_key_among_thousands_is_listed_with_few_redis_commands() {
    const RECORDS: usize = 5_000;
    let (upstream, mut store) = (Upstream::start().await, Store::redis());
    let wire = RedisWire::start(store.server().address());
    let gateway = Launch::on_url(&wire.url(), Policy::payments(&upstream)).start().await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    large::fill(&store, RECORDS);
    upstream.next(Reply::nothing(End::Reset));
    gateway.send(payment("\"lost\"")).await.is_ambiguous_failure();

    wire.reset();
    let listed = keys(&gateway, "list", &["--json"]).json();
    assert_eq!(listed["keys"].as_array().map(Vec::len), Some(1), "{listed}");
    assert_eq!(listed["more"], false, "{listed}");
    let commands = wire.commands();
    assert!(commands.values().sum::<usize>() < RECORDS / 50, "{commands:?}");

    let listed = keys(&gateway, "list", &["--json", "--state", "all", "--limit", "1000"]).json();
    assert_eq!(
        (listed["keys"].as_array().map(Vec::len), &listed["more"]),
        (Some(1000), &true.into())
    );
    assert_eq!(count_listed_keys(&gateway, 1000).await, RECORDS + 2);
}

case!(on all,
    async fn paging_reaches_every_key(store) {
        let world = World::payments(store).await;
        for n in 0..5 {
            world.pay(format!("\"{n}\"")).await.is_fresh(201);
        }
        for limit in [1, 2, 5, 6] {
            assert_eq!(count_listed_keys(&world.gateway, limit).await, 5, "{limit} at a time");
        }
        let wrong = world.gateway.ask("/keys?from=nowhere").await;
        assert_eq!(wrong.status, 400, "{wrong:?}");
    }
);

/// Counts the records that `/keys` lists, page by page.
async fn count_listed_keys(gateway: &Gateway, limit: usize) -> usize {
    let (mut found, mut from) = (BTreeSet::new(), String::new());
    loop {
        let response = gateway.ask(&format!("/keys?state=all&limit={limit}{from}")).await;
        let page: Value = serde_json::from_slice(&response.body).expect("JSON");
        let keys = page["keys"].as_array().expect("a list");
        assert!(keys.len() <= limit, "{} of {limit}", keys.len());
        found.extend(keys.iter().map(|key| key["identity"].to_string()));
        assert_eq!(page["more"], page["next"].is_string(), "{page}");
        let Some(next) = page["next"].as_str() else { return found.len() };
        from = format!("&from={next}");
    }
}

/// Also in a gateway that has not seen the request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_list_of_keys_and_the_audit_log_name_the_operation() {
    for kind in [StoreKind::Embedded, StoreKind::Redis] {
        let directory = tempfile::tempdir().expect("a directory");
        let audit = directory.path().join("audit.jsonl");
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let policy = Policy::with(&upstream)
            .fingerprint("derived", &["body"])
            .route(Route::guarded(OPERATION, "/v1/payments"))
            .route(Route::guarded("create-order", "/v1/orders").set("key", "[\"derived\"]"));
        let gateway = Gateway::start(&store, &policy).await;
        for path in ["/v1/payments", "/v1/orders"] {
            upstream.next(Reply::nothing(End::Reset));
            gateway.send(Request::post(path).key(KEY).json("{}")).await.is_ambiguous_failure();
        }
        assert!(gateway.terminate().await.success());

        let launch = Launch::new(&store, &policy);
        let path = audit.display().to_string();
        let gateway = launch.env("ONCEGATE_ADMIN__AUDIT_LOG", &path).start().await;
        let mut known: Vec<(String, String)> = Vec::new();
        for key in gateway.unknown_keys().await {
            let field = |name: &str| key[name].as_str().unwrap_or_default().to_owned();
            known.push((field("operation"), field("identity")));
        }
        known.sort();
        let operations: Vec<&str> = known.iter().map(|(operation, _)| operation.as_str()).collect();
        assert_eq!(operations, ["create-order", OPERATION], "{kind:?}");
        let listed = keys(&gateway, "list", &[]);
        for (operation, identity) in &known {
            let line = listed.out.lines().find(|line| line.starts_with(identity)).expect("a line");
            assert!(line.ends_with(operation.as_str()), "{listed:?}");
            let resolved = keys(&gateway, "resolve", &[identity, "completed", "--by", "ana"]);
            assert_eq!(resolved.code, Some(0), "{resolved:?}");
        }
        let lines = audit_lines(&audit);
        let reported: Vec<&Value> = lines.iter().map(|line| &line["operation"]).collect();
        assert_eq!(reported, ["create-order", OPERATION], "{lines:?}");
    }
}
