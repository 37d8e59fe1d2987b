//! The totals and ordered lists of unknown outcomes, and how long their records are kept.

use std::time::{Duration, SystemTime};

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::http1::Request;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::{until, within};
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{Gate, Gateway, Policy, Reply, Route, Store, Upstream, World, case};
use serde_json::{Value, json};

use super::make_unknown;

/// A silent gateway is noticed after some missed reports.
const UNTIL_SILENT: Duration = Duration::from_secs(60);

async fn get(gateway: &Gateway, path: &str) -> Value {
    let response = gateway.ask(path).await;
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_slice(&response.body).expect("JSON")
}

async fn until_total(gateway: &Gateway, total: u64) -> Value {
    let counted = async {
        loop {
            let totals = get(gateway, "/unknown").await;
            if totals["total"] == total && totals["complete"] == true {
                return totals;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    within(UNTIL_SILENT, "the total of unknown outcomes", counted).await
}

/// The kept keys of all pages.
async fn listed(gateway: &Gateway, query: &str) -> Vec<String> {
    let (mut keys, mut from) = (Vec::new(), String::new());
    loop {
        let page = get(gateway, &format!("/keys?{query}&limit=3{from}")).await;
        let records = page["keys"].as_array().expect("a list");
        keys.extend(records.iter().map(|record| record["key"].as_str().expect("a key").to_owned()));
        let Some(next) = page["next"].as_str() else {
            assert_eq!(page["total"], keys.len());
            return keys;
        };
        from = format!("&from={next}");
    }
}

fn time(value: &Value) -> SystemTime {
    humantime::parse_rfc3339(value.as_str().expect("a time")).expect("RFC 3339")
}

fn kept_for(record: &Value) -> u64 {
    let kept = time(&record["expires_at"]).duration_since(time(&record["since"]));
    kept.expect("it expires later").as_secs()
}

fn payments_and_refunds(upstream: &Upstream) -> Policy {
    let route = |operation, path| Route::guarded(operation, path).set("keep_key", "true");
    let refunds = route("refund", "/v1/refunds").set("retention", "\"1h\"");
    Policy::with(upstream).route(route(OPERATION, PAYMENTS)).route(refunds)
}

case!(on all,
    async fn totals_lists_and_gauges_are_exact_and_in_true_order(store) {
        let world = World::start(store, payments_and_refunds).await;
        let World { gateway, upstream, .. } = &world;
        let payments: Vec<String> = (0..8).map(|n| format!("pay-{n}")).collect();
        for key in &payments {
            make_unknown(gateway, upstream, key).await;
        }
        upstream.next(Reply::status(500));
        gateway.send(Request::post("/v1/refunds").key("refund").json(BODY)).await;
        gateway.send(payment("done")).await.is_fresh(201);

        let totals = until_total(gateway, 9).await;
        let groups = totals["groups"].as_array().expect("groups").iter();
        let groups: Vec<_> = groups.map(|g| json!([g["operation"], g["reason"], g["count"]])).collect();
        let expected = [json!([OPERATION, "connection-lost", 8]), json!(["refund", "ambiguous-status", 1])];
        assert_eq!(groups, expected);
        assert_eq!(totals["first_to_expire"]["operation"], "refund");
        let oldest = totals["oldest"]["identity"].as_str().expect("an identity");
        assert_eq!(get(gateway, &format!("/keys/{oldest}")).await["key"], "pay-0");

        let mut all = [&payments[..], &["refund".to_owned()]].concat();
        assert_eq!(listed(gateway, "order=oldest").await, all);
        assert_eq!(listed(gateway, &format!("operation={OPERATION}")).await, payments);
        assert_eq!(listed(gateway, "reason=ambiguous-status").await, ["refund"]);
        assert_eq!(listed(gateway, "order=expiring").await[..2], ["refund", "pay-0"]);
        let since = totals["first_to_expire"]["since"].as_str().expect("a time").replace(':', "%3A");
        assert_eq!(listed(gateway, &format!("since={since}")).await.last(), all.last());
        assert_eq!(listed(gateway, "until=2020-01-01T00:00:00Z").await, [""; 0]);
        all.reverse();
        assert_eq!(listed(gateway, "order=newest").await, all);
        for wrong in ["order=best", "reason=none", "since=today", "order=oldest&from=1", "order=oldest&state=all"] {
            gateway.ask(&format!("/keys?{wrong}")).await.has_code(400, "invalid");
        }

        let resolved = gateway.resolve(oldest, r#"{"outcome":"completed","by":"ana"}"#).await;
        assert_eq!(resolved.status, 200);
        assert_eq!(get(gateway, "/unknown").await["total"], 8);
        assert_eq!(get(gateway, &format!("/keys/{oldest}")).await["key"], Value::Null);
        let metrics = gateway.metrics().await;
        assert_eq!(metrics.sum("oncegate_unknown_keys", &[("operation", OPERATION)]), 7);
        let expiry = time(&totals["first_to_expire"]["expires_at"]).duration_since(SystemTime::UNIX_EPOCH);
        let gauge = metrics.sum("oncegate_unknown_first_expiry_timestamp_seconds", &[]);
        assert_eq!(gauge, expiry.expect("after 1970").as_secs());
    }
);

case!(on redis because "it counts commands of Redis",
    async fn reading_totals_and_lists_does_not_scan_and_no_key_is_stored_by_default(store) {
        let World { gateway, upstream, store } = World::payments(store).await;
        make_unknown(&gateway, &upstream, KEY).await;
        until_total(&gateway, 1).await;
        store.cli(&["CONFIG", "RESETSTAT"]);
        assert_eq!(get(&gateway, "/unknown").await["total"], 1);
        assert_eq!(get(&gateway, "/keys?order=oldest").await["keys"][0]["key"], Value::Null);
        assert!(!store.cli(&["INFO", "commandstats"]).contains("cmdstat_scan"));
    }
);

case!(on shared because "it needs two gateways",
    async fn a_key_that_a_retry_takes_over_at_another_gateway_leaves_the_totals(store) {
        let policy = |upstream: &Upstream| Policy::payments_with(upstream, "on_unknown", "\"retry\"");
        let World { gateway, upstream, store } = World::start(store, policy).await;
        let other = Gateway::start(&store, policy(&upstream)).await;
        upstream.next(Reply::nothing(End::Reset));
        gateway.send(payment(KEY)).await;
        until_total(&gateway, 1).await;
        other.send(payment(KEY)).await.is_fresh(201);
        until_total(&gateway, 0).await;
    }
);

case!(on all,
    /// No retry comes, so nothing is written when the leases end.
    async fn the_executions_of_a_killed_gateway_are_counted_and_probed_by_another(store) {
        let probe = "{ path = \"/by-key/{key}\", after = \"0s\", pause = \"10ms\", \
                     completed = { status = [200] }, never_happened = { status = [410] } }";
        let policy = |upstream: &Upstream| {
            let route = Route::guarded(OPERATION, PAYMENTS).set("lease", "\"500ms\"");
            Policy::with(upstream).route(route.set("keep_key", "true").set("probe", probe))
        };
        let World { gateway, upstream, store } = World::start(store, policy).await;
        let (held, knows) = (Gate::new(), std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false)));
        let (gate, upstream_knows) = (held.clone(), knows.clone());
        upstream.always(move |execution| match (execution.method.as_str(), execution.path()) {
            ("POST", _) => Reply::counted(execution.run).held_by(&gate),
            _ if !upstream_knows.load(std::sync::atomic::Ordering::Relaxed) => Reply::status(500),
            (_, "/by-key/ran") => Reply::status(200),
            _ => Reply::status(410),
        });
        until_total(&gateway, 0).await;
        let clients = ["ran", "lost"].map(|key| gateway.spawn_send(payment(key)));
        upstream.until_runs(2).await;
        clients.iter().for_each(|client| client.abort());
        gateway.kill();
        held.open();

        let other = Gateway::start(&store, policy(&upstream)).await;
        assert_eq!(until_total(&other, 2).await["groups"][0]["reason"], "lease-over");
        knows.store(true, std::sync::atomic::Ordering::Relaxed);
        until_total(&other, 0).await;
        other.send(payment("ran")).await.has_code(409, "answer-not-kept");
        other.send(payment("lost")).await.is_fresh(201);
    }
);

case!(on redis because "it reads all values with commands of Redis",
    async fn a_kept_key_is_sealed_and_leaves_the_store_when_it_is_settled(store) {
        let (upstream, store) = (Upstream::start().await, Store::start(store));
        let holds_key = |key: &str| {
            let names = store.cli(&["KEYS", "*"]);
            names.lines().any(|name| store.cli(&["GET", name]).contains(key))
        };
        let plain = Gateway::start(&store, payments_and_refunds(&upstream)).await;
        make_unknown(&plain, &upstream, "order-4711").await;
        plain.send(payment("order-4712")).await.is_fresh(201);
        assert!(holds_key("order-4711") && !holds_key("order-4712"));
        let identity = plain.the_unknown_key().await;
        plain.resolve(&identity, r#"{"outcome":"completed","by":"ana"}"#).await;
        assert!(!holds_key("order-4711"));
        plain.terminate().await;

        let sealed = Launch::new(&store, payments_and_refunds(&upstream))
            .env("ONCEGATE_SEALING_KEYS__ONE", &"ab".repeat(32))
            .env("ONCEGATE_SEALING__CURRENT", "one")
            .start()
            .await;
        make_unknown(&sealed, &upstream, "order-4713").await;
        assert!(!holds_key("order-4713"));
        assert_eq!(listed(&sealed, "order=oldest").await, ["order-4713"]);
    }
);

case!(on all,
    async fn an_unknown_record_is_kept_longer_until_it_is_settled(store) {
        let policy = |upstream: &Upstream| {
            Policy::payments_with(upstream, "retention", "\"100s\"")
        };
        let World { gateway, upstream, store: _store } = &World::start(store, policy).await;
        make_unknown(gateway, upstream, KEY).await;
        let record = gateway.unknown_keys().await.remove(0);
        assert_eq!(kept_for(&record), 700);
        let identity = record["identity"].as_str().expect("an identity");
        gateway.resolve(identity, r#"{"outcome":"completed","by":"ana"}"#).await;
        gateway.send(payment("done")).await.is_fresh(201);
        let all = get(gateway, "/keys?state=all").await;
        assert_eq!(Vec::from_iter(all["keys"].as_array().expect("a list").iter().map(kept_for)), [100, 100]);
    }
);

case!(on all,
    async fn a_retry_after_the_retention_does_not_run_while_the_unknown_record_is_kept(store) {
        let policy = |upstream: &Upstream| {
            let route = Route::guarded(OPERATION, PAYMENTS).set("retention", "\"1s\"");
            Policy::with(upstream).route(route.set("keep_unknown", "\"1h\""))
        };
        let World { gateway, upstream, store: _store } = &World::start(store, policy).await;
        make_unknown(gateway, upstream, KEY).await;
        gateway.send(payment("later")).await.is_fresh(201);
        until("the end of the retention", async || {
            (gateway.send(payment("later")).await.outcome() == Some("fresh")).then_some(())
        })
        .await;
        gateway.send(payment(KEY)).await.is_unknown();
    }
);

/// The probe of these routes says "never happened" about every key but `done`.
fn with_denying_probe(upstream: &Upstream, mode: &str) -> Policy {
    upstream.always(|execution| match execution.method.as_str() {
        "GET" if execution.path() != "/done" => Reply::status(404),
        _ => Reply::counted(execution.run),
    });
    let probe = "{ path = \"/{key}\", after = \"0s\", pause = \"10ms\", never_happened = { status = [404] } }";
    let route = Route::guarded(OPERATION, PAYMENTS).set("keep_key", "true").set("probe", probe);
    Policy::with(upstream).route(route.set("mode", mode))
}

case!(on shared because "it needs two gateways",
    async fn a_key_from_shadow_mode_raises_no_alert_and_is_not_probed_from_the_store(store) {
        let world = World::start(store, |upstream| with_denying_probe(upstream, "\"shadow\"")).await;
        let World { gateway, upstream, .. } = &world;
        upstream.next(Reply::nothing(End::Reset));
        gateway.send(payment("watched")).await;
        until_total(gateway, 1).await;
        assert_eq!(gateway.metrics().await.sum("oncegate_unknown_keys", &[]), 0);
        gateway.reload(with_denying_probe(upstream, "\"enforce\"")).await;
        gateway.send(payment("done")).await.is_fresh(201);
        // This one is held by a gateway that dies, so only a probe from the store can free it.
        let dying = Gateway::start(&world.store, with_denying_probe(upstream, "\"enforce\"").to_string().replace("10ms", "5m")).await;
        upstream.next(Reply::nothing(End::Reset));
        dying.send(payment("guarded")).await.is_ambiguous_failure();
        dying.terminate().await;
        upstream.until("its probe", |seen| seen.executions.iter().any(|e| e.path() == "/guarded")).await;
        until_total(gateway, 1).await;
        assert_eq!(listed(gateway, "order=oldest").await, ["watched"]);
    }
);
