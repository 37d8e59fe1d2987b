//! Unusual requests that other proxies pass, and that cannot get past a guard.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::{Policy, Request, Route, StoreKind, World};

/// A guarded payment, and an unguarded route for all other paths.
async fn world() -> World {
    World::start(StoreKind::Embedded, |upstream| {
        Policy::with(upstream)
            .route(Route::guarded(OPERATION, PAYMENTS).scope_header("X-Account"))
            .route(Route::open("rest", &["GET", "POST"], "/{*rest}"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn utf8_in_a_target_is_escaped_and_a_retry_may_use_either_spelling() {
    let world = world().await;
    let pay = |query: &str| {
        Request::post(&format!("{PAYMENTS}?q={query}")).key("a").header("X-Account", "1")
    };
    let first = world.send(pay("café")).await;
    assert_eq!(world.upstream.the_run().target, format!("{PAYMENTS}?q=caf%C3%A9"));
    world.send(pay("caf%C3%A9")).await.is_replay_of(first.is_fresh(201));
    world.gateway.send_h2(&pay("café")).await.is_replay_of(&first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_encoded_control_character_passes_unless_a_reading_is_guarded() {
    let world = world().await;
    for path in ["/files/Icon%0D", "/files/frame%2504d.png", "/files/a%2500"] {
        assert_eq!(world.send(Request::post(path)).await.status, 201, "{path}");
        assert_eq!(world.upstream.executions().last().expect("a request").target, path);
    }
    for path in [
        "/v1/payments%0A",
        "/v1/pay%09ments",
        "/v1/payments%250d",
        "/v1/payments%2500.png",
        "/v1/payments%0D/",
        "/files/.%09./v1/payments",
        "/files/a%00",
    ] {
        assert_eq!(world.send(Request::post(path)).await.status, 400, "{path}");
    }
    assert_eq!(world.upstream.runs(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_header_with_an_underscore_cannot_replace_the_one_that_the_gateway_reads() {
    let world = world().await;
    let request =
        Request::post(PAYMENTS).key("a").header("X-Account", "1").header("X_Account", "2");
    let request = request.header("session_id", "7").header("session-id", "7");
    world
        .send(request.header("X_Forwarded_For", "203.0.113.7").header("Expect", ""))
        .await
        .is_fresh(201);
    let run = world.upstream.the_run();
    let seen = ["x-account", "x_account", "session_id", "session-id", "x_forwarded_for"];
    assert_eq!(
        seen.map(|name| run.headers.one(name)),
        [Some("1"), None, Some("7"), Some("7"), None]
    );
    assert_eq!(world.send(Request::post("/a").header("Idempotency_Key", "a")).await.status, 400);
}
