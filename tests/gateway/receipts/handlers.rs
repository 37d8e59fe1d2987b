//! A request is sent again only to a handler that had confirmed a receipt before its first attempt.
//!
//! Some tests name their store, because they edit Redis, or because what a handler is does not depend on the store.

use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::receipts::{Shop, cut, introduce, receipt_of, until_exactly_once};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{
    Gateway, Policy, Reply, Request, Route, StoreKind, Upstream, World, case,
};

use super::{policy, with_known_handler, without_receipts};

/// Whether the gateway sends the request again after its response was lost.
async fn is_sent_again(gateway: &Gateway, shop: &Shop, request: Request) -> bool {
    shop.then(cut);
    let response = gateway.send(request).await;
    assert!(matches!(response.outcome(), Some("fresh" | "unknown")), "{response:?}");
    response.status == 201
}

case!(on all,
    async fn a_handler_that_fails_without_ever_confirming_runs_once_also_after_it_was_corrected(store) {
        let world = World::start(store, policy).await;
        world.upstream.always(|_| Reply::status(500));
        for _ in 0..2 {
            assert_eq!(world.pay(KEY).await.outcome(), Some("unknown"));
        }
        assert!(receipt_of(&world.upstream.the_run()).is_some());

        introduce(&world.gateway, &world.upstream, payment("corrected")).await;
        assert_eq!(world.pay(KEY).await.outcome(), Some("unknown"));
        assert_eq!((world.upstream.runs(), world.gateway.unknown_keys().await.len()), (2, 1));
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_is_a_route_and_a_method_and_below_a_catch_all_also_a_kind() {
    let route = |path: &str| {
        let matcher = format!("{{ methods = [\"POST\", \"PUT\"], path = {path:?} }}");
        Route::guarded(OPERATION, path).set("match", &matcher).set("receipts", "true")
    };
    let policy = |upstream: &Upstream| {
        let named = route("/users/{name}").set("operation", "\"edit-user\"");
        Policy::with(upstream).route(named).route(route("/{*rest}"))
    };
    let World { gateway, upstream, .. } = &World::start(StoreKind::Embedded, policy).await;
    let request = |method: &str, path: &str| {
        Request::new(method, path).key(format!("{method}{path}")).json(BODY)
    };
    for path in ["/users/ana", "/orders/1/pay", "/carts/ana"] {
        introduce(gateway, upstream, request("POST", path)).await;
    }

    let shop = Shop::behind(upstream);
    for (method, path, is_known) in [
        ("POST", "/users/ben", true),
        ("PUT", "/users/ben", false),
        ("POST", "/orders/2/pay", true),
        ("PUT", "/orders/2/pay", false),
        ("POST", "/orders/2/refund", false),
        ("POST", "/carts/ben", false),
    ] {
        let is_resent = is_sent_again(gateway, &shop, request(method, path)).await;
        assert_eq!(is_resent, is_known, "{method} {path}");
    }
}

case!(on all,
    async fn a_handler_stays_known_after_a_restart_and_a_reload_until_receipts_are_turned_off(store) {
        let World { gateway, upstream, store } = with_known_handler(store, policy).await;
        let shop = Shop::behind(&upstream);
        gateway.terminate().await;
        let gateway = Gateway::start(&store, policy(&upstream)).await;
        assert!(is_sent_again(&gateway, &shop, payment("restarted")).await);
        gateway.reload(policy(&upstream).route(Route::open("open", &["GET"], "/open"))).await;
        assert!(is_sent_again(&gateway, &shop, payment("reloaded")).await);

        // Meanwhile the API may be rolled back.
        gateway.reload(without_receipts(&upstream)).await;
        gateway.reload(policy(&upstream)).await;
        assert!(!is_sent_again(&gateway, &shop, payment("turned-on-again")).await);
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_store_gets_the_handlers_back_from_a_running_gateway() {
    let World { gateway, upstream, store } = with_known_handler(StoreKind::Redis, policy).await;
    let is_stored = || !store.cli(&["KEYS", "*receipt-handlers*"]).trim().is_empty();
    until("the handler to be stored", async || is_stored().then_some(())).await;
    store.cli(&["FLUSHALL"]);
    until("the handler to be stored again", async || is_stored().then_some(())).await;
    gateway.kill();

    let other = Gateway::start(&store, policy(&upstream)).await;
    until_exactly_once(&other).await;
    assert!(is_sent_again(&other, &Shop::behind(&upstream), payment(KEY)).await);
}

/// The gateway learns only from its next check that Redis accepts writes again. Requests succeed before that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handlers_that_could_not_be_read_at_startup_count_from_the_first_request_after_an_outage() {
    let World { gateway, upstream, store } = with_known_handler(StoreKind::Redis, policy).await;
    let shop = Shop::behind(&upstream);
    gateway.terminate().await;
    // A list in their place makes the read fail.
    let name = store.cli(&["KEYS", "*receipt-handlers*"]).trim().to_owned();
    store.cli(&["RENAME", &name, "hidden"]);
    store.cli(&["LPUSH", &name, "item"]);
    let gateway = Gateway::start(&store, policy(&upstream)).await;

    store.cli(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    until("the gateway to notice the outage", async || {
        assert_eq!(gateway.send(payment("refused")).await.status, 503);
        (!gateway.is_ready().await).then_some(())
    })
    .await;
    store.cli(&["CONFIG", "SET", "min-replicas-to-write", "0"]);
    store.cli(&["RENAME", "hidden", &name]);

    assert!(is_sent_again(&gateway, &shop, payment(KEY)).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_does_not_begin_while_the_handlers_cannot_be_read() {
    let World { gateway, upstream, store } = with_known_handler(StoreKind::Redis, policy).await;
    let shop = Shop::behind(&upstream);
    gateway.terminate().await;
    // Redis has no rule that denies one key. So these patterns allow each key that differs from it somewhere.
    let name = store.cli(&["KEYS", "*receipt-handlers*"]).trim().to_owned();
    let other_keys: Vec<String> =
        name.char_indices().map(|(at, letter)| format!("~{}[^\\{letter}]*", &name[..at])).collect();
    let mut deny = vec!["ACL", "SETUSER", "default", "resetkeys"];
    deny.extend(other_keys.iter().map(String::as_str));
    assert_eq!(store.cli(&deny).trim(), "OK");
    let gateway = Gateway::start(&store, policy(&upstream)).await;

    let runs = upstream.runs();
    assert_eq!(gateway.send(payment(KEY)).await.status, 503);
    assert_eq!(upstream.runs(), runs);

    store.cli(&["ACL", "SETUSER", "default", "allkeys"]);
    assert!(is_sent_again(&gateway, &shop, payment(KEY)).await);
}

/// Release 0.8.0 marked every record of a route with receipts in this way, and stored no handlers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_in_doubt_is_sent_again_by_a_gateway_that_does_not_know_its_handler() {
    let World { gateway, upstream, store } = with_known_handler(StoreKind::Redis, policy).await;
    let shop = Shop::behind(&upstream);
    shop.leave_in_doubt(&gateway, payment(KEY)).await;
    gateway.terminate().await;
    let name = store.cli(&["KEYS", "*receipt-handlers*"]);
    assert_eq!(store.cli(&["DEL", name.trim()]).trim(), "1");

    let gateway = Gateway::start(&store, policy(&upstream)).await;
    shop.leave_in_doubt(&gateway, payment(KEY)).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    assert_eq!(shop.orders(), 1);
}
