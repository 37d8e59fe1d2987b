//! Key epochs (fault L3): a new policy maps the same requests to other records. Retries cross the
//! reload, and gateways reload at different times.

use std::time::{Duration, SystemTime};

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::redis_wire::RedisWire;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::BODY;
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Response, Route, Store, Upstream, case,
};

use crate::common::utc;

/// How often two gateways race for each kind of change.
const ROUNDS: usize = 40;

/// Longer than the records can live.
const LONG: Duration = Duration::from_secs(30 * 86_400);

/// A request with a key and a scope for every policy below.
fn pay(key: &str) -> Request {
    pay_with(key, BODY)
}

fn pay_with(key: &str, body: &str) -> Request {
    Request::post(PAYMENTS)
        .key(format!("\"{key}\""))
        .header("X-Request-Id", format!("\"id-{key}\""))
        .header("X-Tenant", "tenant-1")
        .header("X-Account", "account-1")
        .json(body)
}

/// What a new policy changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Scope,
    Fingerprint,
    Plugin,
    Operation,
}

const CHANGES: [Change; 4] =
    [Change::Scope, Change::Fingerprint, Change::Plugin, Change::Operation];

fn plugins(upstream: &Upstream) -> Policy {
    let by = |header: &str| format!("{{ header = {header:?}, required = true }}");
    Policy::new()
        .upstream("payments", &[&upstream.url()])
        .plugin("by-id", "builtin:header-key", &by("X-Request-Id"))
        .plugin("by-key", "builtin:header-key", &by("Idempotency-Key"))
}

fn route(operation: &str) -> Route {
    Route::guarded(operation, PAYMENTS)
        .set("key", "[\"by-id\"]")
        .scope_header("X-Tenant")
        .set("lease", "\"1s\"")
        .set("forward_as", "\"none\"")
}

/// The policy before the change.
fn old(upstream: &Upstream) -> Policy {
    plugins(upstream).route(route(OPERATION))
}

fn changed(change: Change) -> Route {
    match change {
        Change::Scope => route(OPERATION).scope_header("X-Account"),
        Change::Fingerprint => route(OPERATION).set("fingerprint", "{ mode = \"json\" }"),
        Change::Plugin => route(OPERATION).set("key", "[\"by-key\"]"),
        Change::Operation => route("pay"),
    }
}

/// The policy after the change, without an overlap.
fn new(upstream: &Upstream, change: Change) -> Policy {
    plugins(upstream).route(changed(change))
}

fn former_settings(change: Change) -> &'static str {
    match change {
        Change::Scope => "scope = { header = \"X-Tenant\" }",
        Change::Fingerprint => "fingerprint = { mode = \"raw\" }",
        Change::Plugin => "key = [\"by-id\"]",
        Change::Operation => "operation = \"create-payment\"",
    }
}

/// The policy after the change, with an overlap.
fn overlapping(upstream: &Upstream, change: Change, lasts: Duration) -> Policy {
    plugins(upstream).route(changed(change).set("overlap", &overlap(change, lasts)))
}

fn overlap(change: Change, lasts: Duration) -> String {
    format!("{{ until = \"{}\", {} }}", utc(SystemTime::now() + lasts), former_settings(change))
}

/// Starts a gateway although it would forget keys.
async fn start_forgetting_keys(store: &Store, policy: Policy) -> Gateway {
    Launch::new(store, policy).argument("--forget-earlier-keys").start().await
}

/// Asserts that one request ran, and that the other got the replay or `in-progress`.
fn assert_one_ran(one: &Response, two: &Response) {
    let (fresh, other) = match one.outcome() {
        Some("fresh") => (one, two),
        _ => (two, one),
    };
    fresh.is_fresh(201);
    match other.status {
        409 => drop(other.is_in_progress()),
        _ => drop(other.is_replay_of(fresh)),
    }
}

case!(on shared because "it needs two gateways",
    /// A key from before the reload is found after it. A key from during the overlap is found by both
    /// policies, also in a gateway that still has the old one.
    async fn fault_l3_a_retry_that_straddles_the_reload_finds_its_record(kind) {
        for change in CHANGES {
            let upstream = Upstream::start().await;
            let store = Store::start(kind);
            let still_old = Gateway::start(&store, old(&upstream)).await;
            let gateway = Gateway::start(&store, old(&upstream)).await;
            let first = gateway.send(pay("before")).await;
            first.is_fresh(201);

            gateway.reload(overlapping(&upstream, change, LONG)).await;
            gateway.send(pay("before")).await.is_replay_of(&first);
            let status = gateway.status().await;
            let note = status["last_reload"]["notes"][0].to_string();
            let promise = match change == Change::Fingerprint {
 true => "earlier keys stay valid",
 false => "earlier keys are found until",
            };
            assert!(note.contains(promise), "{change:?}: {status}");
            let old_route = still_old.status().await["routes"][0].take();
            let route = &status["routes"][0];
            assert_eq!(route["overlap"]["epoch_digest"], old_route["epoch_digest"], "{change:?}");
            assert_ne!(route["epoch_digest"], old_route["epoch_digest"], "{change:?}");

            let second = gateway.send(pay("during")).await;
            second.is_fresh(201);
            gateway.send(pay("during")).await.is_replay_of(&second);
            still_old.send(pay("during")).await.is_replay_of(&second);
            // A gateway with only the new policy finds the record too. A changed fingerprint is the
            // exception: both rules share one record, which has the old fingerprint during the overlap.
            if change != Change::Fingerprint {
                let all_new = start_forgetting_keys(&store, new(&upstream, change)).await;
                all_new.send(pay("during")).await.is_replay_of(&second);
            }
            let third = still_old.send(pay("elsewhere")).await;
            gateway.send(pay("elsewhere")).await.is_replay_of(third.is_fresh(201));
            assert_eq!(upstream.runs(), 3, "{change:?}");
        }
    }
);

case!(on shared because "it needs two gateways",
    /// Two concurrent attempts go to a gateway with the old policy and to one with the new policy.
    async fn fault_l3_gateways_on_either_side_of_the_reload_race_and_one_runs(kind) {
        for change in CHANGES {
            let upstream = Upstream::start().await;
            let store = Store::start(kind);
            let before = Gateway::start(&store, old(&upstream)).await;
            let after = Gateway::start(&store, overlapping(&upstream, change, LONG)).await;
            for round in 0..ROUNDS {
                let key = format!("round-{round}");
                let (one, two) = match round % 2 {
                    0 => (&before, &after),
                    _ => (&after, &before),
                };
                let (one, two) = (one.spawn_send(pay(&key)), two.spawn_send(pay(&key)));
                let one = one.await.expect("the client lives");
                assert_one_ran(&one, &two.await.expect("the client lives"));
                assert_eq!(upstream.runs(), round + 1, "{change:?}");
            }
        }
    }
);

case!(on shared because "it needs two gateways",
    async fn fault_l3_an_attempt_under_one_policy_is_in_progress_under_the_other(kind) {
        for change in CHANGES {
            let upstream = Upstream::start().await;
            let store = Store::start(kind);
            let before = Gateway::start(&store, old(&upstream).without_waiting()).await;
            let after =
                Gateway::start(&store, overlapping(&upstream, change, LONG).without_waiting()).await;
            for (n, (running, retrying)) in
                [(&before, &after), (&after, &before)].into_iter().enumerate()
            {
                let gate = Gate::new();
                upstream.next(Reply::counted(n + 1).held_by(&gate));
                let first = running.spawn_send(pay(&format!("held-{n}")));
                upstream.until_runs(n + 1).await;
                retrying.send(pay(&format!("held-{n}"))).await.is_in_progress();
                gate.open();
                let first = first.await.expect("the client lives");
                retrying.send(pay(&format!("held-{n}"))).await.is_replay_of(first.is_fresh(201));
            }
            assert_eq!(upstream.runs(), 2, "{change:?}");
        }
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_caller_is_woken_across_the_reload() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let waiting = |route: Route| {
        // As long as the test's timeout: only a notification brings the response in time.
        let route = route.set("in_flight", "{ wait = \"60s\" }").set("lease", "\"120s\"");
        plugins(&upstream).route(route)
    };
    let overlap = overlap(Change::Scope, LONG);
    let before = Gateway::start(&store, waiting(route(OPERATION))).await;
    let after = waiting(changed(Change::Scope).set("overlap", &overlap));
    let after = Gateway::start(&store, after).await;
    let pairs = [(&before, &after), (&after, &before), (&after, &after)];
    for (n, (running, retrying)) in pairs.into_iter().enumerate() {
        let key = format!("waited-for-{n}");
        let gate = Gate::new();
        upstream.next(Reply::counted(n + 1).held_by(&gate));
        let first = running.spawn_send(pay(&key));
        upstream.until_runs(n + 1).await;
        let second = retrying.spawn_send(pay(&key));
        until("the second caller to wait", async || {
            store.cli(&["PUBSUB", "CHANNELS"]).lines().any(|line| !line.is_empty()).then_some(())
        })
        .await;
        gate.open();
        let first = first.await.expect("the client lives");
        second.await.expect("the client lives").is_replay_of(first.is_fresh(201));
        assert_eq!(upstream.runs(), n + 1);
    }
}

/// The old policy stays in force, and the error names the command that writes an overlap.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_l3_a_change_without_an_overlap_is_refused_and_reported() {
    for change in CHANGES {
        let upstream = Upstream::start().await;
        let store = Store::redis();
        let gateway = Gateway::start(&store, old(&upstream)).await;
        let first = gateway.send(pay("before")).await;
        first.is_fresh(201);
        let before = gateway.generation().await;

        let reason = "a retry of an earlier key would run again";
        gateway.reload_refused(new(&upstream, change), reason).await;
        gateway.until_logged(reason).await;
        let status = gateway.status().await;
        let error = status["last_reload"]["error"].as_str().expect("a reason");
        assert!(error.contains(" changed") && error.contains("run: oncegate overlap "), "{error}");
        assert!(error.ends_with("A restart with this policy would fail too."), "{error}");
        let usual = (error.lines())
            .filter(|line| !line.starts_with("Until ") && !line.starts_with("A restart"));
        assert!(usual.flat_map(str::split_whitespace).count() < 40, "{error}");
        let may_merge = matches!(change, Change::Scope | Change::Plugin);
        assert_eq!(error.contains("a record from before the change matches"), may_merge, "{error}");
        let refused = gateway.metrics().await;
        assert!(refused.sum("oncegate_reloads_total", &[("result", "refused")]) >= 1);
        assert_eq!(gateway.generation().await, before, "the old policy serves");
        gateway.send(pay("before")).await.is_replay_of(&first);

        // An overlap that does not match the former rule is refused too.
        let other = CHANGES.into_iter().find(|other| *other != change).expect("another change");
        let wrong = changed(change).set(
            "overlap",
            &format!(
                "{{ until = \"{}\", {}, fingerprint = {{ mode = \"multipart\" }} }}",
                utc(SystemTime::now() + LONG),
                match other {
                    Change::Fingerprint => "operation = \"create-payment\"",
                    Change::Scope | Change::Plugin | Change::Operation => former_settings(other),
                }
            ),
        );
        gateway
            .reload_refused(plugins(&upstream).route(wrong), "`overlap` does not cover that")
            .await;

        let explicit = plugins(&upstream).route(changed(change).set("overlap", "\"none\""));
        gateway.reload(explicit).await;
        let status = gateway.status().await;
        let note = status["last_reload"]["notes"][0].to_string();
        assert!(note.contains("runs again"), "{change:?}: {status}");
    }
}

/// Going back to the former policy needs no overlap.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_overlap_must_be_long_enough_alone_and_not_removed_early() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let gateway = Gateway::start(&store, old(&upstream)).await;
    let first = gateway.send(pay("before")).await;
    first.is_fresh(201);

    let short = overlapping(&upstream, Change::Scope, Duration::from_secs(7 * 86_400));
    gateway.reload_refused(short, "is too early, because retries can arrive until").await;

    gateway.reload(overlapping(&upstream, Change::Scope, LONG)).await;
    let second = gateway.send(pay("during")).await;
    second.is_fresh(201);
    gateway.reload_refused(new(&upstream, Change::Scope), "an earlier change runs until").await;
    let again = changed(Change::Scope)
        .set("fingerprint", "{ mode = \"json\" }")
        .set("overlap", &overlap(Change::Fingerprint, LONG));
    let again = plugins(&upstream).route(again);
    gateway.reload_refused(again, "`overlap` no longer describes it").await;

    gateway.reload(old(&upstream)).await;
    gateway.send(pay("before")).await.is_replay_of(&first);
    gateway.send(pay("during")).await.is_replay_of(&second);
    assert_eq!(upstream.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_route_that_takes_requests_from_another_needs_an_overlap() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let wide = || Route::guarded("any", "/v1/{*rest}").set("key", "[\"by-id\"]");
    let narrow = || Route::guarded("pay", PAYMENTS).set("key", "[\"by-id\"]");
    let gateway = Gateway::start(&store, plugins(&upstream).route(wide())).await;
    let first = gateway.send(pay("before")).await;
    first.is_fresh(201);
    let both = plugins(&upstream).route(wide()).route(narrow());
    gateway.reload_refused(both, "operation changed from any to pay").await;
    let overlap =
        format!("{{ until = \"{}\", operation = \"any\" }}", utc(SystemTime::now() + LONG));
    let both = plugins(&upstream).route(wide()).route(narrow().set("overlap", &overlap));
    gateway.reload(both).await;
    gateway.send(pay("before")).await.is_replay_of(&first);
    assert_eq!(upstream.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_that_was_merged_into_another_can_return() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let wide = || Route::guarded("any", "/v1/{*rest}").set("key", "[\"by-id\"]");
    let narrow = |path| Route::guarded("pay", path).set("key", "[\"by-id\"]");
    let both = |path| plugins(&upstream).route(wide()).route(narrow(path));
    let gateway = Gateway::start(&store, both(PAYMENTS)).await;
    let first = gateway.send(pay("before")).await;
    first.is_fresh(201);
    let overlap =
        format!("{{ until = \"{}\", operation = \"pay\" }}", utc(SystemTime::now() + LONG));
    gateway.reload(plugins(&upstream).route(wide().set("overlap", &overlap))).await;
    let second = gateway.send(pay("during")).await;
    second.is_fresh(201);

    // A route of that name that takes none of these requests does not replace the overlap.
    gateway.reload_refused(both("/v2/payments"), "`overlap` no longer describes it").await;
    gateway.reload(both(PAYMENTS)).await;
    let notes = gateway.status().await["last_reload"]["notes"].to_string();
    assert!(notes.contains("this returns to earlier settings"), "{notes}");
    gateway.send(pay("before")).await.is_replay_of(&first);
    gateway.send(pay("during")).await.is_replay_of(&second);
    assert_eq!(upstream.runs(), 2);
}

case!(on shared because "it needs two gateways",
    /// If only the old rule finds a key and a scope in a request, the old rule applies.
    async fn a_client_that_has_not_changed_is_served_by_the_old_rule(kind) {
        for change in [Change::Scope, Change::Plugin] {
            let upstream = Upstream::start().await;
            let store = Store::start(kind);
            let before = Gateway::start(&store, old(&upstream)).await;
            let after = Gateway::start(&store, overlapping(&upstream, change, LONG)).await;
            let request = |id: &str| {
                Request::post(PAYMENTS)
                    .header("X-Request-Id", format!("\"{id}\""))
                    .header("X-Tenant", "tenant-1")
                    .json(BODY)
            };
            let first = before.send(request("one")).await;
            after.send(request("one")).await.is_replay_of(first.is_fresh(201));
            let second = after.send(request("two")).await;
            before.send(request("two")).await.is_replay_of(second.is_fresh(201));
            assert_eq!(upstream.runs(), 2, "{change:?}");
            // If only the new rule does, the new rule applies.
            let modern = Request::post(PAYMENTS)
                .key("\"k\"")
                .header("X-Account", "account-1")
                .header("X-Tenant", if change == Change::Scope { "" } else { "tenant-1" })
                .header("X-Request-Id", if change == Change::Scope { "\"k\"" } else { "" })
                .json(BODY);
            after.send(modern).await.is_fresh(201);
        }
    }
);

/// The gateway's script calls since the last count.
fn script_calls(wire: &RedisWire) -> usize {
    let commands = wire.commands();
    wire.reset();
    commands.iter().filter(|(name, _)| name.starts_with("EVAL")).map(|(_, count)| count).sum()
}

/// A first execution takes four store commands during the overlap, and two after it. Keys from
/// during the overlap are still found.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_l3_the_old_rule_is_not_looked_up_after_the_overlap() {
    // Concurrently, because each waits for an overlap to end.
    tokio::join!(
        overlap_ends(Change::Scope),
        overlap_ends(Change::Fingerprint),
        overlap_ends(Change::Plugin),
        overlap_ends(Change::Operation),
    );
}

async fn overlap_ends(change: Change) {
    let upstream = Upstream::start().await;
    let mut store = Store::redis();
    let wire = RedisWire::start(store.server().address());
    let policy = overlapping(&upstream, change, Duration::from_secs(8));
    let gateway = Launch::on_url(&wire.url(), policy).start().await;
    gateway.send(pay("scripts-are-loaded")).await.is_fresh(201);
    script_calls(&wire);

    let during = gateway.send(pay("during")).await;
    during.is_fresh(201);
    // Both fingerprint rules share one record, so there are no extra commands.
    let expected = if change == Change::Fingerprint { 2 } else { 4 };
    assert_eq!(script_calls(&wire), expected, "{change:?}");
    gateway.send(pay("during")).await.is_replay_of(&during);
    assert_eq!(script_calls(&wire), 1, "{change:?}: a replay is one");

    let mut number = 0;
    until("the overlap to be over", async || {
        number += 1;
        let key = format!("after-{number}");
        gateway.send(pay(&key)).await.is_fresh(201);
        let calls = script_calls(&wire);
        if change != Change::Fingerprint {
            return (calls == 2).then_some(());
        }
        // The count is the same here. But the new fingerprint accepts reformatted JSON.
        let reformatted = pay_with(&key, "{\"currency\":\"EUR\",\"amount\":1250}");
        let response = gateway.send(reformatted).await;
        script_calls(&wire);
        (response.outcome() == Some("replayed")).then_some(())
    })
    .await;
    gateway.send(pay("during")).await.is_replay_of(&during);
    // That record has the old fingerprint, which is now tried second. In between the record is
    // read, because it might be sealed with another key.
    let expected = if change == Change::Fingerprint { 3 } else { 1 };
    assert_eq!(script_calls(&wire), expected, "{change:?}");
}

/// The reply to each of the four commands is lost once. The operation runs once, and each policy
/// finds it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_l3_a_lost_redis_reply_at_any_position_is_retried() {
    let upstream = Upstream::start().await;
    let mut store = Store::redis();
    let wire = RedisWire::start(store.server().address());
    let policy = overlapping(&upstream, Change::Scope, LONG);
    let gateway = Launch::on_url(&wire.url(), policy).start().await;
    let before = Gateway::start(&store, old(&upstream)).await;
    let after = start_forgetting_keys(&store, new(&upstream, Change::Scope)).await;
    gateway.send(pay("scripts-are-loaded")).await.is_fresh(201);
    for nth in 1..=4 {
        let key = format!("lost-{nth}");
        wire.lose_response(nth);
        let first = gateway.send(pay(&key)).await;
        assert_eq!(wire.lost(), nth, "the answer was lost");
        first.is_fresh(201);
        before.send(pay(&key)).await.is_replay_of(&first);
        after.send(pay(&key)).await.is_replay_of(&first);
        gateway.send(pay(&key)).await.is_replay_of(&first);
        assert_eq!(upstream.runs(), nth + 1);
    }
}

/// `kill -9` before, between and after the two reservations. A reserved key is unknown after its
/// lease, or free again if the route has two phases.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_l3_a_crash_between_the_two_reservations_runs_nothing_twice() {
    for two_phase in [false, true] {
        for nth in 1..=3 {
            let upstream = Upstream::start().await;
            let mut store = Store::redis();
            let wire = RedisWire::start(store.server().address());
            let changed = changed(Change::Scope)
                .set("overlap", &overlap(Change::Scope, LONG))
                .set("two_phase", if two_phase { "true" } else { "false" });
            let policy = plugins(&upstream).route(changed);
            let gateway = Launch::on_url(&wire.url(), &policy).start().await;
            gateway.send(pay("scripts-are-loaded")).await.is_fresh(201);
            wire.hold_back(nth);
            let mut client = gateway.connect().await;
            client.send(&pay("doomed")).await.expect("the request is sent");
            wire.until_held().await;
            gateway.kill();

            // With one phase the third call stores the response, so the request was sent.
            let was_sent = !two_phase && nth == 3;
            let runs = upstream.runs();
            assert_eq!(runs, if was_sent { 2 } else { 1 }, "two_phase {two_phase}, call {nth}");
            let heals = nth == 1 || two_phase;
            let gateway = Gateway::start(&store, &policy).await;
            let what = format!("two_phase {two_phase}, call {nth}: the lease to end");
            until(&what, async || {
                let response = gateway.send(pay("doomed")).await;
                if response.outcome() == Some("in-progress") {
                    response.is_in_progress();
                    return None;
                }
                match heals {
                    true => drop(response.is_fresh(201)),
                    false => drop(response.is_unknown()),
                }
                Some(())
            })
            .await;
            assert_eq!(upstream.runs(), if heals { runs + 1 } else { runs });
            // A gateway with the old policy gives the same outcome.
            let old_policy = old(&upstream).to_string();
            let before = Gateway::start(&store, old_policy).await;
            let response = before.send(pay("doomed")).await;
            assert_eq!(response.outcome(), Some(if heals { "replayed" } else { "unknown" }));
            assert_eq!(upstream.runs(), if heals { runs + 1 } else { runs });
        }
    }
}
