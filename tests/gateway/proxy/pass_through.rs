//! Trailers, `Expect`, event streams, preflights and WebSockets pass unchanged, with backpressure.

use futures::{SinkExt, StreamExt};
use oncegate_test_support::http1::Wire;
use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::wait::{patiently, until};
use oncegate_test_support::world::BODY;
use oncegate_test_support::{Gate, Policy, Reply, Request, Route, StoreKind, Upstream, World};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::tungstenite::handshake::server::{Request as Handshake, Response};
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{accept_hdr_async, client_async};

use crate::common::OPEN;

fn open_route(upstream: &Upstream) -> Policy {
    Policy::payments(upstream).route(Route::open("open", &["GET", "HEAD", "POST"], OPEN))
}

async fn world() -> World {
    World::start(StoreKind::Embedded, open_route).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trailers_pass_in_both_directions() {
    let world = world().await;
    world
        .upstream
        .next(Reply::status(200).header("Trailer", "X-Sum").body("answer").trailer("X-Sum", "42"));
    let mut client = world.gateway.connect().await;
    let head = format!(
        "POST {OPEN} HTTP/1.1\r\nHost: a.example\r\nTE: trailers\r\nConnection: TE\r\n\
         Transfer-Encoding: chunked\r\nTrailer: X-Check\r\n\r\n"
    );
    let body = "6\r\nupload\r\n0\r\nX-Check: 7\r\n\r\n";
    client.send_bytes(format!("{head}{body}").as_bytes()).await.expect("sent");
    let response = patiently("the answer", client.response("POST")).await.expect("an answer");
    assert_eq!((response.text().as_str(), response.trailers.one("X-Sum")), ("answer", Some("42")));
    let run = world.upstream.the_run();
    assert_eq!((run.body.as_slice(), run.trailers.one("X-Check")), (&b"upload"[..], Some("7")));
    assert_eq!(run.headers.one("TE"), Some("trailers"));
}

/// So a client does not send a body that would be refused.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upload_gets_100_continue_only_when_the_upstream_is_connected() {
    let mut world = world().await;
    let upload = || Request::post(OPEN).header("Expect", "100-continue").body(BODY);
    let mut client = world.gateway.connect().await;
    client.send_head(&upload()).await.expect("the head is sent");
    let interim = patiently("a word", client.next_bytes()).await.expect("bytes");
    assert_eq!(String::from_utf8_lossy(&interim), "HTTP/1.1 100 Continue\r\n\r\n");
    until("somebody is there", async || (world.upstream.seen().connections == 1).then_some(()))
        .await;
    client.send_bytes(BODY.as_bytes()).await.expect("the body is sent");
    let response = patiently("the answer", client.response("POST")).await.expect("an answer");
    assert_eq!(response.status, 201);
    assert!(!world.upstream.the_run().headers.has("Expect"), "it was ours to answer");
    world.upstream.refuse().await;
    let mut client = world.gateway.connect().await;
    client.send_head(&upload()).await.expect("the head is sent");
    let refused = patiently("the answer", client.response("POST")).await.expect("an answer");
    assert_eq!((refused.status, refused.informational.as_slice()), (502, &[][..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_response_to_head_keeps_its_content_length() {
    let world = world().await;
    world.upstream.next(Reply::status(200).header("Content-Length", "1234"));
    let mut client = world.gateway.connect().await;
    let response = client.exchange(&Request::new("HEAD", OPEN)).await;
    assert_eq!((response.status, response.header("Content-Length")), (200, Some("1234")));
    assert_eq!(client.exchange(&Request::get(OPEN)).await.status, 201, "the next on it is whole");
}

/// Also on a guarded route.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preflight_reaches_the_api_and_its_response_the_browser() {
    let world = world().await;
    let allowed = [
        ("Access-Control-Allow-Origin", "https://shop.example"),
        ("Access-Control-Allow-Headers", "idempotency-key"),
        ("Access-Control-Max-Age", "600"),
    ];
    let reply = |reply: Reply, (name, value): &(&str, &str)| reply.header(name, value);
    world.upstream.next(allowed.iter().fold(Reply::status(204), reply));
    let sent = [
        ("Origin", "https://shop.example"),
        ("Access-Control-Request-Method", "POST"),
        ("Access-Control-Request-Headers", "idempotency-key"),
    ];
    let preflight = Request::new("OPTIONS", PAYMENTS);
    let preflight =
        sent.iter().fold(preflight, |request, (name, value)| request.header(name, value));
    let response = world.send(preflight).await;
    assert_eq!(response.status, 204);
    for (name, value) in allowed {
        assert_eq!(response.header(name), Some(value));
    }
    let run = world.upstream.the_run();
    for (name, value) in sent {
        assert_eq!(run.headers.one(name), Some(value));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_event_arrives_when_it_is_sent() {
    let world = world().await;
    let gates = [Gate::new(), Gate::new()];
    let events = Reply::status(200).header("Content-Type", "text/event-stream").chunked();
    let events = events.body("data: 0\n\n").then_after(&gates[0], "data: 1\n\n");
    world.upstream.next(events.then_after(&gates[1], "data: 2\n\n"));
    let mut client = world.gateway.connect().await;
    client.send(&Request::get(OPEN)).await.expect("sent");
    let head = client.response_head("GET").await.expect("a head");
    assert_eq!(head.header("Content-Type"), Some("text/event-stream"));
    for number in 0..3 {
        let event = patiently("an event", client.next_bytes()).await.expect("bytes");
        let event = String::from_utf8_lossy(&event).into_owned();
        assert!(event.contains(&format!("data: {number}")), "{event:?}");
        if let Some(gate) = gates.get(number) {
            gate.open();
        }
    }
}

/// The gateway does not buffer the response.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_does_not_read_stops_the_upstream() {
    const LARGE: usize = 256 * 1024 * 1024;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let world = World::start(StoreKind::Embedded, |_| {
        Policy::new().upstream("payments", &[&url]).route(Route::open("open", &["GET"], OPEN))
    })
    .await;
    let before = world.gateway.memory_bytes();
    let mut client = world.gateway.connect().await;
    client.send(&Request::get(OPEN)).await.expect("sent");
    let (upstream, _) = listener.accept().await.expect("a connection");
    let written = tokio::spawn(async move {
        let mut upstream = Wire::new(upstream);
        upstream.head().await.expect("a request");
        let mut upstream = upstream.stream;
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {LARGE}\r\n\r\n");
        upstream.write_all(head.as_bytes()).await.expect("written");
        let (piece, mut written) = (vec![7; 1 << 16], 0);
        // Write until a write blocks for this long.
        let pause = std::time::Duration::from_millis(500);
        while written < LARGE {
            match tokio::time::timeout(pause, upstream.write(&piece)).await {
                Ok(count) => written += count.expect("written"),
                Err(_stopped) => break,
            }
        }
        written
    });
    let head = patiently("a head", client.response_head("GET")).await.expect("a head");
    assert_eq!(head.status, 200);
    let written = written.await.expect("no panic");
    assert!(written < LARGE / 4, "{written} bytes were taken for a client that reads nothing");
    let grown = world.gateway.memory_bytes().saturating_sub(before);
    assert!(grown < 16 << 20, "{grown} bytes held for it");
}

/// Starts a WebSocket echo server, and returns its URL.
async fn echo() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let grant = |handshake: &Handshake, mut granted: Response| {
                    let protocol = handshake.headers().get("sec-websocket-protocol").cloned();
                    granted.headers_mut().extend(
                        protocol.map(|value| (http::header::SEC_WEBSOCKET_PROTOCOL, value)),
                    );
                    Ok(granted)
                };
                let socket = accept_hdr_async(stream, grant).await.expect("a WebSocket");
                let (sink, messages) = socket.split();
                let _ = messages.forward(sink).await;
            });
        }
    });
    url
}

async fn dial(world: &World, path: &str) -> Result<(), Error> {
    let stream = TcpStream::connect(world.gateway.address()).await.expect("connected");
    let request = http::Request::get(format!("ws://a.example{path}"))
        .header("Host", "a.example")
        .header("Connection", "Upgrade")
        .header("Upgrade", "websocket")
        .header("Sec-WebSocket-Version", "13")
        .header("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
        .header("Sec-WebSocket-Protocol", "chat")
        .body(())
        .expect("a request");
    let (mut socket, granted) = client_async(request, stream).await?;
    assert_eq!(granted.headers()["sec-websocket-protocol"], "chat");
    for message in [Message::text("hello"), Message::binary(vec![1; 200_000])] {
        socket.send(message.clone()).await?;
        let back = patiently("the echo", socket.next()).await.expect("a message")?;
        assert_eq!(back, message);
    }
    socket.close(None).await?;
    while let Some(Ok(_)) = patiently("the end", socket.next()).await {}
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_websocket_is_tunnelled() {
    let echo = echo().await;
    let world = World::start(StoreKind::Embedded, |upstream| {
        open_route(upstream)
            .section(&format!("[upstream.echo]\nendpoints = [{echo:?}]\n"))
            .route(Route::open("chat", &["GET"], "/chat").set("upstream", "\"echo\""))
    })
    .await;
    dial(&world, "/chat").await.expect("a WebSocket");
    // This upstream does not support WebSockets, and gives its usual response.
    match dial(&world, OPEN).await {
        Err(Error::Http(response)) => assert_eq!(response.status(), 201),
        other => panic!("{other:?}"),
    }
}

/// With `h2c` a client would have a tunnel to the upstream past every guard. A 101 that the gateway
/// has not asked for gives 502.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_other_upgrade_is_passed_on() {
    let world = world().await;
    let upgrade = || {
        Request::get(OPEN)
            .header("Connection", "Upgrade, HTTP2-Settings")
            .header("Upgrade", "h2c")
            .header("HTTP2-Settings", "AAMAAABkAARAAAAAAAIAAAAA")
    };
    assert_eq!(world.send(upgrade()).await.status, 201);
    let run = world.upstream.the_run();
    for name in ["Upgrade", "HTTP2-Settings", "Connection"] {
        assert!(!run.headers.has(name), "{run:?}");
    }
    let switched =
        "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n";
    world.upstream.next(Reply::raw(switched));
    assert_eq!(world.send(upgrade()).await.status, 502);
}

/// The client must see an error, not a complete response.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_stream_is_aborted() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        let idle = format!("endpoints = [{:?}]\nidle_timeout = \"200ms\"", upstream.url());
        Policy::new().section(&format!("[upstream.payments]\n{idle}\n")).route(Route::open(
            "open",
            &["GET"],
            OPEN,
        ))
    })
    .await;
    world
        .upstream
        .next(Reply::status(200).body("first").then_after(&Gate::new(), "never").chunked());
    let mut client = world.gateway.connect().await;
    client.send(&Request::get(OPEN)).await.expect("sent");
    let cut = patiently("the end", client.response("GET")).await;
    assert!(cut.is_err(), "{cut:?}");
}

/// `Forwarded` and `X-Forwarded-*` agree.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_headers_from_a_client_are_replaced() {
    let world = world().await;
    let spoofed = |request: Request| {
        request
            .header("Host", "api.example")
            .header("X-Forwarded-For", "6.6.6.6")
            .header("X-Forwarded-Host", "evil.example")
            .header("Forwarded", "for=6.6.6.6")
            .header("X-Real-IP", "6.6.6.6")
    };
    world.send(spoofed(Request::get(OPEN))).await;
    world.send(spoofed(Request::post(PAYMENTS).key("\"k\""))).await.is_fresh(201);
    for run in world.upstream.executions() {
        assert_eq!(run.headers.one("X-Forwarded-For"), Some("127.0.0.1"));
        assert_eq!(run.headers.one("X-Forwarded-Host"), Some("api.example"));
        assert_eq!(run.headers.one("X-Forwarded-Proto"), Some("http"));
        let way = "for=127.0.0.1;host=\"api.example\";proto=http";
        assert_eq!(run.headers.one("Forwarded"), Some(way));
        assert_eq!(run.headers.one("Via"), Some("1.1 oncegate"));
        assert!(!run.headers.has("X-Real-IP"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_101_for_an_unprotected_request_gives_502() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        Policy::payments_with(upstream, "missing_key", "\"forward\"")
    })
    .await;
    let switched = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n";
    world.upstream.next(Reply::raw(switched));
    let response = world.send(Request::post(PAYMENTS).json(BODY)).await;
    assert_eq!((response.status, response.outcome()), (502, Some("unprotected")), "{response:?}");
}
