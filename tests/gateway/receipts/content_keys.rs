//! A key that is made from the content is new after its retention, although its receipt is still there.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::receipts::{Shop, cut};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::BODY;
use oncegate_test_support::{
    Gateway, Policy, Reply, Request, Response, Route, Store, Upstream, World, case,
};

use super::route;

fn policy(upstream: &Upstream) -> Policy {
    let route =
        route().set("key", "[\"body\"]").set("retention", "\"1s\"").set("keep_unknown", "\"10m\"");
    Policy::with(upstream).fingerprint("body", &["path", "body"]).route(route)
}

fn order() -> Request {
    Request::post(PAYMENTS).json(BODY)
}

async fn order_after_the_retention(world: &World) -> Response {
    until("the end of the retention", async || {
        Some(world.send(order()).await).filter(|response| response.outcome() != Some("replayed"))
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

case!(on all,
    async fn the_content_key_of_an_old_rule_is_new_after_its_own_retention(kind) {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let shop = Shop::behind(&upstream);
        let old = "{ until = \"2099-01-01T00:00:00Z\", key = [\"body\"], retention = \"1s\" }";
        let policy = Policy::with(&upstream).fingerprint("body", &["path", "body"]);
        let policy = policy.route(route().set("overlap", old));
        let gateway = Gateway::start(&store, &policy).await;
        let first = gateway.send(order().key("monday")).await;
        until("an equal order with another key to be sent", async || {
            (gateway.send(order().key("friday")).await.outcome() != Some("replayed")).then_some(())
        })
        .await;
        assert_eq!(shop.orders(), 2);

        // The clients' keys have their receipts too.
        let emptied = Store::start(kind);
        let gateway = Gateway::start(&emptied, Policy::with(&upstream).route(route())).await;
        assert_eq!(gateway.send(order().key("monday")).await.text(), first.text());
        assert_ne!(gateway.send(order().key("friday")).await.is_fresh(201).text(), first.text());
        assert_eq!(shop.orders(), 2);
    }
);

case!(on all,
    async fn a_new_store_does_not_give_a_retry_the_expired_receipt_of_another_account(kind) {
        let upstream = Upstream::start().await;
        let shop = Shop::behind(&upstream);
        let old = "{ until = \"2099-01-01T00:00:00Z\", scope = \"shared\", retention = \"1s\" }";
        let orders = route().set("key", "[\"body\"]").set("overlap", old);
        let timer = Route::guarded("timer", "/timer").set("retention", "\"1s\"");
        let policy = Policy::with(&upstream).fingerprint("body", &["path", "body"]);
        let policy = policy.route(orders.scope_header("x-account")).route(timer);
        let order_of = |account| order().header("x-account", account);
        let store = Store::start(kind);
        let gateway = Gateway::start(&store, &policy).await;
        let of_ana = gateway.send(order_of("ana")).await;
        let of_ben = gateway.send(order_of("ben")).await;
        assert_ne!(of_ana.text(), of_ben.text());

        let emptied = Store::start(kind);
        let gateway = Gateway::start(&emptied, &policy).await;
        let tick = || Request::post("/timer").key("tick");
        gateway.send(tick()).await;
        until("the store to be older than the old rule's retention", async || {
            (gateway.send(tick()).await.outcome() != Some("replayed")).then_some(())
        })
        .await;

        let orders = shop.orders();
        assert_eq!(gateway.send(order_of("ben")).await.text(), of_ben.text());
        assert_eq!(gateway.send(order_of("ana")).await.text(), of_ana.text());
        assert_eq!(shop.orders(), orders);
    }
);
