//! A key that is made from the content is new after its retention, although its receipt is still there.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::receipts::{Shop, cut};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::BODY;
use oncegate_test_support::{Answer, Policy, Reply, Request, Upstream, World, case};

use super::route;

fn policy(upstream: &Upstream) -> Policy {
    let route =
        route().set("key", "[\"body\"]").set("retention", "\"1s\"").set("keep_unknown", "\"10m\"");
    Policy::with(upstream).fingerprint("body", &["path", "body"]).route(route)
}

fn order() -> Request {
    Request::post(PAYMENTS).json(BODY)
}

async fn order_after_the_retention(world: &World) -> Answer {
    until("the end of the retention", async || {
        Some(world.send(order()).await).filter(|answer| answer.outcome() != Some("replayed"))
    })
    .await
}

case!(on all,
    async fn the_same_content_runs_again_after_each_retention(store) {
        let world = World::start(store, policy).await;
        let shop = Shop::behind(&world.upstream);
        for orders in 1..=3 {
            order_after_the_retention(&world).await.is_fresh(201);
            assert_eq!(shop.orders(), orders);
        }
    }
);

case!(on all,
    async fn a_repeat_in_doubt_runs_once_whether_or_not_it_had_arrived(store) {
        let world = World::start(store, policy).await;
        let shop = Shop::behind(&world.upstream);
        let first = world.send(order()).await;
        for (before, has_run) in [(1, false), (2, true)] {
            if has_run {
                // The attempt that finds the first order's receipt.
                shop.then(|reply| reply);
            }
            shop.then(cut);
            shop.then(|_| Reply::status(429));
            assert_eq!(order_after_the_retention(&world).await.outcome(), Some("unconfirmed"));
            assert_eq!(shop.orders(), before + usize::from(has_run));
            shop.leave_in_doubt(&world.gateway, order()).await;
            assert_ne!(world.send(order()).await.is_fresh(201).text(), first.text());
            assert_eq!(shop.orders(), before + 1);
        }
    }
);

case!(on all,
    async fn a_repeat_that_is_throttled_after_its_commit_runs_once(store) {
        let world = World::start(store, policy).await;
        let shop = Shop::behind(&world.upstream);
        world.send(order()).await.is_fresh(201);
        shop.then(|found| found);
        shop.then(|_| Reply::status(429));
        assert_eq!(order_after_the_retention(&world).await.status, 429);
        world.send(order()).await.is_fresh(201);
        assert_eq!(shop.orders(), 2);
    }
);
