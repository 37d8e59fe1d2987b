//! Takes a starter to its second version while a gateway serves the file that `plugin build` writes.

use std::path::Path;
use std::time::Duration;

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::http1::Request;
use oncegate_test_support::policy::{Policy, Route};
use oncegate_test_support::{Gateway, Response, Store, StoreKind, Upstream};

use super::environment::text;

/// A debug build on a busy machine needs more than the defaults.
const LIMITS: &str = "[plugin_limits]\nwall_time = \"10s\"\ncompile_time = \"10m\"\n";
const LOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// A gateway with the first version, which has executed one order.
pub(super) struct FirstVersion {
    gateway: Gateway,
    upstream: Upstream,
    policy: String,
    response: Response,
    _store: Store,
}

/// The first version takes its key from the header, and the second from the body.
fn order() -> Request {
    Request::post("/orders").header("X-Order", "SO-17").json(r#"{"order":17}"#)
}

impl FirstVersion {
    /// `cache` has what `plugin build` has compiled.
    pub(super) async fn serve(component: &Path, cache: &Path) -> Self {
        let upstream = Upstream::start().await;
        let store = Store::start(StoreKind::Embedded);
        let route = Route::guarded("order", "/orders").set("key", "[\"own\"]");
        let policy = Policy::payments(&upstream).section(LIMITS);
        let policy = policy.plugin("own", &text(component), "{}").route(route).to_string();
        let launch = Launch::new(&store, &policy).program(&binary()).patience(LOAD_TIMEOUT);
        let gateway = launch.env("XDG_CACHE_HOME", &text(cache)).start().await;
        let response = gateway.send(order()).await;
        response.is_fresh(201);
        Self { gateway, upstream, policy, response, _store: store }
    }

    /// After the next build: follows the advice of the refused reload, and retries the order.
    pub(super) async fn replace(self) {
        self.gateway.reload_as_advised(&self.policy).await;
        self.gateway.send(order()).await.is_replay_of(&self.response);
        assert_eq!(self.upstream.runs(), 1);
    }
}
