//! Differences between HTTP/1.1 and HTTP/2 clients.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Reply, Request, Route, StoreKind, World, http2};

use super::{tenant_payment, tenant_world};
use crate::common::{OPEN, refusal_count};

/// Java's HttpClient offers HTTP/2 with its first request, and Apache HttpClient 5.4 offers TLS.
/// The request is served, and the connection stays open.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_to_h2c_or_tls_is_ignored() {
    let world = tenant_world().await;
    let java = |request: Request| {
        request
            .header("Connection", "Upgrade, HTTP2-Settings")
            .header("HTTP2-Settings", "AAEAAEAAAAIAAAABAAMAAABkAAQBAAAAAAUAAEAA")
            .header("Upgrade", "h2c")
    };
    let apache =
        |request: Request| request.header("Upgrade", "TLS/1.2").header("Connection", "Upgrade");
    let mut client = world.gateway.connect().await;
    let first = client.exchange(&java(tenant_payment("\"java\""))).await;
    first.is_fresh(201);
    client.exchange(&tenant_payment("\"java\"")).await.is_replay_of(&first);
    client.exchange(&apache(tenant_payment("\"apache\""))).await.is_fresh(201);
    assert_eq!(client.exchange(&java(Request::get(OPEN))).await.status, 201);
    for run in world.upstream.executions() {
        for name in ["Upgrade", "HTTP2-Settings"] {
            assert!(!run.headers.has(name), "{run:?}");
        }
    }
    let websocket =
        tenant_payment(KEY).header("Connection", "Upgrade").header("Upgrade", "h2c, websocket");
    client.exchange(&websocket).await.is_problem(501, "upgrade-refused", "never");
}

/// Browsers send each cookie in a field of its own over HTTP/2. A session must be the same scope in
/// both versions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http2_cookie_fields_are_joined_into_one_header() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        Policy::with(upstream).route(Route::guarded(OPERATION, PAYMENTS).scope_header("Cookie"))
    })
    .await;
    let cookies: Vec<String> = (0..70).map(|n| format!("c{n}=value")).collect();
    let split =
        cookies.iter().fold(payment(KEY), |request, cookie| request.header("Cookie", cookie));
    let joined = cookies.join("; ");
    let first = world.gateway.send_h2(&split).await;
    first.is_fresh(201);
    assert_eq!(world.upstream.the_run().headers.one("Cookie"), Some(joined.as_str()));
    world.send(payment(KEY).header("Cookie", &joined)).await.is_replay_of(&first);
    let other = (0..70).fold(payment(KEY), |request, n| request.header(&format!("x-{n}"), "1"));
    let refusal = world.gateway.send_h2(&other.header("Cookie", "a=1")).await;
    refusal.is_problem(431, "head-too-large", "never");
    assert_eq!(refusal_count(&world.gateway.metrics().await, "head-too-large"), 1);
}

/// Some clients read the response only after they have sent the whole body.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_body_above_the_limit_gets_413_over_http2() {
    let world = tenant_world().await;
    let request = tenant_payment(KEY).body(vec![b'x'; 5 << 20]);
    let response = http2::upload(world.gateway.address(), &request).await.expect("an answer");
    response.is_problem(413, "body-too-large", "never");
    // The same on an unguarded route, where the upstream refuses the request.
    world.upstream.next(Reply::status(403).body("no").closing());
    let request = Request::post(OPEN).body(vec![b'x'; 5 << 20]);
    let response = http2::upload(world.gateway.address(), &request).await.expect("an answer");
    assert_eq!((response.status, response.text().as_str()), (403, "no"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateways_response_to_head_over_http2_has_a_length_and_no_body() {
    let world = tenant_world().await;
    let response = world.gateway.send_h2(&Request::new("HEAD", "/nowhere")).await;
    assert_eq!((response.status, response.body.len()), (404, 0));
    assert_eq!(response.header("Content-Type"), Some("application/problem+json"));
    assert!(response.headers.has("Content-Length") && response.headers.has("Date"), "{response:?}");
}
