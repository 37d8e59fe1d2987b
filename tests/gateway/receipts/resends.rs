//! When a request is sent again, and that it then finds its receipt.

use std::time::{Duration, SystemTime};

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::issuer::Provider;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::receipts::{
    HEADER, Shop, cut, introduce, receipt_of, until_exactly_once,
};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{BODY, KEY, payment, payment_of, retry_until_finished};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Route, Store, Upstream, World, case,
};

use super::{policy, route, with_known_handler, without_receipts};
use crate::common::{OPEN, utc};
use crate::unknown::make_unknown;

async fn until_distrusted(gateway: &Gateway, expected: u64) {
    until("the gateway to hear of the finding", async || {
        (gateway.metrics().await.sum("oncegate_receipts_distrusted", &[]) == expected).then_some(())
    })
    .await;
}

case!(on all,
    async fn a_lost_response_a_failure_and_a_timeout_are_sent_again_while_the_client_waits(store) {
        let world = with_known_handler(store, |it| Policy::with(it).route(route().set("upstream_timeout", "\"2s\""))).await;
        let shop = Shop::behind(&world.upstream);
        shop.then(cut);
        shop.then(|_| Reply::status(500));
        shop.then(|reply| reply.held_by(&Gate::new()));
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        assert_eq!(first.header(HEADER), None);
        world.pay(KEY).await.is_replay_of(&first);
        world.send(payment_of(KEY, "{}")).await.is_mismatch();
        assert_eq!((shop.orders(), world.upstream.runs()), (1, 5));
        assert_eq!(world.gateway.metrics().await.sum("oncegate_resends_total", &[]), 3);
    }
);

case!(on all,
    async fn a_request_in_doubt_is_no_work_for_an_operator_and_its_retry_is_sent_again(store) {
        let world = with_known_handler(store, policy).await;
        let shop = Shop::behind(&world.upstream);
        shop.leave_in_doubt(&world.gateway, payment(KEY)).await;
        assert_eq!(world.gateway.unknown_keys().await.len(), 0);
        assert_eq!(world.gateway.metrics().await.outcome("unknown"), 0);
        assert!(!world.gateway.log().contains("unknown outcome"), "{}", world.gateway.log());
        world.send(payment_of(KEY, "{}")).await.is_mismatch();

        // A refusal of the retry says nothing about the first attempt either.
        world.upstream.next(Reply::status(404));
        assert_eq!(world.pay(KEY).await.outcome(), Some("unconfirmed"));
        world.pay(KEY).await.is_fresh(201);
        assert_eq!(shop.orders(), 1);
    }
);

case!(on all,
    async fn resends_end_at_their_limit_with_a_response_that_asks_for_a_retry(kind) {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let gateway = Gateway::start(&store, policy(&upstream)).await;
        introduce(&gateway, &upstream, payment("first")).await;
        upstream.always(|_| Reply::status(500));
        let response = gateway.send(payment(KEY)).await;
        response.is_problem(503, "unconfirmed", "same-key");
        assert_eq!((response.retry_after_s(), upstream.runs()), (1, 1 + 7));
    }
);

case!(on shared because "it needs two gateways",
    async fn the_request_of_a_killed_gateway_is_sent_again_by_another_and_twins_wait(kind) {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let route = route().set("lease", "\"2s\"").set("in_flight", "{ wait = \"30s\" }");
        let policy = Policy::with(&upstream).route(route);
        let (first, second) =
            (Gateway::start(&store, &policy).await, Gateway::start(&store, &policy).await);
        introduce(&first, &upstream, payment("first")).await;
        let shop = Shop::behind(&upstream);
        shop.then(|reply| reply.held_by(&Gate::new()));
        let lost = first.spawn_send(payment(KEY));
        upstream.until_runs(2).await;
        lost.abort();
        first.kill();
        let twins = [(); 3].map(|()| second.spawn_send(payment(KEY)));
        for twin in twins {
            assert_eq!(twin.await.expect("an answer").status, 201);
        }
        assert_eq!((shop.orders(), upstream.runs()), (1, 3));
    }
);

case!(on all,
    async fn with_an_empty_store_and_a_new_secret_a_retry_finds_its_receipt_and_another_body_is_refused(kind) {
        let upstream = Upstream::start().await;
        let shop = Shop::behind(&upstream);
        let policy = Policy::with(&upstream).fingerprint("body", &["method", "path", "body"]);
        let policy = policy.route(route().set("key", "[\"client-key\", \"body\"]"));
        let derived = || Request::post(PAYMENTS).json(BODY);
        for (n, secret) in [None, Some("a"), Some("b")].into_iter().enumerate() {
            let store = Store::start(kind);
            let launch = secret.into_iter().fold(Launch::new(&store, &policy), |launch, letter| {
                launch.env("ONCEGATE_SECRETS__FINGERPRINT", &letter.repeat(32))
            });
            let gateway = launch.start().await;
            if n > 0 {
                gateway.send(payment_of(KEY, "{}")).await.is_mismatch();
            }
            gateway.send(payment(KEY)).await.is_fresh(201);
            gateway.send(derived()).await.is_fresh(201);
            assert_eq!(shop.orders(), 2, "{secret:?}");
        }
    }
);

case!(on all,
    async fn a_receipt_is_found_before_during_and_after_an_overlap(kind) {
        let upstream = Upstream::start().await;
        let until = utc(SystemTime::now() + Duration::from_secs(30 * 86_400));
        let renamed = || route().set("operation", "\"pay\"").set("fingerprint", "{ mode = \"json\" }");
        let overlap = format!(
            "{{ until = {until:?}, operation = {OPERATION:?}, fingerprint = {{ mode = \"raw\" }} }}"
        );
        let during = Policy::with(&upstream).route(renamed().set("overlap", &overlap));

        let store = Store::start(kind);
        let gateway = Gateway::start(&store, policy(&upstream)).await;
        introduce(&gateway, &upstream, payment("first")).await;
        let shop = Shop::behind(&upstream);
        shop.leave_in_doubt(&gateway, payment("before")).await;
        gateway.reload(&during).await;
        gateway.send(payment("before")).await.is_fresh(201);
        shop.leave_in_doubt(&gateway, payment("during")).await;

        let emptied = Store::start(kind);
        Gateway::start(&emptied, &during).await.send(payment("before")).await.is_fresh(201);
        let (emptied, after) = (Store::start(kind), Policy::with(&upstream).route(renamed()));
        Gateway::start(&emptied, after).await.send(payment("during")).await.is_fresh(201);
        assert_eq!(shop.orders(), 2);
    }
);

case!(on all,
    async fn a_request_is_sent_again_while_an_old_rule_has_its_jwt_as_the_scope(kind) {
        let (upstream, store, provider) = (Upstream::start().await, Store::start(kind), Provider::start().await);
        let by = |header| Policy::with(&upstream).route(route().scope_header(header));
        let token = provider.bearer("ana", serde_json::json!({}));
        let pay = |key| payment(key).header("Authorization", &token).header("X-Account", "ana");

        let gateway = Gateway::start(&store, by("Authorization")).await;
        gateway.reload_as_advised(by("X-Account")).await;
        introduce(&gateway, &upstream, pay("first")).await;

        let shop = Shop::behind(&upstream);
        shop.leave_in_doubt(&gateway, pay(KEY)).await;
        gateway.send(pay(KEY)).await.is_fresh(201);
        assert_eq!(shop.orders(), 1);
    }
);

case!(on all,
    async fn two_callers_with_one_key_have_two_receipts_and_no_client_can_send_one(kind) {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let policy = Policy::with(&upstream).route(route().scope_header("X-Caller"));
        let gateway = Gateway::start(&store, policy.route(Route::open("open", &["POST"], OPEN))).await;
        let shop = Shop::behind(&upstream);
        gateway.send(payment(KEY).header("X-Caller", "ada")).await.is_fresh(201);
        let stolen = receipt_of(&upstream.the_run()).expect("a receipt");
        let forged =
            |request: Request| request.header(HEADER, &stolen).header("Idempotency_Receipt", &stolen);
        gateway.send(forged(payment(KEY).header("X-Caller", "bob"))).await.is_fresh(201);
        assert_eq!(shop.orders(), 2);

        upstream.next(Reply::status(200));
        assert_eq!(gateway.send(forged(Request::post(OPEN).json(BODY))).await.status, 200);
        let passed = upstream.executions().pop().expect("a request");
        assert!(receipt_of(&passed).is_none() && passed.headers.all("Idempotency_Receipt").is_empty());
    }
);

case!(on all,
    async fn a_confirmed_response_is_final_whatever_its_status(store) {
        let world = World::start(store, policy).await;
        world.upstream.always(|it| Reply::status(503).header(HEADER, &receipt_of(it).expect("a receipt")));
        let first = world.pay(KEY).await;
        first.is_fresh(503);
        world.pay(KEY).await.is_replay_of(&first);
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn a_record_from_before_the_receipts_stays_unknown(store) {
        let world = World::start(store, without_receipts).await;
        make_unknown(&world.gateway, &world.upstream, KEY).await;
        world.gateway.reload(policy(&world.upstream)).await;
        world.pay(KEY).await.is_unknown();
        assert_eq!((world.gateway.unknown_keys().await.len(), world.upstream.runs()), (1, 1));
    }
);

case!(on shared because "it needs two gateways",
    async fn a_success_without_a_receipt_makes_all_gateways_fall_back_until_the_setting_is_removed(kind) {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let one = Gateway::start(&store, policy(&upstream)).await;
        let other = Gateway::start(&store, policy(&upstream)).await;
        introduce(&one, &upstream, payment("first")).await;
        until_exactly_once(&other).await;
        let shop = Shop::behind(&upstream);
        shop.leave_in_doubt(&one, payment("early")).await;
        upstream.next(Reply::status(201));
        one.send(payment("plain")).await.is_fresh(201);
        one.until_logged("falls back to at most once").await;

        // The other gateway asks the store before it sends anything again.
        let runs = upstream.runs();
        other.send(payment("early")).await.is_unknown();
        make_unknown(&other, &upstream, "late").await;
        assert_eq!((other.unknown_keys().await.len(), upstream.runs()), (2, runs + 1));
        until_distrusted(&other, 1).await;

        one.reload(without_receipts(&upstream)).await;
        until_distrusted(&other, 0).await;
        other.send(payment("second")).await.is_fresh(201);
        shop.then(cut);
        other.send(payment("repaired")).await.is_fresh(201);
        for key in ["early", "late"] {
            retry_until_finished(&other, key).await.is_unknown();
        }
        assert_eq!(other.unknown_keys().await.len(), 2);
    }
);

case!(on all,
    async fn settings_that_contradict_receipts_are_refused(kind) {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        for (field, value) in
            [("on_unknown", "\"retry\""), ("two_phase", "true"), ("only_consecutive", "true")]
        {
            let policy =
                Policy::with(&upstream).route(route().scope_header("X-Caller").set(field, value));
            let log = Launch::new(&store, policy).refused().await.log;
            assert!(log.contains(field) && log.contains("with `receipts`"), "{log}");
        }
    }
);
