//! HTTP/2 upstreams: a request is sent again only if its stream was certainly not processed.

use oncegate_test_support::Request;
use oncegate_test_support::h2_upstream::{FramedUpstream, Reaction};
use oncegate_test_support::nginx::Nginx;
use oncegate_test_support::world::{KEY, payment};

use super::{policy, start_gateway};

fn http2(upstream: &FramedUpstream) -> String {
    format!("endpoints = [{:?}]\nprotocol = \"http2\"", upstream.url())
}

fn trusted(upstream: &FramedUpstream) -> String {
    format!("{}\ntrust_refused_stream = true", http2(upstream))
}

/// That is a stream that a trusted upstream refuses, or one above the last stream id of a GOAWAY.
/// All headers are the same again, including the key and the fence.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unprocessed_stream_is_sent_again() {
    let away = Reaction::GoAway { below: 2, close: false };
    for (reaction, blocks_are_equal) in [(Reaction::Reset(7), false), (away, true)] {
        for content in ["{\"amount\":1}", ""] {
            let upstream = FramedUpstream::start(&[reaction]).await;
            let lines = if reaction == away { http2(&upstream) } else { trusted(&upstream) };
            let (gateway, _store) = start_gateway(&lines).await;
            let first = gateway.send(payment(KEY).body(content)).await;
            first.is_fresh(200);
            gateway.send(payment(KEY).body(content)).await.is_replay_of(&first);
            let arrived = upstream.arrived();
            assert_eq!((arrived.blocks.len(), arrived.runs), (2, 1), "{reaction:?}");
            if blocks_are_equal {
                assert_eq!(arrived.blocks[0], arrived.blocks[1], "another request");
            }
        }
    }
}

/// This includes a refused stream by default: HAProxy refuses streams that the service has
/// executed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_may_have_been_processed_is_unknown() {
    let away = Reaction::GoAway { below: 0, close: true };
    for reaction in [Reaction::Reset(7), Reaction::Reset(8), Reaction::Reset(2), away] {
        let upstream = FramedUpstream::start(&[reaction]).await;
        let (gateway, _store) = start_gateway(&http2(&upstream)).await;
        gateway.send(payment(KEY)).await.is_ambiguous_failure();
        gateway.send(payment(KEY)).await.is_unknown();
        assert_eq!(upstream.arrived().blocks.len(), 1, "{reaction:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_key_is_released_when_every_try_is_refused() {
    let upstream = FramedUpstream::start(&[Reaction::Reset(7); 4]).await;
    let (gateway, _store) = start_gateway(&format!("{}\ntries = 4", trusted(&upstream))).await;
    let refused = gateway.send(payment(KEY)).await;
    refused.is_problem(502, "upstream-unreachable", "same-key");
    assert_eq!(upstream.arrived().blocks.len(), 4);
    gateway.send(payment(KEY)).await.is_fresh(200);
}

/// A GET is safe, so it needs no `trust_refused_stream`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_read_is_sent_again() {
    let upstream = FramedUpstream::start(&[Reaction::Reset(7)]).await;
    let (gateway, _store) = start_gateway(&http2(&upstream)).await;
    assert_eq!(gateway.send(Request::get("/open")).await.status, 200);
    assert_eq!(upstream.arrived().blocks.len(), 2);
}

/// nginx refuses the streams above its limit. A burst on a new connection must not exceed it, because
/// the outcome of a refused request is unknown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_keeps_to_the_stream_limit_of_a_new_connection() {
    const KEYS: usize = 40;
    let server = "http2_max_concurrent_streams 1;\nlocation / { return 201 done; }";
    let nginx = Nginx::start("http2", server).await;
    let upstream = format!("endpoints = [\"http://{}\"]\nprotocol = \"http2\"", nginx.address());
    let (gateway, _store) = start_gateway(&upstream).await;
    let sent: Vec<_> = (0..KEYS).map(|key| gateway.spawn_send(payment(key.to_string()))).collect();
    for response in sent {
        response.await.expect("the client lives").is_fresh(201);
    }
}

/// No request is sent before the upstream's SETTINGS frame has arrived.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upstream_without_http2_leaves_the_key_free() {
    let nginx = Nginx::start("", "location / { return 201 done; }").await;
    let endpoint = format!("endpoints = [\"http://{}\"]", nginx.address());
    let (gateway, _store) = start_gateway(&format!("{endpoint}\nprotocol = \"http2\"")).await;
    gateway.send(payment(KEY)).await.is_problem(502, "upstream-unreachable", "same-key");
    gateway.until_logged("no HTTP/2 SETTINGS came").await;
    gateway.reload(policy(&endpoint)).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
}
