//! A plugin's way through a real registry into a gateway under traffic.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use oncegate_test_support::certificates::Certificates;
use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::operator::{CommandOutput, run};
use oncegate_test_support::program::Program;
use oncegate_test_support::score::Score;
use oncegate_test_support::wait::{until, within};
use oncegate_test_support::{
    Connection, Gateway, Policy, Request, Response, Route, Store, StoreKind, Upstream, guests,
};
use serde_json::json;

use crate::guard::PAYMENTS;
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 1] = [Row {
    id: "E74",
    situation: "a Python plugin is pushed, deployed and replaced; the registry stops; the gateway restarts",
    cases: &[Case::full(&[&REGISTRY, &ORAS, &COMPONENTIZE_PY], |_| Box::pin(through_a_registry()))],
}];

const USER: &str = "deploy";
const PASSWORD: &str = "password-of-the-trial";

const REGISTRY: Program = Program {
    name: "docker-registry",
    command: "docker-registry",
    arguments: &["serve", "config.yml"],
    files: &[
        ("config.yml", include_str!("../../programs/registry/config.yml")),
        // `USER` with the bcrypt hash of `PASSWORD`.
        ("htpasswd", "deploy:$2b$04$RGbGKCrxp0O6d3KmNfdAxuTERNC4puy/6yIgQFZo1V.XzXXGTKa6G\n"),
    ],
    version: &["--version"],
};

const ORAS: Program = Program {
    name: "oras",
    command: "oras",
    arguments: &[
        "pull",
        "--ca-file={ca}",
        "--registry-config={config}",
        "--output={into}",
        "{reference}",
    ],
    files: &[],
    version: &["version"],
};

const COMPONENTIZE_PY: Program = Program {
    name: "componentize-py",
    command: "componentize-py",
    arguments: &[],
    files: &[],
    version: &["--version"],
};

const BUILD: Program = Program {
    command: "sh",
    arguments: &["build.sh", "{oncegate}", "{compiler}", "{component}"],
    files: &[("build.sh", include_str!("../../programs/registry/build.sh"))],
    ..COMPONENTIZE_PY
};

/// A debug build compiles Python for most of a minute.
const COMPILED_WITHIN: Duration = Duration::from_secs(300);

/// The pause between two orders. It leaves the processor to the compiler.
const PAUSE: Duration = Duration::from_millis(100);

async fn through_a_registry() -> Score {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let certificates = Certificates::new();
    let tls = certificates.files();
    let [certificate, key, ca] = [tls.cert, tls.key, tls.ca].map(|it| it.display().to_string());
    let registry = REGISTRY.start_with(&[("certificate", &certificate), ("key", &key)]).await;
    let mut registry = registry.expect("the registry starts");
    let server = registry.address().to_string();
    let login = json!({ "auths": { &server: { "username": USER, "password": PASSWORD } } });
    std::fs::write(path("config.json"), login.to_string()).expect("written");

    let component = build_twice(directory.path());
    let plugin = |arguments: &[&str]| -> CommandOutput {
        let mut command = Command::new(binary());
        command.arg("plugin").args(arguments).current_dir(directory.path()).env_clear();
        let output = run(command.env("DOCKER_CONFIG", directory.path()));
        assert_eq!(output.code, Some(0), "{output:?}");
        output
    };
    let target = format!("oci://{server}/shop/order-key");
    let [first, second] = ["first.wasm", "second.wasm"]
        .map(|file| plugin(&["push", file, &target, "--ca-file", &ca, "--wall-time", "5000"]).out);
    let reference = first.split('"').nth(1).expect("a line").trim_start_matches("oci://");
    let (config, into) = (path("config.json"), path("pulled"));
    ORAS.run(&[("ca", &ca), ("config", &config), ("into", &into), ("reference", reference)])
        .expect("oras pulls it");
    let is_pulled = std::fs::read(path("pulled/first.wasm")).is_ok_and(|it| it == component);
    let [old, new] = ["first.wasm", "second.wasm"].map(|file| {
        let inspected = plugin(&["inspect", file, "--json"]).json();
        inspected["sha256"].as_str().expect("a digest").to_owned()
    });

    let (service, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let policy = |lines: &str, overlap: Option<&str>| {
        let route = Route::guarded("create-order", PAYMENTS).set("key", "[\"order\"]");
        Policy::new()
            .upstream("payments", &[&service.url()])
            .section("[plugin_limits]\nwall_time = \"10s\"\ncompile_time = \"5m\"\n")
            .section(&format!("[plugin_downloads]\nca_file = {ca:?}\n"))
            .plugin("header", "builtin:header-key", "{ header = \"X-Order\" }")
            .section(&format!("[plugin.order]\n{lines}"))
            .route(overlap.into_iter().fold(route, |route, it| route.set("overlap", it)))
    };
    // As under systemd, the socket outlives the gateway, so a restart refuses no connection.
    let socket = TcpListener::bind("127.0.0.1:0").expect("a port");
    let start = |policy: Policy| {
        let launch = Launch::new(&store, policy).socket(&socket).patience(COMPILED_WITHIN);
        launch
            .env("DOCKER_CONFIG", &path(""))
            .env("NO_PROXY", "127.0.0.1")
            .env("ONCEGATE_PLUGIN_CACHE__DIRECTORY", &path("cache"))
            .env("ONCEGATE_PLUGIN_CACHE__SECRET", "the secret of the trial")
            .start()
    };
    let built_in = "component = \"builtin:header-key\"\nconfig = { header = \"X-Order\" }\n";
    let gateway = start(policy(built_in, None)).await;
    let traffic = Traffic::on(socket.local_addr().expect("an address"));
    traffic.goes_on().await;

    let overlap = Some("{ until = \"2999-01-01T00:00:00Z\", key = [\"header\"] }");
    deploy(&gateway, policy(&first, overlap), &old).await;
    traffic.goes_on().await;
    let new_version = format!("sha256 {}, config 44136fa3", &new[..16]);
    let line =
        format!("same_keys_as = {{ component = \"sha256:{old}\", new_version = {new_version:?} }}");
    let replaced = format!("{second}sha256 = {new:?}\n{line}\n");
    deploy(&gateway, policy(&replaced, overlap), &new).await;
    traffic.goes_on().await;

    registry.kill();
    let has_drained = gateway.terminate().await.success();
    let gateway = start(policy(&replaced, overlap)).await;
    traffic.goes_on().await;

    let responses = traffic.ends().await;
    for (number, response) in responses.iter().enumerate() {
        gateway.send(order(number)).await.is_replay_of(response);
    }
    Score::of("the orders", responses.len(), service.runs())
        .sees(is_pulled, "oras pulled other bytes")
        .sees(has_drained, "the gateway did not drain")
        .sees(
            directory.path().join("cache/downloads").is_dir(),
            "no downloads are below `plugin_cache`",
        )
}

/// Writes `first.wasm`, and `second.wasm` with another digest and the same behaviour. Returns the
/// first.
fn build_twice(directory: &Path) -> Vec<u8> {
    let (oncegate, first) = (binary(), directory.join("first.wasm"));
    BUILD
        .run(&[
            ("oncegate", &oncegate.to_string_lossy()),
            ("compiler", &COMPONENTIZE_PY.executable().to_string_lossy()),
            ("component", &first.to_string_lossy()),
        ])
        .expect("the plugin can be built");
    let first = std::fs::read(first).expect("a component");
    guests::write(directory, "second.wasm", &guests::relabelled(&first, "second"));
    first
}

/// Changes the policy, and waits until the plugin with this digest serves.
async fn deploy(gateway: &Gateway, policy: Policy, sha256: &str) {
    gateway.write(policy);
    within(COMPILED_WITHIN, "the plugin to serve", async {
        loop {
            let status = gateway.status().await;
            assert_ne!(status["last_reload"]["ok"], false, "{}", status["last_reload"]);
            if status["plugins"].to_string().contains(sha256) {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    })
    .await;
}

fn order(number: usize) -> Request {
    Request::post(PAYMENTS).header("X-Order", format!("SO-{number}")).json("{\"amount\":5}")
}

/// A client that sends a new order and repeats an earlier one, in turns. Any failure ends it.
struct Traffic {
    orders: Arc<AtomicUsize>,
    enough: Arc<AtomicBool>,
    client: tokio::task::JoinHandle<Vec<Response>>,
}

impl Traffic {
    fn on(gateway: SocketAddr) -> Self {
        let (orders, enough) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
        let (count, stop) = (Arc::clone(&orders), Arc::clone(&enough));
        let client = tokio::spawn(async move {
            let mut responses: Vec<Response> = Vec::new();
            while !stop.load(Ordering::Relaxed) {
                let number = responses.len();
                let response = Connection::to(gateway).await.exchange(&order(number)).await;
                response.is_fresh(201);
                responses.push(response);
                let retry = Connection::to(gateway).await.exchange(&order(number / 2)).await;
                retry.is_replay_of(&responses[number / 2]);
                count.store(responses.len(), Ordering::Relaxed);
                tokio::time::sleep(PAUSE).await;
            }
            responses
        });
        Self { orders, enough, client }
    }

    /// Waits for ten more orders, or for the client's failure, which [`Traffic::ends`] reports.
    async fn goes_on(&self) {
        let wanted = self.orders.load(Ordering::Relaxed) + 10;
        until("more orders", async || {
            (self.client.is_finished() || self.orders.load(Ordering::Relaxed) >= wanted)
                .then_some(())
        })
        .await;
    }

    /// The first response to each order.
    async fn ends(self) -> Vec<Response> {
        self.enough.store(true, Ordering::Relaxed);
        self.client.await.expect("no request fails")
    }
}
