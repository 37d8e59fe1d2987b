//! Redeliveries, message ids and senders.

use oncegate_test_support::sender::SECRET;
use oncegate_test_support::upstream::End;
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Response, Route, Store, StoreKind, Upstream, case,
    sender, wait,
};

use super::{BODY, Example, delivery, signed, webhook_policy};

fn message(id: &str) -> Request {
    signed("/webhooks/billing", &sender::standard(SECRET, "webhook", id, BODY))
}

case!(on all,
    async fn an_event_is_forwarded_until_the_receiver_accepts_it(store) {
        let world = Example::start(store).await;
        let statuses = [302, 400, 401, 404, 409, 410, 422, 500, 501, 502, 503, 504];
        let failures = statuses.iter().map(|status| (status.to_string(), Reply::status(*status)));
        let broken = [End::Reset, End::Close].map(|end| (format!("{end:?}"), Reply::nothing(end)));
        for (name, failure) in failures.chain(broken) {
            let runs = world.receiver.runs();
            let send = async || world.gateway.send(message(&format!("msg_{name}"))).await;
            world.receiver.next(failure.clone());
            world.receiver.next(failure);
            for _ in 0..2 {
                let failed = send().await;
                assert!(!(200..300).contains(&failed.status), "{name}: {failed:?}");
            }
            let taken = send().await;
            taken.is_fresh(201);
            send().await.is_replay_of(&taken);
            assert_eq!(world.receiver.runs(), runs + 3, "{name}");
        }
    }
);

case!(on all,
    async fn a_redelivery_waits_for_the_running_delivery(store) {
        let world = Example::start(store).await;
        let gate = Gate::new();
        world.receiver.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(message("msg_slow"));
        world.receiver.until_runs(1).await;
        let second = world.gateway.spawn_send(message("msg_slow"));
        gate.open();
        let first = first.await.expect("the sender lives");
        first.is_fresh(201);
        second.await.expect("the sender lives").is_replay_of(&first);
        assert_eq!(world.receiver.runs(), 1);
    }
);

/// A gateway with one route for one kind of sender.
async fn receiving(store: &Store, config: &str, retention: &str) -> (Upstream, Gateway) {
    let upstream = Upstream::start().await;
    let change = |route: Route| route.set("retention", &format!("{retention:?}"));
    let gateway = Gateway::start(store, webhook_policy(&upstream.url(), config, change)).await;
    (upstream, gateway)
}

case!(on all,
    /// The message id belongs to the event. Each endpoint must get the event once.
    async fn one_event_for_two_endpoints_is_two_deliveries(store) {
        let github = |hook, path| {
            delivery(path, &[("X-GitHub-Delivery", "72d3162e"), ("X-GitHub-Hook-ID", hook)])
        };
        let stripe = |path| Request::post(path).json("{\"id\":\"evt_1\"}");
        let standard = |path| delivery(path, &[("webhook-id", "msg_1")]);
        for (style, deliveries) in [
            ("github", vec![github("1", "/hooks/ci"), github("2", "/hooks/chat"), github("3", "/hooks/ci")]),
            ("stripe", vec![stripe("/hooks/a"), stripe("/hooks/b"), stripe("/hooks/a?mode=test")]),
            ("standard", vec![standard("/hooks/a"), standard("/hooks/b")]),
        ] {
            let store = Store::start(store);
            let config = format!("{{ style = {style:?} }}");
            let (upstream, gateway) = receiving(&store, &config, "1h").await;
            let mut responses: Vec<Response> = Vec::new();
            for delivery in &deliveries {
                let response = gateway.send(delivery.clone()).await;
                response.is_fresh(201);
                responses.push(response);
            }
            for (delivery, first) in deliveries.iter().zip(&responses) {
                gateway.send(delivery.clone()).await.is_status_of(first);
            }
            assert_eq!(upstream.runs(), deliveries.len(), "{style}");
        }
    }
);

case!(on all,
    /// Earlier releases wrote such records, and the style `shopify-event` still does.
    async fn a_record_without_the_endpoint_in_its_identity_is_still_found(store) {
        let store = Store::start(store);
        let (upstream, gateway) = receiving(&store, "{ style = \"shopify-event\" }", "1h").await;
        let both = [("X-Shopify-Event-Id", "msg_1"), ("webhook-id", "msg_1")];
        let first = gateway.send(delivery("/hooks/a", &both)).await;
        first.is_fresh(201);
        let change = |route: Route| route.set("overlap", "\"none\"");
        let standard = "{ style = \"standard\" }";
        gateway.reload(webhook_policy(&upstream.url(), standard, change)).await;
        gateway.send(delivery("/hooks/a", &both)).await.is_status_of(&first);
        assert_eq!(upstream.runs(), 1);
        let other = [("webhook-id", "msg_2")];
        gateway.send(delivery("/hooks/a", &other)).await.is_fresh(201);
        gateway.send(delivery("/hooks/b", &other)).await.is_fresh(201);
    }
);

case!(on all,
    /// The operator knows the id of the event, but not the endpoint, which is part of the identity.
    async fn an_operator_finds_a_delivery_by_its_id(store) {
        let store = Store::start(store);
        let (_upstream, gateway) = receiving(&store, "{ style = \"standard\" }", "1h").await;
        let find = async |id: &str| {
            let search = format!("{{\"operation\":\"receive\",\"key\":\"{id}\"}}");
            gateway.admin(&Request::post("/keys/find").json(&search)).await
        };
        let send = async |id: &str| gateway.send(delivery("/hooks/a?n=1", &[("webhook-id", id)])).await;
        let (_, second) = (send("msg_1").await, send("msg_2").await);
        assert_eq!(find("msg_3").await.status, 404);
        let found: serde_json::Value = serde_json::from_str(&find("msg_1").await.text()).expect("JSON");
        let forget = format!("/keys/{}/forget", found["identity"].as_str().expect("an identity"));
        assert_eq!(gateway.admin(&Request::post(&forget).json("{\"by\":\"ops\"}")).await.status, 200);
        send("msg_1").await.is_fresh(201);
        send("msg_2").await.is_status_of(&second);
    }
);

case!(on all,
    /// "Redeliver" in GitHub sends the same id again.
    async fn a_redelivery_after_the_retention_runs(kind) {
        let store = Store::start(kind);
        let (upstream, gateway) = receiving(&store, "{ style = \"github\" }", "1s").await;
        let pressed = || delivery("/hooks/ci", &[("X-GitHub-Delivery", "72d3162e")]);
        gateway.send(pressed()).await.is_fresh(201);
        wait::until("the record to expire", async || {
            let again = gateway.send(pressed()).await;
            (again.outcome() == Some("fresh")).then_some(())
        })
        .await;
        assert_eq!(upstream.runs(), 2);
    }
);

/// The receiver checks the signature over `svix-id`, so that header must arrive unchanged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn svix_headers_work_with_the_standard_style() {
    let world = Example::start(StoreKind::Embedded).await;
    let svix = || signed("/webhooks/a", &sender::standard(SECRET, "svix", "msg_2b", BODY));
    let first = world.gateway.send(svix()).await;
    first.is_fresh(201);
    world.gateway.send(svix()).await.is_replay_of(&first);
    let run = world.receiver.the_run();
    assert_eq!(run.headers.one("svix-id"), Some("msg_2b"));
    assert!(!run.headers.has("webhook-id") && !run.headers.has("idempotency-key"), "{run:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_missing_says_where_the_route_expects_the_key() {
    let store = Store::start(StoreKind::Embedded);
    for (component, config, expected) in [
        ("header-key", "{ }", "Send the header Idempotency-Key: a new one"),
        ("header-key", "{ header = \"X-Id\", required = true }", "Send the header X-Id: a new one"),
        ("webhook-id", "{ style = \"standard\" }", "the header webhook-id or svix-id"),
        ("webhook-id", "{ style = \"github\", required = false }", "the header x-github-delivery"),
        ("webhook-id", "{ style = \"square\" }", "/event_id in the JSON body"),
        ("json-fields", "{ fields = [\"/order/id\"] }", "Send /order/id in the JSON body"),
        ("composite", "{ key = [\"path\", \"header:X-Line\"] }", "Send the header x-line"),
        ("fingerprint", "{ parts = [\"header:X-Line\"] }", "Send the header x-line"),
        ("graphql", "{ }", "Send a GraphQL mutation that has a name"),
    ] {
        let upstream = Upstream::start().await;
        let route = Route::guarded("receive", "/hooks").set("key", "[\"message\"]");
        let policy = Policy::new().upstream("payments", &[&upstream.url()]);
        let policy = policy.plugin("message", &format!("builtin:{component}"), config);
        let gateway = Gateway::start(&store, policy.route(route)).await;
        let refused = gateway.send(Request::post("/hooks").json("{}")).await;
        refused.is_problem(400, "key-missing", "new-key");
        assert!(refused.text().contains(expected), "{component} {config}: {}", refused.text());
        gateway.terminate().await;
    }
}

/// Slack's URL verification has no id, and must pass.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slack_square_and_paypal_have_their_ids_in_the_body() {
    for (style, body) in [
        ("slack", "{\"event_id\":\"Ev1\",\"n\":N}"),
        ("square", "{\"event_id\":\"6a8f\",\"n\":N}"),
        ("paypal", "{\"id\":\"WH-1\",\"n\":N}"),
    ] {
        let store = Store::start(StoreKind::Embedded);
        let config = format!("{{ style = {style:?} }}");
        let (upstream, gateway) = receiving(&store, &config, "1h").await;
        let deliver = async |n: &str| {
            gateway.send(Request::post("/hooks/a").json(&body.replace('N', n))).await
        };
        let first = deliver("1").await;
        first.is_fresh(201);
        deliver("2").await.is_status_of(&first);
        let question = "{\"type\":\"url_verification\",\"challenge\":\"c\"}";
        let verification = gateway.send(Request::post("/hooks/a").json(question)).await;
        match style {
            "slack" => {
                assert_eq!((verification.status, upstream.runs()), (201, 2), "{verification:?}")
            }
            _ => assert_eq!((verification.status, upstream.runs()), (400, 1), "{verification:?}"),
        }
    }
}
