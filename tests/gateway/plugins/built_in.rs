//! The plugins `composite`, `graphql`, `json-fields`, `jwt-subject` and `webhook-id`. `cases`
//! covers `header-key` and `fingerprint`.

use oncegate_test_support::{
    Gateway, Policy, Request, Response, Route, Store, StoreKind, Upstream,
};

struct PluginRoute {
    upstream: Upstream,
    gateway: Gateway,
    _store: Store,
}

impl PluginRoute {
    async fn start(plugin: &str, config: &str, route: impl FnOnce(Route) -> Route) -> Self {
        let upstream = Upstream::start().await;
        let store = Store::start(StoreKind::Embedded);
        let guarded = Route::guarded("take", "/take/{id}").set("key", "[\"shipped\"]");
        let policy = Policy::new()
            .upstream("payments", &[&upstream.url()])
            .plugin("shipped", &format!("builtin:{plugin}"), config)
            .route(route(guarded));
        let gateway = Gateway::start(&store, policy).await;
        Self { upstream, gateway, _store: store }
    }

    async fn send(&self, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let mut request = Request::post(path);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        self.gateway.send(request.json(body)).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn composite_frames_several_sources_into_key_scope_and_fingerprint() {
    let config = r#"{ key = ["text:order", "path-param:id", "json:/line"],
        scope = ["header:X-Tenant"], fingerprint = ["body-json"] }"#
        .replace('\n', " ");
    let world = PluginRoute::start("composite", &config, |route| route).await;
    let a = [("X-Tenant", "a")];
    let first = world.send("/take/17", &a, r#"{"line":1,"n":2}"#).await;
    first.is_fresh(201);
    world.send("/take/17", &a, r#"{ "n": 2, "line": 1.0 }"#).await.is_replay_of(&first);
    world.send("/take/17", &a, r#"{"line":1,"n":3}"#).await.is_mismatch();
    world.send("/take/17", &[("X-Tenant", "b")], r#"{"line":1,"n":2}"#).await.is_fresh(201);
    world.send("/take/18", &a, r#"{"line":1,"n":2}"#).await.is_fresh(201);
    world.send("/take/17", &a, r#"{"line":2,"n":2}"#).await.is_fresh(201);
    assert_eq!(world.upstream.runs(), 4);
    // Without the tenant there is no key.
    let refused = world.send("/take/17", &[], r#"{"line":1,"n":2}"#).await;
    refused.is_problem(400, "key-missing", "new-key");
    assert_eq!(world.upstream.runs(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_fields_make_the_key_however_the_body_is_written() {
    let config = r#"{ fields = ["/order/id"], optional = ["/line"] }"#;
    let world = PluginRoute::start("json-fields", config, |route| {
        route.set("fingerprint", "{ mode = \"json\", ignore = [\"/sent_at\"] }")
    })
    .await;
    let first = world.send("/take/1", &[], r#"{"order":{"id":"o-1"},"sent_at":1}"#).await;
    first.is_fresh(201);
    let again = world.send("/take/1", &[], "{ \"sent_at\": 2, \"order\": { \"id\": \"o-1\" } }");
    again.await.is_replay_of(&first);
    world.send("/take/1", &[], r#"{"order":{"id":"o-1"},"n":5}"#).await.is_mismatch();
    // Another line is another key, and a missing line differs from an empty one.
    world.send("/take/1", &[], r#"{"order":{"id":"o-1"},"line":""}"#).await.is_fresh(201);
    assert_eq!(world.upstream.runs(), 2);
    for nothing in ["{}", r#"{"order":{"id":null}}"#, "not json", "[]"] {
        let refused = world.send("/take/1", &[], nothing).await;
        refused.is_problem(400, "key-missing", "new-key");
    }
    assert_eq!(world.upstream.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn webhook_ids_in_headers_are_one_message_however_often_it_is_signed() {
    for (style, header) in [
        ("standard", "webhook-id"),
        ("github", "X-GitHub-Delivery"),
        ("shopify", "X-Shopify-Webhook-Id"),
        ("shopify-event", "X-Shopify-Event-Id"),
    ] {
        let config = format!("{{ style = {style:?} }}");
        let world = PluginRoute::start("webhook-id", &config, |route| route).await;
        let delivery = async |id: &str, signature: &str, body: &str| {
            let headers = [(header, id), ("webhook-signature", signature)];
            world.send("/take/hook", &headers, body).await
        };
        let first = delivery("msg_1", "v1,a", "{\"a\":1}").await;
        first.is_fresh(201);
        delivery("msg_1", "v1,b", "{\"a\":1}").await.is_status_of(&first);
        delivery("msg_1", "v1,c", "{\"a\":2}").await.is_mismatch();
        delivery("msg_2", "v1,d", "{\"a\":1}").await.is_fresh(201);
        assert_eq!(world.upstream.executions()[0].key(), Some("\"msg_1\""), "{style}");
        let refused = world.send("/take/hook", &[], "{}").await;
        refused.is_problem(400, "key-missing", "new-key");
        assert_eq!(world.upstream.runs(), 2, "{style}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn webhook_ids_in_bodies_survive_what_changes_between_deliveries() {
    let world = PluginRoute::start("webhook-id", "{ style = \"stripe\" }", |route| route).await;
    let delivery = async |id: &str, pending: u32, amount: u32| {
        let body =
            format!("{{\"id\":\"{id}\",\"amount\":{amount},\"pending_webhooks\":{pending}}}");
        let signature = format!("t=1,v1={pending}");
        world.send("/take/hook", &[("Stripe-Signature", &signature)], &body).await
    };
    let first = delivery("evt_1", 2, 100).await;
    first.is_fresh(201);
    delivery("evt_1", 1, 100).await.is_status_of(&first);
    delivery("evt_1", 1, 200).await.is_mismatch();
    delivery("evt_2", 1, 100).await.is_fresh(201);
    let refused = world.send("/take/hook", &[], "{\"amount\":1}").await;
    refused.is_problem(400, "key-missing", "new-key");
    assert_eq!(world.upstream.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn graphql_mutations_run_once_and_queries_are_let_through() {
    let world = PluginRoute::start("graphql", "{}", |route| {
        route.set("fingerprint", "{ mode = \"json\", ignore = [\"/query\"] }")
    })
    .await;
    let pay = r#"{"query":"mutation Pay($a:Int!){pay(amount:$a){id}}","variables":{"a":5}}"#;
    let spaced =
        r#"{"variables":{"a":5.0},"query":"mutation Pay($a: Int!) { pay(amount: $a) { id } }"}"#;
    let first = world.send("/take/1", &[], pay).await;
    first.is_fresh(201);
    world.send("/take/1", &[], spaced).await.is_replay_of(&first);
    world.send("/take/1", &[], &pay.replace(":5}", ":6}")).await.is_fresh(201);
    for _ in 0..2 {
        let looked = world.send("/take/1", &[], r#"{"query":"{ balance }"}"#).await;
        assert_eq!((looked.status, looked.outcome()), (201, Some("unprotected")), "{looked:?}");
    }
    assert_eq!(world.upstream.runs(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jwt_subject_refuses_an_unauthenticated_request() {
    let world = PluginRoute::start("jwt-subject", "{}", |route| route).await;
    let headers = [("Idempotency-Key", "\"k\""), ("Authorization", "Bearer e30.e30.")];
    let refused = world.send("/take/1", &headers, "{}").await;
    assert_eq!(refused.status, 401, "{refused:?}");
    assert_eq!(world.upstream.runs(), 0);
}
