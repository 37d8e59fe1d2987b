//! Microbenchmarks of the parts of a request: `make bench-parts`. They show which part became slower
//! when `make bench` does.
//!
//! `make bench-instructions` counts instructions for those that run no plugin, and compares them with
//! the stored counts. That also works on a busy machine.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use divan::{Bencher, black_box};
use http::HeaderValue;
use oncegate_config::layers::Environment;
use oncegate_core::{
    Claim, Event, Fence, Fingerprint, OnUnknown, OwnerToken, Phases, Record, Reserve, State,
    StoredResponse, Timestamp, transition,
};
use oncegate_plugin_host::{Host, Limits, Part, PluginSource, Request, Wasi, digest, resolve};
use oncegate_policy::loading::{Source, load};
use oncegate_store::record::{decode, encode};

const NOW: Timestamp = Timestamp(1_700_000_000_000_000);
const HOUR: Duration = Duration::from_secs(3600);

fn main() {
    divan::main();
}

/// The record of a typical order: four headers and 300 bytes.
fn completed() -> Record {
    let header = |name: &str, value: &str| (name.into(), value.as_bytes().to_vec());
    let headers = vec![
        header("content-type", "application/json"),
        header("content-length", "300"),
        header("date", "Mon, 12 Jan 2026 09:14:07 GMT"),
        header("server", "orders"),
    ];
    Record {
        fingerprint: Fingerprint { version: 1, digest: [1; 32] },
        claim: Claim { owner: OwnerToken([1; 16]), fence: Fence(NOW.0) },
        reserved_at: NOW,
        expires_at: NOW.after(HOUR),
        refuse_for: Duration::ZERO,
        state: State::Completed {
            at: NOW,
            response: StoredResponse { status: 201, headers, body: vec![b'x'; 300] },
        },
    }
}

#[divan::bench]
fn transition_to_a_replay(bencher: Bencher<'_, '_>) {
    let record = completed();
    let event = Event::Reserve(Reserve {
        owner: OwnerToken([2; 16]),
        fingerprint: record.fingerprint,
        phases: Phases::One,
        lease: Duration::from_secs(30),
        retention: HOUR,
        refuse_for: Duration::ZERO,
        on_unknown: OnUnknown::Hold,
    });
    bencher.bench_local(|| transition(NOW, black_box(Some(&record)), black_box(&event)));
}

#[divan::bench]
fn record_encode(bencher: Bencher<'_, '_>) {
    let record = completed();
    bencher.bench_local(|| encode(black_box(&record)));
}

#[divan::bench]
fn record_decode(bencher: Bencher<'_, '_>) {
    let bytes = encode(&completed());
    bencher.bench_local(|| decode(black_box(&bytes)));
}

fn order(bytes: usize) -> Request {
    let body = |note: &str| format!(r#"{{"item":"A-1047","note":"{note}"}}"#);
    let key = HeaderValue::from_static("8e03978e-40d5-43dd-bc93-6894a57f9324");
    let headers =
        [("idempotency-key", key), ("content-type", HeaderValue::from_static("application/json"))];
    let headers =
        headers.into_iter().map(|(name, value)| (http::HeaderName::from_static(name), value));
    Request {
        method: "POST".into(),
        path: "/v1/orders".into(),
        headers: headers.collect(),
        body: Bytes::from(body(&" ".repeat(bytes - body("").len()))),
        ..Request::default()
    }
}

#[divan::bench]
fn fingerprint(bencher: Bencher<'_, '_>) {
    let parts = [Part::Method, Part::Path, Part::Query, Part::MediaType, Part::BodyBytes];
    let request = order(1024);
    bencher.bench_local(|| resolve(&parts, black_box(&request)).map(|parts| digest(&parts, None)));
}

#[divan::bench(args = [1, 100, 10_000])]
fn route(bencher: Bencher<'_, '_>, routes: usize) {
    let mut text = "[upstream.service]\nendpoints = [\"http://127.0.0.1:9001\"]\n".to_owned();
    for number in 1..=routes {
        let route =
            format!("operation = \"o{number}\"\nmatch = {{ path = \"/v1/{number}/{{id}}\" }}");
        writeln!(text, "[[route]]\n{route}\nupstream = \"service\"").expect("text grows");
    }
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("oncegate.toml");
    std::fs::write(&path, text).expect("written");
    let policy =
        load(&Source { path, env: Environment::default() }).expect("a sound policy").policy;
    let path = format!("/v1/{routes}/7");
    bencher.bench_local(|| policy.route("localhost", "POST", black_box(&path)).is_some());
}

/// A typical key, for which the plugin is not called.
#[divan::bench]
fn plain_key(bencher: Bencher<'_, '_>) {
    // valgrind cannot give the engine the address space that it reserves for more instances.
    let limits = Limits {
        concurrent_instances: 2,
        prepares: false,
        recheck_one_in: 0,
        compile_time: HOUR,
        wall_time: HOUR,
        ..Limits::default()
    };
    ask(bencher, limits, ("header-key", "{}"), &Arc::new(order(1024)), 100);
}

/// A new instance for each request, as plugins from files have it by default.
#[divan::bench(args = SIZES)]
fn plugin_fresh(bencher: Bencher<'_, '_>, body_bytes: usize) {
    plugin(bencher, body_bytes, 1);
}

/// One instance for a hundred requests, as the built-in ones have it.
#[divan::bench(args = SIZES)]
fn plugin_reused(bencher: Bencher<'_, '_>, body_bytes: usize) {
    plugin(bencher, body_bytes, 100);
}

const SIZES: [usize; 3] = [1 << 10, 64 << 10, 1 << 20];

/// A key from a field of the body: the plugin asks for it, the host looks for it.
fn plugin(bencher: Bencher<'_, '_>, body_bytes: usize, reuse: u32) {
    let json_fields = ("json-fields", r#"{"fields":["/item"]}"#);
    ask(bencher, Limits::default(), json_fields, &Arc::new(order(body_bytes)), reuse);
}

fn ask(
    bencher: Bencher<'_, '_>,
    limits: Limits,
    (built_in, config): (&str, &str),
    request: &Arc<Request>,
    reuse: u32,
) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let component = oncegate_built_in::component(built_in);
    let source = PluginSource {
        name: built_in.into(),
        bytes: component.expect("a component").into(),
        config: config.into(),
        sha256: None,
        secrets: Arc::default(),
        reuse,
        has_time_per_mib: true,
        wasi: Wasi::None,
    };
    let host = Host::new(limits).expect("an engine");
    let plugin = runtime.block_on(host.load(source)).expect("a sound plugin");
    let call = || runtime.block_on(plugin.derive(request));
    call().expect("a decision");
    bencher.bench_local(|| call().is_ok());
}
