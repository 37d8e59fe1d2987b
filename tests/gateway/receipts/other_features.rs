//! Receipts with a protocol, in a chain of gateways, without the store, and after an erasure.

use std::process::Command;

use oncegate_test_support::gateway::binary;
use oncegate_test_support::operator::run;
use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::receipts::{HEADER, Shop, introduce};
use oncegate_test_support::sender::{SECRET, standard};
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{Gateway, Policy, Reply, Request, Store, Upstream, World, case};
use serde_json::{Value, json};

use super::{policy, route, with_known_handler, without_receipts};

fn tools(upstream: &Upstream) -> Policy {
    let config = "{ tools = { pay = { header = \"Idempotency-Key\" } } }";
    Policy::with(upstream)
        .plugin("tools", "builtin:mcp", config)
        .route(route().set("key", "[\"tools\"]"))
}

case!(on all,
    async fn a_found_response_gets_the_id_of_the_retry(store) {
        const FIRST: &str = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[]}}"#;
        let world = World::start(store, tools).await;
        let empty = Store::start(store);
        let without_record = Gateway::start(&empty, tools(&world.upstream)).await;
        let call = |key: &str, id: u32| {
            let call = json!({ "jsonrpc": "2.0", "id": id, "method": "tools/call", "params": { "name": "pay" } });
            payment_of(key, &call.to_string())
        };
        introduce(&world.gateway, &world.upstream, call("first", 1)).await;
        let shop = Shop::behind(&world.upstream);
        let forms = [("application/json", FIRST.to_owned()), ("text/event-stream", format!("data: {FIRST}\n\n"))];
        for (form, body) in forms {
            shop.respond_with(move |_| Reply::status(200).header("Content-Type", form).body(&body));
            shop.leave_in_doubt(&world.gateway, call(form, 1)).await;
            for (gateway, id) in [(&world.gateway, 2), (&world.gateway, 3), (&without_record, 4), (&without_record, 5)] {
                let text = gateway.send(call(form, id)).await.text();
                let message: Value = serde_json::from_str(text.trim_start_matches("data:")).expect("JSON");
                assert!(message["id"] == id && message["result"].is_object(), "{id}: {text}");
            }
        }
        assert_eq!(shop.orders(), 2);
    }
);

case!(on all,
    async fn an_outer_gateway_passes_the_doubt_of_an_inner_one_on(store) {
        let (inner, own) = (with_known_handler(store, policy).await, Store::start(store));
        let chained = without_receipts(&inner.upstream).to_string().replace(&inner.upstream.url(), &inner.gateway.url());
        let outer = Gateway::start(&own, chained).await;
        let shop = Shop::behind(&inner.upstream);
        shop.leave_in_doubt(&outer, payment(KEY)).await;
        outer.send(payment(KEY)).await.is_fresh(201);
        assert_eq!(shop.orders(), 1);
    }
);

case!(on shared because "the embedded store cannot be down",
    async fn a_request_that_is_forwarded_without_the_store_has_its_receipt(store) {
        let mut world = World::start(store, |upstream| {
            let route = route().set("key", "[\"client-key\", \"event\"]").set("on_store_error", "\"forward\"");
            Policy::with(upstream).plugin("event", "builtin:webhook-id", "{ style = \"standard\" }").route(route)
        })
        .await;
        let shop = Shop::behind(&world.upstream);
        let signed = standard(SECRET, "webhook", "event-1", BODY).into_iter();
        let event = signed.fold(Request::post(PAYMENTS).json(BODY), |it, (name, value)| it.header(&name, value));
        let requests = [payment(KEY), event];
        for request in requests.clone() {
            world.send(request).await.is_fresh(201);
        }
        world.store.kill();
        for request in requests {
            let response = world.send(request).await;
            assert_eq!((response.status, response.outcome(), response.header(HEADER)), (201, Some("unprotected"), None));
        }
        world.send(payment_of(KEY, "{}")).await.is_mismatch();
        assert_eq!(shop.orders(), 2);
    }
);

case!(on all,
    async fn an_erased_request_in_doubt_stays_done(store) {
        let world = World::start(store, |it| Policy::with(it).route(route().scope_header("X-Caller"))).await;
        introduce(&world.gateway, &world.upstream, payment("first").header("X-Caller", "bob")).await;
        let shop = Shop::behind(&world.upstream);
        let request = || payment(KEY).header("X-Caller", "ada");
        shop.leave_in_doubt(&world.gateway, request()).await;
        let line = format!("keys erase --scope ada --apply --by test --admin {}", world.gateway.admin_address());
        let erased = run(Command::new(binary()).args(line.split(' ')));
        assert_eq!(erased.code, Some(0), "{erased:?}");
        shop.respond_with(|_| Reply::status(201));
        assert_eq!(world.send(request()).await.is_fresh(201).text(), "");
        assert_eq!(shop.orders(), 1);
    }
);
