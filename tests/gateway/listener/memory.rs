//! The gateway's memory after a peak. The store has no part in that.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gate, Policy, Reply, Request, StoreKind, World};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_gateway_returns_the_memory_of_a_peak() {
    const REQUESTS: usize = 64;
    const BODY_BYTES: usize = 1_000_000;
    let World { gateway, upstream, .. } = &World::start(StoreKind::Redis, Policy::payments).await;
    let half_of_bodies = (REQUESTS * BODY_BYTES / 2) as u64;
    let limit = gateway.memory_bytes() + half_of_bodies;

    let gate = Gate::new();
    let mut running = Vec::new();
    for number in 0..REQUESTS {
        upstream.next(Reply::status(201).held_by(&gate));
        let request = Request::post(PAYMENTS).key(format!("\"{number}\""));
        running.push(gateway.spawn_send(request.body(vec![b'x'; BODY_BYTES])));
    }
    upstream.until_runs(REQUESTS).await;
    assert!(gateway.memory_bytes() > limit, "the bodies are in memory");

    gate.open();
    for response in running {
        response.await.expect("the client lives").is_fresh(201);
    }
    until("the memory to be returned", async || (gateway.memory_bytes() < limit).then_some(()))
        .await;
}
