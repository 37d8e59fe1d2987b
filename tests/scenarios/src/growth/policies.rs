//! Costs of large policies.

use std::fs;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::heavy;
use oncegate_test_support::large::mistaken;
use oncegate_test_support::policy::{Policy, Route};
use oncegate_test_support::store::{Store, StoreKind};
use oncegate_test_support::upstream::Upstream;

use super::check_seconds;

/// Processor time of a reload, in seconds, with routes of the shapes that people have.
pub(super) async fn reload(routes: usize) -> f64 {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let policy = |retention: &str| {
        let route = |n: usize| {
            let (path, host) = match n % 4 {
                0 => (format!("/v1/r{n}"), None),
                1 => (format!("/r{n}/{{id}}/run"), None),
                2 => ("/v1/payments".to_owned(), Some(format!("tenant-{n}.example"))),
                _ => (format!("/{{tenant}}/r{n}"), None),
            };
            let host = host.map(|host| format!("host = {host:?}, ")).unwrap_or_default();
            let matching = format!("{{ {host}methods = [\"POST\"], path = {path:?} }}");
            let route = Route::guarded(&format!("operation-{n}"), "/").set("match", &matching);
            route.set("retention", &format!("{retention:?}"))
        };
        (0..routes).map(route).fold(Policy::with(&upstream), Policy::route)
    };
    let gateway = Launch::new(&store, policy("24h")).start().await;
    let before = gateway.processor_time();
    gateway.write(policy("25h"));
    // Wait on the log: polling `/status` would cost as much as the reload.
    gateway.until_logged("policies reloaded").await;
    (gateway.processor_time() - before).as_secs_f64()
}

/// Processor time of a start, in seconds, with one component under so many configurations.
pub(super) async fn start(plugins: usize) -> f64 {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let nothing_compiled = tempfile::tempdir().expect("a directory");
    let add = |policy: Policy, n: usize| {
        let (name, config) = (format!("number-{n}"), format!("{{ max_bytes = {} }}", 50 + n));
        let route = Route::guarded(&name, &format!("/{n}")).set("key", &format!("[{name:?}]"));
        policy.plugin(&name, "builtin:header-key", &config).route(route)
    };
    let policy = (0..plugins).fold(Policy::with(&upstream), add);
    let directory = nothing_compiled.path().display().to_string();
    let launch = Launch::new(&store, policy)
        .env("ONCEGATE_PLUGIN_CACHE__DIRECTORY", &directory)
        .env("ONCEGATE_PLUGIN_CACHE__SECRET", "of the tests on this machine");
    launch.start().await.processor_time().as_secs_f64()
}

/// Processor time of `oncegate check`, in seconds, on a policy with so many mistakes.
pub(super) async fn refusal(mistakes: usize) -> f64 {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("policy.toml");
    fs::write(&file, mistaken(mistakes)).expect("written");
    check_seconds(&file)
}

/// Processor time of a command that refuses a heavy component after `compile_time`.
pub(super) async fn heavy_refusal(functions: usize) -> f64 {
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("heavy.wasm"), heavy::component(functions)).expect("written");
    let policy = directory.path().join("policy.toml");
    fs::write(&policy, heavy::policy_with("heavy.wasm")).expect("written");
    check_seconds(&policy)
}
