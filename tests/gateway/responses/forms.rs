//! HTML forms: the recipe, and the scope by a cookie.

use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gate, Policy, Reply, Request, StoreKind, Upstream, World};
use serde_json::json;

use crate::common::read_file;

fn recipe(upstream: &Upstream) -> String {
    read_file("policies/recipes/forms.toml").replace("http://127.0.0.1:3000", &upstream.url())
}

fn sign_in(cookies: &str, password: &str) -> Request {
    Request::post("/login/?next=/")
        .header("Cookie", cookies)
        .header("Content-Type", "application/x-www-form-urlencoded")
        .body(format!("csrfmiddlewaretoken=t1&username=ana&password={password}"))
}

fn session(run: usize) -> Reply {
    Reply::status(302)
        .header("Location", "/")
        .header("Set-Cookie", &format!("sessionid=s{run}; HttpOnly"))
        .header("Set-Cookie", "csrftoken=new")
}

async fn with_scope(scope: &str) -> World {
    World::start(StoreKind::Embedded, |upstream| Policy::payments_with(upstream, "scope", scope))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_double_click_signs_in_once_and_nobody_else_gets_the_session() {
    let world = World::start(StoreKind::Embedded, recipe).await;
    let gate = Gate::new();
    world.upstream.always(|call| session(call.run));
    world.upstream.next(session(1).held_by(&gate));
    // The browser cancels the first request when the user clicks again.
    let mut first = world.gateway.connect().await;
    first.send(&sign_in("csrftoken=a; seen=1", "right")).await.expect("sent");
    world.upstream.until_runs(1).await;
    drop(first);
    let second = world.gateway.spawn_send(sign_in("seen=2; csrftoken=a", "right"));
    gate.open();
    let second = second.await.expect("an answer");
    assert_eq!((second.status, second.outcome()), (302, Some("replayed")));
    let cookies: [&[u8]; 2] = [b"sessionid=s1; HttpOnly", b"csrftoken=new"];
    assert_eq!(second.headers.all("Set-Cookie"), cookies);

    for other in [
        sign_in("csrftoken=b", "right"),
        sign_in("csrftoken=a; csrftoken=b", "right"),
        sign_in("csrftoken=a", "wrong"),
    ] {
        assert_ne!(world.send(other).await.is_fresh(302).headers.all("Set-Cookie"), cookies);
    }
    assert_eq!(world.upstream.runs(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_without_the_cookie_passes_whatever_its_size() {
    let world =
        World::start(StoreKind::Embedded, |upstream| recipe(upstream).replace("64MiB", "1KiB"))
            .await;
    let upload = || Request::post("/repo.git/git-receive-pack").body(vec![b'x'; 4096]);
    for request in [
        upload(),
        upload().header("Expect", "100-continue"),
        sign_in("csrftoken=", "right"),
        sign_in("csrftoken=\"\"; other=a", "right"),
    ] {
        let response = world.send(request).await;
        assert_eq!(
            (response.status, response.outcome()),
            (201, Some("unprotected")),
            "{response:?}"
        );
    }
    let metrics = world.gateway.metrics().await;
    assert_eq!(metrics.sum("oncegate_unprotected_total", &[("reason", "missing-scope")]), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_header_and_a_cookie_each_make_a_scope_that_operators_can_search() {
    let world = with_scope("{ header = \"X-Api-Key\", cookie = \"sid\" }").await;
    let refused = world.pay(KEY).await;
    assert!(refused.text().contains("no x-api-key header or sid cookie"), "{refused:?}");
    refused.is_problem(401, "scope-missing", "same-key");
    for request in [
        payment(KEY).header("X-Api-Key", "a"),
        payment(KEY).header("Cookie", "sid=a"),
        payment(KEY).header("Cookie", "sid=b"),
        payment(KEY).header("X-Api-Key", "c"),
        payment(KEY).header("X-Api-Key", "a").header("Cookie", "sid=a"),
    ] {
        let first = world.send(request.clone()).await;
        world.send(request.header("Cookie", "theme=dark")).await.is_replay_of(first.is_fresh(201));
    }
    for (scope, status) in [(Some("b"), 200), (Some("c"), 200), (Some("d"), 404), (None, 400)] {
        let search = json!({ "operation": OPERATION, "scope": scope, "key": KEY });
        let found =
            world.gateway.admin(&Request::post("/keys/find").json(&search.to_string())).await;
        assert_eq!(found.status, status, "{scope:?}: {}", found.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_cookie_as_the_scope_needs_an_overlap() {
    let world = with_scope("{ cookie = \"old\" }").await;
    let request = || payment(KEY).header("Cookie", "old=a; new=b");
    let first = world.send(request()).await;
    let changed = Policy::payments_with(&world.upstream, "scope", "{ cookie = \"new\" }");
    world.gateway.reload_refused(&changed, "cookie old").await;
    let overlap = "overlap = { until = \"2099-01-01T00:00:00Z\", scope = { cookie = \"old\" } }";
    world.gateway.reload(format!("{changed}{overlap}\n")).await;
    world.send(request()).await.is_replay_of(first.is_fresh(201));
    assert_eq!(world.upstream.runs(), 1);
}
