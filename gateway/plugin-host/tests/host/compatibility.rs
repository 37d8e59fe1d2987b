//! Compiled plugins of every released version of the interface must still load and give the same
//! keys. Never change a file in `tests/plugins/released` to pass this test: running systems would break.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use oncegate_core::{Fence, Key, Operation, hex};
use oncegate_plugin_host::{
    Decision, KeySource, Part, Plugin, Question, Request, Response, derived_key, digest, resolve,
};

use crate::support::{host, request, source};

const JSON: &str = r#"{"amount": 5.0, "to": "ü", "sent_at": 1}"#;
const FORM: &str = "amount=5&to=%C3%BC&sent_at=1";

fn sample_request(kind: &'static str, body: &str) -> Request {
    let headers: [(&'static str, &[u8]); 3] =
        [("content-type", kind.as_bytes()), ("x-tenant", b"t1"), ("x-tenant", b"\xff")];
    let mut request = request(&headers, body);
    request.path_params = vec![("id".into(), "7".into())];
    request.query = Some("a=1&a=%C3%BC".into());
    request.principal = Some("alice".into());
    request
}

fn with_command(text: &str) -> Request {
    let mut request = sample_request("application/json", JSON);
    request.headers.insert("x-say", text.parse().expect("a header value"));
    request
}

fn digest_of(parts: &[Part], request: &Request) -> String {
    hex(&digest(&resolve(parts, request).expect("parts"), None))
}

/// Formats a decision without `Debug`, so that the golden file depends only on its values.
fn describe(decision: &Decision, request: &Request) -> String {
    match decision {
        Decision::Pass => "pass".into(),
        Decision::Bypass(why) => format!("bypass: {why}"),
        Decision::Reject(refusal) => {
            format!("reject {} {}: {}", refusal.status, refusal.code, refusal.detail)
        }
        Decision::Track(tracking) => {
            let key = match &tracking.key {
                KeySource::Client(key) => key.clone(),
                KeySource::Derived(parts) => {
                    derived_key(&resolve(parts, request).expect("parts"), None)
                }
            };
            let fingerprint = digest_of(&tracking.fingerprint, request);
            let scope = digest_of(&tracking.scope, request);
            let kept = tracking.retention.map_or(0, |kept| kept.as_millis());
            format!("track {}\n  {fingerprint}\n  {scope}\n  {kept} ms", key.expose())
        }
    }
}

async fn responses(plugin: &Plugin) -> String {
    let mut all = String::new();
    let mut note = |what: &str, response: String| {
        writeln!(all, "{what}: {response}").expect("text takes text");
    };
    let requests = [
        ("json", sample_request("application/json", JSON)),
        ("form", sample_request("application/x-www-form-urlencoded", FORM)),
        ("pass", with_command("pass")),
        ("bypass", with_command("bypass")),
        ("reject", with_command("reject")),
        ("client", with_command("client")),
        ("fail", with_command("fail")),
    ];
    for (name, request) in requests {
        let request = Arc::new(request);
        match plugin.derive(&request).await {
            Ok(decision) => note(name, describe(&decision, &request)),
            Err(error) => note(name, error.to_string()),
        }
    }
    let question = Question {
        operation: Operation::parse("create-payment").expect("a name"),
        key: Key::parse("k1").expect("a key"),
        scope: Some("t1".into()),
        fence: Fence(7),
    };
    let ask = plugin.ask(&question).await.expect("an answer").expect("a request");
    note("ask", format!("{} {} {:?}", ask.method, ask.path, ask.headers));
    let request = Arc::new(sample_request("application/json", JSON));
    for status in [200, 404, 500] {
        let mut headers = HeaderMap::new();
        headers.insert("content-type", HeaderValue::from_static("application/json"));
        let body = Some(Bytes::from_static(br#"{"state":"booked"}"#));
        let response = Arc::new(Response { status, headers, body, ..Response::default() });
        let settled = plugin.settle(&request, &response).await.expect("an answer").expect("a word");
        note(
            "settle",
            format!("{:?}, keep {}, {:?}", settled.meaning, settled.keep, settled.retention),
        );
        for (name, value) in settled.attributes {
            note("  saw", format!("{name} {value}"));
        }
        note(
            "judge",
            format!("{:?}", plugin.judge(&question, &response).await.expect("a finding")),
        );
    }
    all
}

#[tokio::test]
async fn a_plugin_of_every_released_version_gives_the_keys_it_gave() {
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/plugins/released");
    let host = host();
    let mut versions = 0;
    for entry in fs::read_dir(&kept).expect("what is kept") {
        let version = entry.expect("an entry").path();
        // Later versions only add to 1.0, and `protocol_guests/released_plugins.rs` runs their plugins.
        if !version.join("every.txt").is_file() {
            continue;
        }
        let mut source = source("oncegate-header-key", "{}");
        source.bytes = fs::read(version.join("every.wasm")).expect("a component").into();
        source.secrets = Arc::new(BTreeMap::from([("golden".into(), b"a golden secret".to_vec())]));
        let plugin = host.load(source).await.expect("a released plugin loads for ever");
        let responses = responses(&plugin).await;
        let golden = fs::read_to_string(version.join("every.txt")).unwrap_or_default();
        assert_eq!(responses, golden, "{}\n{responses}", version.display());
        versions += 1;
    }
    assert!(versions >= 1, "nothing is kept");
}
