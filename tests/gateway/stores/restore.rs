//! Backup and restore of each store, with the commands of its page, and with a gateway that was left running.

use std::fs;
use std::process::Command;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::postgres::program;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Response, Store, StoreKind, Upstream, operator};
use tempfile::TempDir;

use super::{pay_when_possible, until_next_heartbeat, until_status};
use crate::common::read_file;

const DISPLACED: &str = "its directory was deleted, moved or replaced";

/// A store with one finished payment, and an operator who follows its page.
struct Site {
    kind: StoreKind,
    store: Store,
    upstream: Upstream,
    first: Response,
    backups: TempDir,
}

impl Site {
    async fn start(kind: StoreKind) -> (Self, Gateway) {
        let (store, upstream) = (Store::start(kind), Upstream::start().await);
        let gateway = launch(&store, &upstream).await;
        let first = pay_when_possible(&gateway, KEY).await;
        let backups = tempfile::tempdir().expect("a directory");
        (Self { kind, store, upstream, first, backups }, gateway)
    }

    /// The text about this store below a heading such as "Restore Redis".
    fn section(&self, task: &str) -> String {
        let store = match self.kind {
            StoreKind::Embedded => "the embedded store",
            StoreKind::Redis => "Redis",
            StoreKind::Postgres => "PostgreSQL",
        };
        let page = read_file("docs/operations/backup.md");
        let (_, below) = page.split_once(&format!("\n### {task} {store}")).expect("the heading");
        below.split("\n#").take(1).collect()
    }

    /// Runs commands, with this site's values for the page's placeholders.
    fn shell(&mut self, script: &str) {
        let script = script.replace("/backups", "${BACKUPS}").replace("DIR", "${DIR}");
        let mut shell = Command::new("sh");
        shell.env("BACKUPS", self.backups.path()).env("no_proxy", "*");
        let script = match self.kind {
            StoreKind::Embedded => {
                shell.env("DIR", self.store.directory().expect("embedded").join("store"));
                script.replace("${DIR}${BACKUPS}", "${DIR}/backups")
            }
            StoreKind::Redis => {
                let server = self.store.server();
                shell.env("DIR", server.dir());
                // There is only one backup, with today's date.
                let script = script.replace("2027-01-31-0400", "*");
                script.replace("redis-cli", &format!("redis-cli -p {}", server.port()))
            }
            StoreKind::Postgres => {
                let (name, arguments) = script.trim().split_once(' ').expect("a command");
                format!(
                    "{} {}",
                    program(name).display(),
                    arguments.replace("URL", &self.store.url())
                )
            }
        };
        let done = operator::run(shell.args(["-euc", &script]));
        assert_eq!(done.code, Some(0), "{script}: {done:?}");
    }

    /// The commands of a section's first block.
    fn commands(&self, task: &str) -> String {
        let section = self.section(task);
        let block = section.split("```").nth(1).expect("a block");
        let Some(console) = block.strip_prefix("console") else { return block.to_owned() };
        let console = console.replace("\\\n", "");
        let typed: Vec<&str> = console.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
        typed.join("\n").replace(" data", " DIR").replace(" backups", " /backups")
    }

    async fn back_up(&mut self, gateway: &Gateway) {
        let admin = gateway.admin_address().to_string();
        let token_file = gateway.token_file().await.expect("a file").display().to_string();
        let commands = self.commands("Back up").replace("127.0.0.1:9900", &admin);
        self.shell(
            &commands.replace("~/.local/state/oncegate/admin-127.0.0.1-9900.token", &token_file),
        );
    }

    /// Takes the numbered steps, except stopping and starting the gateways. A step's command follows a colon.
    fn restore(&mut self) {
        if self.kind == StoreKind::Embedded {
            return self.shell(&self.commands("Restore"));
        }
        let section = self.section("Restore");
        for step in section.lines().filter(|line| line.starts_with(char::is_numeric)) {
            if let Some((command, _)) =
                step.split_once(": `").and_then(|(_, rest)| rest.split_once('`'))
            {
                self.shell(command);
            } else if step.ends_with("then Redis.") {
                self.store.server().kill();
            } else if step.contains("Start Redis.") {
                self.store.server().restart();
                assert_ne!(self.store.cli(&["DBSIZE"]), "0");
            }
        }
    }

    fn empty(&mut self) {
        match self.kind {
            StoreKind::Embedded => self.shell("rm -r DIR/*"),
            StoreKind::Redis => assert_eq!(self.store.cli(&["FLUSHALL"]), "OK"),
            StoreKind::Postgres => drop(self.store.postgres().sql("TRUNCATE oncegate_store")),
        }
    }

    async fn replays(&self, gateway: &Gateway) {
        pay_when_possible(gateway, KEY).await.is_replay_of(self.first.is_fresh(201));
        assert_eq!(self.upstream.runs(), 1);
    }
}

/// An embedded store is one level down, so that what is put beside it is removed too.
async fn launch(store: &Store, upstream: &Upstream) -> Gateway {
    let url = store.url() + if store.directory().is_some() { "/store" } else { "" };
    Launch::on_url(&url, Policy::payments(upstream)).start().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_store_is_restored_by_the_steps_of_its_page() {
    for kind in [StoreKind::Embedded, StoreKind::Redis, StoreKind::Postgres] {
        let (mut site, gateway) = Site::start(kind).await;
        site.back_up(&gateway).await;
        assert!(gateway.terminate().await.success());
        site.empty();
        site.restore();
        let gateway = launch(&site.store, &site.upstream).await;
        site.replays(&gateway).await;
        match kind {
            StoreKind::Embedded => until_status(&gateway, "a backup of about").await,
            StoreKind::Redis | StoreKind::Postgres => {
                assert!(gateway.status().await["store"]["at_start"].is_null())
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_store_that_is_restored_under_a_gateway_replays_and_is_reported() {
    for kind in [StoreKind::Redis, StoreKind::Postgres] {
        let (mut site, gateway) = Site::start(kind).await;
        site.back_up(&gateway).await;
        until_next_heartbeat(&gateway).await;
        site.restore();
        until_status(&gateway, "runs again when it is retried").await;
        site.replays(&gateway).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_shared_store_is_reported_by_a_running_and_by_a_starting_gateway() {
    for kind in [StoreKind::Redis, StoreKind::Postgres] {
        let (mut site, gateway) = Site::start(kind).await;
        until_next_heartbeat(&gateway).await;
        site.empty();
        until_status(&gateway, "has lost all its records").await;
        assert!(gateway.terminate().await.success());
        site.empty();
        until_status(&launch(&site.store, &site.upstream).await, "empty. If gateways have used it")
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_embedded_store_that_is_restored_under_its_gateway_is_refused_until_it_is_back() {
    let (mut site, gateway) = Site::start(StoreKind::Embedded).await;
    site.back_up(&gateway).await;
    site.restore();
    gateway.send(payment("another")).await.is_problem(503, "store-unavailable", "same-key");
    until_status(&gateway, DISPLACED).await;
    site.shell("rm -r DIR; mv DIR.damaged DIR");
    site.replays(&gateway).await;

    site.shell("cp -aT /backups/monday DIR");
    until_status(&gateway, DISPLACED).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_records_of_a_deleted_embedded_store_are_saved_by_a_backup() {
    let (mut site, gateway) = Site::start(StoreKind::Embedded).await;
    fs::remove_dir_all(site.store.directory().expect("embedded").join("store")).expect("removed");
    until_status(&gateway, DISPLACED).await;
    site.back_up(&gateway).await;
    gateway.terminate().await;
    site.restore();
    site.replays(&launch(&site.store, &site.upstream).await).await;
}
