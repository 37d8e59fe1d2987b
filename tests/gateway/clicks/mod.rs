//! People and agents send no keys: double clicks, deliberate repeats, and answers that reach nobody.

mod consecutive;
mod large;
mod protocols;
mod scripts;
mod undelivered;

use oncegate_test_support::http1::Connection;
use oncegate_test_support::wait::until;
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Response, Route, Store, StoreKind, Upstream,
};
use tokio::task::JoinHandle;

const FORM: &str = "application/x-www-form-urlencoded";

/// An application behind two gateways, or behind one on the embedded store.
struct Site {
    gateways: Vec<Gateway>,
    upstream: Upstream,
    store: Store,
}

impl Site {
    /// Guards all paths, with these further settings. `/other` has a route of its own with the same ones, and
    /// `/beacon` has one without them.
    async fn forms(kind: StoreKind, settings: &[(&str, &str)]) -> Self {
        let plain = |operation, path| {
            route(operation, path).set("key", r#"["client-key", "form"]"#).set("only_forms", "true")
        };
        let with_settings =
            |route| settings.iter().fold(route, |it: Route, (name, value)| it.set(name, value));
        Self::start(kind, |policy| {
            policy
                .fingerprint("form", &["path", "form"])
                .route(with_settings(plain("submit", "/{*rest}")))
                .route(with_settings(plain("other", "/other")))
                .route(plain("beacon", "/beacon"))
        })
        .await
    }

    async fn start(kind: StoreKind, policy: impl FnOnce(Policy) -> Policy) -> Self {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let policy = policy(Policy::with(&upstream));
        let mut gateways = vec![Gateway::start(&store, &policy).await];
        if kind != StoreKind::Embedded {
            gateways.push(Gateway::start(&store, &policy).await);
        }
        Self { gateways, upstream, store }
    }

    /// The gateways take turns by this number.
    fn gateway(&self, number: usize) -> &Gateway {
        &self.gateways[number % self.gateways.len()]
    }

    /// Sends the requests one after the other, each to another gateway, and returns their outcomes.
    async fn outcomes(&self, requests: &[&Request]) -> String {
        let mut outcomes = Vec::new();
        for (number, request) in requests.iter().enumerate() {
            let response = self.gateway(number).send((*request).clone()).await;
            outcomes.push(response.outcome().unwrap_or("passed").to_owned());
        }
        outcomes.join(" ")
    }

    /// Sends a request to the first gateway. The upstream executes it, and gives `reply` when the gate opens.
    async fn begin(&self, request: &Request, reply: Reply) -> (Connection, Gate) {
        let (gate, runs) = (Gate::new(), self.upstream.runs());
        self.upstream.next(reply.held_by(&gate));
        let mut client = self.gateway(0).connect().await;
        client.send(request).await.expect("the request is sent");
        self.upstream.until_runs(runs + 1).await;
        (client, gate)
    }

    /// Closes a connection to the first gateway, and waits until that has noticed it.
    async fn leave(&self, client: Connection) {
        let gone = async || self.gateway(0).metrics().await.outcome("client-gone");
        let before = gone().await;
        drop(client);
        until("the disconnect", async || (gone().await > before).then_some(())).await;
    }

    /// Sends a duplicate of a running request, and returns when it waits.
    async fn click_again(&self, gateway: usize, request: &Request) -> JoinHandle<Response> {
        let before = self.commands(gateway, "reserve").await;
        let waiting = self.gateway(gateway).spawn_send(request.clone());
        // A waiter asks twice: before and after it subscribes.
        self.until_commands(gateway, "reserve", before + 2).await;
        waiting
    }

    /// Executes a request whose client leaves before the response.
    async fn abandon(&self, request: &Request) {
        let before = self.commands(0, "finish").await;
        let (client, gate) = self.begin(request, Reply::counted(self.upstream.runs() + 1)).await;
        self.leave(client).await;
        gate.open();
        self.until_commands(0, "finish", before + 1).await;
    }

    async fn commands(&self, gateway: usize, command: &str) -> u64 {
        let metrics = self.gateway(gateway).metrics().await;
        metrics.sum("oncegate_store_command_duration_seconds_count", &[("command", command)])
    }

    async fn until_commands(&self, gateway: usize, command: &str, count: u64) {
        until(command, async || (self.commands(gateway, command).await >= count).then_some(()))
            .await;
    }
}

/// A route whose callers have a cookie, and whose duplicates wait.
fn route(operation: &str, path: &str) -> Route {
    Route::guarded(operation, path)
        .set("scope", r#"{ cookie = "sid" }"#)
        .set("missing_key", r#""forward""#)
        .set("in_flight", r#"{ wait = "1h" }"#)
}

fn post(path: &str) -> Request {
    Request::post(path).header("Cookie", "sid=secret-of-ana")
}

fn form(path: &str) -> Request {
    post(path).header("Content-Type", FORM).body("item=7")
}

async fn response_of(mut client: Connection) -> Response {
    oncegate_test_support::wait::patiently("the answer", client.response("POST"))
        .await
        .expect("a whole answer")
}
