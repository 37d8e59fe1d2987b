//! Rows of `docs/internals/threats.md` that belong to no other subject.

use std::collections::BTreeSet;
use std::iter::repeat_n;

use futures::future::join_all;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Response, Route, StoreKind, World,
};

/// A payments route that is scoped by `X-Api-Key`.
async fn tenants() -> World {
    World::start(StoreKind::Embedded, |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS).scope_header("X-Api-Key");
        Policy::with(upstream).route(route)
    })
    .await
}

/// A JSON number of this many ones, as gzip (RFC 1952): one literal, and copies of 258 bytes.
fn gzip_bomb(ones: usize) -> Vec<u8> {
    // One final block with fixed Huffman codes (RFC 1951, 3.2.6), and its end code.
    let codes = ["1", "10", "01100001"].into_iter();
    let codes = codes.chain(repeat_n("1100010100000", ones / 258)).chain(["0000000"]);
    let bits: Vec<u8> = codes.flat_map(str::bytes).map(|bit| bit - b'0').collect();
    let byte = |bits: &[u8]| bits.iter().rev().fold(0, |byte, bit| byte << 1 | bit);
    let head = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];
    // The checksum is wrong, which shows only after decompressing everything.
    let end = [0; 8];
    head.into_iter().chain(bits.chunks(8).map(byte)).chain(end).collect()
}

/// Beyond the limit, a body is compared by its compressed bytes.
#[tokio::test]
async fn decompression_stops_at_the_body_limit() {
    const UNPACKED: usize = 64 << 20;
    let world = World::start(StoreKind::Embedded, |upstream| {
        Policy::payments_with(upstream, "fingerprint", "{ mode = \"json\" }")
    })
    .await;
    let send = |body: &[u8]| {
        let request = Request::post(PAYMENTS).key(KEY).header("Content-Encoding", "gzip");
        world.send(request.header("Content-Type", "application/json").body(body))
    };
    let mut body = gzip_bomb(UNPACKED);
    assert!(body.len() < UNPACKED / 100, "{}", body.len());
    let before = world.gateway.memory_bytes();
    let first = send(&body).await;
    first.is_fresh(201);
    send(&body).await.is_replay_of(&first);
    let grown = world.gateway.memory_bytes().saturating_sub(before);
    assert!(grown < UNPACKED as u64 / 4, "{grown} bytes more");
    let run = world.upstream.the_run();
    assert_eq!(run.headers.one("Content-Encoding"), Some("gzip"));
    assert!(run.body == body, "another body went upstream");
    // The same content, with another modification time.
    body[4] = 1;
    send(&body).await.is_mismatch();
}

/// Status, headers and body, without the headers that contain a time.
fn without_times(response: &Response) -> (u16, Vec<(String, Vec<u8>)>, String) {
    const TIMES: [&str; 3] = ["date", "idempotency-expires", "idempotency-completed"];
    let timeless =
        |(name, _): &&(String, Vec<u8>)| !TIMES.iter().any(|time| name.eq_ignore_ascii_case(time));
    let headers = response.headers.0.iter().filter(timeless).cloned().collect();
    (response.status, headers, response.text())
}

/// In every state of the owner's key, and with any body.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_caller_cannot_tell_a_used_key_from_a_new_one() {
    let world = tenants().await;
    let owner = |key: &str| payment(key).header("X-Api-Key", "owner");
    let gate = Gate::new();
    world.upstream.next(Reply::status(201).body("the owner's").held_by(&gate));
    let running = world.gateway.spawn_send(owner("running"));
    world.upstream.until_runs(1).await;
    world.upstream.next(Reply::status(201).body("the owner's"));
    world.send(owner("answered")).await.is_fresh(201);
    world.upstream.next(Reply::nothing(End::Reset));
    world.send(owner("unknown")).await.is_ambiguous_failure();

    world.upstream.always(|_| Reply::status(201).body("the stranger's"));
    for (number, body) in [BODY, "{}"].into_iter().enumerate() {
        let ask = async |key: &str| {
            let request = payment_of(key, body);
            let nobody = world.send(request.clone()).await;
            let stranger = request.header("X-Api-Key", format!("stranger {number}"));
            let first = world.send(stranger.clone()).await;
            [nobody, first, world.send(stranger).await].map(|response| without_times(&response))
        };
        let new = ask("never-used").await;
        assert_eq!((new[0].0, new[1].0), (401, 201));
        for key in ["running", "answered", "unknown"] {
            assert_eq!(ask(key).await, new, "{key}");
        }
    }
    gate.open();
    assert_eq!(running.await.expect("the client lives").text(), "the owner's");
}

/// Keys such as order numbers can be guessed. The guesser gets only its own responses, and blocks
/// no key of the owner.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guessing_keys_finds_and_takes_nothing() {
    const USED: usize = 10;
    const TRIED: usize = 20;
    let world = tenants().await;
    world
        .upstream
        .always(|run| Reply::status(201).body(run.headers.one("X-Api-Key").unwrap_or_default()));
    let pay = async |tenant: &str, keys: std::ops::Range<usize>| {
        let request = |key: usize| payment(key.to_string()).header("X-Api-Key", tenant);
        let responses = join_all(keys.map(|key| world.send(request(key)))).await;
        assert!(responses.iter().all(|response| response.text() == tenant), "{responses:?}");
        responses
    };
    let first = pay("owner", 0..USED).await;
    for (tenant, keys) in [("guesser", 0..TRIED), ("owner", USED..TRIED)] {
        for response in pay(tenant, keys).await {
            response.is_fresh(201);
        }
    }
    for (again, first) in pay("owner", 0..USED).await.iter().zip(&first) {
        again.is_replay_of(first);
    }
    assert_eq!(world.upstream.runs(), 2 * TRIED);
}

/// The names and labels of all metrics.
async fn series(gateway: &Gateway) -> BTreeSet<String> {
    let text = gateway.metrics().await.text;
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned())).collect()
}

/// Otherwise a million paths would fill the monitoring's memory, and a newline would forge a log
/// line.
#[tokio::test]
async fn client_input_is_in_no_metric_label_and_no_log_line() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS).scope_header("X-Api-Key");
        Policy::with(upstream)
            .route(route)
            .route(Route::open("open", &["GET"], "/open/{name}"))
            .section("[listener]\naddress = \"127.0.0.1:0\"\naccess_log = \"text\"\n")
    })
    .await;
    let invent = async |word: &str| {
        let lines = |request: Request| {
            request
                .header("Host", format!("{word}.example"))
                .header("User-Agent", word)
                .header("X-Api-Key", word)
                .header(word, word)
                .header("traceparent", word)
        };
        for (request, status) in [
            (payment(format!("\"{word}\"")), 201),
            (payment(format!("\"{word}")), 400),
            (Request::get(&format!("/open/{word}?{word}={word}")), 201),
            (Request::get(&format!("/open/%0a{word}")), 400),
            (Request::get(&format!("/{word}")), 404),
            // The log does show the method, which is always one token.
            (Request::new(&word.to_uppercase(), "/"), 404),
        ] {
            let response = world.send(lines(request)).await;
            assert_eq!(response.status, status, "{response:?}");
        }
    };
    invent("invented-0").await;
    let known = series(&world.gateway).await;
    for number in 1..=5 {
        invent(&format!("invented-{number}")).await;
    }
    assert_eq!(series(&world.gateway).await, known);
    assert!(!known.iter().any(|series| series.contains("invented")), "{known:#?}");

    let is_access = |line: &&str| line.starts_with("20");
    until("a line for each request", async || {
        (world.gateway.printed().lines().filter(is_access).count() == 36).then_some(())
    })
    .await;
    let output = world.gateway.printed() + &world.gateway.log();
    assert!(!output.contains("invented"), "{output}");
}
