//! What the gateway does not guard, it does not change: paths, requests without a key, and reads.

use std::time::{Duration, SystemTime};

use oncegate_test_support::world::{BODY, KEY};
use oncegate_test_support::{Policy, Reply, Request, Route, StoreKind, Upstream, World};

use crate::common::utc;

/// Twice the default `max_body`.
const LARGE_BYTES: usize = 2 << 20;

/// One guarded route for everything, as `serve --upstream` makes it.
fn catch_all(plugin: &str) -> Route {
    Route::guarded("any", "/")
        .set("match", "{ path = \"/{*rest}\" }")
        .set("key", &format!("[{plugin:?}]"))
        .set("missing_key", "\"forward\"")
}

fn plugins(upstream: &Upstream) -> Policy {
    Policy::with(upstream)
        .fingerprint("derived", &["method", "path"])
        .plugin("old-key", "builtin:header-key", "{ header = \"X-Old\" }")
        .plugin("demanding", "builtin:header-key", "{ header = \"X-Old\", required = true }")
        .plugin("form", "builtin:fingerprint", "{ parts = [\"form:token\"], absent = \"pass\" }")
}

async fn world_of(route: Route) -> World {
    World::start(StoreKind::Embedded, |upstream| plugins(upstream).route(route)).await
}

fn large() -> Request {
    Request::post("/push").body(vec![b'x'; LARGE_BYTES])
}

/// The status for a large request whose client waits for `100 Continue` in vain.
async fn refusal_of(world: &World, request: Request) -> u16 {
    let mut client = world.gateway.connect().await;
    client.send_head(&request.header("Expect", "100-continue")).await.expect("sent");
    client.response("POST").await.expect("an answer").status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_path_is_filed_in_one_spelling_and_forwarded_in_the_clients() {
    let world = world_of(catch_all("client-key")).await;
    for (key, sent, respelled) in [
        ("a", "/f%3alive/a+b%40?q=%2f", "/f:live/a%2Bb@?q=%2f"),
        ("b", "/branches/release%2f1", "/branches/release%2F1"),
    ] {
        let first = world.send(Request::post(sent).key(key).json(BODY)).await;
        first.is_fresh(201);
        world.send(Request::post(respelled).key(key).json(BODY)).await.is_replay_of(&first);
        assert_eq!(world.send(Request::post(sent).json(BODY)).await.status, 201);
        assert_eq!(world.gateway.send_h2(&Request::get(sent)).await.status, 201);
        let runs = world.upstream.executions();
        assert!(runs.iter().rev().take(3).all(|run| run.target == sent), "{runs:?}");
    }
    world.send(Request::post("/branches/release/1").key("b").json(BODY)).await.is_mismatch();
    assert_eq!(world.upstream.runs(), 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forward_authentication_gets_one_spelling_of_each_path() {
    let world = with_forward_authentication(false).await;
    world.upstream.next(Reply::status(403));
    assert_eq!(world.send(Request::post("/%61dmin?a=%61")).await.status, 403);
    assert_eq!(world.send(Request::post("/admin%2Fusers")).await.status, 400);
    let runs = world.upstream.executions();
    assert_eq!((runs.len(), runs[0].headers.one("X-Forwarded-Uri")), (1, Some("/admin?a=%61")));
}

async fn with_forward_authentication(raw_path: bool) -> World {
    World::start(StoreKind::Embedded, |upstream| {
        let service = "upstream = \"payments\", path = \"/who\", principal = \"X-Account\"";
        let forward = format!("{{ {service}, raw_path = {raw_path} }}");
        let route = catch_all("client-key").set("scope", "{ auth = \"service\" }");
        plugins(upstream).section(&format!("[auth.service]\nforward = {forward}\n")).route(route)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preflight_and_forward_authentication_that_asks_for_it_get_the_clients_path() {
    let world = with_forward_authentication(true).await;
    world.upstream.next(Reply::status(403));
    let sent = "/a%3Ab%2Fc";
    let request = Request::post(sent).header("Origin", "https://shop.example");
    assert_eq!(world.send(request).await.status, 403, "also without a key");
    let runs = world.upstream.executions();
    assert_eq!(runs[0].headers.one("X-Forwarded-Uri"), Some(sent));
    assert_eq!((runs[1].method.as_str(), runs[1].target.as_str()), ("OPTIONS", sent));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ambiguous_path_gets_a_derived_key_only_if_the_route_allows_it() {
    let world = world_of(catch_all("derived")).await;
    let send = || world.send(Request::post("/a%2Fb").json(BODY));
    send().await.is_problem(400, "bad-request", "never");
    let allowing = catch_all("derived").set("ambiguous_paths", "\"allow\"");
    world.gateway.reload(plugins(&world.upstream).route(allowing)).await;
    let first = send().await;
    send().await.is_replay_of(first.is_fresh(201));
    assert_eq!(world.upstream.the_run().target, "/a%2Fb");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_without_a_key_passes_whatever_its_size() {
    let world = world_of(catch_all("client-key")).await;
    // The start of this one is read before the plugins are asked.
    let medium = Request::post("/push").body(vec![b'x'; 500_000]);
    let waiting = large().header("Expect", "100-continue");
    for (request, is_h2, has_length) in [
        (large(), false, true),
        (waiting, false, true),
        (large().chunked(10_000), false, false),
        (medium.clone(), false, true),
        (medium, true, true),
    ] {
        let response = match is_h2 {
            true => world.gateway.send_h2(&request).await,
            false => world.send(request.clone()).await,
        };
        assert_eq!(
            (response.status, response.outcome()),
            (201, Some("unprotected")),
            "{response:?}"
        );
        let run = world.upstream.executions().pop().expect("an execution");
        assert!(run.body == request.content());
        assert_eq!(run.headers.has("Content-Length"), has_length);
    }
    let metrics = world.gateway.metrics().await;
    assert_eq!(metrics.sum("oncegate_unprotected_total", &[("reason", "missing-key")]), 5);
    assert_eq!(refusal_of(&world, large().key(KEY)).await, 413);
    let keyed = || world.send(Request::post("/push").key(KEY).body(vec![b'x'; 500_000]));
    let first = keyed().await;
    keyed().await.is_replay_of(first.is_fresh(201));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_request_without_a_key_reaches_the_upstream_before_it_ends() {
    let world = world_of(catch_all("client-key")).await;
    let mut client = world.gateway.connect().await;
    client.send_head(&Request::post("/push").body("abcd")).await.expect("sent");
    client.send_bytes(b"ab").await.expect("sent");
    world.upstream.until("the upstream is called", |seen| seen.connections == 1).await;
    client.send_bytes(b"cd").await.expect("sent");
    assert_eq!(client.response("POST").await.expect("an answer").outcome(), Some("unprotected"));
    assert_eq!(world.upstream.the_run().body, b"abcd");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_not_streamed_if_its_body_or_an_overlap_may_give_a_key() {
    let until = utc(SystemTime::now() + Duration::from_secs(30 * 86_400));
    let overlap = format!("{{ until = {until:?}, key = [\"old-key\"] }}");
    let world = world_of(catch_all("form").set("overlap", &overlap)).await;
    let form = large().header("Content-Type", "application/x-www-form-urlencoded");
    assert_eq!(refusal_of(&world, form).await, 413);
    assert_eq!(refusal_of(&world, large().header("X-Old", "k")).await, 413);
    assert_eq!(world.upstream.runs(), 0);
    let push = large().header("Content-Type", "application/x-git-receive-pack-request");
    assert_eq!(world.send(push).await.outcome(), Some("unprotected"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_safe_methods_pass_unless_the_route_or_the_client_asks_for_a_guard() {
    let listed = Route::guarded("listed", "/")
        .set("match", "{ path = \"/listed\", methods = [\"QUERY\"] }")
        .set("key", "[\"derived\"]");
    let strict = Route::guarded("strict", "/")
        .set("match", "{ path = \"/strict\" }")
        .set("key", "[\"demanding\"]");
    let world = World::start(StoreKind::Embedded, |upstream| {
        plugins(upstream).route(catch_all("derived")).route(listed).route(strict)
    })
    .await;
    for method in ["QUERY", "PROPFIND", "REPORT", "SEARCH"] {
        for path in ["/a", "/a", "/strict"] {
            let response = world.send(Request::new(method, path).json(BODY)).await;
            assert_eq!((response.status, response.outcome()), (201, None), "{method} {path}");
            assert_eq!(world.upstream.executions().pop().expect("a run").body, BODY.as_bytes());
        }
    }
    let query = |path: &str| Request::new("QUERY", path).json(BODY);
    for request in [
        query("/listed"),
        query("/keyed").key(KEY),
        query("/strict").header("X-Old", "k"),
        Request::new("REPORT", "/write").header("X-HTTP-Method-Override", "POST"),
    ] {
        let first = world.send(request.clone()).await;
        world.send(request).await.is_replay_of(first.is_fresh(201));
    }
    assert_eq!(world.upstream.runs(), 12 + 4);
}

/// As `oncegate init` writes them: a route for forms on all paths, and a narrower one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_spelling_slips_from_a_narrow_route_to_one_for_all_paths() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        let pay =
            Route::guarded("pay", "/").set("match", "{ path = \"/api/pay\", variants = true }");
        let forms = catch_all("form").set("ambiguous_paths", "\"allow\"");
        plugins(upstream).route(pay).route(forms)
    })
    .await;
    for path in ["/API/pay", "/api/pay/", "/API/pay;x", "/api//pay/", "/api%2Fpay", "/Api%2Fpay/"] {
        assert_eq!(world.send(Request::post(path).json(BODY)).await.status, 400, "{path}");
    }
    assert_eq!(world.send(Request::post("/@scope%2Fname").json(BODY)).await.status, 201);
    assert_eq!(world.upstream.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_for_forms_honours_a_sent_key_and_derives_none_for_other_bodies() {
    let route = catch_all("derived").set("key", "[\"client-key\", \"derived\"]");
    let world = world_of(route.set("only_forms", "true")).await;
    let first = world.send(Request::post("/star").key(KEY).json(BODY)).await;
    world.send(Request::post("/star").key(KEY).json(BODY)).await.is_replay_of(first.is_fresh(201));
    for _ in 0..2 {
        assert_eq!(
            world.send(Request::post("/star").json(BODY)).await.outcome(),
            Some("unprotected")
        );
    }
    assert_eq!(world.upstream.runs(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_credential_that_cannot_be_a_scope_does_not_pass_as_anonymous() {
    let route = catch_all("client-key").set("scope", "{ header = \"Authorization\" }");
    let world = world_of(route.set("missing_scope", "\"forward\"")).await;
    let request = || Request::post("/pay").key(KEY).json(BODY);
    world.send(request()).await.is_fresh(201);
    let signed = request().header("Authorization", "Signature signature=\"x\"");
    world.send(signed).await.is_problem(401, "scope-missing", "same-key");
    assert_eq!(world.upstream.runs(), 1);
}
