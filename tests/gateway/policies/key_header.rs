//! A key in another header than `Idempotency-Key`: named by an option of `init`, or by an OpenAPI document.

use std::fs;

use oncegate_test_support::{Reply, Request, Upstream};
use serde_json::json;

use super::init::{oncegate_in, serve, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_option_names_the_header_of_the_key() {
    let call = r#"{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "pay"}}"#;
    for api in ["json", "mcp"] {
        let upstream = Upstream::start().await;
        upstream
            .always(|_| Reply::status(200).json(r#"{"jsonrpc": "2.0", "id": 1, "result": {}}"#));
        let options = format!("--api {api} --caller anyone --key-header X-Once");
        let (gateway, _directory) = serve(&upstream.url(), &options).await;
        let request = || Request::post("/mcp").header("X-Once", "a").json(call);
        let first = gateway.send(request()).await;
        gateway.send(request()).await.is_replay_of(&first);
        assert_eq!(upstream.the_run().headers.one("X-Once"), Some("a"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn init_reads_the_header_that_an_operation_declares_and_check_names_an_unread_one() {
    let (upstream, directory) =
        (Upstream::start().await, tempfile::tempdir().expect("a directory"));
    let (directory, file) = (directory.path(), directory.path().join("oncegate.toml"));
    let header = |name: &str| json!({ "in": "header", "name": name });
    let document = json!({
        "openapi": "3.1.0",
        "paths": {
            "/payments": { "post": { "parameters": [header("Idempotency-TTL"), { "$ref": "#/components/parameters/key" }] } },
            "/payouts": { "parameters": [header("PayPal-Request-Id")], "post": {} },
            "/notes": { "post": { "parameters": [header("X-Request-Id"), header("idempotency-key")] } },
        },
        "components": { "parameters": { "key": header("X-Idempotency-Key") } },
    });
    fs::write(directory.join("api.json"), document.to_string()).expect("written");
    let check_after = |options: &str| {
        oncegate_in(
            directory,
            &format!("init --force --upstream {} --caller anyone {options}", upstream.url()),
        );
        oncegate_in(directory, "check --openapi api.json").out
    };
    let said = check_after("--api json");
    assert!(said.contains("POST /payments declares the key header X-Idempotency-Key"), "{said}");
    assert_eq!(said.matches("warning").count(), 2, "{said}");
    // It has not served, so its keys need no overlap.
    fs::remove_file(&file).expect("removed");
    let said = check_after("--openapi api.json");
    assert!(said.contains("3 in shadow mode") && !said.contains("warning"), "{said}");

    let policy = fs::read_to_string(&file).expect("a file");
    fs::write(&file, policy.replace("mode = \"shadow\"", "")).expect("written");
    let gateway = start(directory).await;
    for (path, name) in [
        ("/payments", "X-Idempotency-Key"),
        ("/payments", "Idempotency-Key"),
        ("/payouts", "PayPal-Request-Id"),
        ("/notes", "Idempotency-Key"),
    ] {
        let first = gateway.send(Request::post(path).header(name, name)).await;
        gateway.send(Request::post(path).header(name, name)).await.is_replay_of(&first);
    }
    assert_eq!(upstream.runs(), 4);
}
