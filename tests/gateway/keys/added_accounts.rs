//! A plugin gets an `optional_scope` while its store has records.

use oncegate_test_support::world::payment;
use oncegate_test_support::{Gateway, Policy, Reply, Request, Upstream, World, case};

use super::derived_by;

fn without_accounts(upstream: &Upstream) -> Policy {
    derived_by("header-key", r#"{ scope = ["header:Shop"] }"#)(upstream)
}

fn with_accounts(upstream: &Upstream) -> Policy {
    let config =
        r#"{ scope = ["header:Shop"], optional_scope = ["header:Account"], any_text = true }"#;
    derived_by("header-key", config)(upstream)
}

fn call(key: &str, account: Option<&str>) -> Request {
    let call = payment(key).header("Shop", "books");
    account.into_iter().fold(call, |call, account| call.header("Account", account))
}

/// Sends one key for each account in turn, and then the retries.
async fn each_gets_its_own_response(gateway: &Gateway, key: &str, accounts: &[Option<&str>]) {
    let mut responses = Vec::new();
    for account in accounts {
        responses.push(gateway.send(call(key, *account)).await);
    }
    for (account, first) in accounts.iter().zip(&responses) {
        gateway.send(call(key, *account)).await.is_replay_of(first.is_fresh(201));
    }
}

case!(on all, async fn earlier_records_are_found_and_new_ones_are_not_shared(store) {
    let World { gateway, upstream, store } = World::start(store, without_accounts).await;
    let of_platform = gateway.send(call("a", None)).await;
    let of_account = gateway.send(call("b", Some("1"))).await;
    upstream.next(Reply::status(500));
    gateway.send(call("unknown", Some("1"))).await;
    gateway.terminate().await;

    let gateway = Gateway::start(&store, with_accounts(&upstream)).await;
    gateway.send(call("a", None)).await.is_replay_of(of_platform.is_fresh(201));
    gateway.send(call("b", Some("1"))).await.is_replay_of(of_account.is_fresh(201));
    assert_eq!(gateway.send(call("unknown", Some("1"))).await.outcome(), Some("unknown"));
    each_gets_its_own_response(&gateway, "c", &[None, Some("1"), Some("2")]).await;
    each_gets_its_own_response(&gateway, "d", &[Some("1"), None, Some("2")]).await;
    assert_eq!(upstream.runs(), 9);
    gateway.reload_refused(without_accounts(&upstream), "would run again").await;
});

case!(on shared because "it needs two gateways", async fn a_retry_runs_once_while_a_gateway_has_the_old_policy(store) {
    let world = World::start(store, without_accounts).await;
    let (old, new) = (&world.gateway, &Gateway::start(&world.store, with_accounts(&world.upstream)).await);
    for (key, account, one, other) in [
        ("a", None, old, new),
        ("b", None, new, old),
        ("c", Some("1"), old, new),
        ("d", Some("1"), new, old),
    ] {
        let first = one.send(call(key, account)).await;
        other.send(call(key, account)).await.is_replay_of(first.is_fresh(201));
    }
    each_gets_its_own_response(new, "e", &[None, Some("1"), Some("2")]).await;
    each_gets_its_own_response(new, "f", &[Some("1"), Some("2")]).await;
    new.send(call("f", None)).await.is_mismatch();
    assert_eq!(world.upstream.runs(), 9);
});
