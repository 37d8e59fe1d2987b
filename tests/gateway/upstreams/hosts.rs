//! The `Host` of probes, health checks and authentication requests.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::{End, Execution};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Reply, Request, Route, StoreKind, Upstream, World};

use super::endpoint;
use crate::common::OPEN;

/// The `Host` of each request below this path.
fn hosts(upstream: &Upstream, path: &str) -> Vec<String> {
    let matches = |run: &Execution| run.path().starts_with(path);
    let runs = upstream.executions().into_iter().filter(matches);
    runs.map(|run| run.headers.one("Host").expect("one host").to_owned()).collect()
}

/// Answers probes only for this host, as a server with virtual hosts does.
fn serve_one_host(upstream: &Upstream, host: &'static str) {
    upstream.always(move |run| match (run.method.as_str(), run.headers.one("Host")) {
        ("POST", _) => Reply::counted(run.run),
        (_, Some(named)) if named == host => Reply::status(200).json("{\"status\":\"succeeded\"}"),
        _ => Reply::status(404),
    });
}

const PROBE: &str = "{ path = \"/by-key/{key}\", after = \"0s\", tries = 0, pause = \"10ms\", completed = { status = [200] }, never_happened = { status = [404] } }";

fn probing_policy(upstream: &Upstream, more: &str) -> Policy {
    let upstream = format!("{}\n{more}", endpoint(upstream.address()));
    Policy::new()
        .section(&format!("[upstream.payments]\n{upstream}\n"))
        .plugin("client-key", "builtin:header-key", "{ header = \"Idempotency-Key\" }")
        .route(Route::guarded(OPERATION, PAYMENTS).set("probe", PROBE))
}

async fn lose_a_response(world: &World, host: &str) {
    world.upstream.next(Reply::nothing(End::Reset));
    world.send(payment(KEY).header("Host", host)).await.is_ambiguous_failure();
}

/// Also when the retry has another host.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_uses_the_host_of_the_execution() {
    let world = World::start(StoreKind::Embedded, |upstream| probing_policy(upstream, "")).await;
    serve_one_host(&world.upstream, "api.example");
    lose_a_response(&world, "api.example").await;
    let retry = world.send(payment(KEY).header("Host", "other.example")).await;
    retry.is_problem(409, "answer-not-kept", "never");
    assert_eq!(hosts(&world.upstream, "/by-key"), ["api.example"]);
    assert_eq!(hosts(&world.upstream, PAYMENTS), ["api.example"], "it ran once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_that_gets_404_for_every_key_is_not_trusted() {
    let world = World::start(StoreKind::Embedded, |upstream| probing_policy(upstream, "")).await;
    serve_one_host(&world.upstream, "api.example");
    world.send(payment("\"earlier\"").header("Host", "wrong.example")).await.is_fresh(201);
    lose_a_response(&world, "wrong.example").await;
    world.send(payment(KEY).header("Host", "wrong.example")).await.is_unknown();
    world.gateway.until_logged("the probe is not trusted").await;
    let unreliable = [("result", "unreliable")];
    assert_eq!(world.gateway.metrics().await.sum("oncegate_probes_total", &unreliable), 1);
    assert_eq!(hosts(&world.upstream, PAYMENTS).len(), 2, "nothing ran again");
    // When the upstream knows the earlier key, its 404 counts.
    world.upstream.always(|run| match (run.method.as_str(), run.path().ends_with("earlier")) {
        ("POST", _) => Reply::counted(run.run),
        (_, true) => Reply::status(200),
        (_, false) => Reply::status(404),
    });
    until("the next probe", async || {
        let retry = world.send(payment(KEY)).await;
        (retry.outcome() == Some("fresh")).then_some(())
    })
    .await;
    assert_eq!(hosts(&world.upstream, PAYMENTS).len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_configured_host_is_used_for_every_request_to_the_upstream() {
    let own =
        "host = \"orders.internal:8443\"\nhealth = { path = \"/healthz\", interval = \"100ms\" }";
    let world = World::start(StoreKind::Embedded, |upstream| {
        probing_policy(upstream, own)
            .section("[auth.sessions]\nforward = { upstream = \"payments\", path = \"/verify\", principal = \"X-Account\" }\n")
            .route(Route::guarded("refund", "/v1/refunds").set("scope", "{ auth = \"sessions\" }"))
            .route(Route::open("open", &["GET"], OPEN))
    })
    .await;
    let World { gateway, upstream, .. } = &world;
    upstream.always(|run| match run.path() {
        "/verify" => Reply::status(200).header("X-Account", "7"),
        path if path.starts_with("/by-key") => Reply::status(200),
        _ => Reply::counted(run.run),
    });
    let by_name = |request: Request| request.header("Host", "shop.example");
    gateway.send(by_name(Request::get(OPEN))).await;
    gateway.send(by_name(Request::post("/v1/refunds").key(KEY).json("{}"))).await.is_fresh(201);
    upstream
        .until("a health check", |seen| seen.executions.iter().any(|run| run.path() == "/healthz"))
        .await;
    for path in [OPEN, "/v1/refunds", "/verify", "/healthz"] {
        let hosts = hosts(upstream, path);
        assert!(
            !hosts.is_empty() && hosts.iter().all(|host| host == "orders.internal:8443"),
            "{path} {hosts:?}"
        );
    }
    let received = |run: &Execution| run.headers.one("X-Forwarded-Host").map(str::to_owned);
    let runs = upstream.executions();
    let clients = runs.iter().filter(|run| [OPEN, "/v1/refunds", "/verify"].contains(&run.path()));
    for run in clients {
        assert_eq!(received(run).as_deref(), Some("shop.example"), "{run:?}");
    }
}
