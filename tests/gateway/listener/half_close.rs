//! Clients that close their sending half, or the whole connection, before the response.

use oncegate_test_support::tls::Authority;
use oncegate_test_support::wait::{patiently, until};
use oncegate_test_support::world::BODY;
use oncegate_test_support::{
    Connection, Gate, Gateway, Reply, Request, Response, Store, StoreKind, Upstream,
};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{tenant_payment, tenant_policy, tenant_world};
use crate::common::OPEN;

/// Sends the request, and closes the sending half while the upstream is still working.
async fn half_close<S: AsyncRead + AsyncWrite + Unpin>(
    mut client: Connection<S>,
    request: &Request,
    upstream: &Upstream,
) -> Response {
    let (gate, runs) = (Gate::new(), upstream.runs());
    upstream.next(Reply::counted(runs + 1).after_informational(103).held_by(&gate));
    client.send(request).await.expect("sent");
    client.finish_sending().await.expect("closed");
    upstream.until_runs(runs + 1).await;
    gate.open();
    let response =
        patiently("the answer", client.response(request.method())).await.expect("an answer");
    assert!(client.next_bytes().await.expect("the end").is_empty());
    response
}

/// With and without TLS.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_half_closed_client_gets_its_response() {
    let world = tenant_world().await;
    let (store, authority) = (Store::start(StoreKind::Embedded), Authority::new());
    authority.install(&authority.identity("gateway"));
    let secure = tenant_policy(&world.upstream).section(&authority.section(""));
    let secure = Gateway::start(&store, secure).await;
    for (n, request) in
        [tenant_payment("\"half\""), Request::get(OPEN), Request::post(OPEN).body(BODY)]
            .iter()
            .enumerate()
    {
        let response = half_close(world.gateway.connect().await, request, &world.upstream).await;
        assert_eq!((response.status, response.text()), (201, format!("{{\"run\":{}}}", 2 * n + 1)));
        let stream = authority.client().connect(secure.address()).await.expect("connected");
        let client = Connection::over(secure.address(), stream);
        let response = half_close(client, request, &world.upstream).await;
        assert_eq!((response.status, response.text()), (201, format!("{{\"run\":{}}}", 2 * n + 2)));
    }
    // Also the second of two pipelined requests, with a response that is larger than any buffer.
    let large = "x".repeat(8 << 20);
    world.upstream.next(Reply::status(200).body("first"));
    world.upstream.next(Reply::status(200).body(&large));
    let mut client = world.gateway.connect().await;
    let request = Request::get(OPEN).bytes(world.gateway.address());
    client.send_bytes(&request.repeat(2)).await.expect("sent");
    client.finish_sending().await.expect("closed");
    for expected in ["first", &large] {
        let response = patiently("the answer", client.response("GET")).await.expect("an answer");
        assert!(response.text() == expected, "{} bytes", response.body.len());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnect_on_an_unguarded_route_is_noticed_at_once() {
    let world = tenant_world().await;
    world.upstream.next(Reply::counted(1).held_by(&Gate::new()));
    let mut client = world.gateway.connect().await;
    client.send(&Request::get(OPEN)).await.expect("sent");
    world.upstream.until_runs(1).await;
    drop(client);
    until("the client to be missed", async || {
        (world.gateway.metrics().await.outcome("client-gone") == 1).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_stream_ends_when_its_client_disconnects() {
    let world = tenant_world().await;
    let events = Reply::status(200).body("first").then_after(&Gate::new(), "never").chunked();
    world.upstream.next(events);
    let mut client = world.gateway.connect().await;
    client.send(&Request::get(OPEN)).await.expect("sent");
    patiently("the head", client.response_head("GET")).await.expect("a head");
    let connections = async || world.gateway.metrics().await.sum("oncegate_connections", &[]);
    assert_eq!(connections().await, 1);
    drop(client);
    until("the connection to end", async || (connections().await == 0).then_some(())).await;
}
