//! Fault matrix: broken uploads, and unusual retries.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::wait::patiently;
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{Reply, StoreKind, World};

use crate::common::observed;

/// Sends a request with a broken body. Nothing is forwarded, and a correct request runs afterwards.
async fn broken_upload(id: &str, framing: &str, body: &str) {
    let world = World::payments(StoreKind::Redis).await;
    let host = world.gateway.address();
    let head = format!(
        "POST {PAYMENTS} HTTP/1.1\r\nHost: {host}\r\nIdempotency-Key: {KEY}\r\n\
         Content-Type: application/json\r\n{framing}\r\n\r\n"
    );
    let mut client = world.gateway.connect().await;
    client.send_bytes(format!("{head}{body}").as_bytes()).await.expect("sent");
    let response = patiently("an answer or the end", client.response("POST")).await;
    let result = match response {
        Ok(response) => {
            assert_eq!(response.status, 400, "{response:?}");
            "400"
        }
        Err(_) => "closed",
    };
    assert_eq!(world.upstream.seen().heads, 0, "nothing was sent");
    world.pay(KEY).await.is_fresh(201);
    observed(id, &world.upstream, &format!("{result}; a whole request runs"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_a2_a_chunk_without_a_size() {
    broken_upload("A2.chunk", "Transfer-Encoding: chunked", "zz\r\n{}\r\n0\r\n\r\n").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_a2_a_chunk_longer_than_it_says() {
    let body = format!("5\r\n{BODY}\r\n0\r\n\r\n");
    broken_upload("A2.overlong", "Transfer-Encoding: chunked", &body).await;
}

/// Range and conditional headers do not change a replay.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_h3_a_retry_with_conditions_gets_the_whole_response() {
    let world = World::payments(StoreKind::Redis).await;
    world.upstream.next(Reply::counted(1).header("ETag", "\"one\""));
    let first = world.pay(KEY).await;
    first.is_fresh(201);
    for (name, value) in [
        ("Range", "bytes=0-1"),
        ("If-None-Match", "\"one\""),
        ("If-Match", "\"two\""),
        ("If-Modified-Since", "Tue, 01 Jan 2030 00:00:00 GMT"),
        ("Accept-Encoding", "br;q=1, identity;q=0"),
        ("Expect", "100-continue"),
    ] {
        world.send(payment(KEY).header(name, value)).await.is_replay_of(&first);
    }
    observed("H3.conditions", &world.upstream, "six retries, the same answer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_h5_a_client_leaves_in_its_replay() {
    let world = World::payments(StoreKind::Redis).await;
    world.upstream.next(Reply::status(201).body("x".repeat(100_000)));
    let first = world.pay(KEY).await;
    first.is_fresh(201);
    for _ in 0..10 {
        let mut client = world.gateway.connect().await;
        client.send(&payment(KEY)).await.expect("sent");
        patiently("the head", client.response_head("POST")).await.expect("a head");
        drop(client);
    }
    world.pay(KEY).await.is_replay_of(&first);
    observed("H5", &world.upstream, "ten left in the middle; the eleventh has it whole");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_h6_the_body_of_a_retry_is_not_read_as_the_next_request() {
    let world = World::payments(StoreKind::Redis).await;
    // The body looks like a request, so a gateway that does not consume it would run it.
    let hidden = format!("POST {PAYMENTS} HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n");
    let request = |key: &str| oncegate_test_support::Request::post(PAYMENTS).key(key).body(&hidden);
    let mut client = world.gateway.connect().await;
    let first = client.exchange(&request(KEY)).await;
    client.exchange(&request(KEY)).await.is_replay_of(first.is_fresh(201));
    client.exchange(&payment(KEY)).await.is_mismatch();
    client.exchange(&request("\"next\"")).await.is_fresh(201);
    assert_eq!(world.upstream.runs(), 2, "one for each key");
    println!("observed H6: executions=1 duplicates=0 stuck=0; bodies that look like requests");
}
