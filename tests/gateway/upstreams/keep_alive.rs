//! Reuse of upstream connections.

use oncegate_test_support::nginx::Nginx;
use oncegate_test_support::world::payment;
use oncegate_test_support::{Connection, Reply, Request, Upstream};

use super::{endpoint, start_gateway};
use crate::common::OPEN;

/// How many upstream connections three payments in a row use.
async fn connections_of_three(more: &str, keep_alive: Option<&'static str>) -> usize {
    let upstream = Upstream::start().await;
    upstream.always(move |run| match keep_alive {
        Some(value) => Reply::counted(run.run).header("Keep-Alive", value),
        None => Reply::counted(run.run),
    });
    let (gateway, _store) =
        start_gateway(&format!("{}\n{more}", endpoint(upstream.address()))).await;
    let mut client = gateway.connect().await;
    for number in 0..3 {
        client.exchange(&payment(format!("\"{number}\""))).await.is_fresh(201);
    }
    upstream.seen().connections
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_is_reused_within_the_policys_and_the_upstreams_timeout() {
    let long = "keepalive_timeout = \"1h\"";
    assert_eq!(connections_of_three(long, None).await, 1);
    assert_eq!(connections_of_three(long, Some("timeout=3600, max=100")).await, 1);
    assert_eq!(connections_of_three(long, Some("timeout=0")).await, 3);
    assert_eq!(connections_of_three("keepalive_timeout = \"0s\"", None).await, 3);
    assert_eq!(connections_of_three("keepalive_timeout = \"0s\"", Some("timeout=9")).await, 3);
}

/// Sends a request with these credentials. Returns the number of its upstream connection.
async fn upstream_connection(
    client: &mut Connection,
    upstream: &Upstream,
    credentials: Option<&str>,
) -> usize {
    let request = Request::get(OPEN);
    let request = match credentials {
        Some(credentials) => request.header("Authorization", credentials),
        None => request,
    };
    assert_eq!(client.exchange(&request).await.status, 201);
    upstream.executions().pop().expect("an execution").connection
}

/// These schemes authenticate the connection. It belongs to one client connection, and closes with
/// it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_authenticated_by_ntlm_or_negotiate_is_not_shared() {
    for credentials in ["NTLM TlRMTVNTUAABAAAA", "Negotiate YIIJvwYG"] {
        let upstream = Upstream::start().await;
        let (gateway, _store) = start_gateway(&endpoint(upstream.address())).await;
        let (mut first, mut second) = (gateway.connect().await, gateway.connect().await);
        let authenticated = upstream_connection(&mut first, &upstream, Some(credentials)).await;
        assert_eq!(
            upstream_connection(&mut first, &upstream, Some(credentials)).await,
            authenticated,
            "the next step"
        );
        let other = upstream_connection(&mut second, &upstream, None).await;
        assert_ne!(other, authenticated, "a stranger");
        assert_eq!(
            upstream_connection(&mut first, &upstream, None).await,
            authenticated,
            "signed in"
        );
        drop(first);
        for _ in 0..5 {
            let mut stranger = gateway.connect().await;
            assert_ne!(upstream_connection(&mut stranger, &upstream, None).await, authenticated);
        }
        // A connection from a proxy can carry the requests of many clients.
        let proxied =
            Request::get(OPEN).header("Authorization", credentials).header("Via", "1.1 front");
        assert_eq!(second.exchange(&proxied).await.status, 201);
        let by_proxy = upstream.executions().pop().expect("an execution").connection;
        assert_ne!(upstream_connection(&mut second, &upstream, None).await, by_proxy);
    }
}

/// nginx closes a connection after seven requests, whatever is in flight. Nothing runs twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_limit_of_the_upstreams_connections_fails_no_request() {
    const KEYS: usize = 140;
    for (options, protocol) in [("", "http1"), ("http2", "http2")] {
        let server = "keepalive_requests 7;\nlocation / { return 201 done; }";
        let nginx = Nginx::start(options, server).await;
        let upstream = format!(
            "endpoints = [\"http://{}\"]\nprotocol = {protocol:?}\ntries = 10",
            nginx.address()
        );
        let (gateway, _store) = start_gateway(&upstream).await;
        for batch in 0..KEYS / 20 {
            let send = |number| gateway.spawn_send(payment(format!("{batch}-{number}")));
            let sent: Vec<_> = (0..20).map(send).collect();
            for response in sent {
                response.await.expect("the client lives").is_fresh(201);
            }
        }
        let mut keys = nginx.keys();
        keys.sort_unstable();
        keys.dedup();
        assert_eq!((nginx.keys().len(), keys.len()), (KEYS, KEYS), "{protocol}");
    }
}
