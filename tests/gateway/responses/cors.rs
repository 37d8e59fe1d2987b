//! CORS: which web pages can read a response.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::upstream::Execution;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{
    Gate, Policy, Reply, Request, Response, Route, StoreKind, Upstream, World,
};

const SHOP: &str = "https://shop.example";

const OFFICE: &str = "https://office.example";

const OTHER_ORIGIN: &str = "https://stranger.example";

/// An API that allows two origins, with credentials, and echoes the origin of the request.
fn for_two_origins(execution: &Execution) -> Reply {
    let reply = match execution.method.as_str() {
        "OPTIONS" => Reply::status(204).header("Access-Control-Allow-Headers", "idempotency-key"),
        _ => Reply::counted(execution.run),
    };
    match execution.headers.one("Origin") {
        Some(origin @ (SHOP | OFFICE)) => reply
            .header("Access-Control-Allow-Origin", origin)
            .header("Access-Control-Allow-Credentials", "true"),
        _ => reply,
    }
}

/// An API that allows every origin.
fn for_everybody(execution: &Execution) -> Reply {
    Reply::counted(execution.run).header("Access-Control-Allow-Origin", "*")
}

/// The payments route, and a route for preflights.
fn for_browsers(upstream: &Upstream) -> Policy {
    let questions = Route::open("questions", &["OPTIONS"], "/{*rest}");
    Policy::payments_with(upstream, "max_body", "\"1KiB\"").route(questions)
}

/// The preflight that a browser sends before a POST with a key.
fn preflight(origin: &str) -> Request {
    Request::new("OPTIONS", PAYMENTS)
        .header("Origin", origin)
        .header("Access-Control-Request-Method", "POST")
        .header("Access-Control-Request-Headers", "idempotency-key")
}

/// Asserts that the page can read the response, and the headers that say how to retry.
#[track_caller]
fn assert_readable(response: &Response, expected: &str) {
    assert_eq!(response.header("Access-Control-Allow-Origin"), Some(expected), "{response:?}");
    let exposed = response.header("Access-Control-Expose-Headers").unwrap_or_default();
    for name in ["idempotency-status", "idempotency-retry", "retry-after"] {
        assert!(exposed.split(", ").any(|shown| shown == name), "{name} in {exposed:?}");
    }
}

/// Asserts that no page of another origin can read the response.
#[track_caller]
fn assert_hidden(response: &Response) {
    let allows = |name: &str| name.to_ascii_lowercase().starts_with("access-control-allow");
    assert!(!response.headers.0.iter().any(|(name, _)| allows(name)), "{response:?}");
}

/// Otherwise a script would see `in-progress` as a network error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_origin_that_the_api_allows_can_read_the_gateways_responses() {
    type Api = fn(&Execution) -> Reply;
    let apis: [(Api, &str, Option<&str>); 2] =
        [(for_two_origins, SHOP, Some("true")), (for_everybody, "*", None)];
    for (api, expected, with_cookies) in apis {
        let mut world =
            World::start(StoreKind::Embedded, |it| for_browsers(it).without_waiting()).await;
        world.upstream.always(api);
        let page = |request: Request| request.header("Origin", SHOP);
        let allowed = world.send(preflight(SHOP)).await;
        assert_eq!(allowed.header("Access-Control-Allow-Origin"), Some(expected));

        let gate = Gate::new();
        let held = Reply::counted(2).header("Access-Control-Allow-Origin", expected);
        world.upstream.next(held.held_by(&gate));
        let first = world.gateway.spawn_send(page(payment(KEY)));
        world.upstream.until_runs(2).await;
        let early = world.send(page(payment(KEY))).await;
        early.is_in_progress();
        assert_readable(&early, expected);
        assert_eq!(early.header("Access-Control-Allow-Credentials"), with_cookies);
        gate.open();
        let first = first.await.expect("the client lives");
        first.is_fresh(201);
        assert_readable(&first, expected);

        let replay = world.send(page(payment(KEY))).await;
        replay.is_replay_of(&first);
        assert_readable(&replay, expected);
        for (request, status) in [
            (payment_of(KEY, "{\"amount\":1}"), 422),
            (Request::post(PAYMENTS).json(BODY), 400),
            (payment_of("\"large\"", &"x".repeat(2 << 10)), 413),
        ] {
            let refused = world.send(page(request)).await;
            assert_eq!(refused.status, status, "{refused:?}");
            assert_readable(&refused, expected);
        }
        // The API's last CORS headers are used while it is unreachable.
        assert_eq!(world.upstream.runs(), 2, "nothing was asked again");
        world.upstream.refuse().await;
        let away = world.send(page(payment("\"away\""))).await;
        assert_eq!((away.status, away.outcome()), (502, Some("released")));
        assert_readable(&away, expected);
    }
}

/// The gateway sends the API a preflight for the new origin.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_has_the_cors_headers_for_the_origin_of_the_retry() {
    let world = World::start(StoreKind::Embedded, for_browsers).await;
    world.upstream.always(for_two_origins);
    let from = |origin: &str| world.send(payment(KEY).header("Origin", origin));
    let first = from(SHOP).await;
    first.is_fresh(201);
    assert_readable(&first, SHOP);
    assert_readable(&from(SHOP).await, SHOP);
    // If the preflight is slow, the first replays have no CORS headers.
    let office = until("the API to be asked", async || {
        let replay = from(OFFICE).await;
        replay.is_replay_of(&first);
        replay.headers.has("Access-Control-Allow-Origin").then_some(replay)
    })
    .await;
    assert_readable(&office, OFFICE);
    assert_eq!(office.header("Access-Control-Allow-Credentials"), Some("true"));
    assert_eq!(office.header("Vary"), Some("Origin"));

    let ran = world.upstream.executions();
    let sent = ran.iter().find(|run| run.method == "OPTIONS").expect("a preflight");
    assert_eq!((sent.path(), sent.key()), (PAYMENTS, None));
    for (name, value) in [
        ("Origin", OFFICE),
        ("Access-Control-Request-Method", "POST"),
        ("X-Forwarded-Proto", "http"),
    ] {
        assert_eq!(sent.headers.one(name), Some(value), "{sent:?}");
    }
    let stranger = from(OTHER_ORIGIN).await;
    stranger.is_replay_of(&first);
    assert_hidden(&stranger);
    let no_page = world.pay(KEY).await;
    no_page.is_replay_of(&first);
    assert_hidden(&no_page);
    let ran = world.upstream.executions();
    assert_eq!(ran.iter().filter(|run| run.method == "POST").count(), 1);
}

/// Same-origin requests cause no preflight.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_api_without_cors_gets_no_cors_headers() {
    let world = World::start(StoreKind::Embedded, for_browsers).await;
    let own = |request: Request| {
        request.header("Origin", "https://api.example").header("Sec-Fetch-Site", "same-origin")
    };
    let first = world.send(own(payment(KEY))).await;
    first.is_fresh(201);
    world.send(own(payment(KEY))).await.is_replay_of(&first);
    assert_eq!(world.upstream.runs(), 1);
    let replay = world.send(payment(KEY).header("Origin", SHOP)).await;
    replay.is_replay_of(&first);
    assert_hidden(&replay);
    assert!(!replay.headers.has("Access-Control-Expose-Headers"), "{replay:?}");
}
