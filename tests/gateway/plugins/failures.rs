//! Plugins that fail on requests: whose mistake it is, and when new policies are rolled back.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Request, Route, Store, StoreKind, Upstream, guests};

use super::TRIGGER;

/// An overlap that outlasts every test.
const OVERLAP: &str = "{ until = \"2099-01-01T00:00:00Z\", key = [\"own\"] }";

struct Deployment {
    gateway: Gateway,
    upstream: Upstream,
    directory: tempfile::TempDir,
    _store: Store,
}

impl Deployment {
    /// Starts a gateway whose plugin `own` takes the key from `Idempotency-Key`, unchanged.
    async fn start(route: impl FnOnce(Route) -> Route) -> Self {
        let upstream = Upstream::start().await;
        let store = Store::start(StoreKind::Embedded);
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        guests::write(directory.path(), "own.wasm", guests::hostile());
        let policy = policy(&upstream, &directory).route(route(guarded("own")));
        let gateway = Launch::new(&store, policy).start().await;
        Self { gateway, upstream, directory, _store: store }
    }

    /// Reloads with a faulty plugin `new` that makes the keys. Returns the new generation.
    async fn deploy(&self, behaviour: &str, overlap: &str) -> u64 {
        let config = format!("{{ behaviour = {behaviour:?}, when_header = {TRIGGER:?} }}");
        let policy = policy(&self.upstream, &self.directory)
            .plugin("new", &component(&self.directory), &config)
            .route(guarded("new").set("overlap", overlap));
        self.gateway.reload(policy).await;
        self.gateway.generation().await
    }

    async fn until_generation(&self, number: u64) {
        until("that generation to serve", async || {
            (self.gateway.generation().await == number).then_some(())
        })
        .await;
    }
}

fn component(directory: &tempfile::TempDir) -> String {
    directory.path().join("own.wasm").display().to_string()
}

fn policy(upstream: &Upstream, directory: &tempfile::TempDir) -> Policy {
    let listener = "[listener]\naddress = \"127.0.0.1:0\"\ntrusted_proxies = [\"127.0.0.0/8\"]\n";
    let config = "{ behaviour = \"quote\", when_header = \"X-Quoted\" }";
    Policy::with(upstream).section(listener).plugin("own", &component(directory), config)
}

fn guarded(plugin: &str) -> Route {
    Route::guarded(OPERATION, PAYMENTS)
        .set("key", &format!("[{plugin:?}]"))
        .scope_header("X-Customer")
}

/// A payment of one of several customers. Each has its own IP address.
fn pays(customer: usize, key: impl AsRef<[u8]>) -> Request {
    payment(key)
        .header("X-Customer", format!("customer-{customer}"))
        .header("X-Forwarded-For", format!("192.0.2.{customer}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_key_from_a_plugin_is_a_400_and_no_plugin_failure() {
    let deployment = Deployment::start(|route| route).await;
    for (key, explains) in
        [("", "is empty"), ("schlüssel", "Character 5 "), (&"k".repeat(300), "has 300 bytes")]
    {
        let refused = deployment.gateway.send(pays(1, key)).await;
        refused.is_invalid_key();
        assert!(refused.text().contains(explains), "{}", refused.text());
    }
    assert_eq!(deployment.upstream.runs(), 0);
    let failures = deployment.gateway.metrics().await.sum("oncegate_plugin_failures_total", &[]);
    assert_eq!(failures, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_plugin_error_also_applies_to_an_invalid_key() {
    for (how, outcome) in [("next", "fresh"), ("forward", "unprotected")] {
        let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        guests::write(directory.path(), "own.wasm", guests::hostile());
        let route = guarded("own").set("key", "[\"own\", \"body\"]");
        let route = route.set("on_plugin_error", &format!("{how:?}"));
        let policy = policy(&upstream, &directory).fingerprint("body", &["body"]).route(route);
        let response = Gateway::start(&store, policy).await.send(pays(1, "k".repeat(256))).await;
        assert_eq!((response.status, response.outcome()), (201, Some(outcome)), "{response:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plugin_may_quote_whatever_a_client_wrote() {
    let deployment = Deployment::start(|route| route).await;
    for written in ["SUMMER", "SUM\tMER", &"x".repeat(2000)] {
        let request = pays(1, KEY).header("X-Quoted", "1").header(TRIGGER, written);
        let refused = deployment.gateway.send(request).await;
        refused.is_problem(422, "plugin-refused", "new-key");
        assert!(refused.text().contains("There is no coupon "), "{}", refused.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failures_for_one_client_among_several_cause_no_rollback() {
    let deployment = Deployment::start(|route| route).await;
    for customer in 1..6 {
        deployment.gateway.send(pays(customer, "before")).await.is_fresh(201);
    }
    let new = deployment.deploy("trap", OVERLAP).await;
    for n in 0..15 {
        let strange = pays(1, format!("strange-{n}")).header(TRIGGER, "1");
        deployment.gateway.send(strange).await.is_problem(500, "plugin-failed", "same-key");
    }
    deployment.gateway.until_logged("policies are kept").await;
    assert_eq!(deployment.gateway.generation().await, new);
    deployment.gateway.send(pays(2, "after")).await.is_fresh(201);

    // A failure for a second client causes the rollback.
    deployment.gateway.send(pays(3, "also").header(TRIGGER, "1")).await;
    deployment.until_generation(new - 1).await;
    deployment.gateway.send(pays(3, "also").header(TRIGGER, "1")).await.is_fresh(201);

    // The number of a generation is not used again.
    assert_eq!(deployment.deploy("fail", OVERLAP).await, new + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_the_former_policies_also_refuse_cause_no_rollback() {
    let deployment = Deployment::start(|route| route).await;
    // If the route had only one client, a failure for one client would be enough.
    for customer in 1..6 {
        deployment.gateway.send(pays(customer, "before")).await.is_fresh(201);
    }
    let new = deployment.deploy("empty-key", OVERLAP).await;
    for n in 0..15 {
        deployment.gateway.send(pays(n, "schlüssel")).await.is_invalid_key();
        let quoted = pays(n, KEY).header(TRIGGER, "1").header("X-Quoted", "1");
        deployment.gateway.send(quoted).await.is_invalid_key();
    }
    // Only failures of requests that the former policies accept count.
    for customer in [1, 2] {
        assert_eq!(deployment.gateway.generation().await, new);
        // The former rule finds a key, and applies during the overlap.
        deployment.gateway.send(pays(customer, "good").header(TRIGGER, "1")).await;
    }
    deployment.until_generation(new - 1).await;
    let status = deployment.gateway.status().await;
    let error = status["last_reload"]["error"].as_str().expect("a reason");
    assert!(error.contains("plugin `new` failed in 32 of 32 calls"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_plugin_is_rolled_back_if_there_is_only_one_client() {
    for behaviour in ["trap", "fail", "wrong-status"] {
        let deployment = Deployment::start(|route| route).await;
        deployment.gateway.send(pays(1, "before")).await.is_fresh(201);
        let new = deployment.deploy(behaviour, OVERLAP).await;
        for n in 0..10 {
            let usual = pays(1, format!("usual-{n}")).header(TRIGGER, "1");
            deployment.gateway.send(usual).await.is_problem(500, "plugin-failed", "same-key");
        }
        deployment.until_generation(new - 1).await;
    }
}

/// An `overlap = "none"` in the former policies refers to an earlier change, and does not permit
/// this one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_rollback_happens_that_would_forget_keys() {
    let formers: [fn(Route) -> Route; 3] = [
        |route| route.set("overlap", "\"none\""),
        |route| route.set("mode", "\"shadow\"").set("overlap", "\"none\""),
        |_| Route::open(OPERATION, &["POST"], PAYMENTS),
    ];
    for former in formers {
        let deployment = Deployment::start(former).await;
        deployment.gateway.send(pays(1, "before")).await;
        let new = deployment.deploy("trap", "\"none\"").await;
        let first = deployment.gateway.send(pays(1, "kept")).await;
        first.is_fresh(201);
        for n in 0..12 {
            let request = pays(n % 3, format!("key-{n}")).header(TRIGGER, "1");
            deployment.gateway.send(request).await.is_problem(500, "plugin-failed", "same-key");
        }
        deployment.gateway.until_logged("goes on serving").await;
        assert_eq!(deployment.gateway.generation().await, new);
        deployment.gateway.send(pays(1, "kept")).await.is_replay_of(&first);
        let status = deployment.gateway.status().await;
        let error = status["last_reload"]["error"].as_str().expect("a reason");
        let explains = error.contains("would run again") || error.contains("does not protect");
        assert!(error.contains("plugin `new` failed") && explains, "{error}");
    }
}
