//! Oncegate in front of a service that protects nothing passes every case, on both stores.

use std::path::Path;
use std::process::Command;

use oncegate_conformance::example::{Example, Settings};
use oncegate_test_support::gateway::Launch;
use oncegate_test_support::tls::Authority;
use oncegate_test_support::{Gateway, Store, StoreKind};
use tempfile::TempDir;

/// The same as in the table of peers.
const POLICY: &str = include_str!("oncegate.toml");

struct World {
    upstream: Example,
    gateway: Gateway,
    _store: Store,
    directory: TempDir,
}

impl World {
    /// `more` goes into each route, `sections` beside them.
    async fn start(kind: StoreKind, more: &str, sections: &str) -> Self {
        let settings = Settings { protects: false, ..Settings::default() };
        let upstream = Example::start("127.0.0.1:0", settings).expect("a free port");
        let policy = POLICY
            .replace("UPSTREAM", &format!("http://{}", upstream.address()))
            .replace("missing_key", &format!("{more}\nmissing_key"));
        let store = Store::start(kind);
        let gateway = Launch::new(&store, format!("{policy}\n{sections}")).start().await;
        let directory = tempfile::tempdir().expect("a directory");
        Self { upstream, gateway, _store: store, directory }
    }

    /// What the program prints that people install.
    async fn try_it(&self, scheme: &str, arguments: &[&str], trusted: Option<&Path>) -> String {
        let file = self.directory.path().join("payments.toml");
        let target = format!("{scheme}://{}", self.gateway.address());
        std::fs::write(&file, self.upstream.description(&target)).expect("written");
        let mut command = Command::new(env!("CARGO_BIN_EXE_oncegate-conformance"));
        command.arg("--description").arg(file).args(arguments);
        command.envs(trusted.map(|file| ("SSL_CERT_FILE", file)));
        let output = tokio::task::spawn_blocking(move || command.output()).await;
        let output = output.expect("no panic").expect("the program runs");
        let printed = [output.stdout, output.stderr].concat();
        let printed = String::from_utf8_lossy(&printed).into_owned();
        assert!(output.status.success(), "{printed}");
        printed
    }
}

async fn passes_everything(kind: StoreKind, more: &str) {
    let world = World::start(kind, more, "").await;
    let printed = world.try_it("http", &["--level", "standard"], None).await;
    assert!(printed.contains(" 0 failed, 0 not tried"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oncegate_on_its_embedded_store_passes_every_case() {
    passes_everything(StoreKind::Embedded, "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oncegate_on_postgres_passes_every_case() {
    passes_everything(StoreKind::Postgres, "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oncegate_on_redis_passes_every_case() {
    passes_everything(StoreKind::Redis, "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oncegate_passes_every_case_when_retries_do_not_wait() {
    passes_everything(StoreKind::Embedded, "in_flight = \"conflict\"").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_with_tls_is_tried_in_the_same_way() {
    let authority = Authority::new();
    let section = authority.section("");
    authority.install(&authority.identity("the gateway"));
    let world = World::start(StoreKind::Embedded, "", &section).await;
    let only = ["--only", "draft-retry", "--only", "cut"];
    let printed = world.try_it("https", &only, Some(&authority.file())).await;
    assert!(printed.contains("3 passed, 0 failed"), "{printed}");
}
