//! The page that a browser gets when the gateway itself answers a navigation.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment, payment_of};
use oncegate_test_support::{Gate, Policy, Reply, Request, Response, StoreKind, Upstream, World};

const HTML: &str = "text/html; charset=utf-8";
const PROBLEM: &str = "application/problem+json";

fn navigation(request: Request) -> Request {
    request.header("Sec-Fetch-Mode", "navigate").header("Accept", "text/html")
}

#[track_caller]
fn assert_page(response: &Response, status: u16, words: &str) {
    assert_eq!((response.status, response.header("Content-Type")), (status, Some(HTML)));
    assert!(response.text().contains(words), "{}", response.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_says_whether_the_operation_ran() {
    let mut world = World::without_waiting(StoreKind::Embedded).await;
    let gate = Gate::default();
    world.upstream.next(Reply::status(201).header("Idempotency-Keep", "no").held_by(&gate));
    let first = world.gateway.spawn_send(payment(KEY));
    world.upstream.until_runs(1).await;
    assert_page(&world.send(navigation(payment(KEY))).await, 409, "has not finished yet");
    gate.open();
    first.await.expect("an answer").is_fresh(201);
    assert_page(&world.send(navigation(payment(KEY))).await, 409, "already processed");
    let other = navigation(payment_of(KEY, "{}"));
    assert_page(&world.send(other).await, 422, "The earlier one may have been");

    world.upstream.next(Reply::nothing(End::Reset));
    for status in [502, 409] {
        let response = world.send(navigation(payment("lost"))).await;
        assert_page(&response, status, "It may have been carried out");
    }
    assert_page(&world.send(navigation(Request::post(PAYMENTS))).await, 400, "was not accepted");
    assert_page(&world.send(navigation(Request::get("/none"))).await, 404, "does not exist");
    world.upstream.refuse().await;
    assert_page(&world.send(navigation(payment("unsent"))).await, 502, "was not carried out");
    assert_eq!(world.upstream.runs(), 2);
}

#[tokio::test]
async fn a_page_has_the_headers_of_the_problem_and_allows_no_script() {
    let world = World::payments(StoreKind::Embedded).await;
    world.pay(KEY).await.is_fresh(201);
    let problem = world.send(payment_of(KEY, "{}")).await;
    let page = world.send(navigation(payment_of(KEY, "{}"))).await;
    assert_page(&page, problem.status, "<code>key-reused</code>");
    for name in ["Idempotency-Status", "Idempotency-Retry", "Idempotency-Hop", "Cache-Control"] {
        assert!(problem.header(name).is_some(), "{name}");
        assert_eq!(page.header(name), problem.header(name), "{name}");
    }
    let policy = page.header("Content-Security-Policy").expect("a policy");
    assert!(policy.starts_with("default-src 'none';") && !policy.contains("script"), "{policy}");
    assert!(!policy.contains("unsafe"), "{policy}");
}

#[tokio::test]
async fn only_a_navigation_that_accepts_html_gets_a_page() {
    const JAVA: (&str, &str) = ("Accept", "text/html, image/gif, image/jpeg, */*; q=0.2");
    const BROWSER: (&str, &str) = ("Accept", "text/html,application/xhtml+xml,*/*;q=0.8");
    const NAVIGATE: (&str, &str) = ("Sec-Fetch-Mode", "navigate");
    const UPGRADE: (&str, &str) = ("Upgrade-Insecure-Requests", "1");
    let world = World::payments(StoreKind::Embedded).await;
    for (headers, expected) in [
        (&[NAVIGATE, BROWSER][..], HTML),
        (&[NAVIGATE, ("Accept", "application/json")], PROBLEM),
        (&[NAVIGATE, ("Accept", "*/*")], PROBLEM),
        (&[NAVIGATE], PROBLEM),
        (&[UPGRADE, BROWSER], HTML),
        (&[JAVA], PROBLEM),
        (&[UPGRADE, ("Accept", "application/json")], PROBLEM),
        (&[("Sec-Fetch-Mode", "cors"), UPGRADE, BROWSER], PROBLEM),
        (&[], PROBLEM),
    ] {
        let add = |request: Request, (name, value): &(&str, &str)| request.header(name, value);
        let response = world.send(headers.iter().fold(Request::post(PAYMENTS), add)).await;
        assert_eq!(response.header("Content-Type"), Some(expected), "{headers:?}");
    }
}

#[tokio::test]
async fn a_form_or_contract_of_the_policy_wins_over_the_page() {
    type Maker = fn(&Upstream) -> Policy;
    let cases: [(Maker, &str); 3] = [
        (|upstream| Policy::payments_with(upstream, "problem_form", "\"problem\""), PROBLEM),
        (|upstream| Policy::payments_with(upstream, "contract", "{ echo = [\"X-Id\"] }"), PROBLEM),
        (
            |upstream| Policy::payments(upstream).section("[problems]\nform = \"error\""),
            "application/json",
        ),
    ];
    for (policy, expected) in cases {
        let world = World::start(StoreKind::Embedded, policy).await;
        let response = world.send(navigation(Request::post(PAYMENTS))).await;
        assert_eq!((response.status, response.header("Content-Type")), (400, Some(expected)));
    }
}

#[tokio::test]
async fn an_error_of_the_upstream_reaches_a_browser_unchanged() {
    let world = World::payments(StoreKind::Embedded).await;
    world.upstream.next(Reply::status(400).json("{\"error\":1}"));
    let first = world.send(navigation(payment(KEY))).await;
    assert_eq!(first.is_fresh(400).text(), "{\"error\":1}");
    world.send(navigation(payment(KEY))).await.is_replay_of(&first);
}
