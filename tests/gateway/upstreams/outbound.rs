//! `forwarded_headers = false`: an outside provider learns nothing about the way of a request.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::{End, Execution};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gateway, Policy, Reply, Request, Route, Store, StoreKind, Upstream, World,
};

use super::{endpoint, policy};
use crate::common::OPEN;

const HIDDEN: &str = "forwarded_headers = false";

fn provider(upstream: &Upstream, lines: &str) -> Policy {
    policy(&format!("{}\n{lines}", endpoint(upstream.address())))
}

fn from_inside(request: Request) -> Request {
    let request = request.header("Host", "gateway.internal").header("Via", "1.1 sidecar");
    request.header("X-Forwarded-User", "billing").header("Forwarded", "for=10.1.2.3")
}

/// The names of its headers about the client and proxies.
fn forwarding(run: &Execution) -> Vec<String> {
    let names = run.headers.0.iter().map(|(name, _)| name.to_ascii_lowercase());
    names.filter(|name| name == "via" || name.contains("forwarded")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_to_a_provider_has_forwarding_headers_or_the_clients_host() {
    let probe =
        "{ path = \"/by-key/{key}\", after = \"0s\", tries = 0, completed = { status = [200] } }";
    let world = World::start(StoreKind::Embedded, |upstream| {
        provider(upstream, HIDDEN).route(Route::guarded("probed", "/probed").set("probe", probe))
    })
    .await;
    let World { upstream, .. } = &world;
    world.send(from_inside(payment(KEY))).await.is_fresh(201);
    world.send(from_inside(Request::get(OPEN))).await;
    let probed = || from_inside(Request::post("/probed").key("lost"));
    upstream.next(Reply::nothing(End::Reset));
    world.send(probed()).await.is_ambiguous_failure();
    upstream.always(|_| Reply::status(200));
    world.send(probed()).await.is_problem(409, "answer-not-kept", "never");

    let runs = upstream.executions();
    let paths: Vec<&str> = runs.iter().map(Execution::path).collect();
    assert_eq!(paths, [PAYMENTS, OPEN, "/probed", "/by-key/lost"]);
    for run in &runs {
        assert_eq!(forwarding(run), [""; 0], "{run:?}");
        assert_eq!(run.headers.one("Host"), Some(&*upstream.address().to_string()));
    }
    assert_eq!(runs[0].key(), Some(KEY));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_turns_the_headers_off_and_on_and_a_configured_host_stays() {
    const HOST: &str = "host = \"api.example\"";
    let world = World::start(StoreKind::Embedded, |upstream| provider(upstream, HOST)).await;
    for (setting, is_told) in [(HIDDEN, false), ("forwarded_headers = true", true)] {
        world.gateway.reload(provider(&world.upstream, &format!("{HOST}\n{setting}"))).await;
        world.send(from_inside(Request::get(OPEN))).await;
        let run = world.upstream.executions().pop().expect("a request");
        assert_eq!(!forwarding(&run).is_empty(), is_told, "{run:?}");
        assert_eq!(run.headers.one("Host"), Some("api.example"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_began_before_a_reload_gets_no_forwarding_headers() {
    let world = World::start(StoreKind::Embedded, |upstream| provider(upstream, HIDDEN)).await;
    let request = payment(KEY).header("Expect", "100-continue");
    let mut connection = world.gateway.connect().await;
    connection.send_head(&request).await.expect("sent");
    let interim = connection.next_bytes().await.expect("read");
    assert!(interim.starts_with(b"HTTP/1.1 100"), "it has its route");
    world.gateway.reload(provider(&world.upstream, &format!("{HIDDEN}\ntries = 2"))).await;
    connection.send_bytes(request.content()).await.expect("sent");
    connection.response("POST").await.expect("an answer").is_fresh(201);
    assert_eq!(forwarding(&world.upstream.the_run()), [""; 0]);
}

/// Without `Via`, its release looks like one that the provider copied from a nested call.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_release_of_a_providers_own_gateway_leaves_the_key_unknown() {
    let (api, inner_store) = (Upstream::shut(), Store::start(StoreKind::Embedded));
    let inner = Gateway::start(&inner_store, Policy::payments(&api)).await;
    for (setting, outcome) in [("", "released"), (HIDDEN, "unknown")] {
        let section = format!("[upstream.payments]\n{}\n{setting}\n", endpoint(inner.address()));
        let policy =
            Policy::new().section(&section).plugin("client-key", "builtin:header-key", "{}");
        let store = Store::start(StoreKind::Embedded);
        let outer = Gateway::start(&store, policy.route(Route::guarded(OPERATION, PAYMENTS))).await;
        assert_eq!(outer.send(payment(KEY)).await.outcome(), Some(outcome), "{setting}");
    }
}
