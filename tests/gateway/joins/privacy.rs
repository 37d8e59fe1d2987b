//! A join shows a retry no more than a replay would, and shows the store no more than a record would.

use std::sync::Arc;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::live::{LiveWorld, Reader};
use oncegate_test_support::proxy::{FaultProxy, Network};
use oncegate_test_support::{Request, StoreKind, case};
use parking_lot::Mutex;

use super::waiting;
use crate::streams::{EVENTS, ONE, TWO, begin};

case!(on all,
    async fn another_body_or_another_caller_never_joins(store) {
        let routes = [waiting("chat").scope_header("X-Account"), LiveWorld::route("conflict").without_waiting()];
        let mut world = LiveWorld::with_peer(store, &routes).await;
        let request = world.request("chat");
        let of = |account: &str| request.clone().header("X-Account", account);
        let (reader, call) = begin(&world, Http1, &of("ana")).await;
        for gateway in &world.gateways {
            world.join(Http1, gateway, &of("ana").body("{}")).await.finish().await.is_mismatch();
            assert_eq!(world.join(Http1, gateway, &request).await.head().await.outcome(), Some("invalid"));
        }

        // The other caller runs at the other gateway, under the same key. Each retry gets its own stream.
        world.gateways.reverse();
        let (other_reader, mut other_call) = world.execute(Http1, &of("ben")).await;
        other_call.head(200, &[EVENTS]).await;
        other_call.send(TWO).await;
        let mut joined = Vec::new();
        for gateway in &world.gateways {
            for (account, text) in [("ana", ONE), ("ben", TWO)] {
                joined.push((world.join(Http2, gateway, &of(account)).await, text));
            }
        }
        call.end().await;
        other_call.end().await;
        for (reader, text) in joined.into_iter().chain([(reader, ONE), (other_reader, TWO)]) {
            assert_eq!(reader.finish().await.text(), text);
        }

        let request = world.request("conflict");
        let _running = begin(&world, Http1, &request).await;
        world.retry(&request).await.is_in_progress();
    }
);

case!(on all,
    async fn a_joined_retry_gets_no_cookie_and_no_header_that_a_replay_drops(store) {
        let route = waiting("chat").set("replay_drop", "[\"X-Shard\"]");
        let world = LiveWorld::with_peer(store, &[route]).await;
        let request = world.request("chat");
        let private = [
            ("set-cookie", "session=secret"),
            ("x-auth-token", "secret"),
            ("x-shard", "7"),
            ("access-control-allow-origin", "https://first.example"),
        ];
        let from_a_page = request.clone().header("Origin", "https://first.example");
        let (reader, mut call) = world.execute(Http2, &from_a_page).await;
        call.head(200, &[&private[..], &[EVENTS]].concat()).await;
        let mut joined = Vec::new();
        for gateway in &world.gateways {
            joined.push(world.join(Http2, gateway, &request).await);
        }
        call.send(ONE).await;
        call.end_with(&private[1..3]).await;
        let first = reader.finish().await;
        assert!(private.iter().all(|(name, _)| first.headers.has(name)), "{first:?}");
        for reader in joined {
            let response = reader.finish().await;
            for (name, _) in private {
                assert!(!response.headers.has(name) && !response.trailers.has(name), "{name}: {response:?}");
            }
        }
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_a_retry_could_not_replay_is_not_joined() {
    let derived = waiting("signed").set("key", "[\"body\"]").scope_header("Authorization");
    let routes = [waiting("not-kept").set("settle", "{ keep = false }"), waiting("chat"), derived];
    let mut world = LiveWorld::empty(StoreKind::Redis).await;
    let policy = world.policy(&routes).fingerprint("body", &["body"]);
    world.add_gateway(&policy).await;
    world.add_gateway(&policy).await;

    let signed = |signature: &str| {
        let credential = "AWS4-HMAC-SHA256 Credential=AKID/20260101/eu/pay/aws4_request";
        let authorization = format!("{credential}, Signature={signature}");
        Request::post("/signed").header("Authorization", authorization).json("{}")
    };
    let (not_kept, once) = (world.request("not-kept"), world.request("chat"));
    for (request, retry, headers, code) in [
        (&not_kept, &not_kept, &[EVENTS][..], "answer-not-kept"),
        (&once, &once, &[EVENTS, ("idempotency-keep", "no")], "answer-not-kept"),
        (&signed("valid"), &signed("forged"), &[EVENTS], "answer-withheld"),
    ] {
        let (mut reader, mut call) = world.execute(Http1, request).await;
        call.head(200, headers).await;
        call.send(ONE).await;
        reader.reads(ONE).await;
        let mut retries = Vec::new();
        for gateway in &world.gateways {
            let mut reader = Reader::open(Http1, gateway.address(), retry).await;
            reader.stays_silent().await;
            retries.push(reader);
        }
        call.end().await;
        reader.finish().await;
        for reader in retries {
            reader.finish().await.is_problem(409, code, "never");
        }
    }
}

/// The proxy sees all that `MONITOR` or a subscriber could. The run without a key shows that it does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sealed_store_never_sees_a_joined_stream_in_clear() {
    const KEY: &str = "0505050505050505050505050505050505050505050505050505050505050505";
    for is_sealed in [false, true] {
        let mut world = LiveWorld::empty(StoreKind::Redis).await;
        let traffic = Arc::new(Mutex::new(Vec::new()));
        let proxy = FaultProxy::start_with(world.store.server().address(), recording(&traffic));
        for _ in 0..2 {
            let url = format!("redis://{}", proxy.address());
            let mut launch = Launch::on_url(&url, world.policy(&[waiting("chat")]));
            if is_sealed {
                launch = launch.env("ONCEGATE_SEALING_KEYS__MAY", KEY);
                launch = launch.env("ONCEGATE_SEALING__CURRENT", "may");
            }
            world.gateways.push(launch.start().await);
        }
        let request = world.request("chat");
        let (mut reader, mut call) = world.execute(Http2, &request).await;
        call.head(200, &[EVENTS, ("x-model", "canary-header")]).await;
        let beginning = "id: canary-id\ndata: a\n\ndata: canary-early\n\n";
        call.send(beginning).await;
        reader.reads(beginning).await;
        let resumed = request.clone().header("Last-Event-ID", "canary-id");
        let mut joined = world.join(Http2, &world.gateways[1], &resumed).await;
        call.send("data: canary-live\n\n").await;
        joined.reads("data: canary-early\n\ndata: canary-live\n\n").await;
        let shows = |text: &str| String::from_utf8_lossy(&traffic.lock()).contains(text);
        assert_eq!(shows("canary-live"), !is_sealed);
        call.end_with(&[("x-sum", "canary-trailer")]).await;
        assert_eq!(joined.finish().await.trailers.one("x-sum"), Some("canary-trailer"));
        world.retry(&request).await.is_replay_of(&reader.finish().await);
        assert_eq!(shows("canary-"), !is_sealed);
        let key = request.headers().one("Idempotency-Key").expect("a key");
        assert!(!shows(key), "the store has seen the key");
        assert!(world.gateways.iter().all(|gateway| !gateway.log().contains("canary-")));
    }
}

/// A network that appends all bytes of both directions to `traffic`.
fn recording(traffic: &Arc<Mutex<Vec<u8>>>) -> Network {
    let traffic = Arc::clone(traffic);
    let filter = move || -> oncegate_test_support::proxy::Filter {
        let traffic = Arc::clone(&traffic);
        Box::new(move |_, chunk| {
            traffic.lock().extend_from_slice(chunk);
            None
        })
    };
    Network { filter: Some(Box::new(filter)), ..Network::default() }
}
