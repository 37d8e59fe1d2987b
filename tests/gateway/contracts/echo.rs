//! `contract.echo`, and what browsers can read of a contract.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::Execution;
use oncegate_test_support::world::{KEY, payment, payment_of};
use oncegate_test_support::{Gate, Policy, Reply, Request, Route, StoreKind, World};

use super::{OTHER_BODY, world_with};

/// No default pattern drops this header.
const ID: &str = "X-Interaction-Id";

const ECHO: &str = "{ echo = [\"X-Interaction-Id\"] }";

/// An API that echoes the header itself, or makes up a value.
fn echoing(execution: &Execution) -> Reply {
    Reply::counted(execution.run).header(ID, execution.headers.one(ID).unwrap_or("generated"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_response_echoes_its_own_request_and_never_the_first() {
    let world = world_with(ECHO).await;
    world.upstream.always(echoing);
    let first = world.send(payment(KEY).header(ID, "first")).await;
    assert_eq!(first.is_fresh(201).header(ID), Some("first"));
    let (longest, too_long) = ("a".repeat(1024), "a".repeat(1025));
    for (sent, expected) in [
        (Some("second"), Some("second")),
        (None, None),
        (Some(longest.as_str()), Some(longest.as_str())),
        (Some(too_long.as_str()), None),
    ] {
        let retry = sent.map_or(payment(KEY), |id| payment(KEY).header(ID, id));
        assert_eq!(world.send(retry).await.is_replay_of(&first).header(ID), expected);
    }
    let twice = world.send(payment(KEY).header(ID, "a").header(ID, "b")).await;
    assert_eq!(twice.headers.all(ID), [b"a", b"b"]);
    let mismatch = world.send(payment_of(KEY, OTHER_BODY).header(ID, "other")).await;
    assert_eq!(mismatch.is_mismatch().header(ID), Some("other"));
    let early = world.send(payment(KEY).header("Early-Data", "1").header(ID, "early")).await;
    assert_eq!((early.status, early.header(ID)), (425, Some("early")));
    assert_eq!(world.pay("new").await.is_fresh(201).header(ID), Some("generated"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_requests_at_a_time_each_get_their_own_echo() {
    let route = Route::guarded(OPERATION, PAYMENTS).set("contract", ECHO);
    let route = route.set("in_flight", "{ wait = \"30s\" }");
    let world =
        World::start(StoreKind::Embedded, |upstream| Policy::with(upstream).route(route)).await;
    let gate = Gate::new();
    world.upstream.next(Reply::status(201).header(ID, "first").held_by(&gate));
    let first = world.gateway.spawn_send(payment(KEY).header(ID, "first"));
    world.upstream.until_runs(1).await;
    let second = world.gateway.spawn_send(payment(KEY).header(ID, "second"));
    gate.open();
    let (first, second) = (first.await.expect("an answer"), second.await.expect("an answer"));
    assert_eq!(first.header(ID), Some("first"));
    assert_eq!(second.is_replay_of(&first).header(ID), Some("second"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unguarded_route_follows_its_contract_and_a_shadow_route_changes_no_response() {
    let contract = "{ preset = \"acp\", refusals.upstream-failed.status = 503 }";
    let mut world = World::start(StoreKind::Embedded, |upstream| {
        let shadow = Route::guarded(OPERATION, PAYMENTS).set("mode", "\"shadow\"");
        Policy::with(upstream)
            .route(shadow.set("contract", contract))
            .route(Route::open("read", &["GET"], "/read").set("contract", contract))
    })
    .await;
    let read = || Request::get("/read").header("Request-Id", "r1");
    let passed = world.send(read()).await;
    assert_eq!((passed.status, passed.header("Request-Id")), (201, Some("r1")));
    let watched = world.send(payment(KEY).header("Request-Id", "r2")).await;
    assert_eq!((watched.status, watched.header("Request-Id")), (201, None));
    world.upstream.refuse().await;
    let failed = world.send(read()).await;
    assert_eq!((failed.status, failed.header("Request-Id")), (503, Some("r1")));
    assert_eq!(super::json_of(&failed)["type"], "service_unavailable");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_of_an_allowed_origin_can_read_the_headers_of_the_contract() {
    let contract = r#"{ preset = "openai", echo = ["X-Interaction-Id"], refusals.4xx.headers = { X-Error = "yes" } }"#;
    let world = world_with(contract).await;
    world.upstream.always(|call| echoing(call).header("Access-Control-Allow-Origin", "*"));
    let from_page =
        |request: Request| request.header("Origin", "https://shop.example").header(ID, "a");
    for (request, names) in [
        (payment(KEY), &["x-interaction-id"][..]),
        (payment(KEY), &["x-interaction-id"][..]),
        (payment_of(KEY, OTHER_BODY), &["x-interaction-id", "x-should-retry", "x-error"][..]),
    ] {
        let response = world.send(from_page(request)).await;
        let exposed = response.header("Access-Control-Expose-Headers").unwrap_or_default();
        for name in names {
            assert!(exposed.split(", ").any(|shown| shown == *name), "{name}: {response:?}");
        }
    }
}
