//! Property test: for every percent-encoding of a path, the same path is matched and keyed.
//! An upstream that decodes it never sees an operation twice, or a guarded one without its key.

use std::sync::Arc;

use axum::body::Body;
use http::Request;
use oncegate_config::layers::Environment;
use oncegate_http::upstream::UpstreamClient;
use oncegate_plugin_host::{Host, Limits};
use oncegate_policy::loading::Source;
use oncegate_store::{Clock, MemoryStore};
use parking_lot::Mutex;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use crate::exchange::exchange;
use crate::exchange::gateway::Gateway;
use crate::generation::Generation;

/// Only paths below `/pay/` are guarded.
const POLICY: &str = r#"
[upstream.u]
endpoints = ["http://127.0.0.1:9"]

[plugin.what]
component = "builtin:fingerprint"
config = { parts = ["method", "path"] }

[[route]]
operation = "pay"
match = { path = "/pay/{*what}" }
upstream = "u"
key = ["what"]
scope = "shared"
forward_as = "Idempotency-Key"

[[route]]
operation = "other"
match = { path = "/{*rest}" }
upstream = "u"
"#;

/// The decoded path of each execution, and whether it had a key.
pub(crate) type Executions = Arc<Mutex<Vec<(Vec<u8>, bool)>>>;

pub(crate) async fn gateway(executions: &Executions) -> Arc<Gateway> {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("policy.toml");
    std::fs::write(&path, POLICY).expect("written");
    let source = Source { path, env: Environment::default() };
    let loaded = oncegate_policy::loading::load(&source).expect("a policy");
    let settings = loaded.settings.clone();
    let limits = Limits { wall_time: std::time::Duration::from_secs(3), ..Limits::default() };
    let host = Host::new(limits).expect("an engine");
    let generation = Generation::build(1, &host, loaded).await.expect("a generation");
    let store = Arc::new(MemoryStore::new(Clock::wall()));
    let mut gateway = Gateway::new(store, generation, &settings);
    let executions = Arc::clone(executions);
    gateway.upstream = Arc::new(UpstreamClient::with_dial(Arc::new(move || {
        let (ours, theirs) = tokio::io::duplex(1 << 12);
        tokio::spawn(upstream(theirs, Arc::clone(&executions)));
        Ok(ours)
    })));
    Arc::new(gateway)
}

async fn upstream(mut pipe: DuplexStream, executions: Executions) {
    let mut bytes = Vec::new();
    while let Ok(byte) = pipe.read_u8().await {
        bytes.push(byte);
        if !bytes.ends_with(b"\r\n\r\n") {
            continue;
        }
        let head = String::from_utf8(std::mem::take(&mut bytes)).expect("a head is text");
        let path = head.split(' ').nth(1).expect("a target").to_owned();
        let run = (decoded(path.as_bytes()), head.contains("\r\nidempotency-key:"));
        executions.lock().push(run);
        let response = b"HTTP/1.1 201 Created\r\ncontent-length: 0\r\n\r\n";
        pipe.write_all(response).await.expect("the gateway waits");
    }
}

fn decoded(path: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut at = 0;
    while let Some(byte) = path.get(at) {
        let escape = path.get(at + 1..at + 3).filter(|_| *byte == b'%');
        let text = escape.and_then(|digits| std::str::from_utf8(digits).ok());
        match text.and_then(|text| u8::from_str_radix(text, 16).ok()) {
            Some(value) => out.push(value),
            None => out.push(*byte),
        }
        at += if text.is_some() { 3 } else { 1 };
    }
    out
}

/// Leaves each byte as it is, or percent-encodes it in lower or upper case.
fn spelled(path: &str, how: &[u8]) -> String {
    let one = |(byte, how): (u8, &u8)| match how {
        0 => format!("%{byte:02x}"),
        1 => format!("%{byte:02X}"),
        _ => char::from(byte).to_string(),
    };
    let rest = path.bytes().skip(1).zip(how.iter().cycle()).map(one);
    format!("/{}", rest.collect::<String>())
}

#[test]
fn the_path_that_is_matched_is_the_one_that_is_keyed_and_forwarded() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let executions = Executions::default();
    let gateway = runtime.block_on(gateway(&executions));
    let path = "/(pay|p)/[a-z.:+;/%{é ]{0,6}";
    let how = || vec(0u8..8, 24);
    let tried = TestRunner::default().run(&(path, how(), how()), |(path, one, other)| {
        for how in [one, other] {
            let target = spelled(&path, &how);
            let request = Request::post(&target).header("host", "a.example").body(Body::empty());
            // The listener refuses invalid targets.
            let Ok(request) = request else { continue };
            runtime.block_on(exchange(Arc::clone(&gateway), request));
        }
        let mut runs = executions.lock().clone();
        for (path, has_key) in &runs {
            let is_guarded = path.starts_with(b"/pay/");
            let text = String::from_utf8_lossy(path);
            prop_assert_eq!(is_guarded, *has_key, "{} was matched as another path", text);
        }
        runs.retain(|(_, has_key)| *has_key);
        let count = runs.len();
        runs.sort_unstable();
        runs.dedup();
        prop_assert_eq!(runs.len(), count, "an operation ran under two keys");
        Ok(())
    });
    tried.expect("the promise");
    assert!(!executions.lock().is_empty());
}
