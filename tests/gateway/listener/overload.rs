//! Overload: requests are refused early, nothing is reserved, and the gateway recovers.

use oncegate_test_support::large;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::{patiently, until};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Connection, Gate, Policy, Reply, Request, Route, StoreKind, World};

/// Small requests are served while large bodies are fingerprinted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_requests_do_not_wait_for_large_bodies() {
    const LARGE: usize = 8;
    let world = World::start(StoreKind::Embedded, |upstream| {
        let small = Route::guarded("small", "/small");
        Policy::with(upstream).route(large::json_route()).route(small)
    })
    .await;
    // Small enough that a busy machine answers all of them within the harness's timeout.
    let document = large::document(2 << 20);
    let large = |n| Request::post(PAYMENTS).key(format!("\"{n}\"")).json(&document);
    let mut running: Vec<_> = (0..LARGE).map(|n| world.gateway.spawn_send(large(n))).collect();
    let mut served = 0;
    while !running.iter().any(|request| request.is_finished()) {
        let small = Request::post("/small").key(format!("\"{served}\""));
        world.send(small).await.is_fresh(201);
        served += 1;
    }
    assert!(served >= LARGE, "{served} small requests were served before the first large one");
    for request in running.drain(..) {
        request.await.expect("the client lives").is_fresh(201);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_was_refused_is_served_again_only_after_retry_after() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        Policy::payments(upstream).section("[overload]\nmax_running = 1\nmax_waiting = 0\n")
    })
    .await;
    let gate = Gate::new();
    world.upstream.next(Reply::status(201).held_by(&gate));
    let running = world.gateway.spawn_send(payment("running"));
    until("the first execution", async || (world.upstream.runs() == 1).then_some(())).await;

    let (mut client, began) = (world.gateway.connect().await, std::time::Instant::now());
    client.exchange(&payment(KEY)).await.is_problem(503, "overloaded", "same-key");
    gate.open();
    running.await.expect("the client lives").is_fresh(201);
    client.exchange(&payment(KEY)).await.is_fresh(201);
    assert!(began.elapsed().as_secs() >= 1, "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_replays_stay_within_answer_memory() {
    const RESPONSE: usize = 16 << 20;
    let world = World::start(StoreKind::Embedded, |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS).set("max_answer", "\"32MiB\"");
        Policy::with(upstream).route(route).section("[overload]\nanswer_memory = \"40MiB\"\n")
    })
    .await;
    world.upstream.next(Reply::status(201).body(vec![b'x'; RESPONSE]));
    let first = world.pay(KEY).await;
    first.is_fresh(201);
    let mut clients = Vec::new();
    for _ in 0..6 {
        let mut client = Connection::to(world.gateway.address()).await;
        client.send(&payment(KEY)).await.expect("sent");
        let head = patiently("an answer", client.response_head("POST")).await.expect("an answer");
        clients.push((head, client));
    }
    let replays = clients.iter().filter(|(head, _)| head.outcome() == Some("replayed")).count();
    assert_eq!(replays, 2, "two answers fit");
    let refused = clients.iter().filter(|(head, _)| head.outcome() == Some("overloaded")).count();
    assert_eq!(refused, 4);
    // Small responses and other keys are still served.
    let small = world.pay("\"small\"").await;
    world.pay("\"small\"").await.is_replay_of(small.is_fresh(201));
    drop(clients);
    until("room for another", async || {
        let again = world.pay(KEY).await;
        (again.status == 201).then(|| {
            again.is_replay_of(&first);
        })
    })
    .await;
    assert_eq!(world.upstream.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_responses_that_end_together_stay_within_the_budget_and_are_all_stored() {
    let idle = large::large_responses(1).await;
    let growth_mib = (large::large_responses(200).await - idle) / f64::from(1 << 20);
    // The budget, 32 MiB for copies on the way to the store, and 160 KiB for each operation.
    assert!(growth_mib < 64.0 + 32.0 + 32.0, "{growth_mib} MiB");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_that_waits_for_memory_keeps_its_lease_and_outlasts_the_upstream_timeout() {
    const RESPONSE: usize = 16 << 20;
    let world = World::start(StoreKind::Embedded, |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS).set("max_answer", "\"32MiB\"");
        let route = route.set("upstream_timeout", "\"3s\"").set("lease", "\"3s\"");
        Policy::with(upstream).route(route).section("[overload]\nmemory = \"24MiB\"\n")
    })
    .await;
    let gate = Gate::new();
    world.upstream.always(|_| Reply::status(201).body(vec![b'x'; RESPONSE]));
    world.pay("\"unread\"").await.is_fresh(201);
    world.upstream.next(Reply::status(201).body(vec![b'y'; RESPONSE]).held_by(&gate));
    let waiting = world.gateway.spawn_send(payment(KEY));
    world.upstream.until_runs(2).await;
    let mut unread = Connection::to(world.gateway.address()).await;
    unread.send(&payment("\"unread\"")).await.expect("sent");
    let head = patiently("an answer", unread.response_head("POST")).await.expect("an answer");
    assert_eq!(head.outcome(), Some("replayed"));
    gate.open();
    until("six renewals, which take longer than the timeout", async || {
        let renewals = world.gateway.metrics().await.sum("oncegate_lease_renewals_total", &[]);
        (renewals >= 6).then_some(())
    })
    .await;
    world.pay("\"new\"").await.is_problem(503, "overloaded", "same-key");
    drop(unread);
    let first = waiting.await.expect("the client lives");
    assert_eq!((first.status, first.body.len()), (201, RESPONSE));
    until("a replay", async || {
        let again = world.pay(KEY).await;
        (again.status == 201).then(|| assert!(again.body == first.body))
    })
    .await;
    assert_eq!(world.upstream.runs(), 2);
}

/// This takes the 30 s for which a response waits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_memory_a_success_is_passed_on_with_a_warning_and_a_failure_is_still_read() {
    const RESPONSE: usize = 16 << 20;
    let world = World::start(StoreKind::Embedded, |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS).set("max_answer", "\"32MiB\"");
        Policy::with(upstream).route(route).section("[overload]\nmemory = \"24MiB\"\n")
    })
    .await;
    let (gate, large) = (Gate::new(), |status| Reply::status(status).body(vec![b'x'; RESPONSE]));
    world.upstream.next(large(201));
    world.pay("\"unread\"").await.is_fresh(201);
    let mut waiting = Vec::new();
    for (key, status) in [("\"success\"", 201), ("\"failure\"", 504)] {
        world.upstream.next(large(status).held_by(&gate));
        waiting.push(world.gateway.spawn_send(payment(key)));
        world.upstream.until_runs(1 + waiting.len()).await;
    }
    let mut unread = Connection::to(world.gateway.address()).await;
    unread.send(&payment("\"unread\"")).await.expect("sent");
    patiently("an answer", unread.response_head("POST")).await.expect("an answer");
    gate.open();
    for response in waiting {
        assert_eq!(response.await.expect("the client lives").body.len(), RESPONSE);
    }
    world.gateway.until_logged("a response is passed on, and will not be stored").await;
    drop(unread);
    let retry = async |key| {
        let admitted =
            async || Some(world.pay(key).await).filter(|response| response.status != 503);
        until("room for a retry", admitted).await
    };
    let success = retry("\"success\"").await;
    assert!(success.status == 409 && success.text().contains("answer-not-kept"), "{success:?}");
    // Its body could have shown that the operation ran, so it was read and stored.
    let failure = retry("\"failure\"").await;
    assert_eq!((failure.status, failure.body.len()), (504, RESPONSE));
    assert_eq!(world.upstream.runs(), 3);
}

async fn limited_world(overload: &str) -> World {
    World::start(StoreKind::Redis, |upstream| {
        Policy::with(upstream)
            .route(Route::guarded(OPERATION, PAYMENTS).scope_header("X-Api-Key"))
            .section(&format!("[overload]\n{overload}"))
    })
    .await
}

fn tenant_payment_of(tenant: &str, key: &str) -> Request {
    payment(key).header("X-Api-Key", tenant)
}

#[tokio::test]
async fn a_request_beyond_max_running_is_refused_with_nothing_reserved() {
    let world = limited_world("max_running = 1\nmax_waiting = 1\nmax_wait = \"300ms\"").await;
    let gate = Gate::new();
    world.upstream.next(Reply::counted(1).held_by(&gate));
    let first = world.gateway.spawn_send(tenant_payment_of("a", KEY));
    world.upstream.until_runs(1).await;
    let refused = world.send(tenant_payment_of("a", "\"2\"")).await;
    refused.is_problem(503, "overloaded", "same-key");
    assert!(refused.retry_after_s() >= 1);
    gate.open();
    first.await.expect("the client lives").is_fresh(201);
    // Nothing was reserved, so the retry runs.
    world.send(tenant_payment_of("a", "\"2\"")).await.is_fresh(201);
    assert_eq!(world.upstream.runs(), 2);
}

#[tokio::test]
async fn a_queued_request_is_served_and_one_beyond_the_queue_is_refused() {
    let world = limited_world("max_running = 1\nmax_waiting = 1\nmax_wait = \"20s\"").await;
    let gate = Gate::new();
    world.upstream.next(Reply::counted(1).held_by(&gate));
    let first = world.gateway.spawn_send(tenant_payment_of("a", KEY));
    world.upstream.until_runs(1).await;
    let mut second = world.gateway.spawn_send(tenant_payment_of("a", "\"2\""));
    let mut third = world.gateway.spawn_send(tenant_payment_of("a", "\"3\""));
    // The later one finds the queue full.
    let (rejected, waiting) = tokio::select! {
        response = &mut second => (response, third),
        response = &mut third => (response, second),
    };
    rejected.expect("the client lives").is_problem(503, "overloaded", "same-key");
    gate.open();
    first.await.expect("the client lives").is_fresh(201);
    waiting.await.expect("the client lives").is_fresh(201);
}

#[tokio::test]
async fn bodies_beyond_body_memory_are_refused_until_memory_is_free() {
    let world = limited_world("body_memory = \"1MiB\"").await;
    let large = |key: &str| tenant_payment_of("a", key).body(vec![b'x'; 700 << 10]);
    let gate = Gate::new();
    world.upstream.next(Reply::counted(1).held_by(&gate));
    let first = world.gateway.spawn_send(large(KEY));
    world.upstream.until_runs(1).await;
    world.send(large("\"2\"")).await.is_problem(503, "overloaded", "same-key");
    world.send(tenant_payment_of("a", "\"3\"")).await.is_fresh(201);
    gate.open();
    first.await.expect("the client lives").is_fresh(201);
    until("room for another", async || {
        (world.send(large("\"2\"")).await.status == 201).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_scope_with_too_many_new_keys_is_refused_and_its_old_ones_are_answered() {
    let world = limited_world("live_keys = 2").await;
    let first = world.send(tenant_payment_of("a", "\"1\"")).await;
    world.send(tenant_payment_of("a", "\"2\"")).await.is_fresh(201);
    let refused = world.send(tenant_payment_of("a", "\"3\"")).await;
    refused.is_problem(429, "too-many-keys", "same-key");
    assert!(refused.retry_after_s() >= 1);
    world.send(tenant_payment_of("a", "\"1\"")).await.is_replay_of(first.is_fresh(201));
    world.send(tenant_payment_of("b", "\"3\"")).await.is_fresh(201);
    assert_eq!(world.upstream.runs(), 3);
}
