//! The life of a connection: the PROXY protocol, limits, idle time and closing.

use std::net::SocketAddr;
use std::time::Duration;

use oncegate_test_support::tls::Authority;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Connection, Policy, Request, Route, StoreKind, World};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::Backend;
use crate::common::refusal_count;

fn listener_section(more: &str) -> String {
    format!("[listener]\naddress = \"127.0.0.1:0\"\n{more}\n")
}

#[tokio::test]
async fn the_proxy_protocol_gives_the_client_address_for_connection_limits() {
    let backend = Backend::new().await;
    let more = "proxy_protocol_from = [\"127.0.0.0/8\"]\nmax_connections_per_address = 1";
    let gateway = backend.gateway(&[&listener_section(more)]).await;
    let peer = gateway.address();
    let connect = async |client: &str| {
        let mut stream = TcpStream::connect(peer).await.expect("connected");
        let header = format!("PROXY TCP4 {client} 10.0.0.1 4711 443\r\n");
        stream.write_all(header.as_bytes()).await.expect("sent");
        Connection::over(peer, stream)
    };
    let mut one = connect("192.0.2.1").await;
    one.exchange(&payment(KEY)).await.is_fresh(201);
    let mut other = connect("192.0.2.2").await;
    other.exchange(&payment("\"2\"")).await.is_fresh(201);
    assert!(is_closed(connect("192.0.2.1").await).await, "it has one already");
    assert!(is_closed(Connection::to(peer).await).await, "without the header nobody is served");
    // The refusals are counted just after the close, by the threads that also serve these two
    // clients.
    one.exchange(&payment("\"3\"")).await.is_fresh(201);
    other.exchange(&payment("\"4\"")).await.is_fresh(201);
    let metrics = gateway.metrics().await;
    assert_eq!(refusal_count(&metrics, "address-limit"), 1);
    assert_eq!(refusal_count(&metrics, "proxy-header"), 1);
}

/// Whether a request on this connection gets no response.
async fn is_closed(mut client: Connection) -> bool {
    // The connection may be closed before the request is written.
    let _ = client.send(&payment("\"closed\"")).await;
    client.response("POST").await.is_err()
}

#[tokio::test]
async fn the_last_response_of_a_connection_has_connection_close() {
    let backend = Backend::new().await;
    let gateway = backend.gateway(&[&listener_section("max_requests = 2")]).await;
    let mut client = gateway.connect().await;
    assert!(!client.exchange(&payment("\"1\"")).await.headers.has("Connection"));
    let last = client.exchange(&payment("\"2\"")).await;
    assert_eq!(last.is_fresh(201).headers.one("Connection"), Some("close"));
    assert!(client.next_bytes().await.expect("the end").is_empty());
}

/// The listener parks an idle connection. Its request count and its strict parsing must survive
/// that, with and without TLS.
#[tokio::test]
async fn an_idle_connection_keeps_its_state() {
    let (backend, authority) = (Backend::new().await, Authority::new());
    authority.install(&authority.identity("gateway"));
    let listener = listener_section("max_requests = 4");
    let gateway = backend.gateway(&[&listener]).await;
    resume_after_idle(
        [gateway.connect().await, gateway.connect().await],
        gateway.address(),
        "clear",
    )
    .await;
    let gateway = backend.gateway(&[&listener, &authority.section("")]).await;
    let peer = gateway.address();
    let connect = async || {
        let stream = authority.client().connect(peer).await.expect("connected");
        Connection::over(peer, stream)
    };
    resume_after_idle([connect().await, connect().await], peer, "tls").await;
}

async fn resume_after_idle<S: AsyncRead + AsyncWrite + Unpin>(
    [mut client, mut other]: [Connection<S>; 2],
    peer: SocketAddr,
    name: &str,
) {
    const IDLE: Duration = Duration::from_millis(500);
    let request = payment(format!("\"{name}\""));
    let first = client.exchange(&request).await;
    first.is_fresh(201);
    other.exchange(&request).await.is_replay_of(&first);
    for number in 2..=4 {
        sleep(IDLE).await;
        let response = client.exchange(&request).await;
        response.is_replay_of(&first);
        assert_eq!(response.headers.has("Connection"), number == 4, "the last of four is told so");
    }
    // A malformed second request is refused, also long after the first one.
    let good = String::from_utf8(request.bytes(peer)).expect("text");
    other.send_bytes(good.replacen("\r\nHost", "\nHost", 1).as_bytes()).await.expect("sent");
    other.response("POST").await.expect("an answer").is_problem(400, "bad-request", "never");
}

/// The upstream has already received the start of it.
#[tokio::test]
async fn a_malformed_body_on_a_streamed_route_gives_400() {
    let world = World::start(StoreKind::Redis, |upstream| {
        Policy::with(upstream).route(Route::open("upload", &["PUT"], "/upload"))
    })
    .await;
    let mut client = world.gateway.connect().await;
    let head = Request::new("PUT", "/upload").chunked(1).head_bytes(world.gateway.address());
    client.send_bytes(&[&head[..], b"5\r\nhello\n0\r\n\r\n"].concat()).await.expect("sent");
    let response = client.response("PUT").await.expect("an answer");
    response.is_problem(400, "bad-request", "never");
    assert_eq!(response.header("Connection"), Some("close"));
    assert_eq!(world.upstream.runs(), 0, "it never was a whole request");
}

/// A client that is still sending can read the response.
#[tokio::test]
async fn a_refusal_is_not_lost_in_a_reset() {
    let world = World::payments(StoreKind::Redis).await;
    let mut stream = TcpStream::connect(world.gateway.address()).await.expect("connected");
    let mut request = payment(KEY).body(vec![b'x'; 4 << 20]).bytes(world.gateway.address());
    request.truncate(3 << 20);
    stream.write_all(&request).await.expect("all of it is taken");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("no reset");
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
}
