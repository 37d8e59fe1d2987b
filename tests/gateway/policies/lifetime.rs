//! Advice and refusals about overlaps and secrets count with the whole life of a record, which is longer
//! than its retention.

use std::time::{Duration, SystemTime};

use oncegate_test_support::advice::with_overlaps;
use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Route, Store, Upstream};
use serde_json::Value;

use super::policy_file;
use crate::common::{oncegate, text, utc};

const DAY: Duration = Duration::from_secs(24 * 3600);
const TOO_SHORT: &str = "records made under the old settings can live until";

/// Its records can live for 18 days: 7 unknown, 1 resolved, and 10 refused.
fn route(operation: &str) -> Route {
    Route::guarded(operation, PAYMENTS)
        .set("keep_unknown", "\"7x\"")
        .set("after_retention", "{ refuse_for = \"10d\" }")
}

/// The operation `old` under the name `new`, with an overlap.
fn renamed(until: SystemTime) -> Route {
    route("new").set("overlap", &format!("{{ until = {:?}, operation = \"old\" }}", utc(until)))
}

fn in_days(days: u32) -> SystemTime {
    SystemTime::now() + DAY * days
}

/// The time that follows `words` in a message.
fn time_after(words: &str, message: &str) -> SystemTime {
    let (_, rest) = message.split_once(words).unwrap_or_else(|| panic!("{message}"));
    let time = rest.trim_start_matches([' ', '\\', '"']).split_inclusive('Z').next();
    humantime::parse_rfc3339(time.unwrap_or_default()).unwrap_or_else(|_| panic!("{message}"))
}

/// How many days from now, to the nearest day.
fn days_until(time: SystemTime) -> u64 {
    let left = time.duration_since(SystemTime::now()).unwrap_or_default();
    (left + DAY / 2).as_secs() / DAY.as_secs()
}

async fn last_reload(gateway: &Gateway, member: &str) -> String {
    gateway.status().await["last_reload"][member].to_string()
}

/// Runs one payment, and stops the gateway.
async fn serve(store: &Store, policy: Policy) {
    let gateway = Gateway::start(store, policy).await;
    assert_eq!(gateway.send(payment(KEY)).await.status, 201);
    assert!(gateway.terminate().await.success());
}

fn edit_memo(store: &Store, pattern: &str, edit: impl FnOnce(&mut Value)) {
    let name = store.cli(&["KEYS", pattern]).trim().to_owned();
    let mut memo = serde_json::from_str(&store.cli(&["GET", &name])).expect("one memo, in JSON");
    edit(&mut memo);
    store.cli(&["SET", &name, &memo.to_string()]);
}

/// Makes the store look as if its only policy had last served this many days ago.
fn let_days_pass(store: &Store, days: u64) {
    edit_memo(store, "*memo-register*", |register| {
        for set in register["sets"].as_object_mut().expect("rule sets").values_mut() {
            for member in ["since", "used"] {
                set[member] = (set[member].as_u64().expect("a time") - days * DAY.as_secs()).into();
            }
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advised_overlap_outlasts_every_record_and_is_accepted_without_a_warning() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let policy = |route: Route| Policy::with(&upstream).route(route);
    let gateway = Gateway::start(&store, policy(route("old"))).await;
    let retried_briefly = route("new").set("client_retries_for", "\"1h\"");
    let written = gateway.reload_as_advised(policy(retried_briefly)).await;
    // Seven days are for the roll-out.
    assert_eq!(days_until(time_after("until", &written.out)), 25);
    let notes = last_reload(&gateway, "notes").await;
    assert!(notes.contains("found until") && !notes.contains(TOO_SHORT), "{notes}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_overlap_that_covers_only_the_retention_is_refused_unless_it_is_serving() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let short = Policy::with(&upstream).route(renamed(in_days(2)));
    serve(&store, Policy::with(&upstream).route(route("old"))).await;
    let refusal = Launch::new(&store, &short).refused().await;
    assert_eq!(days_until(time_after("retries can arrive until", &refusal.log)), 18);

    Launch::new(&store, &short).argument("--forget-earlier-keys").start().await.terminate().await;
    let gateway = Gateway::start(&store, &short).await;
    gateway.until_logged(TOO_SHORT).await;
    assert_eq!(days_until(time_after(TOO_SHORT, &gateway.log())), 18);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_counts_with_the_longer_retention_of_an_earlier_policy() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let policy = |operation: &str, retention: &str| {
        Policy::with(&upstream)
            .route(Route::guarded(operation, PAYMENTS).set("retention", retention))
    };
    serve(&store, policy("old", "\"30d\"")).await;
    serve(&store, policy("old", "\"1d\"")).await;
    let edited = with_overlaps(&Launch::new(&store, policy("new", "\"1d\"")).document());
    // An unknown outcome is kept for at most 90 days, and then its response for 30. Seven days are for the roll-out.
    assert_eq!(days_until(time_after("until =", &edited)), 127);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_overlap_from_the_running_gateway_covers_the_longer_retention_of_an_earlier_policy() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let policy = |operation: &str, retention: &str| {
        Policy::with(&upstream)
            .route(Route::guarded(operation, PAYMENTS).set("retention", retention))
    };
    serve(&store, policy("old", "\"30d\"")).await;
    let_days_pass(&store, 3);
    // This start enters its own policy into the history, so the first one is no longer the latest.
    serve(&store, policy("old", "\"1d\"")).await;
    let gateway = Gateway::start(&store, policy("old", "\"1d\"")).await;
    let written = gateway.reload_as_advised(policy("new", "\"1d\"")).await;
    assert_eq!(days_until(time_after("until", &written.out)), 127 - 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_after_the_retention_keeps_the_unknown_outcomes_and_their_secret() {
    // Releases up to 0.3.0 do not store the lifetime.
    for is_stored in [true, false] {
        let (upstream, store) = (Upstream::start().await, Store::redis());
        let policy = |operation: &str, secret: &str| {
            let route = Route::guarded(operation, PAYMENTS).set("keep_unknown", "\"7x\"");
            let secrets =
                format!("[secrets]\nfingerprint = \"the {secret} secret of this test\"\n");
            Policy::with(&upstream).route(route).section(&secrets)
        };
        serve(&store, policy("old", "first")).await;
        let_days_pass(&store, 3);
        if !is_stored {
            edit_memo(&store, "*memo-rules-*", |rules| {
                let guard = rules["routes"][0]["guard"].as_object_mut().expect("a guard");
                guard.remove("record_lifetime").expect("a lifetime");
            });
        }
        for (changed, advice) in [
            (policy("new", "first"), "oncegate overlap"),
            (policy("old", "second"), "`secrets.fingerprint_former`"),
        ] {
            let refusal = Launch::new(&store, changed).refused().await;
            assert!(refusal.log.contains(advice), "{}", refusal.log);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_fingerprint_is_kept_while_an_unknown_record_can_have_it() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let policy = |route: Route| Policy::with(&upstream).route(route);
    let first = Gateway::start(&store, policy(route("pay"))).await;
    let response = first.send(payment(KEY)).await;

    let json = || route("pay").set("fingerprint", "{ mode = \"json\" }");
    let until = utc(SystemTime::now() - DAY * 3);
    let overlap = format!("{{ until = {until:?}, fingerprint = {{ mode = \"raw\" }} }}");
    let launch = Launch::new(&store, policy(json().set("overlap", &overlap)));
    let gateway = launch.argument("--forget-earlier-keys").start().await;
    gateway.send(payment(KEY)).await.is_replay_of(response.is_fresh(201));
    assert!(!gateway.log().contains("and can be removed"), "{}", gateway.log());

    let reason = "the old fingerprint can live until";
    gateway.reload_refused(policy(json()), reason).await;
    assert_eq!(days_until(time_after(reason, &last_reload(&gateway, "error").await)), 15);
    gateway.reload_as_advised(policy(json())).await;
    gateway.send(payment(KEY)).await.is_replay_of(&response);
}

#[test]
fn check_says_how_long_a_former_secret_and_an_earlier_sealing_key_are_needed() {
    let directory = tempfile::tempdir().expect("a directory");
    let (old, new) = ("ab".repeat(32), "cd".repeat(32));
    let settings = format!(
        "scope = \"shared\"\nkeep_unknown = \"7x\"\n\
         [secrets]\nfingerprint = \"the secret of this test\"\nfingerprint_former = \"none\"\n\
         [sealing]\ncurrent = \"new\"\n[sealing_keys]\nold = {old:?}\nnew = {new:?}"
    );
    let file = policy_file(directory.path(), "policy.toml", &settings);
    let printed = text(&oncegate(&["check", "--config", &file]).stdout);
    for what in ["`secrets.fingerprint_former`", "an earlier sealing key"] {
        assert!(printed.contains(&format!("can live for 8d: keep {what}")), "{printed}");
    }
}
