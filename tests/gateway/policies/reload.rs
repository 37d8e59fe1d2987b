//! Reloads under load: no request fails, none runs twice, and the new policy is in force.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs};

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{
    Connection, Gateway, Policy, Request, Response, Route, Store, StoreKind, Upstream, case, guests,
};

const CLIENTS: usize = 8;

/// How often the policy, and the plugin, is replaced under load.
const RELOADS: usize = 3;

/// How many keys are paid between two changes.
const KEYS_BETWEEN: usize = 3 * CLIENTS;

fn number_from_env(variable: &str, otherwise: u64) -> u64 {
    let number = env::var(variable)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} is no number: {text:?}")));
    number.unwrap_or(otherwise)
}

/// The minimum duration of the load. By default only [`RELOADS`] decides.
fn load_time() -> Duration {
    Duration::from_secs(number_from_env("ONCEGATE_LOAD_SECONDS", 0))
}

/// A policy with a plugin from a file, and a route that only this `number` has.
fn numbered(upstream: &Upstream, plugin: &Path, number: usize) -> Policy {
    let config = "{ header = \"Idempotency-Key\", required = true }";
    // The relabelled component makes the same keys, but the gateway cannot know that.
    let guarded = |operation: &str, path: &str| {
        Route::guarded(operation, path).set("key", "[\"from-file\"]").set("overlap", "\"none\"")
    };
    Policy::new()
        .upstream("payments", &[&upstream.url()])
        .plugin("from-file", &plugin.display().to_string(), config)
        .route(guarded(OPERATION, PAYMENTS))
        .route(guarded("marker", &format!("/marker/{number}")))
}

/// The digests of the plugins in force.
async fn plugins(gateway: &Gateway) -> String {
    gateway.status().await["plugins"].to_string()
}

/// The routes in force.
async fn routes(gateway: &Gateway) -> String {
    gateway.status().await["routes"].to_string()
}

/// Clients that pay and retry without a pause.
struct ReplayLoad {
    paid: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
    clients: Vec<tokio::task::JoinHandle<usize>>,
}

impl ReplayLoad {
    fn on(gateway: std::net::SocketAddr) -> Self {
        let (paid, stop) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
        let start = |number| tokio::spawn(client(gateway, number, paid.clone(), stop.clone()));
        Self { clients: (0..CLIENTS).map(start).collect(), paid, stop }
    }

    /// Waits until [`KEYS_BETWEEN`] more keys are paid.
    async fn goes_on(&self) {
        let before = self.paid.load(Ordering::Relaxed);
        until("the load to go on", async || {
            assert!(self.clients.iter().all(|client| !client.is_finished()), "a request failed");
            (self.paid.load(Ordering::Relaxed) >= before + KEYS_BETWEEN).then_some(())
        })
        .await;
    }

    /// Stops the clients, and returns the number of keys.
    async fn end(self) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        let mut keys = 0;
        for client in self.clients {
            keys += client.await.expect("no request failed");
        }
        keys
    }
}

/// Sends each key twice, until `stop` is set. Anything but a fresh response and its replay is a
/// failure.
async fn client(
    gateway: std::net::SocketAddr,
    number: usize,
    paid: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
) -> usize {
    let mut connection = Connection::to(gateway).await;
    let mut keys = 0;
    while !stop.load(Ordering::Relaxed) {
        if keys % 100 == 99 {
            // The gateway closes a connection after a thousand requests.
            connection = Connection::to(gateway).await;
        }
        let request = payment(format!("\"client-{number}-key-{keys}\""));
        let first = connection.exchange(&request).await;
        connection.exchange(&request).await.is_replay_of(first.is_fresh(201));
        keys += 1;
        paid.fetch_add(1, Ordering::Relaxed);
    }
    keys
}

case!(on all,
    /// Policies and plugin files are replaced in turn.
    async fn reloads_under_load_fail_no_request(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let component = guests::header_key();
        let plugin = guests::write(directory.path(), "key.wasm", component);
        let gateway = Gateway::start(&store, numbered(&upstream, &plugin, 0)).await;

        let load = ReplayLoad::on(gateway.address());
        let begun = Instant::now();
        let mut number = 0;
        while number < RELOADS || begun.elapsed() < load_time() {
            load.goes_on().await;
            number += 1;
            gateway.write(numbered(&upstream, &plugin, number));
            // Wait for this policy: the plugin file of the round before may also cause a new
            // generation.
            until("the new policy to be in force", async || {
                routes(&gateway).await.contains(&format!("/marker/{number}\"")).then_some(())
            })
            .await;
            let marker = |number: usize| {
                let key = format!("\"marker-{number}\"");
                Request::post(&format!("/marker/{number}")).key(&key).json(BODY)
            };
            assert_eq!(gateway.send(marker(number)).await.status, 201, "policy {number} serves");
            assert_eq!(gateway.send(marker(number - 1)).await.status, 404, "the old one does not");

            load.goes_on().await;
            let before = plugins(&gateway).await;
            let relabelled = guests::relabelled(component, &format!("number {number}"));
            guests::write(directory.path(), "key.wasm", &relabelled);
            until("the new plugin to be in force", async || {
                (plugins(&gateway).await != before).then_some(())
            })
            .await;
        }
        load.goes_on().await;
        let keys = load.end().await;
        println!("{number} reloads and {number} plugin swaps, {} requests, 0 failed", 2 * keys);

        let mut runs: BTreeMap<String, usize> = BTreeMap::new();
        for run in upstream.executions().iter().filter(|run| run.path() == PAYMENTS) {
            *runs.entry(run.key().expect("a key").to_owned()).or_default() += 1;
        }
        assert_eq!(runs.len(), keys, "every key ran");
        assert!(runs.values().all(|count| *count == 1), "some key ran twice: {runs:?}");
    }
);

/// No request fails meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plugin_replaced_again_and_again_leaks_no_memory() {
    const MIB: u64 = 1024 * 1024;
    let swaps = number_from_env("ONCEGATE_SWAPS", 8);
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let component = guests::header_key();
    let plugin = guests::write(directory.path(), "key.wasm", component);
    let gateway = Gateway::start(&store, numbered(&upstream, &plugin, 0)).await;
    let stop = Arc::new(AtomicBool::new(false));
    let first = gateway.send(payment(KEY)).await;
    first.is_fresh(201);
    // Only replays, because the store may grow with every key.
    let repeat = |stop: Arc<AtomicBool>, address, first: Response| async move {
        let mut requests = 0;
        while !stop.load(Ordering::Relaxed) {
            // The gateway closes a connection after a thousand requests.
            let mut connection = Connection::to(address).await;
            for _ in 0..100 {
                connection.exchange(&payment(KEY)).await.is_replay_of(&first);
                requests += 1;
            }
        }
        requests
    };
    let clients: Vec<_> = (0..2)
        .map(|_| tokio::spawn(repeat(stop.clone(), gateway.address(), first.clone())))
        .collect();
    let mut settled = 0;
    for swap in 1..=swaps {
        let before = plugins(&gateway).await;
        let relabelled = guests::relabelled(component, &format!("swap {swap}"));
        guests::write(directory.path(), "key.wasm", &relabelled);
        until("the new plugin to be in force", async || {
            (plugins(&gateway).await != before).then_some(())
        })
        .await;
        // By now all one-time allocations are done.
        if swap == swaps.div_ceil(4) {
            settled = gateway.memory_bytes();
        }
    }
    let last = gateway.memory_bytes();
    stop.store(true, Ordering::Relaxed);
    let mut requests = 0;
    for client in clients {
        requests += client.await.expect("no request failed");
    }
    println!(
        "{swaps} plugin swaps, {requests} requests, 0 failed, memory {} MiB after a quarter, {} MiB at the end",
        settled / MIB,
        last / MIB
    );
    assert!(last < settled + 48 * MIB, "from {settled} to {last} bytes in {swaps} swaps");
}

/// Updates a directory as Kubernetes updates a ConfigMap: it writes a new folder, and replaces the
/// link `..data` atomically.
fn mount(directory: &Path, name: &str, document: &str) {
    let folder = directory.join(name);
    fs::create_dir(&folder).expect("the folder can be made");
    fs::write(folder.join("oncegate.toml"), document).expect("the file can be written");
    let draft = directory.join("..data_tmp");
    symlink(name, &draft).expect("the link can be made");
    fs::rename(&draft, directory.join("..data")).expect("the link can be swapped");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_swapped_symlink_is_a_reload() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let receipts = || Request::post("/v1/receipts").key(KEY).json(BODY);
    let one = Launch::new(&store, Policy::payments(&upstream));
    let with_receipts = Route::guarded("create-receipt", "/v1/receipts");
    let two = Launch::new(&store, Policy::payments(&upstream).route(with_receipts));

    mount(directory.path(), "..2026_01", &one.document());
    symlink("..data/oncegate.toml", directory.path().join("oncegate.toml")).expect("a link");
    let gateway = one.config_directory(directory.path()).start().await;
    let before = gateway.generation().await;
    assert_eq!(gateway.send(receipts()).await.status, 404);

    mount(directory.path(), "..2026_02", &two.document());
    fs::remove_dir_all(directory.path().join("..2026_01")).expect("the old folder goes");
    until("the swapped directory to be in force", async || {
        (gateway.generation().await > before).then_some(())
    })
    .await;
    gateway.send(receipts()).await.is_fresh(201);
}

/// Another fingerprint secret derives other keys, so a retry across the reload would run again. The
/// status says that a restart is needed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_secret_waits_for_a_restart() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let with_secret = |secret: &str| {
        Policy::new()
            .upstream("payments", &[&upstream.url()])
            .fingerprint("body", &["method", "path", "body"])
            .section(&format!("[secrets]\nfingerprint = {secret:?}\n"))
            .route(Route::guarded(OPERATION, PAYMENTS).set("key", "[\"body\"]"))
    };
    let gateway = Gateway::start(&store, with_secret("0123456789abcdef-one")).await;
    let request = || Request::post(PAYMENTS).json(BODY);
    let first = gateway.send(request()).await;
    first.is_fresh(201);
    gateway.reload(with_secret("0123456789abcdef-two")).await;
    gateway.send(request()).await.is_replay_of(&first);
    let status = gateway.status().await;
    assert_eq!(status["last_reload"]["needs_restart"][0], "secrets", "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_policy_is_not_loaded_and_says_why() {
    let upstream = Upstream::start().await;
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    let before = gateway.generation().await;
    let first = gateway.send(payment(KEY)).await;
    first.is_fresh(201);

    for (policy, reason) in [
        (Policy::payments_with(&upstream, "upstream", "\"nowhere\"").to_string(), "nowhere"),
        ("[[route]\n".to_owned(), "oncegate.toml"),
    ] {
        gateway.reload_refused(&policy, reason).await;
        gateway.until_logged(reason).await;
        assert_eq!(gateway.generation().await, before);
        gateway.send(payment(KEY)).await.is_replay_of(&first);
    }

    gateway.reload(Policy::payments_with(&upstream, "retention", "\"48h\"")).await;
    let status = gateway.status().await;
    assert_eq!(status["last_reload"]["ok"], true, "{status}");
    assert!(status["last_reload"]["error"].is_null(), "{status}");
}
