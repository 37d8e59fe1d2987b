//! A host name may resolve to a private address only where the policy allows it.

use std::fs;
use std::process::Command;

use oncegate_test_support::gateway::binary;
use oncegate_test_support::operator::run;
use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Request, Route, Store, StoreKind, Upstream};

use super::{policy, start_gateway};

/// The gateway takes `127.1` for a name, and the system's resolver turns it into 127.0.0.1.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forbidden_address_is_explained_without_showing_it_to_the_client() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let section = |more: &str| {
        let endpoint = format!("http://127.1:{}", upstream.address().port());
        let section = format!("[upstream.inside]\nendpoints = [{endpoint:?}]\n{more}\n");
        let open = Route::open("read", &["GET"], "/read").set("upstream", "\"inside\"");
        let guarded = Route::guarded(OPERATION, "/v1/payments").set("upstream", "\"inside\"");
        Policy::with(&upstream).section(&section).route(open).route(guarded)
    };
    let gateway = Gateway::start(&store, section("")).await;
    let open = gateway.send(Request::get("/read")).await;
    open.is_problem(502, "upstream-failed", "same-key");
    let guarded = gateway.send(payment(KEY)).await;
    guarded.is_problem(502, "upstream-unreachable", "same-key");
    for response in [open, guarded] {
        let text = response.text();
        assert!(text.contains("not allowed to connect"), "{text}");
        assert!(text.contains("allow_addresses"), "{text}");
        assert!(!text.contains("127.0.0.1"), "addresses are not the client's business: {text}");
    }
    gateway.until_logged("127.0.0.1, which is not public: if it is right, add it").await;
    assert_eq!(upstream.runs(), 0);
    gateway.reload(section("allow_addresses = [\"127.0.0.1\"]")).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
}

#[test]
fn check_warns_of_host_names_that_look_private() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("policy.toml");
    for (name, warns) in [
        ("payments.prod.svc.cluster.local", true),
        ("payments.internal", true),
        ("payments", true),
        ("payments.example.com", false),
    ] {
        let url = format!("http://{name}:8080");
        let open = Route::open("read", &["GET"], "/read");
        let policy = Policy::new().upstream("payments", &[&url]).route(open).to_string();
        fs::write(&file, policy).expect("written");
        let output = run(Command::new(binary()).args(["check", "--config"]).arg(&file));
        let text = format!("{}{}", output.out, output.err);
        assert_eq!(text.contains("allow_addresses"), warns, "{name}: {output:?}");
    }
}

/// The gateway takes `127.1` for a name, and the system's resolver turns it into 127.0.0.1.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_may_resolve_to_a_private_address_only_with_allow_addresses() {
    let upstream = Upstream::start().await;
    let endpoint = format!("endpoints = [\"http://127.1:{}\"]\n", upstream.address().port());
    let (gateway, _store) = start_gateway(&endpoint).await;
    gateway.send(payment(KEY)).await.is_problem(502, "upstream-unreachable", "same-key");
    gateway.until_logged("127.0.0.1, which is not public").await;
    assert_eq!(upstream.seen().connections, 0);
    let allowed = format!("{endpoint}allow_addresses = [\"127.0.0.0/8\"]");
    gateway.reload(policy(&allowed)).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
}
