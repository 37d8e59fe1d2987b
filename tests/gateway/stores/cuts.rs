//! The connection to Redis is cut at every byte. The operation runs at most once, and a retry gets
//! a final response.

use std::net::SocketAddr;
use std::sync::Arc;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::proxy::{Cut, FaultProxy, How, Since, Toward, places};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::payment;
use oncegate_test_support::{Gateway, Policy, Response, Route, Store, Upstream};
use tokio::task::{JoinSet, LocalSet};

use crate::common::{CUT_STRIDE, runs_of};

/// How many gateways run at the same time.
const GATEWAYS: usize = 6;

/// How often one gateway is cut off. It waits longer before each reconnect.
const CUTS: usize = 5;

/// Retries while the key is in progress or the store is unavailable.
async fn retry_while_unavailable(gateway: &Gateway, key: &str) -> Response {
    until("the key to be settled", async || {
        let response = gateway.send(payment(key)).await;
        let open = response.status == 503 || response.outcome() == Some("in-progress");
        (!open).then_some(response)
    })
    .await
}

/// A cut between a gateway and its Redis.
#[derive(Clone, Copy, Debug)]
struct RedisCut {
    how: How,
    toward: Toward,
    /// Which script call of the request, from 1.
    nth: usize,
    after: usize,
}

/// The hashes of the scripts that a first execution calls, in order. They tell its calls from those that a
/// gateway makes in the background.
async fn scripts_of_a_request(store: &Store, policy: &str) -> Vec<String> {
    let gateway = Gateway::start(store, policy).await;
    until("the first scan", async || {
        gateway.ask("/unknown").await.text().contains("\"complete\":true").then_some(())
    })
    .await;
    store.cli(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    gateway.send(payment("scripts")).await.is_fresh(201);
    store.cli(&["CONFIG", "SET", "slowlog-log-slower-than", "-1"]);
    gateway.terminate().await;
    let (record, log) = (store.records().remove(0), store.cli(&["SLOWLOG", "GET", "-1"]));
    let lines: Vec<&str> = log.lines().collect();
    let calls = lines.windows(4).rev().filter(|call| call[0] == "EVALSHA" && call[3] == record);
    calls.map(|call| call[1].to_owned()).collect()
}

async fn gateway_behind(redis: SocketAddr, policy: &str) -> (FaultProxy, Gateway) {
    let proxy = FaultProxy::start(redis);
    let url = format!("redis://{}", proxy.address());
    // Only the cuts may make a store call fail, not a busy machine.
    let launch = Launch::on_url(&url, policy).env("ONCEGATE_STORE__TIMEOUT", "10s");
    (proxy, launch.start().await)
}

/// The bytes of the call of the first script, or of its reply. The other scripts follow it in a request.
async fn measure(redis: SocketAddr, policy: &str, toward: Toward, scripts: &[String]) -> usize {
    let (proxy, gateway) = gateway_behind(redis, policy).await;
    let mut from_each = [0; 2];
    for (script, least) in scripts.iter().zip(&mut from_each) {
        *least = usize::MAX;
        // Background commands can only add bytes.
        for attempt in 0..4 {
            proxy.arm(Cut {
                toward,
                after: usize::MAX,
                how: How::Close,
                from: Since::next(script),
            });
            gateway.send(payment(format!("{script}-{attempt}"))).await.is_fresh(201);
            *least = proxy.disarm().min(*least);
        }
    }
    let length = from_each[0] - from_each[1];
    assert!(length >= 4, "{toward:?}: {length} bytes");
    length
}

/// Cuts the nth script call of a request, or its reply, at every byte.
async fn redis_cuts(id: &str, two_phase: bool, toward: Toward, nth: usize) {
    let upstream = Arc::new(Upstream::start().await);
    let mut store = Store::redis();
    let redis = SocketAddr::from(([127, 0, 0, 1], store.server().port()));
    let route = Route::guarded(OPERATION, PAYMENTS)
        .set("lease", "\"1s\"")
        .set("two_phase", &two_phase.to_string());
    let policy = Policy::with(&upstream).route(route).to_string();
    let scripts = scripts_of_a_request(&store, &policy).await.split_off(nth - 1);
    let length = measure(redis, &policy, toward, &scripts).await;

    let stride = if toward == Toward::Client { CUT_STRIDE } else { 6 * CUT_STRIDE };
    let mut trials = Vec::new();
    for how in [How::Close, How::Reset] {
        let trial = |after| RedisCut { how, toward, nth, after };
        trials.extend(places(length, stride).into_iter().map(trial));
    }
    let tried = trials.len();
    // One thread is enough: the tasks mostly wait for their gateways.
    let outcomes = LocalSet::new()
        .run_until(async {
            let mut gateways = JoinSet::new();
            for number in 0..GATEWAYS {
                let mine: Vec<RedisCut> =
                    trials.iter().copied().skip(number).step_by(GATEWAYS).collect();
                let (upstream, policy, script) =
                    (upstream.clone(), policy.clone(), scripts[0].clone());
                gateways.spawn_local(async move {
                    let mut outcomes = Vec::new();
                    for trials in mine.chunks(CUTS) {
                        let (proxy, gateway) = gateway_behind(redis, &policy).await;
                        for trial in trials {
                            outcomes.push(
                                redis_cut(&proxy, &gateway, &upstream, &script, *trial).await,
                            );
                        }
                    }
                    outcomes
                });
            }
            gateways.join_all().await.concat()
        })
        .await;
    let fresh = outcomes.iter().filter(|outcomes| **outcomes == "fresh").count();
    println!(
        "observed {id}: executions=1 duplicates=0 stuck=0; {tried} cuts, FIN and RST, in {length} \
         bytes; the first client got its answer {fresh} times"
    );
}

/// Makes one cut, and returns the outcome of the first attempt.
async fn redis_cut(
    proxy: &FaultProxy,
    gateway: &Gateway,
    upstream: &Upstream,
    script: &str,
    trial: RedisCut,
) -> &'static str {
    let RedisCut { how, toward, nth, after } = trial;
    let key = format!("\"{how:?}-{toward:?}-{nth}-{after}\"");
    until("the gateway to have its store", async || gateway.is_ready().await.then_some(())).await;
    let before = proxy.cuts();
    let from = Since::next(script);
    proxy.arm(Cut { toward, after, how, from });
    let first = gateway.send(payment(&key)).await;
    proxy.until_cuts(before + 1).await;
    let last = retry_while_unavailable(gateway, &key).await;
    let runs = runs_of(upstream, &key);
    assert!(runs <= 1, "{trial:?}: {runs} executions");
    match (first.status, first.outcome()) {
        // The gateway repeated the call, and the client noticed nothing.
        (201, Some("fresh")) => {
            last.is_replay_of(&first);
            assert_eq!(runs, 1, "{trial:?}");
            "fresh"
        }
        // Executed, but the gateway does not know yet whether the response was stored.
        (201, Some("not-stored")) => {
            assert_eq!(runs, 1, "{trial:?}");
            assert!(matches!(last.outcome(), Some("replayed" | "unknown")), "{trial:?}: {last:?}");
            "not stored"
        }
        (503, _) => {
            first.is_problem(503, "store-unavailable", "same-key");
            match last.outcome() {
                Some("fresh") => assert_eq!(runs, 1, "{trial:?}"),
                Some("unknown") => assert_eq!(runs, 0, "{trial:?}"),
                other => panic!("{trial:?}: {other:?} after a refusal: {last:?}"),
            }
            "refused"
        }
        other => panic!("{trial:?}: {other:?}: {first:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_c3_the_response_to_a_reservation_is_cut() {
    redis_cuts("C3.gateway", false, Toward::Client, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_d4_the_reply_to_the_dispatch_is_cut() {
    redis_cuts("D4", true, Toward::Client, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_g1_the_reply_to_a_completion_is_cut() {
    redis_cuts("G1.gateway", false, Toward::Client, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_c2_a_reservation_is_cut_on_its_way() {
    redis_cuts("C2.gateway", false, Toward::Server, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_g1_a_completion_is_cut_on_its_way() {
    redis_cuts("G1.lost", false, Toward::Server, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_j10_answers_of_redis_in_single_bytes() {
    let upstream = Upstream::start().await;
    let mut store = Store::redis();
    let redis = SocketAddr::from(([127, 0, 0, 1], store.server().port()));
    let policy = Policy::payments(&upstream).to_string();
    let from = Since::next(&scripts_of_a_request(&store, &policy).await[0]);
    let (proxy, gateway) = gateway_behind(redis, &policy).await;
    proxy.arm(Cut { toward: Toward::Client, after: 0, how: How::Slice, from });
    for number in 0..20 {
        let key = format!("\"slow-{number}\"");
        let first = gateway.send(payment(&key)).await;
        gateway.send(payment(&key)).await.is_replay_of(first.is_fresh(201));
    }
    proxy.until_cuts(1).await;
    assert_eq!(upstream.runs(), 21);
    println!("observed J10.bytes: executions=1 duplicates=0 stuck=0; 40 calls, byte by byte");
}

/// Redis takes the reservation and does not reply. Either a repeated call finds it, or the client
/// gets 503 and the key is free again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_c4_a_reservation_without_a_response_is_given_up() {
    let upstream = Upstream::start().await;
    let mut store = Store::redis();
    let redis = SocketAddr::from(([127, 0, 0, 1], store.server().port()));
    let proxy = FaultProxy::start(redis);
    let url = format!("redis://{}", proxy.address());
    let policy = Policy::payments_with(&upstream, "lease", "\"2s\"").to_string();
    let reserve = scripts_of_a_request(&store, &policy).await.remove(0);
    let launch = Launch::on_url(&url, policy);
    let gateway = launch.env("ONCEGATE_STORE__TIMEOUT", "1s").start().await;
    let key = "\"stalled\"";
    let from = Since::next(reserve);
    proxy.arm(Cut { toward: Toward::Client, after: 0, how: How::Stall, from });
    let first = gateway.send(payment(key)).await;
    proxy.until_cuts(1).await;
    let last = retry_while_unavailable(&gateway, key).await;
    assert!(runs_of(&upstream, key) <= 1);
    match first.status {
        201 => last.is_replay_of(first.is_fresh(201)),
        _ => {
            first.is_problem(503, "store-unavailable", "same-key");
            last.is_fresh(201)
        }
    };
    println!(
        "observed C4.stall: executions=1 duplicates=0 stuck=0; first {}, then {}",
        first.outcome().unwrap_or("refused"),
        last.outcome().unwrap_or("none")
    );
}
