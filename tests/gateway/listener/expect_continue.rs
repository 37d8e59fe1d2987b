//! `Expect: 100-continue`, over HTTP/1.1 and HTTP/2.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::wait::patiently;
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{Request, http2};

use super::{tenant_payment, tenant_world};
use crate::common::OPEN;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_its_head_decides_is_refused_without_100_continue() {
    let world = tenant_world().await;
    let large = vec![b'x'; 900_000];
    let expecting = |request: Request| request.header("Expect", "100-continue").body(&large);
    let post = || expecting(Request::post(PAYMENTS));
    let as_tenant = |request: Request| request.header("X-Api-Key", "tenant");
    for (request, status, code, retry) in [
        (post().key(KEY), 401, "scope-missing", "same-key"),
        (as_tenant(post()), 400, "key-missing", "new-key"),
        (as_tenant(post().key("\"broken")), 400, "key-invalid", "new-key"),
        (as_tenant(post().key(KEY)).body(vec![b'x'; 2 << 20]), 413, "body-too-large", "never"),
    ] {
        let mut client = world.gateway.connect().await;
        client.send_head(&request).await.expect("sent");
        let response = patiently("the answer", client.response("POST")).await.expect("an answer");
        response.is_problem(status, code, retry);
        assert!(response.informational.is_empty(), "{response:?}");
        assert_eq!(response.header("Connection"), Some("close"), "the body may come or not");
        let response = http2::upload(world.gateway.address(), &request).await.expect("an answer");
        response.is_problem(status, code, retry);
        assert!(response.informational.is_empty(), "{response:?}");
    }
    assert_eq!(world.upstream.runs(), 0);
    let mut client = world.gateway.connect().await;
    client.send_head(&as_tenant(post().key(KEY))).await.expect("sent");
    let interim = patiently("the word to go on", client.next_bytes()).await.expect("bytes");
    assert!(interim.starts_with(b"HTTP/1.1 100 "), "{}", String::from_utf8_lossy(&interim));
    client.send_bytes(&large).await.expect("sent");
    let response = patiently("the answer", client.response("POST")).await.expect("an answer");
    response.is_fresh(201);
    assert!(!response.headers.has("Connection"));
}

/// Java before release 20 waits for ever if the first response is anything else.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn java_gets_100_continue_before_a_refusal() {
    let world = tenant_world().await;
    let java = |request: Request| {
        request
            .header("User-Agent", "Java-http-client/17.0.15")
            .header("Expect", "100-continue")
            .body(vec![b'x'; 2 << 20])
    };
    for (request, status, code, retry) in [
        (java(payment(KEY)), 401, "scope-missing", "same-key"),
        (java(tenant_payment(KEY)), 413, "body-too-large", "never"),
    ] {
        let mut client = world.gateway.connect().await;
        client.send_head(&request).await.expect("sent");
        let interim = patiently("the word to go on", client.next_bytes()).await.expect("bytes");
        assert!(interim.starts_with(b"HTTP/1.1 100 "), "{}", String::from_utf8_lossy(&interim));
        client.send_bytes(request.content()).await.expect("all of it is taken");
        let response = patiently("the answer", client.response("POST")).await.expect("an answer");
        response.is_problem(status, code, retry);
        let response = http2::upload(world.gateway.address(), &request).await.expect("an answer");
        response.is_problem(status, code, retry);
        assert_eq!(response.informational, [100]);
    }
    assert_eq!(world.upstream.runs(), 0);
}

/// OkHttp and Java send the body only after it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_http2_client_gets_100_continue() {
    let world = tenant_world().await;
    let expecting = |request: Request| request.header("Expect", "100-continue");
    let guarded = http2::upload(world.gateway.address(), &expecting(tenant_payment(KEY))).await;
    let guarded = guarded.expect("an answer");
    guarded.is_fresh(201);
    let open = expecting(Request::post(OPEN).body(BODY));
    let open = http2::upload(world.gateway.address(), &open).await.expect("an answer");
    for response in [guarded, open] {
        assert_eq!((response.status, response.informational), (201, vec![100]));
    }
    for run in world.upstream.executions() {
        assert_eq!(run.body, BODY.as_bytes());
        assert!(!run.headers.has("Expect"), "it was ours to answer");
    }
}
