//! The shops in `programs`, each around one example of `deploy/receipts` and on its own database.
//!
//! A shop has the commands `serve`, `cleanup`, and `erase CALLER`, which prints a number. It listens on `PORT`.
//! `DATABASE` is the port of its server, or SQLite's file. `GET /count?reference=` counts the caller's orders.
//! `POST /orders/HANDLER/` places one, and answers:
//!
//! - 429 while the file `BUSY` exists;
//! - 400 or 422 to an amount below 1;
//! - 409 to an amount above 100, after it has written the order;
//! - otherwise 201 with `Location`, after `delay_ms`.
//!
//! With `pause_after_rollback_ms`, the handler of [`Example::handler_that_rolls_back`] first rolls back the
//! receipt's transaction, logs `rolled back REFERENCE`, and pauses. Then it goes on as usual. If
//! [it can](Example::lets_handlers_commit), `commits` makes it commit its order too.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use oncegate_rig::clients::send;
use oncegate_rig::store::Topology;
use oncegate_test_support::process::{Process, Signal};
use oncegate_test_support::proxy::FaultProxy;
use oncegate_test_support::sources::repository;
use oncegate_test_support::wait::{patiently, until};
use oncegate_test_support::{Connection, Port, Request, Response};

use crate::database::{Database, Engine, Isolation, output};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Example {
    Django,
    FastApi,
    Express,
    Go,
}

impl Example {
    pub(crate) const ALL: [Self; 4] = [Self::Django, Self::FastApi, Self::Express, Self::Go];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Django => "django",
            Self::FastApi => "fastapi",
            Self::Express => "express",
            Self::Go => "go",
        }
    }

    /// The table of its receipts. Django puts the application's name first.
    pub(crate) fn receipt_table(self) -> &'static str {
        match self {
            Self::Django => "shop_receipt",
            Self::FastApi | Self::Express | Self::Go => "receipt",
        }
    }

    /// The ways in which its shop has written the handler.
    pub(crate) fn handlers(self) -> &'static [&'static str] {
        match self {
            Self::Django => &[
                "create",
                "dispatch",
                "both",
                "below-api-view",
                "above-api-view",
                "function",
                "class",
            ],
            Self::FastApi => &["commits", "dependency", "async"],
            Self::Express => &["returns", "throws"],
            Self::Go => &["answers", "panics"],
        }
    }

    /// The handler that rolls back if an order asks for it.
    pub(crate) fn handler_that_rolls_back(self) -> &'static str {
        match self {
            Self::Django => "function",
            Self::FastApi => "dependency",
            Self::Express => "returns",
            Self::Go => "answers",
        }
    }

    /// Django refuses a view's commit, and with FastAPI it ends only a savepoint.
    pub(crate) fn lets_handlers_commit(self) -> bool {
        matches!(self, Self::Express | Self::Go)
    }

    /// The store of its gateways.
    pub(crate) fn store(self) -> Topology {
        match self {
            Self::Django | Self::Express => Topology::Standalone,
            Self::FastApi | Self::Go => Topology::Postgres,
        }
    }

    fn engine(self) -> Engine {
        match self {
            Self::Django | Self::FastApi => Engine::Postgres,
            Self::Express => Engine::MariaDb,
            Self::Go => Engine::Sqlite,
        }
    }
}

pub(crate) struct Shop {
    process: Option<Process>,
    pub(crate) example: Example,
    pub(crate) database: Database,
    /// Between the shop and its database server. SQLite does not use it.
    pub(crate) database_proxy: FaultProxy,
    /// Django's setting `ATOMIC_REQUESTS`, from the next start on.
    pub(crate) has_atomic_requests: bool,
    port: Port,
}

impl Shop {
    pub(crate) async fn start(example: Example, isolation: Isolation) -> Self {
        let database = Database::start(example.engine(), isolation).await;
        let database_proxy = FaultProxy::start(database.address());
        let mut shop = Self {
            process: None,
            example,
            database,
            database_proxy,
            has_atomic_requests: false,
            port: Port::reserve(),
        };
        File::create(shop.log()).expect("a log can be written");
        shop.restart().await;
        shop
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.port.address()
    }

    /// Kills the shop if it runs, starts it, and waits until it listens.
    pub(crate) async fn restart(&mut self) {
        self.process = None;
        let log = File::options().append(true).open(self.log()).expect("a log can be written");
        let stdio = [Stdio::null(), Stdio::null(), log.into()];
        let process = Process::spawn(&self.command("serve"), Signal::SIGKILL, stdio);
        let mut process = process.expect("the shop can be run: run `make setup-receipts`");
        until("the shop to listen", async || {
            assert!(!process.has_exited(), "the shop has ended: see {}", self.log().display());
            Connection::try_to(self.address()).await.ok()
        })
        .await;
        self.process = Some(process);
    }

    /// Sends a request to the shop itself.
    pub(crate) async fn ask(&self, request: &Request) -> Result<Response, String> {
        let response = patiently("the shop's answer", send(self.address(), request)).await;
        response.map_err(|error| format!("{}: {error}", request.target()))
    }

    /// The number of rows with this reference.
    pub(crate) fn effects(&self, reference: &str) -> usize {
        self.database
            .sql(&format!("SELECT id FROM orders WHERE reference = '{reference}'"))
            .lines()
            .count()
    }

    /// Runs `cleanup` or `erase`.
    pub(crate) fn job(&self, name: &str, arguments: &[&str]) -> Result<String, String> {
        output(self.command(name).args(arguments))
    }

    /// Turns throttling on or off.
    pub(crate) fn set_busy(&self, is_busy: bool) {
        let file = self.busy_file();
        let done = if is_busy { fs::write(file, "") } else { fs::remove_file(file) };
        done.expect("the file can be written and removed");
    }

    /// How often the shop has logged this text.
    pub(crate) fn times_logged(&self, text: &str) -> usize {
        String::from_utf8_lossy(&fs::read(self.log()).expect("a log")).matches(text).count()
    }

    fn busy_file(&self) -> PathBuf {
        self.database.data().with_file_name("busy")
    }

    fn log(&self) -> PathBuf {
        installed().join(format!("{}.log", self.example.name()))
    }

    fn command(&self, action: &str) -> Command {
        let sources = programs().join(self.example.name());
        let server = self.database_proxy.address().port().to_string();
        let mut command = Command::new(match self.example {
            Example::Django => installed().join("python/bin/python"),
            Example::FastApi => installed().join("fastapi/bin/python"),
            Example::Express => "node".into(),
            Example::Go => installed().join("go-shop"),
        });
        match self.example {
            Example::Django | Example::FastApi => {
                command.args(["-B", "-m", "shop"]).env("DATABASE", server)
            }
            Example::Express => {
                let packages = installed().join("node/node_modules");
                command.arg("shop.js").env("DATABASE", server).env("NODE_PATH", packages)
            }
            Example::Go => command.env("DATABASE", self.database.data()),
        };
        command.env("BUSY", self.busy_file());
        command.env("ATOMIC_REQUESTS", self.has_atomic_requests.to_string());
        command.arg(action).env("PORT", self.port.number().to_string()).current_dir(sources);
        command
    }
}

pub(crate) fn programs() -> PathBuf {
    repository().join("tests/interop/receipts/programs")
}

/// Where `tests/setup.sh receipts` installs the shops' packages. Their logs go there too.
fn installed() -> PathBuf {
    let folder = repository().join("target/receipts");
    fs::create_dir_all(&folder).expect("a folder can be made");
    folder
}
