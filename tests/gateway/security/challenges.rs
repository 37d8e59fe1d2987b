//! `WWW-Authenticate` in 401 responses.

use std::fs;

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Reply, Response, Route, StoreKind, Upstream, World};

use crate::common::authenticated_by;

#[track_caller]
fn assert_challenges(response: &Response, expected: &[&str]) {
    assert_eq!(response.status, 401, "{response:?}");
    let challenges = response.headers.all("WWW-Authenticate");
    let challenges: Vec<_> = challenges.into_iter().map(String::from_utf8_lossy).collect();
    assert_eq!(challenges, expected, "{response:?}");
}

const BEARER: &str = "Bearer realm=\"api\"";

const API_KEY: &str = "ApiKey realm=\"api\", header=\"x-api-key\"";

/// Some HTTP libraries fail on a 401 without one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_401_has_a_challenge() {
    for (scope, expected) in [("Authorization", BEARER), ("X-Api-Key", API_KEY)] {
        let scope = format!("{{ header = {scope:?} }}");
        let policy = |upstream: &Upstream| Policy::payments_with(upstream, "scope", &scope);
        let world = World::start(StoreKind::Embedded, policy).await;
        assert_challenges(&world.pay(KEY).await, &[expected]);
    }

    let directory = tempfile::tempdir().expect("a directory");
    let keys = directory.path().join("keys.txt");
    fs::write(&keys, format!("{} acme\n", "ab".repeat(32))).expect("written");
    let keys = format!("api_key = {{ header = \"X-Api-Key\", file = {keys:?} }}");
    let policy = |upstream: &Upstream| authenticated_by(upstream, &keys);
    let world = World::start(StoreKind::Embedded, policy).await;
    assert_challenges(&world.pay(KEY).await, &[API_KEY]);
    assert_challenges(&world.send(payment(KEY).header("X-Api-Key", "another")).await, &[API_KEY]);
}

/// If it sends none, the gateway adds its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_challenges_of_a_forward_service_are_passed_on() {
    let service = Upstream::start().await;
    let section = format!("[upstream.sessions]\nendpoints = [{:?}]\n", service.url());
    let forward =
        "forward = { upstream = \"sessions\", path = \"/verify\", principal = \"X-Account\" }";
    let world = World::start(StoreKind::Embedded, |upstream| {
        authenticated_by(upstream, forward).section(&section)
    })
    .await;
    service.next(Reply::status(401));
    assert_challenges(&world.pay(KEY).await, &[BEARER]);
    let own = ["Basic realm=\"a\"", "Bearer realm=\"b\""];
    let both = own.iter().fold(Reply::status(401), |r, value| r.header("WWW-Authenticate", value));
    service.next(both);
    assert_challenges(&world.pay(KEY).await, &own);
}

/// The upstream's challenge is not stored, like other credentials.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replayed_401_has_the_gateways_challenge() {
    let policy = |upstream: &Upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS).scope_header("X-Api-Key");
        Policy::with(upstream).route(route.set("settle", "{ store = [401] }"))
    };
    let world = World::start(StoreKind::Embedded, policy).await;
    world.upstream.next(Reply::status(401).header("WWW-Authenticate", "Basic realm=\"a\""));
    let pay = || world.send(payment(KEY).header("X-Api-Key", "k"));
    assert_challenges(&pay().await, &["Basic realm=\"a\""]);
    let replay = pay().await;
    assert_eq!(replay.outcome(), Some("replayed"));
    assert_challenges(&replay, &[API_KEY]);
}
