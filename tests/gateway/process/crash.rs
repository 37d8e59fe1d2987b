//! `kill -9` while requests are running, and what the next gateway answers.

use oncegate_test_support::wait::{patiently, until};
use oncegate_test_support::world::payment;
use oncegate_test_support::{Gate, Gateway, Policy, Reply, Response, Store, Upstream, case};

/// Requests that are running when the gateway dies.
const IN_FLIGHT: usize = 20;

/// Requests that have finished before.
const FINISHED: usize = 20;

fn finished(number: usize) -> String {
    format!("\"finished-{number}\"")
}

fn in_flight(number: usize) -> String {
    format!("\"in-flight-{number}\"")
}

async fn send_without_waiting(
    gateway: &Gateway,
    number: usize,
) -> oncegate_test_support::Connection {
    let mut client = gateway.connect().await;
    client.send(&payment(in_flight(number))).await.expect("the request is sent");
    client
}

case!(on all,
    /// Finished keys are replayed. Running keys are in progress until their lease ends, then
    /// unknown, and never run again.
    async fn a_crash_neither_loses_nor_repeats_anything(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = Policy::payments_with(&upstream, "lease", "\"1s\"");
        let gateway = Gateway::start(&store, &policy).await;

        let mut responses: Vec<Response> = Vec::new();
        for number in 0..FINISHED {
            responses.push(gateway.send(payment(finished(number))).await);
        }
        let gate = Gate::new();
        let held = gate.clone();
        upstream.always(move |execution| Reply::counted(execution.run).held_by(&held));
        let mut clients = Vec::new();
        for number in 0..IN_FLIGHT {
            clients.push(send_without_waiting(&gateway, number).await);
        }
        upstream.until_runs(FINISHED + IN_FLIGHT).await;
        gateway.kill();
        for client in &mut clients {
            let response = patiently("the connection to end", client.response("POST")).await;
            assert!(response.is_err(), "an answer from a dead gateway: {response:?}");
        }
        // The upstream responds, but the gateway is dead.
        gate.open();

        let gateway = Gateway::start(&store, &policy).await;
        for (number, response) in responses.iter().enumerate() {
            gateway.send(payment(finished(number))).await.is_replay_of(response.is_fresh(201));
        }
        for number in 0..IN_FLIGHT {
            until("the lease of the dead gateway to end", async || {
                let response = gateway.send(payment(in_flight(number))).await;
                if response.outcome() == Some("in-progress") {
                    response.is_in_progress();
                    return None;
                }
                response.is_unknown();
                Some(())
            })
            .await;
        }
        assert_eq!(upstream.runs(), FINISHED + IN_FLIGHT, "nothing ran twice");
        // New keys work.
        gateway.send(payment("\"after\"")).await.is_fresh(201);
    }
);

case!(on all,
    async fn a_response_that_a_client_has_received_survives_a_crash(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let policy = Policy::payments(&upstream);
        for round in 0..5 {
            let key = format!("\"round-{round}\"");
            let gateway = Gateway::start(&store, &policy).await;
            let first = gateway.send(payment(&key)).await;
            gateway.kill();
            let gateway = Gateway::start(&store, &policy).await;
            gateway.send(payment(&key)).await.is_replay_of(first.is_fresh(201));
            assert_eq!(upstream.runs(), round + 1);
        }
    }
);
