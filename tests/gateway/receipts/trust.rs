//! Which answers without a receipt end exactly once, and what they mean for a request in doubt.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::receipts::Shop;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gate, Reply, Request, World, case};

use super::{has_fallen_back, policy, with_known_handler, without_receipts};

const GRAPHQL_ERROR: &str = r#"{"data":{"buy":null},"errors":[{"message":"sold out"}]}"#;
const GRPC: &str = "application/grpc";

fn event(data: &str) -> Reply {
    Reply::status(200).header("Content-Type", "text/event-stream").body(format!("data: {data}\n\n"))
}

fn refusals() -> Vec<Reply> {
    let long = GRAPHQL_ERROR.replace("sold out", &"x".repeat(100_000));
    let bodies = [
        long.as_str(),
        GRAPHQL_ERROR,
        r#"{"data":{"__typename":"Mutation"}}"#,
        r#"[{"jsonrpc":"2.0","id":1,"error":{"code":-32602,"message":"no"}}]"#,
        r#"{"jsonrpc":"2.0","id":1,"result":{"isError":true}}"#,
    ];
    let statuses = [301, 302, 307, 400].map(Reply::status).into_iter();
    statuses
        .chain(bodies.map(|body| Reply::status(200).json(body)))
        .chain([event(GRAPHQL_ERROR)])
        .collect()
}

case!(on all,
    async fn redirects_and_errors_of_a_protocol_leave_the_route_trusted(store) {
        let world = World::start(store, policy).await;
        for (n, refusal) in refusals().into_iter().enumerate() {
            world.upstream.next(refusal);
            let response = world.pay(format!("key-{n}")).await;
            assert_eq!(world.upstream.runs(), n + 1, "{response:?}");
            assert!(!has_fallen_back(&world.gateway).await, "{response:?}");
        }
    }
);

case!(on all,
    async fn a_grpc_call_is_judged_by_the_status_in_its_trailers(store) {
        let world = World::start(store, policy).await;
        for (status, falls_back) in [("3", false), ("0", true)] {
            let reply = Reply::status(200).header("Content-Type", GRPC).chunked();
            world.upstream.next(reply.trailer("grpc-status", status));
            world.send(Request::post(PAYMENTS).key(status).header("Content-Type", GRPC).body([0; 5])).await;
            assert_eq!(has_fallen_back(&world.gateway).await, falls_back, "{status}");
        }
    }
);

case!(on all,
    async fn each_kind_of_success_without_a_receipt_ends_the_trust(store) {
        let world = World::start(store, policy).await;
        let json = |body| Reply::status(200).json(body);
        let successes = [
            Reply::status(303),
            Reply::status(204),
            json(r#"{"data":{"buy":1,"mail":null},"errors":[{"message":"no mail"}]}"#),
            json(r#"{"imported":3,"errors":["line 4"]}"#),
            event(r#"{"jsonrpc":"2.0","id":1,"result":{}}"#),
        ];
        for (n, success) in successes.into_iter().enumerate() {
            assert!(!has_fallen_back(&world.gateway).await);
            world.upstream.next(success);
            let response = world.pay(format!("key-{n}")).await;
            assert!(has_fallen_back(&world.gateway).await, "{response:?}");
            world.gateway.reload(without_receipts(&world.upstream)).await;
            world.gateway.reload(policy(&world.upstream)).await;
        }
    }
);

case!(on all,
    async fn no_refusal_ends_a_request_in_doubt(store) {
        let world = with_known_handler(store, policy).await;
        let shop = Shop::behind(&world.upstream);
        shop.leave_in_doubt(&world.gateway, payment(KEY)).await;
        for refusal in refusals() {
            world.upstream.next(refusal);
            let response = world.pay(KEY).await;
            assert_eq!(response.outcome(), Some("unconfirmed"), "{response:?}");
        }
        world.pay(KEY).await.is_fresh(201);
        assert_eq!(shop.orders(), 1);
    }
);

case!(on all,
    async fn a_success_without_a_receipt_leaves_a_request_in_doubt_to_the_operator(store) {
        let world = with_known_handler(store, policy).await;
        Shop::behind(&world.upstream).leave_in_doubt(&world.gateway, payment(KEY)).await;
        world.upstream.next(Reply::status(200).body("We are back soon"));
        for _ in 0..2 {
            assert_eq!(world.pay(KEY).await.outcome(), Some("unknown"));
        }
        assert_eq!((world.gateway.unknown_keys().await.len(), world.upstream.runs()), (1, 4));
    }
);

case!(on all,
    async fn a_running_request_is_not_sent_again_after_receipts_were_turned_off(store) {
        let world = with_known_handler(store, policy).await;
        let gate = Gate::new();
        world.upstream.next(Reply::nothing(End::Reset).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(2).await;
        world.gateway.reload(without_receipts(&world.upstream)).await;
        gate.open();
        assert_eq!(first.await.expect("an answer").outcome(), Some("unknown"));
        assert_eq!((world.gateway.unknown_keys().await.len(), world.upstream.runs()), (1, 2));
    }
);
