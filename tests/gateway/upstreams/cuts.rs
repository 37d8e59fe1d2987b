//! The connection to the upstream is cut at every byte. The operation runs at most once.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::proxy::{Cut, FaultProxy, How, Since, Toward, places};
use oncegate_test_support::upstream::{End, Execution};
use oncegate_test_support::world::payment;
use oncegate_test_support::{Gateway, Policy, Reply, Route, Store, StoreKind, Upstream, World};
use tokio::task::JoinSet;

use crate::common::{CUT_STRIDE, runs_of};

/// The upstream's response before it is cut.
fn whole(chunked: bool) -> Reply {
    let reply = Reply::status(201).json("{\"run\":\"whole\"}");
    if chunked { reply.chunked() } else { reply }
}

/// Cuts the upstream's response at every byte. The request was sent, so its outcome is unknown.
async fn answer_cuts(id: &str, chunked: bool) {
    let world = World::payments(StoreKind::Redis).await;
    // The key says how and where to cut: `"close-17"`.
    let reply_for = move |execution: &Execution| {
        let (end, after) = execution.key()?.trim_matches('"').split_once('-')?;
        let end = if end == "close" { End::Close } else { End::Reset };
        Some(whole(chunked).cut_after(after.parse().ok()?, end))
    };
    world.upstream.always(move |execution| reply_for(execution).expect("a key that says where"));
    let length = whole(chunked).length();
    let mut keys = Vec::new();
    for end in ["close", "reset"] {
        keys.extend(places(length, 5).into_iter().map(|after| format!("\"{end}-{after}\"")));
    }
    for keys in keys.chunks(8) {
        let mut clients = JoinSet::new();
        for key in keys {
            clients.spawn(world.gateway.send(payment(key)));
        }
        for first in clients.join_all().await {
            first.is_ambiguous_failure();
            assert_eq!(first.status, 502, "{first:?}");
        }
        for key in keys {
            world.pay(key).await.is_unknown();
            assert_eq!(runs_of(&world.upstream, key), 1, "{key}");
        }
    }
    assert_eq!(world.upstream.runs(), keys.len());
    println!(
        "observed {id}: executions=1 duplicates=0 stuck=0; {} cuts, FIN and RST, in {length} \
         bytes: 502, then unknown",
        keys.len()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_f4_a_response_with_a_length_is_cut() {
    answer_cuts("F4.length", false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_f4_a_chunked_response_is_cut() {
    answer_cuts("F4.chunked", true).await;
}

/// Resets the connection at every byte of the request. The upstream may have executed it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_e3_a_request_is_reset_on_its_way() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let proxy = FaultProxy::start(upstream.address());
    let url = format!("http://{}", proxy.address());
    let policy = Policy::new()
        .upstream("payments", &[&url])
        .plugin("client-key", "builtin:header-key", "{ header = \"Idempotency-Key\" }")
        .route(Route::guarded(OPERATION, PAYMENTS));
    let gateway = Gateway::start(&store, policy).await;
    // The same length as the keys below.
    let measured = "\"byte-xxxx\"";
    let order = |after, key: &str| Cut {
        toward: Toward::Server,
        after,
        how: How::Reset,
        from: Since::next(key),
    };
    proxy.arm(order(usize::MAX, measured));
    gateway.send(payment(measured)).await.is_fresh(201);
    let length = proxy.disarm();
    let mut executed = 0;
    let places = places(length + 1, CUT_STRIDE);
    for after in &places {
        let key = format!("\"byte-{after:04}\"");
        proxy.arm(order(*after, &key));
        let first = gateway.send(payment(&key)).await;
        first.is_ambiguous_failure();
        assert_eq!(first.status, 502, "after {after} bytes: {first:?}");
        gateway.send(payment(&key)).await.is_unknown();
        let runs = runs_of(&upstream, &key);
        assert!(runs <= usize::from(*after == length), "{runs} executions after {after} bytes");
        executed += runs;
    }
    proxy.until_cuts(places.len()).await;
    println!(
        "observed E3.bytes: executions={executed} duplicates=0 stuck=0; {} resets in {length} \
         bytes: 502, then unknown",
        places.len()
    );
}

/// The upstream sends a second response after the first one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_f5_bytes_behind_a_response_reach_nobody() {
    let world = World::payments(StoreKind::Redis).await;
    // Both are written at once, so that the second has arrived before the next request.
    world.upstream.always(|execution| {
        let own = format!("{{\"run\":{:05}}}", execution.run);
        let behind = "HTTP/1.1 201 Created\r\nContent-Length: 4\r\n\r\nevil";
        let length = own.len().to_string();
        Reply::status(201).header("Content-Length", &length).body(format!("{own}{behind}"))
    });
    for number in 1..=20 {
        let key = format!("\"behind-{number}\"");
        let first = world.pay(&key).await;
        assert_eq!(first.is_fresh(201).text(), format!("{{\"run\":{number:05}}}"));
        world.pay(&key).await.is_replay_of(&first);
    }
    assert_eq!(world.upstream.runs(), 20);
    println!("observed F5.behind: executions=1 duplicates=0 stuck=0; 20 answers with one behind");
}
