//! `check --openapi`, `init --openapi` and `oncegate openapi`.

use std::fs;

use oncegate_test_support::http1::Request;
use oncegate_test_support::{Gateway, Store, StoreKind, Upstream};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::init::oncegate_in;

const DOCUMENT: &str = include_str!("openapi.yaml");

fn policy(upstream: &str) -> String {
    format!(
        r#"
[upstream.u]
endpoints = ["{upstream}"]
[plugin.key]
component = "builtin:header-key"
config = {{ header = "X-Request-Key", max_bytes = 40 }}
[[route]]
operation = "pay"
match = {{ methods = ["POST"], path = "/v1/payments" }}
upstream = "u"
key = ["key"]
scope = "shared"
contract = "stripe"
[[route]]
operation = "cancel-one"
match = {{ methods = ["DELETE"], path = "/v1/payments/1" }}
upstream = "u"
key = ["key"]
scope = "shared"
[[route]]
operation = "refund"
match = {{ methods = ["POST"], path = "/v1/refunds", host = "other.example.com" }}
upstream = "u"
key = ["key"]
scope = "shared"
"#
    )
}

fn directory_with(files: &[(&str, &str)]) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    for (name, text) in files {
        fs::write(directory.path().join(name), text).expect("written");
    }
    directory
}

#[test]
fn check_lists_unguarded_writes_and_routes_without_an_operation() {
    let directory =
        directory_with(&[("p.toml", &policy("http://127.0.0.1:9")), ("api.yaml", DOCUMENT)]);
    let checked = oncegate_in(directory.path(), "check --config p.toml --openapi api.yaml");
    let lines: Vec<&str> = checked.out.lines().filter(|line| line.contains("api")).collect();
    assert_eq!(
        lines,
        [
            "warning: api.yaml: DELETE /v1/payments/{payment-id} is not guarded: no route matches it",
            "warning: api.yaml: POST /v1/refunds (createRefund) is not guarded: no route matches it",
            "warning: api.yaml: the route `refund` (POST other.example.com/v1/refunds) matches no operation",
            "openapi: 3 writing operations: 1 guarded, 0 in shadow mode, 2 not guarded",
        ]
    );
    let anywhere =
        oncegate_in(directory.path(), "check --config p.toml --openapi api.yaml --server /v1");
    assert!(
        anywhere.out.contains("2 guarded") && !anywhere.out.contains("no operation"),
        "{anywhere:?}"
    );
}

#[test]
fn init_writes_a_route_in_shadow_mode_for_each_write() {
    let directory = directory_with(&[("api.yaml", DOCUMENT)]);
    let line = "init --openapi api.yaml --upstream http://127.0.0.1:9 --caller authorization";
    assert_eq!(oncegate_in(directory.path(), line).code, Some(0));
    let checked = oncegate_in(directory.path(), "check --config oncegate.toml --openapi api.yaml");
    assert!(checked.out.contains("0 guarded, 3 in shadow mode, 0 not guarded"), "{checked:?}");
    assert!(
        checked.out.contains("createPayment") && !checked.out.contains("warning"),
        "{checked:?}"
    );
    let printed = oncegate_in(directory.path(), "openapi api.yaml");
    assert_eq!(printed.out.matches("required: false").count(), 3, "{printed:?}");
    assert!(!printed.out.contains("409"), "{printed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_published_document_says_what_the_gateway_does() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let policy = policy(&upstream.url());
    let paths = json!({ "/v1/payments": { "post": { "responses": { "201": {} } } } });
    let document = json!({ "openapi": "3.1.0", "paths": paths }).to_string();
    let directory = directory_with(&[("oncegate.toml", &policy), ("api.json", &document)]);
    let published = oncegate_in(directory.path(), "openapi api.json").json();
    let post = &published["paths"]["/v1/payments"]["post"];
    let key = &post["parameters"][0];
    assert_eq!((&key["name"], &key["required"]), (&json!("X-Request-Key"), &json!(true)));
    let resolve = |value: &Value| {
        let pointer = value["$ref"].as_str().and_then(|reference| reference.strip_prefix('#'));
        pointer.and_then(|pointer| published.pointer(pointer)).unwrap_or(value).clone()
    };

    let gateway = Gateway::start(&store, policy).await;
    let keyed = |body: &str| Request::post("/v1/payments").header("X-Request-Key", "a").json(body);
    for request in [keyed("1"), keyed("1"), keyed("2"), Request::post("/v1/payments")] {
        let response = gateway.send(request).await;
        let described = resolve(&post["responses"][response.status.to_string()]);
        for name in [
            "Idempotency-Status",
            "Idempotency-Retry",
            "Idempotent-Replayed",
            "Stripe-Should-Retry",
        ] {
            assert!(
                !response.headers.has(name) || described["headers"][name].is_object(),
                "{name}: {response:?}"
            );
        }
        if response.status >= 400 {
            let body: Value = serde_json::from_slice(&response.body).expect("JSON");
            let code = body["error"]["code"].as_str().expect("a code");
            assert!(
                described["description"].as_str().is_some_and(|text| text.contains(code)),
                "{code}"
            );
            let schema = resolve(&described["content"]["application/json"]["schema"]);
            assert_eq!(schema["properties"]["error"]["properties"]["code"]["type"], "string");
        }
    }
    assert_eq!((upstream.runs(), &post["responses"]["422"]), (1, &Value::Null));
}

#[test]
fn a_broken_document_gets_an_error_with_its_place_and_no_output() {
    let broken = DOCUMENT.replace("/refunds:", "refunds:");
    let directory =
        directory_with(&[("p.toml", &policy("http://127.0.0.1:9")), ("api.yaml", &broken)]);
    for line in [
        "check --config p.toml --openapi api.yaml",
        "openapi api.yaml --config p.toml",
        "init --openapi api.yaml --upstream http://127.0.0.1:9 --caller anyone -o -",
    ] {
        let refused = oncegate_in(directory.path(), line);
        assert_eq!((refused.code, refused.out.as_str()), (Some(2), ""), "{refused:?}");
        assert!(
            refused.err.starts_with("api.yaml: line 23, column 5: paths.refunds must"),
            "{refused:?}"
        );
    }
}
