//! Metrics and the ledger.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::large;
use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{
    Gateway, Policy, Reply, Request, Route, Store, StoreKind, Upstream, World, case,
};
use serde_json::Value;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_takes_few_lines_of_the_metrics() {
    const ROUTES: usize = 20;
    let world = World::start(StoreKind::Embedded, |upstream| {
        let route = |n: usize| Route::guarded(&format!("operation-{n}"), &format!("/r{n}"));
        (0..ROUTES).map(route).fold(Policy::with(upstream), Policy::route)
    })
    .await;
    let lines = async || world.gateway.metrics().await.text.lines().count();
    let pay = async |n: usize| {
        world.send(Request::post(&format!("/r{n}")).key(KEY)).await.is_fresh(201);
    };
    pay(0).await;
    let before = lines().await;
    for n in 1..ROUTES {
        pay(n).await;
    }
    let more = lines().await - before;
    assert!(more <= 20 * (ROUTES - 1), "{more} lines for {} routes", ROUTES - 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn steps_are_timed_by_operation_where_the_policy_asks_for_it() {
    let upstream = Upstream::start().await;
    for (by_operation, labels) in
        [("false", "step=\"forward\""), ("true", "operation=\"create-payment\",step=\"forward\"")]
    {
        let store = Store::start(StoreKind::Embedded);
        let launch = Launch::new(&store, Policy::payments(&upstream));
        let gateway = launch.env("ONCEGATE_ADMIN__STEPS_BY_OPERATION", by_operation).start().await;
        gateway.send(payment(KEY)).await.is_fresh(201);
        let text = gateway.metrics().await.text;
        let line = format!("oncegate_step_duration_seconds_count{{{labels}}} 1\n");
        assert!(text.contains(&line), "{line}{text}");
    }
}

case!(on redis because "it writes earlier hours with commands of Redis",
    /// The size of a total does not grow with the number of hours.
    async fn the_ledger_can_be_summed_by_day_and_in_total(kind) {
        const HOURS: usize = 50;
        const OPERATIONS: usize = 40;
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
        large::fill_ledger(&store, HOURS, OPERATIONS);
        let ask = async |by: &str| {
            let response = gateway.ask(&format!("/ledger?hours={}{by}", HOURS + 1)).await;
            let ledger: Value = serde_json::from_slice(&response.body).expect("JSON");
            (response.body.len(), ledger["hours"].as_array().expect("a list").clone())
        };
        let executions = |entries: &[Value]| {
            let operations = entries.iter().flat_map(|entry| entry["operations"].as_array()).flatten();
            operations.map(|operation| operation["executions"].as_u64().expect("a number")).sum::<u64>()
        };
        let all = (2 * HOURS * OPERATIONS) as u64;
        let (long, hours) = ask("").await;
        assert_eq!((hours.len(), executions(&hours)), (HOURS, all));
        let (_, days) = ask("&by=day").await;
        assert!((3..=4).contains(&days.len()) && executions(&days) == all, "{} days", days.len());
        let (short, total) = ask("&by=total").await;
        assert_eq!((total.len(), executions(&total)), (1, all));
        assert!(short < long / 40, "{short} bytes, and {long}");
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_standard_process_metrics_are_exported() {
    let world = World::payments(StoreKind::Embedded).await;
    let metrics = world.gateway.metrics().await;
    for name in [
        "process_cpu_seconds_total",
        "process_resident_memory_bytes",
        "process_virtual_memory_bytes",
        "process_threads",
        "process_open_fds",
        "process_max_fds",
        "process_start_time_seconds",
    ] {
        let lines = metrics.text.lines().filter(|line| line.starts_with(&format!("{name} ")));
        assert_eq!(lines.count(), 1, "{name}: {}", metrics.text);
    }
    let value = |name| metrics.sum(name, &[]);
    let memory = world.gateway.memory_bytes();
    let reported = value("process_resident_memory_bytes");
    assert!(reported > memory / 2 && reported < memory * 2, "{reported} of {memory}");
    assert!((3..value("process_max_fds")).contains(&value("process_open_fds")), "{}", metrics.text);
    let again = world.gateway.metrics().await.sum("process_start_time_seconds", &[]);
    assert_eq!(again, value("process_start_time_seconds"), "a start is a start");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_endpoint_has_metrics_until_it_leaves_the_policy() {
    let (first, second, store) =
        (Upstream::start().await, Upstream::start().await, Store::start(StoreKind::Embedded));
    let shut = Upstream::shut();
    let both = |upstream: &Upstream| {
        let guarded = Route::guarded(OPERATION, "/v1/payments");
        let section = format!("[upstream.down]\nendpoints = [{:?}]\n", shut.url());
        Policy::with(upstream)
            .section(&section)
            .route(guarded)
            .route(Route::open("down", &["GET"], "/down").set("upstream", "\"down\""))
    };
    let gateway = Gateway::start(&store, both(&first)).await;
    for n in 0..3 {
        gateway.send(payment(format!("\"{n}\""))).await.is_fresh(201);
    }
    first.next(Reply::status(503));
    gateway.send(payment("\"refused\"")).await;
    first.next(Reply::nothing(End::Reset));
    gateway.send(payment("\"lost\"")).await.is_ambiguous_failure();
    assert_eq!(gateway.send(Request::get("/down")).await.status, 502);

    let metrics = gateway.metrics().await;
    let url = first.url();
    let of = |name: &str, more: &[(&str, &str)]| {
        let mut labels = vec![("upstream", "payments"), ("endpoint", url.as_str())];
        labels.extend(more);
        metrics.sum(name, &labels)
    };
    let ended = |result| of("oncegate_upstream_requests_total", &[("result", result)]);
    assert_eq!(["2xx", "5xx", "lost", "unsent"].map(ended), [3, 1, 1, 0], "{}", metrics.text);
    assert_eq!(of("oncegate_upstream_up", &[]), 1);
    assert_eq!(of("oncegate_upstream_requests_running", &[]), 0);
    let made = of("oncegate_upstream_connections_total", &[("result", "made")]);
    assert_eq!(made, first.seen().connections as u64);
    let down = |name: &str, result| metrics.sum(name, &[("upstream", "down"), ("result", result)]);
    assert!(down("oncegate_upstream_requests_total", "unsent") > 0, "{}", metrics.text);
    assert!(down("oncegate_upstream_connections_total", "failed") > 0, "{}", metrics.text);

    gateway.reload(both(&second)).await;
    let text = gateway.metrics().await.text;
    let shown = |upstream: &Upstream| text.contains(&format!("{:?}", upstream.url()));
    assert!(shown(&second) && !shown(&first), "{text}");
}

/// Its client probably expects protection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_on_an_unguarded_route_is_counted() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let policy =
        Policy::payments(&upstream).route(Route::open("rest", &["POST", "GET"], "/{*rest}"));
    let gateway = Gateway::start(&store, policy).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    assert_eq!(gateway.send(Request::post("/v2/payments").key(KEY).json(BODY)).await.status, 201);
    assert_eq!(gateway.send(Request::post("/v2/payments").json(BODY)).await.status, 201);
    assert_eq!(gateway.send(Request::get("/v2/payments").key(KEY)).await.status, 201);
    let metrics = gateway.metrics().await;
    assert_eq!(metrics.sum("oncegate_unguarded_keys_total", &[("operation", "rest")]), 1);
    assert_eq!(metrics.sum("oncegate_unguarded_keys_total", &[]), 1);
}
