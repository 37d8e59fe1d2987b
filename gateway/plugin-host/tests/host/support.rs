//! Guests, hosts and requests for the tests.

pub(crate) mod composed;

use std::collections::BTreeMap;
use std::env;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use oncegate_plugin_host::{
    CompileCache, Host, Limits, LoadError, Plugin, PluginSource, Request, Wasi,
};
use parking_lot::Mutex;

/// The component of a guest of this workspace.
pub(crate) fn guest(package: &'static str) -> Bytes {
    let name = package.strip_prefix("oncegate-").unwrap_or(package);
    if let Ok(component) = oncegate_built_in::component(name) {
        return Bytes::from_static(component);
    }
    static BUILT: Mutex<BTreeMap<&'static str, Bytes>> = Mutex::new(BTreeMap::new());
    let build =
        || oncegate_guest_build::component(package, &target()).expect("guest builds").into();
    // A test that could not build one must not hide why the next one cannot.
    let mut built = BUILT.lock();
    built.entry(package).or_insert_with(build).clone()
}

/// The directory in which guests are built.
fn target() -> PathBuf {
    let program = env::current_exe().expect("a process knows its program");
    oncegate_guest_build::target_dir(&program)
}

pub(crate) fn source(package: &'static str, config: &str) -> PluginSource {
    PluginSource {
        name: package.into(),
        bytes: guest(package),
        config: config.into(),
        sha256: None,
        secrets: Arc::new(BTreeMap::new()),
        reuse: 1,
        has_time_per_mib: false,
        wasi: Wasi::None,
    }
}

/// A host with a generous time limit, so that a busy machine does not fail a test.
pub(crate) fn host() -> Host {
    host_with(|_| {})
}

pub(crate) fn host_with(change: impl FnOnce(&mut Limits)) -> Host {
    let mut limits = Limits {
        wall_time: std::time::Duration::from_secs(5),
        concurrent_instances: 8,
        ..Limits::default()
    };
    change(&mut limits);
    // All test processes share the compiled functions through this directory.
    let cache = CompileCache {
        directory: target().join("tmp/compiled-plugins"),
        secret: b"of the tests on this machine".to_vec(),
    };
    Host::with_cache(limits, Some(cache)).expect("host")
}

pub(crate) async fn load(
    host: &Host,
    package: &'static str,
    config: &str,
) -> Result<Arc<Plugin>, LoadError> {
    host.load(source(package, config)).await
}

/// Keeps a component compiled while the result is held, for tests that load it again and again.
pub(crate) async fn keep_compiled(host: &Host, package: &'static str, config: &str) -> Arc<Plugin> {
    // With `reuse` there is no snapshot to compile.
    host.load(PluginSource { reuse: 2, ..source(package, config) }).await.expect("loads")
}

/// A POST of `body` with these header lines.
pub(crate) fn post(headers: &[(&'static str, &[u8])], body: &str) -> Arc<Request> {
    Arc::new(request(headers, body))
}

pub(crate) fn request(headers: &[(&'static str, &[u8])], body: &str) -> Request {
    let mut request = Request {
        method: "POST".into(),
        route: "create-payment".into(),
        scheme: "https".into(),
        authority: "api.example.com".into(),
        path: "/v1/payments".into(),
        body: Bytes::copy_from_slice(body.as_bytes()),
        ..Request::default()
    };
    for (name, value) in headers {
        let value = http::HeaderValue::from_bytes(value).expect("a header value");
        request.headers.append(*name, value);
    }
    request
}
