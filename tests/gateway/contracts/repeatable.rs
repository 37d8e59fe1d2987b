//! OASIS Repeatable Requests.

use std::time::{Duration, SystemTime};

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::BODY;
use oncegate_test_support::{Policy, Reply, Request, Response, Route, StoreKind, World};

use super::{OTHER_BODY, json_of};

const ID: &str = "Repeatability-Request-ID";
const FIRST_SENT: &str = "Repeatability-First-Sent";

/// A route with a retention of one hour, which forwards requests that are not repeatable.
async fn start() -> World {
    let route = Route::guarded(OPERATION, PAYMENTS)
        .set("key", "[\"request-id\"]")
        .set("missing_key", "\"forward\"")
        .set("retention", "\"1h\"")
        .set("fingerprint.headers", &format!("[{FIRST_SENT:?}]"))
        .set("contract", "\"oasis-repeatable-requests\"");
    let config = format!("{{ header = {ID:?} }}");
    World::start(StoreKind::Embedded, |upstream| {
        Policy::with(upstream).plugin("request-id", "builtin:header-key", &config).route(route)
    })
    .await
}

fn minutes_ago(minutes: u64) -> String {
    httpdate::fmt_http_date(SystemTime::now() - Duration::from_secs(minutes * 60))
}

fn repeatable(id: &str, first_sent: &str, body: &str) -> Request {
    Request::post(PAYMENTS).header(ID, id).header(FIRST_SENT, first_sent).json(body)
}

fn result(response: &Response) -> (u16, Option<&str>) {
    (response.status, response.header("Repeatability-Result"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_accepted_if_it_may_have_run_and_rejected_if_it_was_not_sent() {
    let mut world = start().await;
    let sent = minutes_ago(10);
    let first = world.send(repeatable("a", &sent, BODY)).await;
    assert_eq!(result(first.is_fresh(201)), (201, Some("accepted")));
    let replay = world.send(repeatable("a", &sent, BODY)).await;
    assert_eq!(result(replay.is_replay_of(&first)), (201, Some("accepted")));
    for other in [repeatable("a", &sent, OTHER_BODY), repeatable("a", &minutes_ago(1), BODY)] {
        assert_eq!(result(&world.send(other).await), (400, Some("rejected")));
    }
    world.upstream.next(Reply::nothing(End::Close));
    for status in [502, 409] {
        let unknown = world.send(repeatable("b", &sent, BODY)).await;
        assert_eq!(result(&unknown), (status, Some("accepted")));
    }
    assert_eq!(result(&world.send(Request::post(PAYMENTS).json(BODY)).await), (201, None));
    assert_eq!(world.upstream.runs(), 3);
    world.upstream.refuse().await;
    assert_eq!(result(&world.send(repeatable("c", &sent, BODY)).await), (502, Some("rejected")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_or_old_headers_are_rejected_and_reserve_nothing() {
    let world = start().await;
    let only = |name: &str, value: &str| Request::post(PAYMENTS).header(name, value).json(BODY);
    for (request, status, code) in [
        (only(ID, "a"), 400, "key-invalid"),
        (only(FIRST_SENT, &minutes_ago(0)), 400, "key-missing"),
        (repeatable("a", "yesterday", BODY), 400, "key-invalid"),
        (repeatable("a", &minutes_ago(61), BODY), 412, "first-sent-out-of-range"),
    ] {
        let response = world.send(request).await;
        assert_eq!(result(&response), (status, Some("rejected")), "{response:?}");
        assert_eq!(json_of(&response)["error"]["code"], code);
    }
    assert_eq!(world.upstream.runs(), 0);
    world.send(repeatable("a", &minutes_ago(0), BODY)).await.is_fresh(201);
}
