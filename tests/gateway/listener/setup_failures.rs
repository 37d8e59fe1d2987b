//! Connections that fail before their first request, and the problem that reports them.

use oncegate_test_support::tls::{Authority, Client};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Connection, Gateway};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Backend;
use crate::common::current_problem;

const CODE: &str = "connections-fail";
/// The gateway reports this many failures in a minute.
const FAILURES: usize = 10;
const PROXY_V1: &[u8] = b"PROXY TCP4 192.0.2.7 192.0.2.1 1000 443\r\n";
const PROXY_V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";
const PLAIN_HTTP: &[u8] = b"GET / HTTP/1.0\r\n\r\n";

fn listener(more: &str) -> String {
    format!("[listener]\naddress = \"127.0.0.1:0\"\n{more}\n")
}

fn authority() -> Authority {
    let authority = Authority::new();
    authority.install(&authority.identity("gateway"));
    authority
}

/// Each connection sends these bytes, and waits until it is closed.
async fn send_repeatedly(gateway: &Gateway, bytes: &[u8]) {
    for _ in 0..FAILURES {
        let mut stream = TcpStream::connect(gateway.address()).await.expect("connected");
        stream.write_all(bytes).await.expect("sent");
        // A reset is as good as a close.
        drop(stream.read_to_end(&mut Vec::new()).await);
    }
}

async fn is_served(gateway: &Gateway, client: Client) -> bool {
    let Ok(stream) = client.connect(gateway.address()).await else { return false };
    let mut connection = Connection::over(gateway.address(), stream);
    connection.send(&payment(KEY)).await.is_ok() && connection.response("POST").await.is_ok()
}

async fn problem_count(gateway: &Gateway) -> u64 {
    gateway.metrics().await.sum("oncegate_problems", &[("code", CODE)])
}

async fn assert_reported(gateway: &Gateway, cause: &str) {
    until("the problem", async || (problem_count(gateway).await > 0).then_some(())).await;
    let problem = current_problem(gateway, CODE).await;
    assert_eq!(problem["severity"], "warning", "a scanner must page nobody");
    let evidence = problem["evidence"].as_str().expect("a text");
    assert!(evidence.contains(cause) && evidence.contains("from 127.0.0.1"), "{evidence}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_proxy_protocol_on_one_side_only_is_reported() {
    let (backend, authority) = (Backend::new().await, authority());
    let expecting = listener("proxy_protocol_from = [\"127.0.0.0/8\"]");
    for (section, bytes, cause) in [
        (authority.section(""), PROXY_V1, "did not expect"),
        (listener(""), PROXY_V2, "did not expect"),
        (expecting, PLAIN_HTTP, "did not begin with"),
    ] {
        let gateway = backend.gateway(&[&section]).await;
        send_repeatedly(&gateway, bytes).await;
        assert_reported(&gateway, cause).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_that_keep_clients_out_are_reported_and_logged() {
    let (backend, authority, stranger) = (Backend::new().await, authority(), Authority::new());
    authority.section("");
    let demand = format!("client_ca = {:?}\nclient_certificate = \"required\"", authority.file());
    let clients: [(&dyn Fn() -> Client, &str); 3] = [
        (&|| authority.client(), "had no certificate"),
        (&|| authority.client().showing(stranger.identity("billing")), "was not accepted"),
        (&|| stranger.client(), "did not accept the gateway's"),
    ];
    for (number, (client, cause)) in clients.into_iter().enumerate() {
        let gateway = backend.gateway(&[&authority.section(&demand)]).await;
        for _ in 0..FAILURES {
            assert!(!is_served(&gateway, client()).await);
        }
        assert_reported(&gateway, cause).await;
        if number == 0 {
            gateway.until_logged(cause).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_http_at_a_tls_port_is_reported_only_for_a_trusted_proxy() {
    let (backend, authority) = (Backend::new().await, authority());
    let gateway = backend.gateway(&[&authority.section("")]).await;
    send_repeatedly(&gateway, PLAIN_HTTP).await;
    // Twice, so that enough have been counted even if the last one has not.
    send_repeatedly(&gateway, PLAIN_HTTP).await;
    assert_eq!(problem_count(&gateway).await, 0);
    drop(gateway);

    let trusting = listener("trusted_proxies = [\"127.0.0.0/8\"]");
    let gateway = backend.gateway(&[&trusting, &authority.section("")]).await;
    send_repeatedly(&gateway, PLAIN_HTTP).await;
    assert_reported(&gateway, "handshake with a trusted proxy").await;
}
