//! When a probe's "never happened" frees nothing: it is about another key, too early, or of an earlier policy.

use std::time::{Duration, Instant};

use oncegate_test_support::operator::keys;
use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Route, StoreKind, Upstream, World, case,
};

use super::probe::{
    SUCCEEDED, lose_a_response, policy, probe_count, probes, respond_to_probes, route, runs,
    succeed_once,
};

pub(super) async fn until_probed(gateway: &Gateway, result: &str) {
    until(result, async || (probe_count(gateway, result).await > 0).then_some(())).await;
}

case!(on all,
    /// In shadow mode the upstream does not get a derived key.
    async fn a_key_that_the_upstream_never_got_is_not_asked_about(store) {
        let in_mode = |upstream: &Upstream, mode: &str| {
            let route = route("tries = 3").set("key", "[\"body\"]").set("mode", mode);
            Policy::new().upstream("payments", &[&upstream.url()]).fingerprint("body", &["body"]).route(route)
        };
        let world = World::start(store, |upstream| in_mode(upstream, "\"shadow\"")).await;
        let World { gateway, upstream, .. } = &world;
        let order = || Request::post(PAYMENTS).json("{}");
        respond_to_probes(upstream, |_| Reply::status(404));
        upstream.next(Reply::status(500));
        gateway.send(order()).await;
        until("the key to be unknown", async || gateway.unknown_keys().await.pop()).await;
        assert_eq!(upstream.the_run().key(), None);

        gateway.reload(in_mode(upstream, "\"enforce\"")).await;
        assert_eq!(gateway.send(order()).await.outcome(), Some("unknown"));
        until("the background probe too", async || {
            (probe_count(gateway, "not-sent").await == 2).then_some(())
        })
        .await;
        assert_eq!((runs(upstream), probes(upstream).len()), (1, 0));
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_probe_counts_by_the_time_of_its_question() {
    const AFTER: Duration = Duration::from_secs(3);
    let more = format!("after = \"{AFTER:?}\", timeout = \"30s\"");
    let world = World::start(StoreKind::Embedded, |upstream| policy(upstream, &more)).await;
    let World { gateway, upstream, .. } = &world;
    let gate = Gate::new();
    let held = gate.clone();
    respond_to_probes(upstream, move |_| Reply::status(404).held_by(&held));
    lose_a_response(gateway, upstream, KEY).await;
    let retry = gateway.spawn_send(payment(KEY));
    upstream.until_runs(2).await;
    // Real time is the subject here: the response must arrive when `after` is over.
    tokio::time::sleep(AFTER).await;
    gate.open();
    retry.await.expect("the client lives").is_unknown();
    assert_eq!((runs(upstream), probe_count(gateway, "too-early").await), (1, 1));
}

case!(on shared because "it needs two gateways",
    async fn a_probe_frees_nothing_while_an_owner_without_its_lease_may_still_wait(store) {
        const TIMEOUT: Duration = Duration::from_secs(3);
        let policy = |upstream: &Upstream| {
            let route =
                route("").set("lease", "\"1s\"").set("upstream_timeout", &format!("\"{TIMEOUT:?}\""));
            Policy::with(upstream).route(route)
        };
        let world = World::start(store, policy).await;
        let World { gateway: owner, upstream, .. } = &world;
        let other = Gateway::start(&world.store, policy(upstream)).await;
        respond_to_probes(upstream, |_| Reply::status(404));
        succeed_once(&other).await;
        upstream.next(Reply::counted(1).held_by(&Gate::new()));
        let (mut client, began) = (owner.connect().await, Instant::now());
        client.send(&payment(KEY)).await.expect("sent");
        upstream.until_runs(2).await;
        owner.pause();
        until("the retry to run", async || {
            (other.send(payment(KEY)).await.outcome() == Some("fresh")).then_some(())
        })
        .await;
        assert!(began.elapsed() > TIMEOUT, "{:?}", began.elapsed());
        assert!(probe_count(&other, "too-early").await > 0);
    }
);

case!(on all,
    async fn a_response_to_the_question_of_an_earlier_policy_frees_nothing(store) {
        let more = "tries = 9, timeout = \"30s\"";
        let world = World::start(store, |upstream| policy(upstream, more)).await;
        let World { gateway, upstream, .. } = &world;
        let gate = Gate::new();
        let held = gate.clone();
        respond_to_probes(upstream, move |probe| match probe.target.starts_with("/corrected/") {
            true => Reply::status(200).json(SUCCEEDED),
            false => Reply::status(404).held_by(&held),
        });
        succeed_once(gateway).await;
        lose_a_response(gateway, upstream, KEY).await;
        upstream.until_runs(3).await;
        gateway.reload(policy(upstream, "tries = 9, path = \"/corrected/{key}\"")).await;
        gate.open();
        until_probed(gateway, "completed").await;
        assert_eq!(probe_count(gateway, "policy-changed").await, 1);
        assert_eq!(gateway.send(payment(KEY)).await.outcome(), Some("replayed"));
        assert_eq!(runs(upstream), 2);
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_that_a_reload_has_removed_frees_nothing() {
    let more = "tries = 9, timeout = \"30s\"";
    let world = World::start(StoreKind::Embedded, |upstream| policy(upstream, more)).await;
    let World { gateway, upstream, .. } = &world;
    let gate = Gate::new();
    let held = gate.clone();
    respond_to_probes(upstream, move |_| Reply::status(404).held_by(&held));
    succeed_once(gateway).await;
    lose_a_response(gateway, upstream, KEY).await;
    upstream.until_runs(3).await;
    gateway.reload(Policy::with(upstream).route(route("").without("probe"))).await;
    gate.open();
    until_probed(gateway, "policy-changed").await;
    gateway.send(payment(KEY)).await.is_unknown();
    assert_eq!((runs(upstream), probes(upstream).len()), (2, 5));
}

/// The erasure comes between the question and its response.
async fn no_response_is_stored_after_an_erasure(store: StoreKind, route: Route) {
    let world = World::start(store, |upstream| Policy::with(upstream).route(route)).await;
    let World { gateway, upstream, .. } = &world;
    let gate = Gate::new();
    let held = gate.clone();
    respond_to_probes(upstream, move |_| Reply::status(200).json(SUCCEEDED).held_by(&held));
    lose_a_response(gateway, upstream, KEY).await;
    upstream.until_runs(2).await;
    let identity = gateway.the_unknown_key().await;
    let erased = keys(gateway, "erase", &["--record", &identity, "--apply", "--by", "dpo"]);
    assert_eq!(erased.code, Some(0), "{erased:?}");
    gate.open();
    until_probed(gateway, "completed").await;
    gateway.send(payment(KEY)).await.is_problem(409, "answer-not-kept", "never");
}

case!(on all,
    async fn a_background_probe_stores_no_response_after_an_erasure(store) {
        let route = || route("tries = 9, timeout = \"30s\"");
        no_response_is_stored_after_an_erasure(store, route()).await;
        no_response_is_stored_after_an_erasure(store, route().set("keep_key", "true")).await;
    }
);
