//! An operator resolves a key with an unknown outcome.

use futures::future::join_all;
use oncegate_test_support::operator::{audit_lines, keys};
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment, payment_of};
use oncegate_test_support::{Gate, Gateway, Policy, Reply, Route, Store, Upstream, World, case};
use serde_json::{Value, json};

use super::{assert_invalid, make_unknown, start_with_audit_log};

case!(on all,
    /// By the command line, from `keys list` to the retry, with the line in the audit log.
    async fn fault_f1_the_operator_frees_a_key_that_never_happened(store) {
        let directory = tempfile::tempdir().expect("a directory");
        let (upstream, store) = (Upstream::start().await, Store::start(store));
        let (gateway, audit) = start_with_audit_log(&store, &upstream, directory.path()).await;
        make_unknown(&gateway, &upstream, KEY).await;
        assert!(audit_lines(&audit).is_empty(), "nothing was resolved yet");

        let listed = keys(&gateway, "list", &["--json"]).json();
        let record = &listed["keys"][0];
        assert_eq!(listed["more"], false, "{listed}");
        assert_eq!(record["state"], "unknown", "{listed}");
        assert_eq!(record["reason"], "connection-lost", "{listed}");
        assert_eq!(record["resolvable"], true, "{listed}");
        let identity = record["identity"].as_str().expect("an identity").to_owned();
        let fence = record["fence"].as_u64().expect("a fence");

        // The record is also found by its key, with and without quotes.
        for key in [KEY, KEY.trim_matches('"')] {
            let found = keys(&gateway, "get", &["--operation", OPERATION, "--key", key, "--json"]);
            assert_eq!(found.json()["identity"], identity.as_str(), "{found:?}");
            assert_eq!(found.json()["fence"], fence, "{found:?}");
        }
        let shown = keys(&gateway, "get", &[&identity]);
        assert!(shown.out.contains("reason       connection-lost"), "{shown:?}");

        let arguments =
            [&identity, "never-happened", "--by", "ana", "--note", "not in the\u{a0}ledger"];
        let resolved = keys(&gateway, "resolve", &arguments);
        assert_eq!(resolved.code, Some(0), "{resolved:?}");
        assert!(resolved.out.contains("was          unknown (connection-lost)"), "{resolved:?}");
        assert!(resolved.out.contains("now          free"), "{resolved:?}");

        let lines = audit_lines(&audit);
        assert_eq!(lines.len(), 1, "{lines:?}");
        for (field, expected) in [
            ("event", json!("resolve")),
            ("identity", json!(identity)),
            ("fence", json!(fence)),
            ("state", json!("unknown")),
            ("reason", json!("connection-lost")),
            ("outcome", json!("never-happened")),
            ("source", json!("operator")),
            ("by", json!("ana")),
            ("note", json!("not in the\u{a0}ledger")),
        ] {
            assert_eq!(lines[0][field], expected, "{field}: {lines:?}");
        }
        let remote = lines[0]["remote"].as_str().expect("an address");
        assert!(remote.starts_with("127.0.0.1:"), "{remote}");
        assert!(lines[0]["at"].as_str().is_some_and(|at| at.ends_with('Z')), "{lines:?}");
        gateway.until_logged("a key was resolved").await;
        let labels = [("outcome", "never-happened"), ("source", "operator")];
        assert_eq!(gateway.metrics().await.sum("oncegate_resolutions_total", &labels), 1);

        let retry = gateway.send(payment(KEY)).await;
        retry.is_fresh(201);
        gateway.send(payment(KEY)).await.is_replay_of(&retry);
        assert_eq!(upstream.runs(), 2, "the lost one and the retry");
    }
);

case!(on all,
    async fn the_operator_gives_the_response_and_retries_replay_it(store) {
        let world = World::payments(store).await;
        let World { gateway, upstream, .. } = &world;
        make_unknown(gateway, upstream, KEY).await;
        let identity = gateway.the_unknown_key().await;
        let resolved = keys(gateway, "resolve", &[
            &identity, "completed", "--status", "201", "--header", "Content-Type: application/json",
            "--header", "Location: /v1/payments/7", "--body", "{\"id\":7}", "--by", "ana", "--json",
        ]);
        assert_eq!(resolved.code, Some(0), "{resolved:?}");
        assert_eq!(resolved.json()["before"]["state"], "unknown");
        let retry = gateway.send(payment(KEY)).await;
        assert_eq!((retry.status, retry.outcome()), (201, Some("replayed")), "{retry:?}");
        assert_eq!(retry.text(), "{\"id\":7}");
        assert_eq!(retry.header("Location"), Some("/v1/payments/7"));
        gateway.send(payment_of(KEY, "{}")).await.is_mismatch();
        assert_eq!(upstream.runs(), 1);

        let shown = keys(gateway, "get", &[&identity, "--json"]).json();
        assert_eq!(shown["state"], "completed", "{shown}");
        assert_eq!(shown["answer"]["body_bytes"], 8, "{shown}");
        assert_eq!(shown["answer"]["headers"], json!(["content-type", "location"]), "{shown}");
        assert!(!shown.to_string().contains("/v1/payments/7"), "no values of headers: {shown}");
        assert!(!shown.to_string().contains("\\\"id\\\""), "no body: {shown}");
    }
);

case!(on all,
    async fn a_key_resolved_without_a_response_gives_answer_not_kept(store) {
        let world = World::payments(store).await;
        let World { gateway, upstream, .. } = &world;
        make_unknown(gateway, upstream, KEY).await;
        let identity = gateway.the_unknown_key().await;
        let resolved = keys(gateway, "resolve", &[&identity, "completed", "--by", "ana"]);
        assert_eq!(resolved.code, Some(0), "{resolved:?}");
        assert!(resolved.out.contains("without a stored response"), "{resolved:?}");
        let retry = gateway.send(payment(KEY)).await;
        retry.is_problem(409, "answer-not-kept", "never");
        assert!(retry.text().contains("its response was lost"), "{retry:?}");
        assert_eq!(upstream.runs(), 1);
        let shown = keys(gateway, "get", &[&identity]);
        assert!(shown.out.contains("reason       resolved"), "{shown:?}");
        assert!(shown.out.contains("answer       not known"), "{shown:?}");
    }
);

case!(on all,
    async fn fault_f9_an_ambiguous_response_is_replayed_as_unknown(store) {
        let world = World::payments(store).await;
        let broken = || Reply::status(500).header("X-Trouble", "ledger").json("{\"half\":\"done\"}");
        world.upstream.next(broken());
        let first = world.pay(KEY).await;
        assert_eq!((first.status, first.outcome()), (500, Some("unknown")), "{first:?}");
        let retry = world.pay(KEY).await;
        assert_eq!((retry.status, retry.outcome()), (500, Some("unknown")), "{retry:?}");
        assert_eq!(retry.header("Idempotent-Replayed"), Some("true"));
        assert_eq!(retry.header("X-Trouble"), Some("ledger"));
        assert_eq!(retry.body, first.body);
        assert_eq!(world.upstream.runs(), 1);
        let key = &world.gateway.unknown_keys().await[0];
        assert_eq!(key["reason"], "ambiguous-status", "{key}");
        assert_eq!(key["answer"]["status"], 500, "{key}");
    }
);

case!(on all,
    /// The retry runs at once, with a higher fence.
    async fn a_retry_route_runs_an_unknown_key_again(store) {
        let policy = |upstream: &Upstream| {
            let route = Route::guarded(OPERATION, PAYMENTS)
                .set("on_unknown", "\"retry\"")
                .set("forward_fence", "true");
            Policy::with(upstream).route(route)
        };
        let world = World::start(store, policy).await;
        world.upstream.next(Reply::nothing(End::Reset));
        world.pay(KEY).await.is_ambiguous_failure();
        world.pay(KEY).await.is_fresh(201);
        let fences: Vec<u64> = world
            .upstream
            .executions()
            .iter()
            .map(|run| run.fence().and_then(|fence| fence.parse().ok()).expect("a fence"))
            .collect();
        assert!(matches!(fences[..], [first, second] if first < second), "{fences:?}");
    }
);

case!(on all,
    async fn only_an_unknown_key_with_the_expected_fence_can_be_resolved(store) {
        let world = World::payments(store).await;
        let World { gateway, upstream, .. } = &world;
        let none = "ab".repeat(32);
        let resolution = r#"{"outcome":"never-happened","by":"ana"}"#;
        gateway.resolve(&none, resolution).await.has_code(404, "no-record");
        let missing = keys(gateway, "get", &[&none]);
        assert_eq!(missing.code, Some(3), "{missing:?}");

        let gate = Gate::new();
        upstream.next(Reply::counted(1).held_by(&gate));
        let running = gateway.spawn_send(payment(KEY));
        upstream.until_runs(1).await;
        let found = keys(gateway, "get", &["--operation", OPERATION, "--key", KEY, "--json"]);
        let identity = found.json()["identity"].as_str().expect("an identity").to_owned();
        assert_eq!(found.json()["resolvable"], false, "{found:?}");
        let in_flight = keys(gateway, "list", &["--state", "in-flight"]);
        assert!(in_flight.out.contains(&identity), "{in_flight:?}");
        let refused = gateway.resolve(&identity, resolution).await;
        assert_eq!(refused.has_code(409, "not-unsettled")["state"], "dispatched");
        gate.open();
        let first = running.await.expect("the client lives");
        first.is_fresh(201);
        let refused = gateway.resolve(&identity, resolution).await;
        assert_eq!(refused.has_code(409, "not-unsettled")["state"], "completed");
        let refused = keys(gateway, "resolve", &[&identity, "never-happened", "--by", "ana"]);
        assert_eq!(refused.code, Some(3), "{refused:?}");
        world.pay(KEY).await.is_replay_of(&first);

        let other = "\"another-key\"";
        make_unknown(gateway, upstream, other).await;
        let identity = gateway.the_unknown_key().await;
        let fence = gateway.unknown_keys().await[0]["fence"].as_u64().expect("a fence");
        let stale = format!(r#"{{"outcome":"never-happened","by":"ana","fence":{}}}"#, fence - 1);
        let refused = gateway.resolve(&identity, &stale).await;
        assert_eq!(refused.has_code(409, "fence-moved")["fence"], fence);
        gateway.send(payment(other)).await.is_unknown();
        let right = format!(r#"{{"outcome":"never-happened","by":"ana","fence":{fence}}}"#);
        assert_eq!(gateway.resolve(&identity, &right).await.status, 200);
        gateway.send(payment(other)).await.is_fresh(201);
    }
);

case!(on all,
    /// Of four concurrent resolutions one succeeds.
    async fn a_resolution_among_retries_lets_one_of_them_run(store) {
        let world = World::payments(store).await;
        let World { gateway, upstream, .. } = &world;
        make_unknown(gateway, upstream, KEY).await;
        let identity = gateway.the_unknown_key().await;
        let retries: Vec<_> = (0..8).map(|_| gateway.spawn_send(payment(KEY))).collect();
        let resolution = r#"{"outcome":"never-happened","by":"ana"}"#;
        let resolved = join_all((0..4).map(|_| gateway.resolve(&identity, resolution))).await;
        let later: Vec<_> = (0..8).map(|_| gateway.spawn_send(payment(KEY))).collect();
        for retry in retries.into_iter().chain(later) {
            let response = retry.await.expect("the client lives");
            let outcome = response.outcome().expect("an outcome").to_owned();
            let expected = ["fresh", "replayed", "in-progress", "unknown"];
            assert!(expected.contains(&outcome.as_str()), "{response:?}");
        }
        let done = resolved.iter().filter(|response| response.status == 200).count();
        assert_eq!(done, 1, "{resolved:?}");
        assert_eq!(upstream.runs(), 2, "the lost one, and one retry");
        assert_eq!(gateway.metrics().await.sum("oncegate_resolutions_total", &[]), 1);
        assert_eq!(gateway.metrics().await.sum("oncegate_violations_total", &[]), 0);
    }
);

case!(on shared because "it needs two gateways",
    /// It is listed as unknown when its lease has expired.
    async fn fault_g4_the_key_of_a_dead_gateway_is_resolved_at_another(store) {
        let policy = |upstream: &Upstream| Policy::payments_with(upstream, "lease", "\"200ms\"");
        let world = World::start(store, policy).await;
        world.upstream.next(Reply::counted(1).held_by(&Gate::new()));
        let mut client = world.gateway.connect().await;
        client.send(&payment(KEY)).await.expect("sent");
        world.upstream.until_runs(1).await;
        let other = Gateway::start(&world.store, policy(&world.upstream)).await;
        world.gateway.kill();
        oncegate_test_support::wait::until("the lease to end", async || {
            (!other.unknown_keys().await.is_empty()).then_some(())
        })
        .await;
        let record = &other.unknown_keys().await[0];
        assert_eq!(record["state"], "dispatched", "nobody has called it unknown yet: {record}");
        assert_eq!(record["reason"], "lease-over", "{record}");
        let identity = other.the_unknown_key().await;
        let response = r#"{"outcome":"completed","by":"ana","answer":{"status":201,"body":"paid"}}"#;
        assert_eq!(other.resolve(&identity, response).await.status, 200);
        let retry = other.send(payment(KEY)).await;
        assert_eq!((retry.outcome(), retry.text().as_str()), (Some("replayed"), "paid"));
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on redis because "it damages a record with a command of Redis",
    /// A record that cannot be read is unknown. It cannot be completed, only removed.
    async fn fault_h1_a_damaged_record_is_removed_by_the_operator(store) {
        let world = World::payments(store).await;
        let World { gateway, upstream, store } = &world;
        make_unknown(gateway, upstream, KEY).await;
        let name = store.records().remove(0);
        store.cli(&["SET", &name, "damaged", "KEEPTTL"]);
        gateway.send(payment(KEY)).await.is_unknown();
        let record = &gateway.unknown_keys().await[0];
        assert_eq!((&record["reason"], &record["fence"]), (&json!("unreadable"), &Value::Null));
        let identity = gateway.the_unknown_key().await;
        let done = r#"{"outcome":"completed","by":"ana","answer":{"status":201}}"#;
        assert_invalid(gateway, &identity, done, "outcome", "can only be removed").await;
        let fenced = r#"{"outcome":"never-happened","by":"ana","fence":7}"#;
        gateway.resolve(&identity, fenced).await.has_code(409, "fence-moved");
        let removed = r#"{"outcome":"never-happened","by":"ana"}"#;
        assert_eq!(gateway.resolve(&identity, removed).await.status, 200);
        gateway.send(payment(KEY)).await.is_fresh(201);
        assert_eq!(upstream.runs(), 2);
    }
);
