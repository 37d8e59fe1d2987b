//! HTTP/2 cases: malformed frames, and floods of valid ones.
//!
//! A case passes if the upstream executed as often as expected, the gateway reacted, and it still
//! serves the next client.

use std::time::Duration;

use oncegate_test_support::frames::{
    END_HEADERS, END_STREAM, FrameSocket, Frames, PADDED, StreamEnd, block, kind,
};
use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::world::{BODY, World, payment};

use super::{Outcome, verdict};

/// How long a reaction may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// What a flood may cost, in resident memory.
const FLOOD_BYTES_MAX: u64 = 48 << 20;

type Line<'a> = (&'a str, &'a str);

/// The headers of a payment.
pub(super) fn payment_lines(key: &str) -> Vec<Line<'_>> {
    lines(key, &[], &[])
}

fn lines<'a>(key: &'a str, without: &[&str], more: &[Line<'a>]) -> Vec<Line<'a>> {
    let usual = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", PAYMENTS),
        (":authority", "api.example"),
        ("idempotency-key", key),
        ("content-type", "application/json"),
    ];
    let kept = usual.into_iter().filter(|(name, _)| !without.contains(name));
    let (pseudo, plain): (Vec<Line>, Vec<Line>) =
        kept.chain(more.iter().copied()).partition(|(name, _)| name.starts_with(':'));
    pseudo.into_iter().chain(plain).collect()
}

struct FrameCase {
    name: &'static str,
    frames: Frames,
    runs: usize,
}

fn heads(key: &str) -> Vec<FrameCase> {
    let long = format!("/v1/payments?{}", "a".repeat(9000));
    let many: Vec<String> = (0..80).map(|n| format!("x-{n}")).collect();
    let many: Vec<Line> = many.iter().map(|name| (name.as_str(), "1")).collect();
    let large = "a".repeat(60_000);
    let table: Vec<(&'static str, &[&str], Vec<Line>, usize)> = vec![
        ("a request", &[], vec![], 1),
        ("no method", &[":method"], vec![], 0),
        ("no path", &[":path"], vec![], 0),
        ("no scheme", &[":scheme"], vec![], 0),
        ("no authority", &[":authority"], vec![], 0),
        ("an empty path", &[":path"], vec![(":path", "")], 0),
        ("a path without a slash", &[":path"], vec![(":path", "v1/payments")], 0),
        ("a path with a blank", &[":path"], vec![(":path", "/v1/payments HTTP/1.1")], 0),
        ("a path with a line end", &[":path"], vec![(":path", "/v1/payments\r\nx: y")], 0),
        ("a path that climbs", &[":path"], vec![(":path", "/v1/a/../payments")], 0),
        ("a path beyond ASCII", &[":path"], vec![(":path", "/v1/payments?\u{e4}")], 1),
        ("a path too long", &[":path"], vec![(":path", &long)], 0),
        ("two methods", &[], vec![(":method", "POST")], 0),
        ("two paths", &[], vec![(":path", "/other")], 0),
        ("two authorities", &[], vec![(":authority", "b.example")], 0),
        ("an unknown pseudo header", &[], vec![(":protocol-x", "1")], 0),
        ("a status in a request", &[], vec![(":status", "200")], 0),
        ("a method in small letters", &[":method"], vec![(":method", "post")], 0),
        ("a method with a line end", &[":method"], vec![(":method", "POST /x HTTP/1.1\r\n")], 0),
        ("CONNECT with a path", &[":method"], vec![(":method", "CONNECT")], 0),
        ("a name in capitals", &[], vec![("X-Capital", "1")], 0),
        ("a name with a blank", &[], vec![("x a", "1")], 0),
        ("a name with a colon", &[], vec![("x:a", "1")], 0),
        ("a name with a line end", &[], vec![("x\r\ny", "1")], 0),
        ("an empty name", &[], vec![("", "1")], 0),
        ("a value with a line end", &[], vec![("x", "1\r\ntransfer-encoding: chunked")], 0),
        ("a value with a NUL", &[], vec![("x", "1\0")], 0),
        ("connection", &[], vec![("connection", "close")], 0),
        ("transfer-encoding", &[], vec![("transfer-encoding", "chunked")], 0),
        ("upgrade", &[], vec![("upgrade", "h2c")], 0),
        ("keep-alive", &[], vec![("keep-alive", "1")], 0),
        ("te other than trailers", &[], vec![("te", "gzip")], 0),
        ("a length too short", &[], vec![("content-length", "5")], 0),
        ("a length too long", &[], vec![("content-length", "500")], 0),
        ("a length that is none", &[], vec![("content-length", "+31")], 0),
        ("two lengths", &[], vec![("content-length", "31"), ("content-length", "5")], 0),
        ("another host", &[], vec![("host", "b.example")], 0),
        ("two hosts", &[], vec![("host", "api.example"), ("host", "api.example")], 0),
        ("a user in the authority", &[":authority"], vec![(":authority", "u@api.example")], 0),
        ("an expectation", &[], vec![("expect", "a miracle")], 0),
        ("two keys", &[], vec![("idempotency-key", "\"another\"")], 0),
        ("a key spelled otherwise", &[], vec![("idempotency_key", "\"another\"")], 0),
        ("too many lines", &[], many, 0),
        ("a header too large", &[], vec![("x", &large)], 0),
    ];
    let case = |(name, without, more, runs): (&'static str, &[&str], Vec<Line>, usize)| {
        let block = block(&lines(key, without, &more));
        let frames = in_frames(Frames::greeting(), &block);
        FrameCase { name, frames: frames.data(1, END_STREAM, BODY.as_bytes()), runs }
    };
    table.into_iter().map(case).collect()
}

/// Splits a header block into as many frames as needed.
fn in_frames(frames: Frames, block: &[u8]) -> Frames {
    const FRAME_MAX: usize = 16_384;
    let pieces: Vec<&[u8]> = block.chunks(FRAME_MAX).collect();
    let last = pieces.len() - 1;
    pieces.into_iter().enumerate().fold(frames, |frames, (n, piece)| {
        let kind = if n == 0 { kind::HEADERS } else { kind::CONTINUATION };
        frames.frame(kind, if n == last { END_HEADERS } else { 0 }, 1, piece)
    })
}

fn framing(key: &str) -> Vec<FrameCase> {
    let block = block(&lines(key, &[], &[]));
    let (front, back) = block.split_at(20);
    let hello = Frames::greeting;
    let whole = |frames: Frames| {
        frames.headers(1, 0, &lines(key, &[], &[])).data(1, END_STREAM, BODY.as_bytes())
    };
    let head = |frames: Frames| frames.headers(1, 0, &lines(key, &[], &[]));
    let padded = [&[3][..], BODY.as_bytes(), &[0; 3]].concat();
    let misplaced = [":method", "x"].map(|name| (name, "POST"));
    let case = |name, frames, runs| FrameCase { name, frames, runs };
    vec![
        case(
            "a head in two frames",
            hello()
                .frame(kind::HEADERS, 0, 1, front)
                .frame(kind::CONTINUATION, END_HEADERS, 1, back)
                .data(1, END_STREAM, BODY.as_bytes()),
            1,
        ),
        case("a padded body", head(hello()).data(1, PADDED | END_STREAM, &padded), 1),
        case(
            "a body in many pieces",
            BODY.bytes().fold(head(hello()), |frames, b| frames.data(1, 0, &[b])).data(
                1,
                END_STREAM,
                &[],
            ),
            1,
        ),
        case(
            "trailers",
            head(hello()).data(1, 0, BODY.as_bytes()).headers(
                1,
                END_STREAM,
                &[("idempotency-key", "\"another\"")],
            ),
            1,
        ),
        // The library reads on, and what it read last is dropped like all trailers.
        case(
            "trailers with a method",
            head(hello()).data(1, 0, BODY.as_bytes()).headers(1, END_STREAM, &[misplaced[0]]),
            1,
        ),
        case(
            "a method behind plain headers",
            hello().headers(1, 0, &[&[misplaced[1]], &lines(key, &[], &[])[..]].concat()).data(
                1,
                END_STREAM,
                BODY.as_bytes(),
            ),
            0,
        ),
        case(
            "another frame within a head",
            whole(hello().frame(kind::HEADERS, 0, 1, front).frame(kind::PING, 0, 0, &[0; 8])),
            0,
        ),
        case(
            "a continuation of nothing",
            whole(hello().frame(kind::CONTINUATION, END_HEADERS, 1, &block)),
            0,
        ),
        case("a head on stream 0", whole(hello().frame(kind::HEADERS, END_HEADERS, 0, &block)), 0),
        case("a head on an even stream", whole(hello().headers(2, 0, &lines(key, &[], &[]))), 0),
        case("data on stream 0", whole(hello().data(0, 0, b"x")), 0),
        case("data before its head", whole(hello().data(1, 0, b"x")), 0),
        case("a reset of nothing", whole(hello().frame(kind::RST_STREAM, 0, 1, &[0; 4])), 0),
        case("a frame too large", whole(hello().data(1, 0, &[0; 20_000])), 0),
        case(
            "a window of nothing more",
            whole(hello().frame(kind::WINDOW_UPDATE, 0, 0, &[0; 4])),
            0,
        ),
        case(
            "a window beyond its size",
            whole(hello().frame(kind::WINDOW_UPDATE, 0, 0, &[0x7f, 0xff, 0xff, 0xff])),
            0,
        ),
        case("settings of five bytes", whole(hello().frame(kind::SETTINGS, 0, 0, &[0; 5])), 0),
        case("settings on a stream", whole(hello().frame(kind::SETTINGS, 0, 1, &[0; 6])), 0),
        case(
            "a setting out of range",
            whole(hello().frame(kind::SETTINGS, 0, 0, &[0, 4, 0xff, 0xff, 0xff, 0xff])),
            0,
        ),
        case("a ping of seven bytes", whole(hello().frame(kind::PING, 0, 0, &[0; 7])), 0),
        case("a promise of a client", whole(hello().frame(kind::PUSH_PROMISE, 4, 1, &[0; 4])), 0),
        case("a header from an empty table", hello().frame(kind::HEADERS, 5, 1, &[0xff, 0x40]), 0),
        case("a table too large", hello().frame(kind::HEADERS, 5, 1, &[0x3f, 0xff, 0xff, 0x7f]), 0),
        case("padding without end", head(hello()).data(1, PADDED | END_STREAM, &[200, 1, 2]), 0),
        case("no preface", whole(Frames(b"PRI * HTTP/2.0\r\n\r\nSX\r\n\r\n".to_vec())), 0),
        case("no settings", whole(Frames(oncegate_test_support::frames::PREFACE.to_vec())), 1),
    ]
}

/// Every case that is one request.
pub async fn cases(world: &World) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for n in 0.. {
        // One key for each case, so that no case gets a replay of another.
        let key = format!("\"h2-{n}\"");
        let Some(case) = heads(&key).into_iter().chain(framing(&key)).nth(n) else { break };
        let before = world.upstream.runs();
        let mut wire = FrameSocket::to(world.gateway.address()).await.expect("connected");
        // The gateway may close the connection before all frames are sent.
        let _ = wire.send(&case.frames).await;
        let reaction = wire.stream_end(TIMEOUT).await;
        let runs = world.upstream.runs() - before;
        let passed = runs == case.runs && reaction != StreamEnd::Silent;
        let told = format!("{reaction:?}, executions: {runs} of {}", case.runs);
        outcomes.push(verdict(case.name, passed, told));
    }
    outcomes
}

struct Flood {
    name: &'static str,
    first: Frames,
    /// Takes the round number, because stream ids must increase.
    again: fn(u32) -> Frames,
    rounds: u32,
}

fn floods() -> Vec<Flood> {
    let open = || Frames::greeting().headers(1, 0, &lines("\"flood\"", &[], &[]));
    let flood = |name, first, again, rounds| Flood { name, first, again, rounds };
    vec![
        flood(
            "100,000 requests taken back",
            Frames::greeting(),
            |n| {
                let stream = 2 * n + 1;
                let lines = lines("\"flood\"", &[], &[]);
                Frames::default().headers(stream, 0, &lines).frame(
                    kind::RST_STREAM,
                    0,
                    stream,
                    &[0, 0, 0, 8],
                )
            },
            100_000,
        ),
        flood(
            "a head without end",
            Frames::greeting().frame(kind::HEADERS, 0, 1, &block(&[(":method", "POST")])),
            |_| Frames::default().frame(kind::CONTINUATION, 0, 1, &block(&[("x", "y")])),
            1_000_000,
        ),
        flood(
            "a head of empty frames",
            Frames::greeting().frame(kind::HEADERS, 0, 1, &[]),
            |_| Frames::default().frame(kind::CONTINUATION, 0, 1, &[]),
            1_000_000,
        ),
        flood(
            "settings",
            Frames::greeting(),
            |_| Frames::default().frame(kind::SETTINGS, 0, 0, &[0, 3, 0, 0, 0, 100]),
            1_000_000,
        ),
        flood(
            "pings",
            Frames::greeting(),
            |_| Frames::default().frame(kind::PING, 0, 0, &[0; 8]),
            1_000_000,
        ),
        flood("empty data", open(), |_| Frames::default().data(1, 0, &[]), 1_000_000),
        flood(
            "windows",
            open(),
            |_| Frames::default().frame(kind::WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1]),
            1_000_000,
        ),
        flood(
            "priorities",
            Frames::greeting(),
            |n| Frames::default().frame(kind::PRIORITY, 0, 2 * n + 1, &[0, 0, 0, 0, 1]),
            1_000_000,
        ),
    ]
}

/// Every flood: it costs no execution and little memory, and others are served meanwhile.
pub async fn flooded(world: &World) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for (n, flood) in floods().into_iter().enumerate() {
        let (runs, memory) = (world.upstream.runs(), world.gateway.memory_bytes());
        let mut most = memory;
        let mut wire = FrameSocket::to(world.gateway.address()).await.expect("connected");
        let flooding = async {
            wire.send(&flood.first).await?;
            for rounds in (0..flood.rounds).collect::<Vec<_>>().chunks(1000) {
                let pieces = rounds.iter().flat_map(|n| (flood.again)(*n).0).collect();
                wire.send(&Frames(pieces)).await?;
                most = most.max(world.gateway.memory_bytes());
            }
            Ok::<(), std::io::Error>(())
        };
        let ended = match tokio::time::timeout(TIMEOUT, flooding).await {
            Ok(Ok(())) => "all of it taken",
            Ok(Err(_)) => "cut off",
            Err(_elapsed) => "held back",
        };
        let grown = most.max(world.gateway.memory_bytes()) - memory;
        let none = world.upstream.runs() == runs;
        let served = world.send(payment(format!("\"after-flood-{n}\""))).await.status == 201;
        let passed = none && served && grown < FLOOD_BYTES_MAX;
        let told = format!("{ended}, {} KiB more memory, others served: {served}", grown >> 10);
        outcomes.push(verdict(flood.name, passed, told));
    }
    outcomes
}
