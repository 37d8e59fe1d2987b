//! Informational responses (1xx) reach the client, before the response that they belong to.

use oncegate_test_support::h2_upstream::{FramedUpstream, Reaction};
use oncegate_test_support::http1::{Framing, Head, Wire};
use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::wait::patiently;
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Route, Store, StoreKind, World, http2,
};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use crate::common::OPEN;

const HINT: &str = "HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\n";

const DONE: &str = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone";

async fn world() -> World {
    World::start(StoreKind::Embedded, |upstream| {
        Policy::payments(upstream).route(Route::open("open", &["GET", "POST"], OPEN))
    })
    .await
}

/// Opens a raw connection, on which the test sees every response head, and sends these bytes.
async fn client(gateway: &Gateway, sent: &str) -> Wire {
    let mut stream = TcpStream::connect(gateway.address()).await.expect("connected");
    stream.write_all(sent.as_bytes()).await.expect("sent");
    Wire::new(stream)
}

async fn head(client: &mut Wire) -> Head {
    patiently("a head", client.head()).await.expect("bytes").expect("a head")
}

/// Reads the body that belongs to this head. Returns the status line and the body.
async fn response(client: &mut Wire, head: &Head) -> (String, Vec<u8>) {
    let framing = head.framing().expect("one framing");
    let (body, _) = patiently("a body", client.body(framing, |_| ())).await.expect("a body");
    (head.start.clone(), body)
}

fn get() -> String {
    format!("GET {OPEN} HTTP/1.1\r\nHost: a.example\r\n\r\n")
}

/// Hop-by-hop headers are removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn early_hints_arrive_before_the_final_response_is_ready() {
    let world = world().await;
    let gate = Gate::new();
    let hint = "HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\nLink: </b.js>\r\n\
                Connection: X-Hop\r\nX-Hop: 1\r\nKeep-Alive: timeout=5\r\nContent-Length: 7\r\n\r\n";
    world.upstream.next(Reply::raw(hint).then_after(&gate, DONE));
    let mut client = client(&world.gateway, &get()).await;
    let hint = head(&mut client).await;
    assert_eq!(hint.start, "HTTP/1.1 103 Early Hints");
    let lines = [("link", "</a.css>; rel=preload"), ("link", "</b.js>")];
    assert_eq!(hint.headers.0, lines.map(|(name, value)| (name.to_owned(), value.into())));
    gate.open();
    let last = head(&mut client).await;
    assert_eq!(
        response(&mut client, &last).await,
        ("HTTP/1.1 200 OK".to_owned(), b"done".to_vec())
    );
}

/// Their number and their size are limited. A 100 from the upstream is not forwarded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn informational_responses_pass_in_order_up_to_the_limits() {
    let world = world().await;
    let interim = |status: u16, length: usize| {
        format!("HTTP/1.1 {status} CommandOutput\r\nX-Long: {}\r\n\r\n", "x".repeat(length))
    };
    let first = interim(102, 1)
        + &interim(100, 1)
        + &interim(103, 9000)
        + &interim(103, 8000)
        + &interim(199, 1);
    world.upstream.next(Reply::raw(first + &interim(103, 1).repeat(7) + DONE));
    let mut client = world.gateway.connect().await;
    let response = client.exchange(&Request::get(OPEN)).await;
    assert_eq!((response.status, response.text().as_str()), (200, "done"));
    assert_eq!(response.informational, [102, 103, 199, 103, 103, 103, 103, 103]);
    assert_eq!(client.exchange(&Request::get(OPEN)).await.status, 201, "the next on it is whole");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_hint_an_upstream_may_still_fail() {
    let world = world().await;
    let split = "HTTP/1.1 103 Early Hints\r\nLink: </a>\rSet-Cookie: a=b\r\n\r\n";
    for (bytes, informational) in [(HINT.to_owned(), vec![103]), (split.to_owned() + DONE, vec![])]
    {
        world.upstream.next(Reply::raw(bytes));
        let mut client = world.gateway.connect().await;
        let response = client.exchange(&Request::get(OPEN)).await;
        assert_eq!((response.status, response.informational), (502, informational));
        assert_eq!(client.exchange(&Request::get(OPEN)).await.status, 201);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_http_1_0_client_gets_no_informational_response() {
    let world = world().await;
    world.upstream.next(Reply::raw(format!("{HINT}{DONE}")));
    let mut old = client(&world.gateway, &format!("GET {OPEN} HTTP/1.0\r\n\r\n")).await;
    let first = head(&mut old).await;
    assert!(first.start.ends_with(" 200 OK"), "{first:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_http2_client_gets_informational_responses_up_to_the_limit() {
    let world = world().await;
    for (hints, forwarded) in [(1, 1), (9, 8)] {
        world.upstream.next(Reply::raw(HINT.repeat(hints) + DONE));
        let request = Request::post(OPEN).body(BODY);
        let response = http2::upload(world.gateway.address(), &request).await.expect("an answer");
        assert_eq!((response.status, response.text().as_str()), (200, "done"));
        assert_eq!(response.informational, vec![103; forwarded]);
    }
}

/// The client reads late, so that responses wait in the gateway.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_requests_each_get_their_own_hints() {
    const LARGE: usize = 8 << 20;
    let world = world().await;
    world.upstream.always(|execution| {
        let body = vec![b'0' + execution.run as u8; LARGE];
        let hint = format!("HTTP/1.1 103 Early Hints\r\nX-Run: {}\r\n\r\n", execution.run);
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {LARGE}\r\n\r\n");
        Reply::raw([format!("{hint}{head}").into_bytes(), body].concat())
    });
    let mut client = client(&world.gateway, &get().repeat(3)).await;
    world.upstream.until_runs(1).await;
    for run in 1..=3_u8 {
        let hint = head(&mut client).await;
        assert_eq!(hint.headers.one("X-Run"), Some(run.to_string().as_str()), "{hint:?}");
        let last = head(&mut client).await;
        let (status, body) = response(&mut client, &last).await;
        assert_eq!((status.as_str(), body.len()), ("HTTP/1.1 200 OK", LARGE));
        assert!(body.iter().all(|byte| *byte == b'0' + run), "another answer's bytes in {run}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn early_hints_pass_beside_the_gateways_100_continue() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let world = World::start(StoreKind::Embedded, |_| {
        Policy::new().upstream("payments", &[&url]).route(Route::open("open", &["POST"], OPEN))
    })
    .await;
    let upload = format!(
        "POST {OPEN} HTTP/1.1\r\nHost: a.example\r\nExpect: 100-continue\r\nContent-Length: {}\r\n\r\n",
        BODY.len()
    );
    let mut client = client(&world.gateway, &upload).await;
    let (upstream, _) = listener.accept().await.expect("a connection");
    let mut upstream = Wire::new(upstream);
    patiently("the request", upstream.head()).await.expect("bytes").expect("a head");
    upstream.stream.write_all(HINT.as_bytes()).await.expect("written");
    let mut heads = [head(&mut client).await.start, head(&mut client).await.start];
    heads.sort();
    assert_eq!(heads, ["HTTP/1.1 100 Continue", "HTTP/1.1 103 Early Hints"]);
    client.stream.write_all(BODY.as_bytes()).await.expect("sent");
    let uploaded = upstream.body(Framing::Length(BODY.len()), |_| ());
    let (uploaded, _) = patiently("the upload", uploaded).await.expect("a body");
    assert_eq!(uploaded, BODY.as_bytes());
    upstream.stream.write_all(DONE.as_bytes()).await.expect("written");
    let last = head(&mut client).await;
    assert_eq!(
        response(&mut client, &last).await,
        ("HTTP/1.1 200 OK".to_owned(), b"done".to_vec())
    );
}

/// The client must see nothing before the response is stored. Shadow mode changes nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guarded_route_forwards_no_informational_response() {
    for (mode, informational) in [("\"enforce\"", vec![]), ("\"shadow\"", vec![103])] {
        let world = World::start(StoreKind::Embedded, |upstream| {
            Policy::payments_with(upstream, "mode", mode)
        })
        .await;
        world.upstream.next(Reply::counted(1).after_informational(103));
        let response = world.send(payment(KEY)).await;
        assert_eq!((response.status, response.informational), (201, informational), "{mode}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn early_hints_from_an_http2_upstream_pass() {
    let upstream = FramedUpstream::start(&[Reaction::HintAndResponse]).await;
    let store = Store::start(StoreKind::Embedded);
    let section =
        format!("[upstream.payments]\nendpoints = [{:?}]\nprotocol = \"http2\"\n", upstream.url());
    let policy = Policy::new().section(&section).route(Route::open("open", &["GET"], PAYMENTS));
    let gateway = Gateway::start(&store, policy).await;
    let response = gateway.send(Request::get(PAYMENTS)).await;
    assert_eq!((response.status, response.informational.as_slice()), (200, &[103][..]));
}
