//! Plugins that interpret the upstream's responses, and probe it about unknown keys.

use std::time::SystemTime;

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gateway, Policy, Reply, Response, Route, Store, StoreKind, Upstream, case, guests,
};
use tempfile::TempDir;

/// Starts a gateway with a second plugin, which the route names in `field`. The plugin's file lives
/// as long as the returned directory.
async fn start_with_plugin(
    store: &Store,
    upstream: &Upstream,
    field: &str,
    plugin: Plugin,
) -> (Gateway, TempDir) {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let file = guests::write(directory.path(), "besides.wasm", plugin.component);
    let route = Route::guarded(OPERATION, PAYMENTS).set(field, plugin.setting);
    let policy = Policy::with(upstream)
        .plugin("besides", &file.display().to_string(), plugin.config)
        .route(route);
    (Gateway::start(store, policy).await, directory)
}

struct Plugin {
    component: &'static [u8],
    config: &'static str,
    setting: &'static str,
}

impl Plugin {
    fn payment_state(setting: &'static str) -> Self {
        Self { component: guests::payment_state(), config: "{}", setting }
    }
}

case!(on all,
    /// "busy" in the body releases the key, and "pending" is stored for a minute.
    async fn a_plugin_says_what_a_response_means(store) {
        let (upstream, store) = (Upstream::start().await, Store::start(store));
        let plugin = Plugin::payment_state("{ plugin = \"besides\" }");
        let (gateway, _directory) = start_with_plugin(&store, &upstream, "settle", plugin).await;

        upstream.next(Reply::status(500).json("{\"state\":\"busy\"}"));
        let busy = gateway.send(payment(KEY)).await;
        assert_eq!((busy.status, busy.outcome()), (500, Some("released")), "{busy:?}");
        upstream.next(Reply::status(202).json("{\"state\":\"pending\"}"));
        let pending = gateway.send(payment(KEY)).await;
        pending.is_fresh(202);
        gateway.send(payment(KEY)).await.is_replay_of(&pending);
        let lasts = |response: &Response| {
            let ends = response.header("idempotency-expires").expect("an end");
            let ends = httpdate::parse_http_date(ends).expect("a date");
            ends.duration_since(SystemTime::now()).map_or(0, |left| left.as_secs())
        };
        assert!(lasts(&pending) <= 61, "{pending:?}");

        let other = gateway.send(payment("\"another\"")).await;
        other.is_fresh(201);
        assert!(lasts(&other) > 3600, "left to the route: {other:?}");
        assert_eq!(upstream.runs(), 3);
    }
);

case!(on all,
    /// Not even with a status that would release the key by default.
    async fn a_plugin_cannot_release_a_success_and_a_failing_plugin_releases_nothing(store) {
        for (behaviour, status, outcome) in [
            ("{ behaviour = \"release-success\", when_header = \"x-hostile\" }", 201, "fresh"),
            ("{ behaviour = \"trap-settle\", when_header = \"x-hostile\" }", 503, "unknown"),
        ] {
            let (upstream, store) = (Upstream::start().await, Store::start(store));
            let plugin = Plugin {
                component: guests::hostile(),
                config: behaviour,
                setting: "{ plugin = \"besides\" }",
            };
            let (gateway, _directory) = start_with_plugin(&store, &upstream, "settle", plugin).await;
            upstream.next(Reply::status(status).json("{}"));
            let attack = || payment(KEY).header("X-Hostile", "1");
            let first = gateway.send(attack()).await;
            assert_eq!((first.status, first.outcome()), (status, Some(outcome)), "{behaviour}");
            gateway.send(attack()).await;
            assert_eq!(upstream.runs(), 1, "{behaviour}");
            let failures = gateway.metrics().await.sum("oncegate_plugin_failures_total", &[]);
            assert_eq!(failures, 1, "{behaviour}");
        }
    }
);

case!(on all,
    /// The plugin builds the request, the gateway sends it, and the plugin reads the response.
    async fn a_plugin_probes_an_unknown_key(store) {
        const BOOKED: &str = "[{\"state\":\"booked\"}]";
        for (success, json, status, outcome, runs) in [
            ("booked", "[]".to_owned(), 201, "fresh", 3),
            ("denied", "[]".to_owned(), 409, "unknown", 2),
            ("booked", BOOKED.to_owned(), 200, "replayed", 2),
            ("booked", large(BOOKED), 200, "replayed", 2),
        ] {
            let case = format!("{} in {} bytes", json.trim(), json.len());
            let (upstream, store) = (Upstream::start().await, Store::start(store));
            upstream.always(move |execution| match execution.method.as_str() {
                "GET" if execution.target.ends_with("=booked") => Reply::status(200).json(BOOKED),
                "GET" => Reply::status(200).json(&json),
                _ => Reply::counted(execution.run),
            });
            let plugin = Plugin::payment_state(
                "{ plugin = \"besides\", answer = \"probe\", after = \"0s\", tries = 0, pause = \"10ms\" }",
            );
            let (gateway, _directory) = start_with_plugin(&store, &upstream, "probe", plugin).await;
            gateway.send(payment(success)).await.is_fresh(201);
            upstream.next(Reply::nothing(End::Reset));
            gateway.send(payment(KEY)).await.is_ambiguous_failure();
            let retry = gateway.send(payment(KEY)).await;
            assert_eq!((retry.status, retry.outcome()), (status, Some(outcome)), "{case}");
            let executions = upstream.executions();
            let probe = executions.iter().find(|execution| execution.method == "GET");
            let key = KEY.trim_matches('"').replace('-', "%2D");
            assert_eq!(probe.expect("a question").target, format!("/v1/payments?key={key}"));
            let posted = executions.iter().filter(|execution| execution.method == "POST");
            assert_eq!(posted.count(), runs, "{case}");
        }
    }
);

/// Pads the JSON until the gateway parses it on the blocking pool.
fn large(json: &str) -> String {
    json.to_owned() + &" ".repeat(100_000)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plugin_says_what_a_large_response_means() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let plugin = Plugin::payment_state("{ plugin = \"besides\" }");
    let (gateway, _directory) = start_with_plugin(&store, &upstream, "settle", plugin).await;
    upstream.next(Reply::status(500).json(&large("{\"state\":\"busy\"}")));
    assert_eq!(gateway.send(payment(KEY)).await.outcome(), Some("released"));
    upstream.next(Reply::status(500).json(&large("{\"state\":\"booked\"}")));
    let booked = gateway.send(payment(KEY)).await;
    gateway.send(payment(KEY)).await.is_replay_of(booked.is_fresh(500));
    assert_eq!(upstream.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_that_asks_a_plugin_for_more_than_it_can_answer_is_refused() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    let asks = Policy::payments_with(&upstream, "settle", "{ plugin = \"client-key\" }");
    gateway.reload_refused(&asks.to_string(), "for the world `settling`").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plugin_of_a_route_wins_over_a_declared_release() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let plugin = Plugin::payment_state("{ plugin = \"besides\" }");
    let (gateway, _directory) = start_with_plugin(&store, &upstream, "settle", plugin).await;
    let pending = Reply::status(202).json("{\"state\":\"pending\"}");
    upstream.next(pending.header("Idempotency-Status", "released"));
    let first = gateway.send(payment(KEY)).await;
    gateway.send(payment(KEY)).await.is_replay_of(first.is_fresh(202));
}
