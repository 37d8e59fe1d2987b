//! Probes: the gateway asks the upstream about a key with an unknown outcome.

use std::time::{Duration, Instant, SystemTime};

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::operator::audit_lines;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::{End, Execution};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment, retry_until_finished};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Response, Route, Store, StoreKind, Upstream, World, case,
};

use crate::common::utc;

/// The upstream's response to a probe for a key that it has executed.
pub(super) const SUCCEEDED: &str = "{\"id\":7,\"status\":\"succeeded\"}";
/// A key that [`respond_to_probes`] always finds.
pub(super) const CONTROL: &str = "control";

/// The `probe` setting. Unless `more` overrides it, only retries cause a probe, and its result
/// counts at once.
fn probe(more: &str) -> String {
    let default = |field: &str, text: &str| match more.contains(field) {
        true => String::new(),
        false => format!("{text}, "),
    };
    let rest = [
        default("path", "path = \"/v1/payments/by-key/{key}\""),
        default("answer", "answer = \"probe\""),
        default("after", "after = \"0s\""),
        default("tries", "tries = 0"),
        default("pause", "pause = \"10ms\""),
    ]
    .concat();
    format!(
        "{{ {rest}completed = {{ status = [200], pointer = \"/status\", equals = \"succeeded\" }}, never_happened = {{ status = [404] }}{}{more} }}",
        if more.is_empty() { "" } else { ", " },
    )
}

pub(super) fn route(more: &str) -> Route {
    Route::guarded(OPERATION, PAYMENTS).set("probe", &probe(more))
}

pub(super) fn policy(upstream: &Upstream, more: &str) -> Policy {
    Policy::with(upstream).route(route(more))
}

/// Answers probes with `reply`. Every other request is executed and counted.
pub(super) fn respond_to_probes(
    upstream: &Upstream,
    reply: impl Fn(&Execution) -> Reply + Send + Sync + 'static,
) {
    upstream.always(move |execution| match execution.method.as_str() {
        "GET" if execution.target.ends_with(CONTROL) => Reply::status(200).json(SUCCEEDED),
        "GET" => reply(execution),
        _ => Reply::counted(execution.run),
    });
}

pub(super) fn probes(upstream: &Upstream) -> Vec<Execution> {
    let requests = |execution: &Execution| execution.method == "GET";
    upstream.executions().into_iter().filter(requests).collect()
}

pub(super) fn runs(upstream: &Upstream) -> usize {
    upstream.executions().iter().filter(|execution| execution.method == "POST").count()
}

pub(super) async fn lose_a_response(gateway: &Gateway, upstream: &Upstream, key: &str) {
    upstream.next(Reply::nothing(End::Reset));
    gateway.send(payment(key)).await.is_ambiguous_failure();
}

/// Gives the gateway a success, without which "never happened" does not count.
pub(super) async fn succeed_once(gateway: &Gateway) {
    gateway.send(payment(CONTROL)).await.is_fresh(201);
}

pub(super) async fn probe_count(gateway: &Gateway, result: &str) -> u64 {
    gateway.metrics().await.sum("oncegate_probes_total", &[("result", result)])
}

#[track_caller]
fn assert_probe_replayed(response: &Response) {
    assert_eq!((response.status, response.outcome()), (200, Some("replayed")), "{response:?}");
    assert_eq!(response.text(), SUCCEEDED);
}

case!(on all,
    /// The retry gets the probe's response.
    async fn fault_f1_a_probe_finds_the_key_completed_and_the_retry_replays(store) {
        let directory = tempfile::tempdir().expect("a directory");
        let audit = directory.path().join("audit.jsonl");
        let (upstream, store) = (Upstream::start().await, Store::start(store));
        respond_to_probes(&upstream, |_| Reply::status(200).json(SUCCEEDED));
        let gateway = Launch::new(&store, policy(&upstream, ""))
            .env("ONCEGATE_ADMIN__AUDIT_LOG", &audit.display().to_string())
            .start()
            .await;
        lose_a_response(&gateway, &upstream, KEY).await;
        assert_eq!(probes(&upstream).len(), 0, "with no tries in the background");
        assert_probe_replayed(&gateway.send(payment(KEY)).await);
        assert_probe_replayed(&gateway.send(payment(KEY)).await);
        assert_eq!(runs(&upstream), 1);
        let requests = probes(&upstream);
        assert_eq!(requests.len(), 1, "{requests:?}");
        assert_eq!(requests[0].target, format!("/v1/payments/by-key/{}", KEY.trim_matches('"')));
        let lines = audit_lines(&audit);
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert_eq!(lines[0]["source"], "probe", "{lines:?}");
        assert_eq!(lines[0]["operation"], OPERATION, "{lines:?}");
        assert_eq!(lines[0]["outcome"], "completed", "{lines:?}");
        let labels = [("outcome", "completed"), ("source", "probe")];
        assert_eq!(gateway.metrics().await.sum("oncegate_resolutions_total", &labels), 1);
    }
);

case!(on all,
    async fn fault_e3_a_probe_finds_that_nothing_happened_and_the_retry_runs(store) {
        let world = World::start(store, |upstream| policy(upstream, "")).await;
        let World { gateway, upstream, .. } = &world;
        respond_to_probes(upstream, |_| Reply::status(404));
        succeed_once(gateway).await;
        lose_a_response(gateway, upstream, KEY).await;
        let retry = gateway.send(payment(KEY)).await;
        retry.is_fresh(201);
        gateway.send(payment(KEY)).await.is_replay_of(&retry);
        assert_eq!(runs(upstream), 3, "the success, the lost one and the retry");
        assert_eq!(probes(upstream).len(), 5, "one round");
    }
);

case!(on all,
    /// The retry gets `Retry-After`.
    async fn fault_f3_an_inconclusive_probe_leaves_the_key_unknown(store) {
        let world = World::start(store, |upstream| policy(upstream, "")).await;
        let World { gateway, upstream, .. } = &world;
        lose_a_response(gateway, upstream, KEY).await;
        for useless in [
            Reply::status(200).json("{\"status\":\"pending\"}"),
            Reply::status(200).body("succeeded"),
            Reply::status(500).json(SUCCEEDED),
            Reply::status(429),
            Reply::status(302),
            Reply::nothing(End::Reset),
            Reply::status(200).json(SUCCEEDED).cut_after(60, End::Reset),
        ] {
            let before = probes(upstream).len();
            respond_to_probes(upstream, move |_| useless.clone());
            until("the next probe", async || {
                let retry = gateway.send(payment(KEY)).await;
                retry.is_unknown();
                assert_eq!(retry.retry_after_s(), 1);
                (probes(upstream).len() > before).then_some(())
            })
            .await;
        }
        assert_eq!(runs(upstream), 1);
        assert_eq!(gateway.metrics().await.sum("oncegate_resolutions_total", &[]), 0);
    }
);

case!(on all,
    async fn a_background_probe_resolves_a_key_without_a_retry(store) {
        let more = "tries = 20, pause = \"20ms\"";
        let world = World::start(store, |upstream| policy(upstream, more)).await;
        let World { gateway, upstream, .. } = &world;
        // The upstream needs a while to know the result.
        respond_to_probes(upstream, |execution| match execution.run {
            ..4 => Reply::status(200).json("{\"status\":\"pending\"}"),
            _ => Reply::status(200).json(SUCCEEDED),
        });
        lose_a_response(gateway, upstream, KEY).await;
        until("the key to be settled", async || {
            gateway.unknown_keys().await.is_empty().then_some(())
        })
        .await;
        let requests = probes(upstream).len();
        assert!(requests >= 3, "{requests}");
        assert_probe_replayed(&gateway.send(payment(KEY)).await);
        assert_eq!((runs(upstream), probes(upstream).len()), (1, requests));
    }
);

case!(on all,
    /// The probe works when the upstream is back.
    async fn fault_e1_an_upstream_that_is_away_leaves_the_key_unknown(store) {
        let mut world = World::start(store, |upstream| policy(upstream, "")).await;
        respond_to_probes(&world.upstream, |_| Reply::status(200).json(SUCCEEDED));
        lose_a_response(&world.gateway, &world.upstream, KEY).await;
        world.upstream.refuse().await;
        world.pay(KEY).await.is_unknown();
        assert_eq!(probe_count(&world.gateway, "no-answer").await, 1);
        world.upstream.open();
        let response = until("the next probe", async || {
            let response = world.pay(KEY).await;
            (response.outcome() == Some("replayed")).then_some(response)
        })
        .await;
        assert_probe_replayed(&response);
        assert_eq!(runs(&world.upstream), 1);
    }
);

case!(on all,
    async fn with_response_none_a_retry_gets_answer_not_kept(store) {
        let more = "answer = \"none\"";
        let world = World::start(store, |upstream| policy(upstream, more)).await;
        let World { gateway, upstream, .. } = &world;
        respond_to_probes(upstream, |_| Reply::status(200).json(SUCCEEDED));
        lose_a_response(gateway, upstream, KEY).await;
        for _ in 0..2 {
            let retry = gateway.send(payment(KEY)).await;
            retry.is_problem(409, "answer-not-kept", "never");
            assert!(!retry.text().contains("succeeded"), "{retry:?}");
        }
        assert_eq!((runs(upstream), probes(upstream).len()), (1, 1));
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn background_tries_are_bounded() {
    let more = "tries = 3, pause = \"10ms\"";
    let world = World::start(StoreKind::Embedded, |upstream| policy(upstream, more)).await;
    let World { gateway, upstream, .. } = &world;
    respond_to_probes(upstream, |_| Reply::status(200).json("{\"status\":\"pending\"}"));
    lose_a_response(gateway, upstream, "\"first\"").await;
    let about =
        |key: &str| probes(upstream).iter().filter(|request| request.target.ends_with(key)).count();
    until("the tries to be over", async || (about("first") >= 3).then_some(())).await;
    // The three tries of another key take as long as one or two more tries of the first key would.
    for later in ["second", "third"] {
        lose_a_response(gateway, upstream, &format!("{later:?}")).await;
        until("its tries to be over", async || (about(later) >= 3).then_some(())).await;
    }
    assert_eq!(about("first"), 3);
    assert_eq!(gateway.unknown_keys().await.len(), 3);
}

case!(on all,
    /// Neither a scheduled probe nor a running one.
    async fn fault_l5_pending_probes_do_not_delay_the_drain(store) {
        let more = "tries = 9, pause = \"10ms\", timeout = \"30s\"";
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let gateway = Gateway::start(&store, policy(&upstream, more)).await;
        respond_to_probes(&upstream, |_| Reply::status(404).held_by(&Gate::new()));
        lose_a_response(&gateway, &upstream, KEY).await;
        upstream.until_runs(2).await;
        let slow = "tries = 9, pause = \"5m\"";
        gateway.reload(policy(&upstream, slow)).await;
        lose_a_response(&gateway, &upstream, "\"another\"").await;
        let begun = Instant::now();
        let status = gateway.terminate().await;
        assert!(status.success(), "{status}");
        // The running probe alone would take 30 s.
        assert!(begun.elapsed() < Duration::from_secs(25), "{:?}", begun.elapsed());
        let next = Gateway::start(&store, policy(&upstream, "")).await;
        assert_eq!(next.unknown_keys().await.len(), 2, "both are as unknown as before");
    }
);

case!(on all,
    /// "Never happened" refers to the reservation that was probed. It cannot release a later one,
    /// even if that is unknown too.
    async fn fault_i7_a_late_response_does_not_free_a_later_reservation(store) {
        let world = World::start(store, |upstream| {
            let route = route("tries = 1, timeout = \"20s\"")
                .set("on_unknown", "\"retry\"")
                .set("answer_within", "\"3s\"");
            Policy::with(upstream).route(route)
        })
        .await;
        let World { gateway, upstream, .. } = &world;
        let gate = Gate::new();
        let held = gate.clone();
        succeed_once(gateway).await;
        upstream.always(move |execution| match execution.run {
            2 | 4 => Reply::nothing(End::Reset),
            3 | 6 | 7 => Reply::status(404).held_by(&held),
            5 | 8 => Reply::status(200).json(SUCCEEDED),
            _ => Reply::status(200).json("{\"status\":\"pending\"}"),
        });
        gateway.send(payment(KEY)).await.is_ambiguous_failure();
        upstream.until_runs(3).await;
        // The retry waits for the probe as long as `answer_within` allows, and then runs.
        gateway.send(payment(KEY)).await.is_ambiguous_failure();
        let later = gateway.unknown_keys().await;
        gate.open();
        until("the late answer", async || {
            (probe_count(gateway, "never-happened").await >= 1).then_some(())
        })
        .await;
        assert_eq!(runs(upstream), 3);
        assert_eq!(gateway.unknown_keys().await, later, "as unknown as before");
        assert_eq!(gateway.metrics().await.sum("oncegate_resolutions_total", &[]), 0);
    }
);

case!(on all,
    async fn fault_m6_concurrent_retries_cause_one_probe_at_a_time(store) {
        let more = "timeout = \"1s\"";
        let world = World::start(store, |upstream| policy(upstream, more)).await;
        let World { gateway, upstream, .. } = &world;
        respond_to_probes(upstream, |execution| match execution.run {
            2 => Reply::status(200).json(SUCCEEDED).held_by(&Gate::new()),
            _ => Reply::status(200).json(SUCCEEDED),
        });
        lose_a_response(gateway, upstream, KEY).await;
        let retries: Vec<_> = (0..20).map(|_| gateway.spawn_send(payment(KEY))).collect();
        let (mut unknown, mut replayed) = (0, 0);
        for retry in retries {
            let response = retry.await.expect("the client lives");
            match response.outcome() {
                Some("unknown") => unknown += 1,
                Some("replayed") => replayed += 1,
                _ => panic!("{response:?}"),
            }
        }
        assert_eq!(unknown + replayed, 20);
        assert!(unknown >= 1, "the one whose question got no answer");
        // Each probe but the last timed out, and left at least one retry with `unknown`.
        let sent = probes(upstream).len();
        assert!(sent <= unknown + 1, "{sent} probes, {unknown} unknown");
        assert_eq!(runs(upstream), 1);
    }
);

case!(on all,
    /// Before `after` has passed, the request may still be on its way. "Completed" counts at once.
    async fn never_happened_counts_only_after_the_delay(store) {
        let more = "after = \"1h\"";
        let world = World::start(store, |upstream| policy(upstream, more)).await;
        let World { gateway, upstream, .. } = &world;
        respond_to_probes(upstream, |_| Reply::status(404));
        lose_a_response(gateway, upstream, KEY).await;
        gateway.send(payment(KEY)).await.is_unknown();
        assert_eq!(probe_count(gateway, "too-early").await, 1);
        assert_eq!(runs(upstream), 1);
        respond_to_probes(upstream, |_| Reply::status(200).json(SUCCEEDED));
        let response = until("the next probe", async || {
            let response = gateway.send(payment(KEY)).await;
            (response.outcome() == Some("replayed")).then_some(response)
        })
        .await;
        assert_probe_replayed(&response);
        assert_eq!(runs(upstream), 1);
    }
);

case!(on all,
    async fn the_last_try_waits_until_never_happened_counts(store) {
        let more = "tries = 2, pause = \"10ms\", after = \"400ms\"";
        let world = World::start(store, |upstream| policy(upstream, more)).await;
        let World { gateway, upstream, .. } = &world;
        respond_to_probes(upstream, |_| Reply::status(404));
        succeed_once(gateway).await;
        lose_a_response(gateway, upstream, KEY).await;
        // The result is counted after the key is freed.
        until("the last try to be counted", async || {
            (probe_count(gateway, "never-happened").await > 0).then_some(())
        })
        .await;
        assert!(gateway.unknown_keys().await.is_empty());
        assert_eq!(probe_count(gateway, "too-early").await, 1);
        assert_eq!(probe_count(gateway, "never-happened").await, 1);
        gateway.send(payment(KEY)).await.is_fresh(201);
        assert_eq!(runs(upstream), 3);
    }
);

case!(on shared because "it needs two gateways",
    async fn fault_d6_another_gateway_probes_the_key_of_a_dead_one(store) {
        let policy = |upstream: &Upstream| {
            Policy::with(upstream).route(route("").set("lease", "\"200ms\""))
        };
        let world = World::start(store, policy).await;
        let World { upstream, .. } = &world;
        respond_to_probes(upstream, |_| Reply::status(200).json(SUCCEEDED));
        upstream.next(Reply::counted(1).held_by(&Gate::new()));
        let mut client = world.gateway.connect().await;
        client.send(&payment(KEY)).await.expect("sent");
        upstream.until_runs(1).await;
        let other = Gateway::start(&world.store, policy(upstream)).await;
        world.gateway.kill();
        let response = retry_until_finished(&other, KEY).await;
        assert_probe_replayed(&response);
        assert_eq!(runs(&world.upstream), 1);
    }
);

case!(on all,
    /// A completed key does not run again. After an inconclusive probe it does.
    async fn a_retry_route_probes_before_it_runs_a_key_again(store) {
        let world = World::start(store, |upstream| {
            Policy::with(upstream).route(route("").set("on_unknown", "\"retry\""))
        })
        .await;
        let World { gateway, upstream, .. } = &world;
        respond_to_probes(upstream, |_| Reply::status(200).json(SUCCEEDED));
        lose_a_response(gateway, upstream, "\"done\"").await;
        assert_probe_replayed(&gateway.send(payment("\"done\"")).await);
        assert_eq!(runs(upstream), 1);
        respond_to_probes(upstream, |_| Reply::status(200).json("{\"status\":\"pending\"}"));
        lose_a_response(gateway, upstream, "\"pending\"").await;
        gateway.send(payment("\"pending\"")).await.is_fresh(201);
        assert_eq!(runs(upstream), 3);
    }
);

case!(on all,
    async fn a_stored_ambiguous_response_is_replayed_until_a_probe_resolves_it(store) {
        let world = World::start(store, |upstream| policy(upstream, "")).await;
        let World { gateway, upstream, .. } = &world;
        respond_to_probes(upstream, |_| Reply::status(503));
        upstream.next(Reply::status(500).body("half done"));
        assert_eq!(gateway.send(payment(KEY)).await.status, 500);
        let kept = gateway.send(payment(KEY)).await;
        assert_eq!((kept.status, kept.outcome()), (500, Some("unknown")), "{kept:?}");
        assert_eq!(kept.text(), "half done");
        respond_to_probes(upstream, |_| Reply::status(200).json(SUCCEEDED));
        let response = until("the next probe", async || {
            let response = gateway.send(payment(KEY)).await;
            (response.outcome() == Some("replayed")).then_some(response)
        })
        .await;
        assert_probe_replayed(&response);
        assert_eq!(runs(upstream), 1);
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn placeholders_in_a_probe_are_escaped() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let probe = "path = \"/by-key/{key}?of={scope}&op={operation}\", headers = { Idempotency-Key = \"{quoted_key}\", X-Tenant = \"{scope}\", X-Fence = \"{fence}\", Authorization = \"Bearer {secret.probe}\" }";
    let route = route(probe).scope_header("X-Api-Key").set("forward_fence", "true");
    let gateway = Launch::new(&store, Policy::with(&upstream).route(route))
        .env("ONCEGATE_SECRETS__PROBE", "probe-secret")
        .start()
        .await;
    respond_to_probes(&upstream, |_| Reply::status(200).json(SUCCEEDED));
    let pay = |key: &str| payment(key).header("X-Api-Key", "tenant&1/x");
    upstream.next(Reply::nothing(End::Reset));
    gateway.send(pay("\"a/b?c=\\\"d\"")).await.is_ambiguous_failure();
    assert_probe_replayed(&gateway.send(pay("\"a/b?c=\\\"d\"")).await);
    let request = probes(&upstream).remove(0);
    let target = "/by-key/a%2Fb%3Fc%3D%22d?of=tenant%261%2Fx&op=create-payment";
    assert_eq!(request.target, target);
    assert_eq!(request.key(), Some("\"a/b?c=\\\"d\""));
    assert_eq!(request.headers.one("X-Tenant"), Some("tenant&1/x"));
    assert_eq!(request.headers.one("Authorization"), Some("Bearer probe-secret"));
    assert_eq!(request.headers.one("X-Fence"), upstream.executions()[0].fence());
    assert_eq!(request.body, b"");

    // As a path segment this key would mean the parent path, however it is escaped.
    upstream.next(Reply::nothing(End::Reset));
    gateway.send(pay("\"..\"")).await.is_ambiguous_failure();
    gateway.send(pay("\"..\"")).await.is_unknown();
    assert_eq!(probe_count(&gateway, "not-askable").await, 1);
    assert_eq!(probes(&upstream).len(), 1);
    assert!(!gateway.log().contains("probe-secret"));
}

case!(on all,
    /// During an overlap, a retry may have another key than the upstream got, so it causes no
    /// probe. The gateway that executed knows which key it sent, and resolves both records.
    async fn fault_l3_a_key_that_may_not_have_been_sent_is_not_probed(store) {
        let by = |header: &str| format!("{{ header = {header:?}, required = true }}");
        let plugins = |upstream: &Upstream| {
            Policy::new()
                .upstream("payments", &[&upstream.url()])
                .plugin("by-id", "builtin:header-key", &by("X-Request-Id"))
                .plugin("by-key", "builtin:header-key", &by("Idempotency-Key"))
        };
        let before = |upstream: &Upstream| {
            plugins(upstream).route(route("").set("key", "[\"by-id\"]"))
        };
        let world = World::start(store, before).await;
        let World { gateway, upstream, .. } = &world;
        respond_to_probes(upstream, |request| match request.target.ends_with("/id-2") {
            true => Reply::status(200).json(SUCCEEDED),
            false => Reply::status(404),
        });
        let pay = |n: usize| payment(format!("\"k-{n}\"")).header("X-Request-Id", format!("\"id-{n}\""));
        upstream.next(Reply::nothing(End::Reset));
        gateway.send(pay(1)).await.is_ambiguous_failure();

        let end = utc(SystemTime::now() + Duration::from_secs(30 * 86_400));
        let overlap = format!("{{ until = {end:?}, key = [\"by-id\"] }}");
        let after = route("tries = 20, pause = \"20ms\"")
            .set("key", "[\"by-key\"]")
            .set("overlap", &overlap);
        gateway.reload(plugins(upstream).route(after)).await;
        gateway.send(pay(1)).await.is_unknown();
        assert_eq!(probes(upstream).len(), 0);

        upstream.next(Reply::nothing(End::Reset));
        gateway.send(pay(2)).await.is_ambiguous_failure();
        // The execution has two records, and went upstream under the old key.
        until("both records to be settled", async || {
            (gateway.unknown_keys().await.len() == 1).then_some(())
        })
        .await;
        assert_probe_replayed(&gateway.send(pay(2)).await);
        gateway.send(pay(1)).await.is_unknown();
        assert_eq!(runs(upstream), 2);
        let targets: Vec<String> = probes(upstream).into_iter().map(|q| q.target).collect();
        assert!(targets.iter().all(|target| target.ends_with("/id-2")), "{targets:?}");
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_value_of_a_scope_header_is_stored_only_for_a_probe_that_uses_it() {
    const API_KEY: &str = "a-secret-api-key";
    let in_hexadecimal: String = API_KEY.bytes().map(|byte| format!("{byte:02x}")).collect();

    for (more, is_stored) in [("", false), ("path = \"/{scope}/{key}\"", true)] {
        let route = route(more).set("keep_key", "true").set("scope", "{ header = \"X-Api-Key\" }");
        let (upstream, mut store) = (Upstream::start().await, Store::start(StoreKind::Postgres));
        let gateway = Gateway::start(&store, Policy::with(&upstream).route(route)).await;
        upstream.next(Reply::nothing(End::Reset));
        gateway.send(payment(KEY).header("X-Api-Key", API_KEY)).await.is_ambiguous_failure();

        assert_eq!(store.postgres().dump().contains(&in_hexadecimal), is_stored, "{more}");
    }
}
