//! Senders and clients with a peculiarity, under the policies that the manual gives for them.

use oncegate_test_support::{
    Gateway, Policy, Request, Response, Route, Store, StoreKind, Upstream,
};

struct Service {
    upstream: Upstream,
    gateway: Gateway,
    /// Whether its key is a webhook's id, whose replay has only the status.
    is_webhook: bool,
    _store: Store,
}

impl Service {
    /// One route with a shared scope, and these built-in plugins with their configurations.
    async fn start(plugins: &[(&str, &str)]) -> Self {
        let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
        let names: Vec<&str> = plugins.iter().map(|(name, _)| *name).collect();
        let route = Route::guarded("receive", "/{*rest}").set("key", &format!("{names:?}"));
        let mut policy = Policy::new().upstream("payments", &[&upstream.url()]);
        for (name, config) in plugins {
            policy = policy.plugin(name, &format!("builtin:{name}"), config);
        }
        let gateway = Gateway::start(&store, policy.route(route.set("scope", "\"shared\""))).await;
        Self { upstream, gateway, is_webhook: names == ["webhook-id"], _store: store }
    }

    /// Each request is an operation of its own, and runs once although all are sent twice.
    async fn runs_each_once(&self, requests: &[Request]) {
        let mut responses: Vec<Response> = Vec::new();
        for request in requests {
            responses.push(self.gateway.send(request.clone()).await);
        }
        for (request, first) in requests.iter().zip(&responses) {
            let replay = self.gateway.send(request.clone()).await;
            if self.is_webhook {
                replay.is_status_of(first.is_fresh(201));
            } else {
                replay.is_replay_of(first.is_fresh(201));
            }
        }
        assert_eq!(self.upstream.runs(), requests.len());
    }
}

#[tokio::test]
async fn a_message_of_slack_that_is_no_event_is_forwarded() {
    let service = Service::start(&[("webhook-id", r#"{ style = "slack" }"#)]).await;
    let send = |body: &str| service.gateway.send(Request::post("/slack").json(body));
    let notice = send(r#"{"type":"app_rate_limited","minute_rate_limited":1518467820}"#).await;
    assert_eq!((notice.status, notice.outcome()), (201, Some("unprotected")));
    send(r#"{"type":"event_callback"}"#).await.has_code(400, "key-missing");
}

#[tokio::test]
async fn one_shopify_event_arrives_once_under_each_topic() {
    let service = Service::start(&[("webhook-id", r#"{ style = "shopify-event" }"#)]).await;
    let deliveries = [("orders/create", 1), ("orders/paid", 1), ("customers/create", 7)];
    let deliveries = deliveries.map(|(topic, id)| {
        let request = Request::post("/shopify").header("X-Shopify-Event-Id", "e1");
        request.header("X-Shopify-Topic", topic).json(&format!("{{\"id\":{id}}}"))
    });
    service.runs_each_once(&deliveries).await;
}

#[tokio::test]
async fn a_command_of_slack_is_forwarded() {
    let service = Service::start(&[("webhook-id", r#"{ style = "slack" }"#)]).await;
    let send = |kind: &str| {
        let request = Request::post("/slack").header("Content-Type", kind);
        service.gateway.send(request.body("command=%2Fdeploy&text=now"))
    };
    let command = send("application/x-www-form-urlencoded").await;
    assert_eq!((command.status, command.outcome()), (201, Some("unprotected")));
    send("application/json").await.has_code(400, "key-missing");
}

#[tokio::test]
async fn each_message_of_one_shopify_event_and_topic_arrives_once() {
    for prefix in ["X-Shopify", "Shopify"] {
        let service = Service::start(&[("webhook-id", r#"{ style = "shopify-event" }"#)]).await;
        let deliveries = [r#"{"id":1,"note":"a"}"#, r#"{"id":1,"tags":"b"}"#].map(|body| {
            let request = Request::post("/shopify").header(&format!("{prefix}-Event-Id"), "e1");
            request.header(&format!("{prefix}-Topic"), "orders/updated").json(body)
        });
        service.runs_each_once(&deliveries).await;
    }
}

#[tokio::test]
async fn shopify_events_have_headers_without_a_prefix() {
    let service = Service::start(&[("webhook-id", r#"{ style = "shopify" }"#)]).await;
    let delivery = |id| Request::post("/shopify").header("Shopify-Webhook-Id", id).json("{}");
    service.runs_each_once(&["w1", "w2"].map(delivery)).await;
}

#[tokio::test]
async fn two_telegram_bots_may_use_one_update_id() {
    let config = r#"{ fields = ["/update_id"], scope = ["path"] }"#;
    let service = Service::start(&[("json-fields", config)]).await;
    let updates = ["/bot-a", "/bot-b"].map(|path| Request::post(path).json(r#"{"update_id":7}"#));
    service.runs_each_once(&updates).await;
}

#[tokio::test]
async fn each_connected_stripe_account_has_its_own_keys() {
    let config = r#"{ key = ["header:Idempotency-Key"], scope = ["header:Stripe-Account"] }"#;
    let service = Service::start(&[("composite", config), ("header-key", "{ }")]).await;
    let charge = || Request::post("/v1/charges").header("Idempotency-Key", "k").json("{}");
    let of = |account: &str| charge().header("Stripe-Account", account);
    service.runs_each_once(&[of("acct_1"), of("acct_2"), charge()]).await;
}
