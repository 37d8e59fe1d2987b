//! A change of `only_forms` can give a request another key, and is then reviewed like a change of `key`.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Route, Store, Upstream};
use serde_json::Value;

/// A JSON request with a key gets the derived key, or with `only_forms` its own.
const DERIVED_FIRST: &str = r#"["derived", "client-key"]"#;
const CLIENT_FIRST: &str = r#"["client-key", "derived"]"#;

fn policy(upstream: &Upstream, key: &str, only_forms: bool) -> Policy {
    let route = Route::guarded(OPERATION, PAYMENTS).set("key", key);
    let route = route.set("only_forms", &only_forms.to_string());
    Policy::with(upstream).fingerprint("derived", &["body"]).route(route)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_gives_requests_other_keys_is_refused_at_a_reload_and_at_a_start() {
    for was in [false, true] {
        let (upstream, store) = (Upstream::start().await, Store::redis());
        let gateway = Gateway::start(&store, policy(&upstream, DERIVED_FIRST, was)).await;
        let first = gateway.send(payment(KEY)).await;

        let changed = policy(&upstream, DERIVED_FIRST, !was);
        gateway.reload_refused(&changed, &format!("only_forms changed from {was}")).await;
        gateway.send(payment(KEY)).await.is_replay_of(first.is_fresh(201));
        let refusal = Launch::new(&store, &changed).refused().await;
        assert!(refusal.log.contains("would run again"), "{}", refusal.log);
        gateway.reload_as_advised(&changed).await;
        gateway.send(payment(KEY)).await.is_replay_of(&first);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_needs_no_overlap_if_the_key_of_the_client_comes_first() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let gateway = Gateway::start(&store, policy(&upstream, CLIENT_FIRST, false)).await;
    let first = gateway.send(payment(KEY)).await;
    gateway.reload(policy(&upstream, CLIENT_FIRST, true)).await;
    gateway.send(payment(KEY)).await.is_replay_of(first.is_fresh(201));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_epoch_that_an_earlier_release_stored_without_the_setting_still_matches() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let unchanged = policy(&upstream, DERIVED_FIRST, true);
    let gateway = Gateway::start(&store, &unchanged).await;
    let first = gateway.send(payment(KEY)).await;
    // As release 0.3.0 reports it. Gateways compare this digest with each other's.
    let released = "c9211d236079bd139308bf03ce5772dd15bbaede14bea62fe781d69c915e6d6a";
    assert_eq!(gateway.status().await["routes"][0]["epoch_digest"], released);
    assert!(gateway.terminate().await.success());

    let name = store.cli(&["KEYS", "*memo-rules-*"]).trim().to_owned();
    let mut rules: Value = serde_json::from_str(&store.cli(&["GET", &name])).expect("JSON");
    let epoch = rules["routes"][0]["guard"]["epoch"].as_object_mut().expect("an epoch");
    epoch.remove("only_forms").expect("the setting");
    store.cli(&["SET", &name, &rules.to_string()]);
    let gateway = Gateway::start(&store, &unchanged).await;
    gateway.send(payment(KEY)).await.is_replay_of(first.is_fresh(201));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_header_key_may_be_added_after_the_last_plugin_but_not_removed() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let (shorter, longer) =
        (policy(&upstream, r#"["derived"]"#, true), policy(&upstream, DERIVED_FIRST, true));
    let form = || {
        let request = oncegate_test_support::Request::post(PAYMENTS).key(KEY).body("a=1");
        request.header("Content-Type", "application/x-www-form-urlencoded")
    };
    let gateway = Gateway::start(&store, &shorter).await;
    let first = gateway.send(form()).await;
    gateway.reload_refused(&policy(&upstream, CLIENT_FIRST, true), "key changed").await;
    let started = Gateway::start(&store, &longer).await;
    started.send(form()).await.is_replay_of(first.is_fresh(201));
    gateway.reload(&longer).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    gateway.reload_refused(&shorter, "key changed").await;
}
