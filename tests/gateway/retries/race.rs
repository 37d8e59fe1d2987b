//! Concurrent requests with one key, through two gateways on one Redis.

use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Response, Store, Upstream, case};

/// Half of them go through each gateway.
const REQUESTS: usize = 200;

case!(on shared because "it needs two gateways",
    async fn two_hundred_requests_through_two_gateways_run_once(kind) {
        let upstream = Upstream::start().await;
        let store = Store::start(kind);
        let policy = Policy::payments(&upstream).without_waiting();
        let gateways = [Gateway::start(&store, &policy).await, Gateway::start(&store, &policy).await];

        let clients: Vec<_> =
            (0..REQUESTS).map(|number| gateways[number % 2].spawn_send(payment(KEY))).collect();
        let mut responses = Vec::new();
        for client in clients {
            responses.push(client.await.expect("the client lives"));
        }

        assert_eq!(upstream.runs(), 1, "one execution, whatever else");
        let (fresh, others): (Vec<&Response>, Vec<&Response>) =
            responses.iter().partition(|response| response.outcome() == Some("fresh"));
        assert_eq!(fresh.len(), 1, "one winner");
        let winner = fresh[0].is_fresh(201);
        for response in others {
            if response.status == 409 {
                response.is_in_progress();
            } else {
                response.is_replay_of(winner);
            }
        }

        // Afterwards both gateways replay the response.
        for gateway in &gateways {
            gateway.send(payment(KEY)).await.is_replay_of(winner);
        }
        assert_eq!(upstream.runs(), 1);
    }
);

case!(on shared because "it needs two gateways",
    async fn a_race_between_two_bodies_has_one_winner(kind) {
        let upstream = Upstream::start().await;
        let store = Store::start(kind);
        let policy = Policy::payments(&upstream);
        let gateways = [Gateway::start(&store, &policy).await, Gateway::start(&store, &policy).await];
        let body = |number: usize| format!("{{\"amount\":{}}}", number % 2);

        let clients: Vec<_> = (0..40)
            .map(|number| {
                let request = oncegate_test_support::world::payment_of(KEY, &body(number));
                // Every body comes through every gateway.
                (number, gateways[number / 2 % 2].spawn_send(request))
            })
            .collect();
        let mut responses = Vec::new();
        for (number, client) in clients {
            responses.push((body(number), client.await.expect("the client lives")));
        }

        let run = upstream.the_run();
        for (body, response) in &responses {
            if body.as_bytes() == run.body {
                assert_eq!(response.status, 201, "{body}: {response:?}");
            } else {
                response.is_mismatch();
            }
        }
    }
);
