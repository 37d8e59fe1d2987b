//! `oncegate record`. `security::canary` checks that a recording contains no secret.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::operator::{audit_lines, command, run};
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::recorder::Recorder;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment, payment_of};
use oncegate_test_support::{
    Gateway, Policy, Reply, Request, Route, Store, StoreKind, Upstream, guests,
};
use serde_json::{Value, json};

use crate::common::SHARED_HOME;

fn policy(upstream: &Upstream, allow: &str) -> Policy {
    let recording = format!("[recording]\nallow = {allow:?}\nconfidential = [\"/card\"]\n");
    Policy::with(upstream)
        .section(&recording)
        .route(Route::guarded(OPERATION, PAYMENTS).scope_header("X-Api-Key"))
        .route(Route::guarded("other", "/other"))
}

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
}

fn pay(key: &str, body: &str) -> Request {
    payment_of(key, body).header("X-Api-Key", "shop-1")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recording_masks_secrets_and_works_with_the_plugin_commands() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    upstream.always(|_| Reply::status(402).json("{\"state\":\"declined\"}"));
    let directory = tempfile::tempdir().expect("a directory");
    let (file, audit) = (directory.path().join("r.jsonl"), directory.path().join("audit.jsonl"));
    let launch = Launch::new(&store, policy(&upstream, "bodies"));
    let audit_log = audit.display().to_string();
    let gateway = launch.env("ONCEGATE_ADMIN__AUDIT_LOG", &audit_log).start().await;
    let limits = ["--bodies", "--requests", "3", "--operation", OPERATION];
    let recorder = Recorder::start(&gateway, &file, &limits).await;
    gateway.send(Request::post("/other").key(KEY).json("{}")).await;
    let body = "{\"amount\":9007199254740993, \"card\":\"4111222233334444\"}";
    gateway.send(pay(KEY, body)).await;
    gateway.send(pay(KEY, body)).await;
    gateway.send(pay("\"8e03978e-40d5-43dd-bc93-6894a57f9325\"", body)).await;
    let text = recorder.ended().await;
    let mode = std::fs::metadata(&file).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(audit_lines(&audit)[0]["event"], "record-bodies");

    let recorded = lines(&text);
    let keys: Vec<&str> = recorded.iter().filter_map(|line| line["key"].as_str()).collect();
    assert!(keys.len() == 3 && keys[0] == keys[1] && keys[1] != keys[2], "{text}");
    assert!(recorded.iter().all(|line| line["scope"] == recorded[0]["scope"]), "{text}");
    assert_eq!(recorded[0]["answer"]["status"], 402);
    assert!(text.contains("9007199254740993") && !text.contains("4111222233334444"), "{text}");
    assert!(!text.contains("shop-1"), "{text}");

    // Every plugin command reads the file, including its responses.
    guests::write(directory.path(), "state.wasm", guests::payment_state());
    let fixed = guests::relabelled(guests::payment_state(), "mended");
    guests::write(directory.path(), "mended.wasm", &fixed);
    let plugin = |arguments: &[&str]| {
        let limit = ["--wall-time", "5000"];
        let mut program = Command::new(binary());
        program.arg("plugin").args(arguments).args(limit).current_dir(directory.path());
        run(program.env("HOME", SHARED_HOME))
    };
    let ran = plugin(&["run", "state.wasm", "r.jsonl", "--json"]);
    assert!(ran.code == Some(0) && !lines(&ran.out)[0]["settle"].is_null(), "{ran:?}");
    let checked = plugin(&["check", "state.wasm", "r.jsonl"]);
    assert_eq!(checked.code, Some(0), "{checked:?}");
    let compared = plugin(&["compare", "state.wasm", "mended.wasm", "r.jsonl", "--json"]);
    let compared: Value = serde_json::from_str(&compared.out).expect("JSON");
    assert_eq!((&compared["requests"], &compared["differences"]), (&json!(3), &json!([])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_says_how_many_bodies_it_has_replaced_as_a_whole() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, policy(&upstream, "bodies")).await;
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("r.jsonl");
    let mut recorder = Recorder::start(&gateway, &file, &["--bodies", "--requests", "2"]).await;
    gateway.send(pay("json", "{}")).await;
    gateway.send(pay("xml", "<order>17</order>")).await;

    let said = recorder.last_words().await;
    assert!(said.contains("the bodies of 1 requests were replaced"), "{said}");
    let recorded = lines(&recorder.ended().await);
    assert_eq!(recorded.iter().filter(|line| line["body_is_placeholder"] == true).count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_response_to_a_probe_is_recorded_with_the_retry() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    upstream.always(|run| match run.method == "POST" {
        true => Reply::nothing(End::Reset),
        false => Reply::status(200).json("{\"state\":\"paid\"}"),
    });
    let probe = "{ path = \"/by-key/{key}\", pause = \"1m\", completed = { status = [200] } }";
    let policy = Policy::with(&upstream)
        .section("[recording]\nallow = \"bodies\"\n")
        .route(Route::guarded(OPERATION, PAYMENTS).set("probe", probe));
    let gateway = Gateway::start(&store, policy).await;
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("r.jsonl");
    let recorder = Recorder::start(&gateway, &file, &["--bodies", "--requests", "2"]).await;
    gateway.send(payment(KEY)).await.is_ambiguous_failure();
    gateway.send(payment(KEY)).await;
    let recorded = lines(&recorder.ended().await);
    assert!(recorded[0]["answer"].is_null() && recorded[0]["probe"].is_null(), "{recorded:?}");
    assert_eq!(recorded[1]["probe"]["body"], "{\"state\":\"paid\"}", "{recorded:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_recorded_unless_the_policy_allows_it() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, policy(&upstream, "off")).await;
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("r.jsonl");
    let path = file.display().to_string();
    let refused = |arguments: &[&str]| {
        let output = command(&gateway, &["record", &path, "--by", "ana"], arguments);
        assert!(!file.exists(), "{output:?}");
        (output.code, output.err)
    };
    let (code, error) = refused(&[]);
    assert!(code == Some(3) && error.contains("Set `allow = \"heads\"`"), "{error}");

    // A reload is enough to allow it. `heads` does not allow bodies.
    gateway.reload(policy(&upstream, "heads")).await;
    let (code, error) = refused(&["--bodies"]);
    assert!(code == Some(3) && error.contains("Set `allow = \"bodies\"`"), "{error}");
    let (code, error) = refused(&["--requests", "0", "--time", "2days", "--operation", "pay"]);
    assert_eq!(code, Some(2), "{error}");
    for field in ["requests: must be from 1 to 100000", "seconds: must be", "operation: must be"] {
        assert!(error.contains(field), "{error}");
    }

    let recorder = Recorder::start(&gateway, &file, &["--bytes", "2000"]).await;
    let other = directory.path().join("other.jsonl").display().to_string();
    let second = command(&gateway, &["record", &other, "--by", "ana"], &[]);
    assert!(second.err.contains("Another recording runs"), "{second:?}");
    let again = command(&gateway, &["record", &path, "--by", "ana"], &[]);
    assert!(again.code == Some(2) && again.err.contains("cannot be made"), "{again:?}");
    for n in 0..20 {
        gateway.send(pay(&format!("\"key-{n}\""), "{\"amount\":5}")).await;
    }
    let text = recorder.ended().await;
    assert!((1..=2000).contains(&text.len()), "{text}");
    assert!(lines(&text).iter().all(|line| line["body"].is_null()), "{text}");
}
