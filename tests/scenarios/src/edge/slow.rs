//! Clients that stall in each phase of a connection. The timeout of that phase must disconnect
//! them, without a call to the upstream.

use std::io;
use std::pin::Pin;
use std::time::{Duration, Instant};

use futures::future::join_all;
use oncegate_test_support::frames::{END_STREAM, FrameSocket, Frames, PREFACE, StreamEnd, kind};
use oncegate_test_support::gateway::{Gateway, Launch};
use oncegate_test_support::http1::Request;
use oncegate_test_support::policy::{OPERATION, PAYMENTS, Policy, Route};
use oncegate_test_support::store::{Store, StoreKind};
use oncegate_test_support::tls::Authority;
use oncegate_test_support::upstream::{Reply, Upstream};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::{Outcome, verdict};

/// A setting of the listener, and the seconds for which it lets a client stall.
///
/// Each has another value, and no client may be disconnected before its time. If two of them were swapped,
/// one phase would end too early. A busy machine can only make a phase longer.
#[derive(Clone, Copy, PartialEq)]
struct Limit(&'static str, u64);

const FIRST_BYTE: Limit = Limit("first_byte_timeout", 2);
const HANDSHAKE: Limit = Limit("handshake_timeout", 3);
const HEADER: Limit = Limit("header_timeout", 4);
/// Its grace period is no setting.
const BODY_RATE: Limit = Limit("min_body_rate", 5);
const IDLE: Limit = Limit("idle_timeout", 6);
const WRITE: Limit = Limit("write_timeout", 7);
const BODY: Limit = Limit("body_timeout", 10);
/// The gateway must disconnect every client within this time.
const TIMEOUT: Duration = Duration::from_secs(60);
/// A response size that exceeds the socket buffers.
const LARGE: usize = 32 << 20;

/// A plain and a TLS gateway, both with the timeouts above.
pub struct Slow {
    plain: Gateway,
    secure: Gateway,
    balanced: Gateway,
    upstream: Upstream,
    _store: Store,
    _authority: Authority,
}

impl Slow {
    /// Starts the gateways and their upstream.
    pub async fn start() -> Self {
        let upstream = Upstream::start().await;
        upstream.always(|_| Reply::status(200).body("x".repeat(LARGE)));
        let store = Store::start(StoreKind::Redis);
        let authority = Authority::new();
        authority.install(&authority.identity("gateway"));
        let timeouts = [FIRST_BYTE, HANDSHAKE, HEADER, IDLE, WRITE, BODY]
            .map(|Limit(setting, seconds)| format!("{setting} = \"{seconds}s\"\n"))
            .concat();
        let listener = format!("[listener]\naddress = \"127.0.0.1:0\"\nh2c = true\n{timeouts}");
        let policy = |more: &str, sections: &str| {
            Policy::with(&upstream)
                .route(Route::guarded(OPERATION, PAYMENTS))
                .route(Route::open("read", &["GET"], "/large"))
                .section(&format!("{listener}{more}"))
                .section(sections)
        };
        let launch = |policy| Launch::new(&store, policy).start();
        let plain = launch(policy("", "")).await;
        let secure = launch(policy("", &authority.section(""))).await;
        let balanced = launch(policy("proxy_protocol_from = [\"127.0.0.1\"]\n", "")).await;
        Self { plain, secure, balanced, upstream, _store: store, _authority: authority }
    }

    /// Runs all phases concurrently, since they only wait.
    pub async fn cases(&self) -> Vec<Outcome> {
        let payment = payment(KEY);
        let host = self.plain.address();
        let (head, whole) = (payment.head_bytes(host), payment.bytes(host));
        let part = |length: usize| whole[..length].to_vec();
        let plain = |name, limit, bytes| self.stalled(&self.plain, name, limit, bytes);
        let chunked = payment.clone().chunked(4).head_bytes(host);
        let h2 = |name, limit, frames: Frames| plain(name, limit, frames.0);
        let cases: Vec<Pin<Box<dyn Future<Output = Outcome> + '_>>> = vec![
            Box::pin(plain("says nothing", FIRST_BYTE, vec![])),
            Box::pin(plain("stops in the head", HEADER, part(40))),
            Box::pin(plain("stops before the blank line", HEADER, part(head.len() - 2))),
            Box::pin(plain("stops before the body", BODY_RATE, head.clone())),
            Box::pin(plain("stops in the body", BODY_RATE, part(whole.len() - 1))),
            Box::pin(plain("stops before the first chunk", BODY_RATE, chunked.clone())),
            Box::pin(plain("stops in a chunk", BODY_RATE, [&chunked[..], b"ff\r\nx"].concat())),
            Box::pin(self.drips(&head)),
            Box::pin(self.stalled(
                &self.balanced,
                "stops in the PROXY header",
                FIRST_BYTE,
                b"PROXY TCP4 192.".to_vec(),
            )),
            Box::pin(self.stalled(
                &self.secure,
                "TLS: stops in the handshake",
                HANDSHAKE,
                b"\x16\x03\x01\x02\x00\x01".to_vec(),
            )),
            Box::pin(self.silent_after_the_handshake()),
            Box::pin(self.idle()),
            Box::pin(self.takes_nothing()),
            Box::pin(h2("HTTP/2: stops in the preface", FIRST_BYTE, Frames(PREFACE[..9].to_vec()))),
            Box::pin(h2("HTTP/2: asks for nothing", IDLE, Frames::greeting())),
            Box::pin(h2(
                "HTTP/2: stops in the head",
                IDLE,
                Frames::greeting().frame(kind::HEADERS, 0, 1, &[0x83]),
            )),
            Box::pin(self.stops_in_a_stream()),
            Box::pin(self.opens_no_window()),
        ];
        let outcomes = join_all(cases).await;
        let runs = self.upstream.executions().iter().filter(|run| run.method == "POST").count();
        let cost = verdict("all of them", runs == 0, format!("executions: {runs}"));
        outcomes.into_iter().chain([cost]).collect()
    }

    /// Sends these bytes, then waits to be disconnected.
    async fn stalled(&self, to: &Gateway, name: &str, limit: Limit, bytes: Vec<u8>) -> Outcome {
        let begun = Instant::now();
        let mut stream = TcpStream::connect(to.address()).await.expect("connected");
        stream.write_all(&bytes).await.expect("sent");
        check_disconnect(name, limit, begun, read_out(&mut stream).await)
    }

    /// Sends one byte at intervals and never finishes.
    async fn drips(&self, head: &[u8]) -> Outcome {
        let begun = Instant::now();
        let stream = TcpStream::connect(self.plain.address()).await.expect("connected");
        let (mut reader, mut writer) = stream.into_split();
        let (start, rest) = head.split_at(8);
        writer.write_all(start).await.expect("sent");
        let head = rest.to_vec();
        let dripping = tokio::spawn(async move {
            for byte in head {
                writer.write_all(&[byte]).await?;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            io::Result::Ok(())
        });
        let ended = read_out(&mut reader).await;
        dripping.abort();
        check_disconnect("sends its head byte by byte", HEADER, begun, ended)
    }

    async fn silent_after_the_handshake(&self) -> Outcome {
        let begun = Instant::now();
        let client = self._authority.client();
        let mut stream = client.connect(self.secure.address()).await.expect("a handshake");
        let ended = read_out(&mut stream).await;
        check_disconnect("TLS: says nothing after the handshake", FIRST_BYTE, begun, ended)
    }

    async fn idle(&self) -> Outcome {
        let begun = Instant::now();
        let mut stream = TcpStream::connect(self.plain.address()).await.expect("connected");
        let request = b"GET /nothing HTTP/1.1\r\nHost: a\r\n\r\n";
        stream.write_all(request).await.expect("sent");
        let mut response = [0; 4096];
        assert!(stream.read(&mut response).await.expect("an answer") > 0);
        let ended = read_out(&mut stream).await;
        check_disconnect("asks once, and keeps the connection", IDLE, begun, ended)
    }

    /// A client with a small TCP window that never reads.
    async fn takes_nothing(&self) -> Outcome {
        let begun = Instant::now();
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_recv_buffer_size(4096).expect("a small buffer");
        let mut stream = socket.connect(self.plain.address()).await.expect("connected");
        let request = Request::get("/large").bytes(self.plain.address());
        stream.write_all(&request).await.expect("sent");
        // It reads nothing, so a reset is all that it can notice.
        let reset = async || stream.take_error().expect("a socket");
        let reset = until("the gateway to let go", reset).await;
        check_wait("takes nothing of its answer", WRITE, begun, true, &reset.kind().to_string())
    }

    async fn stops_in_a_stream(&self) -> Outcome {
        let begun = Instant::now();
        let mut wire = FrameSocket::to(self.plain.address()).await.expect("connected");
        let lines = super::h2::payment_lines("\"slow\"");
        wire.send(&Frames::greeting().headers(1, 0, &lines)).await.expect("sent");
        let reaction = wire.stream_end(TIMEOUT).await;
        let passed = reaction == StreamEnd::Answered;
        let how = format!("{reaction:?}");
        check_wait("HTTP/2: stops before the body", BODY_RATE, begun, passed, &how)
    }

    /// An HTTP/2 client that reads the connection but never opens the stream's window.
    async fn opens_no_window(&self) -> Outcome {
        let begun = Instant::now();
        let mut wire = FrameSocket::to(self.plain.address()).await.expect("connected");
        let lines =
            [(":method", "GET"), (":scheme", "http"), (":path", "/large"), (":authority", "a")];
        let no_window = [0, 4, 0, 0, 0, 0];
        let frames = Frames(PREFACE.to_vec())
            .frame(kind::SETTINGS, 0, 0, &no_window)
            .headers(1, END_STREAM, &lines);
        wire.send(&frames).await.expect("sent");
        assert_eq!(wire.stream_end(TIMEOUT).await, StreamEnd::Answered, "the head of the answer");
        let reaction = wire.stream_end(TIMEOUT).await;
        let passed = matches!(reaction, StreamEnd::Reset(_) | StreamEnd::GoneAway(_));
        let how = format!("{reaction:?}");
        check_wait("HTTP/2: opens no window", WRITE, begun, passed, &how)
    }
}

/// Reads until the gateway closes. `None` on timeout.
async fn read_out(stream: &mut (impl AsyncRead + Unpin)) -> Option<String> {
    let mut said = Vec::new();
    let ended = timeout(TIMEOUT, stream.read_to_end(&mut said)).await;
    // A reset after the response counts as a close.
    ended.is_ok().then(|| String::from_utf8_lossy(&said).into_owned())
}

/// Expects a response if a request had begun, and a silent close otherwise.
fn check_disconnect(name: &str, limit: Limit, begun: Instant, ended: Option<String>) -> Outcome {
    let said = ended.map_or_else(
        || "still open".to_owned(),
        |said| match said.split(' ').nth(1) {
            Some(status) => status.to_owned(),
            None => "closed".to_owned(),
        },
    );
    let expected = if [HEADER, BODY_RATE].contains(&limit) { "408" } else { "closed" };
    check_wait(name, limit, begun, said == expected, &said)
}

/// `begun` is taken before the connection is made, so no timer of the gateway has started earlier.
fn check_wait(name: &str, limit: Limit, begun: Instant, ended_well: bool, how: &str) -> Outcome {
    let (Limit(setting, seconds), waited) = (limit, begun.elapsed());
    let told = format!("{setting:<20} {:>5.1} s of {seconds}  {how}", waited.as_secs_f64());
    verdict(name, ended_well && waited >= Duration::from_secs(seconds), told)
}
