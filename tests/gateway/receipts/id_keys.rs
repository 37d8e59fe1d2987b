//! A derived key that is an id stays used while its receipt exists, however short the retention is.
//!
//! Some tests name their store, because a plugin's kind of key does not depend on it.

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::receipts::{Shop, introduce, receipt_of};
use oncegate_test_support::wait::until;
use oncegate_test_support::{Policy, Reply, Request, Response, StoreKind, Upstream, World, case};

use super::route;

const ORDER: &str = r#"{"order":"7"}"#;
const BY_ORDER: &str = r#"{ fields = ["/order"] }"#;

fn policy(upstream: &Upstream, component: &str, config: &str) -> Policy {
    let route =
        route().set("key", "[\"id\"]").set("retention", "\"1s\"").set("keep_unknown", "\"10m\"");
    Policy::with(upstream).plugin("id", component, config).route(route)
}

/// Retries until the record has expired, so that the upstream is asked.
async fn late_retry(world: &World, body: &str) -> Response {
    let calls = world.upstream.runs();
    until("the end of the retention", async || {
        let response = world.send(Request::post(PAYMENTS).json(body)).await;
        (world.upstream.runs() > calls).then_some(response)
    })
    .await
}

/// `reply` is a success in the plugin's protocol.
async fn runs_once(store: StoreKind, component: &str, config: &str, body: &str, reply: &str) {
    let world = World::start(store, |upstream| policy(upstream, component, config)).await;
    let (shop, reply) = (Shop::behind(&world.upstream), reply.to_owned());
    shop.respond_with(move |_| {
        Reply::status(200).header("Content-Type", "application/json").body(reply.clone())
    });
    world.send(Request::post(PAYMENTS).json(body)).await.is_fresh(200);
    for _ in 0..2 {
        assert_eq!(late_retry(&world, body).await.status, 200, "{component}");
    }
    assert_eq!(shop.orders(), 1, "{component}");
}

case!(on all,
    async fn the_late_retry_of_an_order_number_finds_its_receipt(store) {
        runs_once(store, "builtin:json-fields", BY_ORDER, ORDER, "{}").await;
        runs_once(store, "builtin:composite", r#"{ key = ["json:/order"] }"#, ORDER, "{}").await;
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_key_of_a_plugin_from_a_file_is_an_id() {
    let mut components = oncegate_built_in::COMPONENTS.iter();
    let (_, bytes) = components.find(|(name, _)| *name == "json-fields").expect("a plugin");
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("order.wasm");
    std::fs::write(&file, bytes).expect("written");
    runs_once(StoreKind::Embedded, &file.display().to_string(), BY_ORDER, ORDER, "{}").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_key_that_a_mutation_names_is_an_id() {
    let body = r#"{"query":"mutation Pay @idempotent(key: \"7\") { pay(amount: 1) }"}"#;
    runs_once(StoreKind::Embedded, "builtin:graphql", "{}", body, r#"{"data":{"pay":1}}"#).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_of_calls_with_their_own_keys_has_an_id() {
    let config = r#"{ batches = "whole", methods = { pay = { param = "/0" } } }"#;
    let batch = r#"[{"jsonrpc":"2.0","id":1,"method":"pay","params":["a"]},
                    {"jsonrpc":"2.0","id":2,"method":"pay","params":["b"]}]"#;
    let reply = r#"[{"jsonrpc":"2.0","id":1,"result":1},{"jsonrpc":"2.0","id":2,"result":2}]"#;
    runs_once(StoreKind::Embedded, "builtin:json-rpc", config, batch, reply).await;
}

/// Release 0.5.0 gave such a key a serial. Today only a key made from content gets one. `fingerprint` with a single
/// pointer makes the same records as `composite`, so it stands for that release.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_that_takes_over_a_record_with_a_serial_accepts_either_receipt() {
    let (as_content, as_id) = (r#"{ parts = ["json:/order"] }"#, r#"{ key = ["json:/order"] }"#);
    let new_version = "builtin:composite, config e42ad2a5";
    let former = format!(
        "{{ component = \"builtin:fingerprint\", config = {as_content}, new_version = {new_version:?} }}"
    );
    for has_run_before in [false, true] {
        let before = |upstream: &Upstream| policy(upstream, "builtin:fingerprint", as_content);
        let world = World::start(StoreKind::Embedded, before).await;
        let other_order = Request::post(PAYMENTS).json(r#"{"order":"1"}"#);
        introduce(&world.gateway, &world.upstream, other_order).await;
        let (shop, order) = (Shop::behind(&world.upstream), Request::post(PAYMENTS).json(ORDER));
        if has_run_before {
            world.send(order.clone()).await.is_fresh(201);
        }
        shop.then(|_| Reply::status(429));
        assert_eq!(late_retry(&world, ORDER).await.outcome(), Some("unconfirmed"));

        let after = Policy::with(&world.upstream)
            .section(&format!(
                "[plugin.id]\ncomponent = \"builtin:composite\"\nconfig = {as_id}\nsame_keys_as = {former}\n"
            ))
            .route(route().set("key", "[\"id\"]"));
        world.gateway.reload(after).await;
        world.send(order).await.is_fresh(201);
        let sent = world.upstream.executions().last().and_then(receipt_of).expect("a receipt");
        assert_eq!((shop.orders(), sent.split(", ").count()), (1, 2), "{has_run_before}");
    }
}
