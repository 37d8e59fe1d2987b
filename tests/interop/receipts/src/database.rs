//! The three databases, each in a temporary directory and asked through its own command-line client.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use oncegate_test_support::Port;
use oncegate_test_support::postgres::{self, Postgres};
use oncegate_test_support::process::{Process, Signal};
use oncegate_test_support::wait::until;
use tempfile::TempDir;

/// The error of a commit that [`Database::refuse_commits`] has refused. SQLite chooses these words.
pub(crate) const COMMIT_REFUSED: &str = "FOREIGN KEY constraint failed";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    Postgres,
    MariaDb,
    Sqlite,
}

/// The isolation level of the server. SQLite is always serializable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// READ COMMITTED in PostgreSQL, REPEATABLE READ in MariaDB.
    Default,
    Serializable,
}

pub(crate) struct Database {
    // First, so that it stops before its directory is removed.
    mariadb: Option<Process>,
    postgres: Option<Postgres>,
    pub(crate) engine: Engine,
    isolation: Isolation,
    directory: TempDir,
    /// Of MariaDB.
    port: Port,
}

impl Database {
    pub(crate) async fn start(engine: Engine, isolation: Isolation) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let mut database = Self {
            mariadb: None,
            postgres: None,
            engine,
            isolation,
            directory,
            port: Port::reserve(),
        };
        match engine {
            Engine::Postgres => {
                let mut settings = vec!["fsync = off", "max_connections = 100"];
                if isolation == Isolation::Serializable {
                    settings.push("default_transaction_isolation = serializable");
                }
                let server = database.postgres.insert(Postgres::with_settings(&settings));
                server.sql("CREATE ROLE shop LOGIN SUPERUSER");
            }
            Engine::MariaDb => {
                // A folder in the data directory is a database.
                fs::create_dir_all(database.data().join("shop")).expect("a folder can be made");
                // InnoDB cannot recover new files that it has never closed.
                output(database.mariadbd().arg("--bootstrap")).expect("mariadbd --bootstrap");
            }
            Engine::Sqlite => {}
        }
        database.until_ready().await;
        database
    }

    pub(crate) fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.postgres.as_ref().map_or(self.port.number(), Postgres::port)).into()
    }

    /// MariaDB's data directory, or SQLite's file.
    pub(crate) fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// Runs statements, and returns the rows, with tabs between their values.
    pub(crate) fn sql(&self, statements: &str) -> String {
        self.try_sql(statements).unwrap_or_else(|error| panic!("{statements}: {error}"))
    }

    /// Breaks the transactions that are under way. SQLite has no connections to break: its file stays
    /// locked for longer than the shop's busy timeout.
    pub(crate) fn break_transactions(&self) {
        match self.engine {
            Engine::Postgres => drop(self.sql(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
                 WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()",
            )),
            Engine::MariaDb => {
                let kills = self.sql(
                    "SELECT concat('KILL ', id, ';') FROM information_schema.processlist \
                     WHERE db = 'shop' AND id <> connection_id()",
                );
                // A connection may have ended by itself.
                let _ = output(self.client().args(["--force", "--execute", &kills]));
            }
            Engine::Sqlite => {
                let lock = ["BEGIN IMMEDIATE", ".shell sleep 2.5", "COMMIT"];
                output(self.client().args(lock)).expect("the file can be locked");
            }
        }
    }

    /// Lets the commit of each transaction fail that inserts such a row. MariaDB has no deferred constraints.
    pub(crate) fn refuse_commits(&self, table: &str, condition: &str) {
        self.sql(&match self.engine {
            Engine::Postgres => format!(
                "CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql
                   AS $$ BEGIN RAISE '{COMMIT_REFUSED}'; END $$;
                 CREATE CONSTRAINT TRIGGER refuse_{table} AFTER INSERT ON {table} INITIALLY DEFERRED
                   FOR EACH ROW WHEN ({condition}) EXECUTE FUNCTION refuse()"
            ),
            Engine::Sqlite => format!(
                "CREATE TABLE IF NOT EXISTS refused (id INTEGER PRIMARY KEY,
                   missing REFERENCES refused DEFERRABLE INITIALLY DEFERRED);
                 CREATE TRIGGER refuse_{table} AFTER INSERT ON {table} WHEN {condition}
                   BEGIN INSERT INTO refused (missing) VALUES (-1); END"
            ),
            Engine::MariaDb => return,
        });
    }

    /// Undoes [`Database::refuse_commits`].
    pub(crate) fn allow_commits(&self, table: &str) {
        self.sql(&match self.engine {
            Engine::Postgres => format!("DROP TRIGGER refuse_{table} ON {table}"),
            Engine::Sqlite => format!("DROP TRIGGER refuse_{table}"),
            Engine::MariaDb => return,
        });
    }

    /// Ends the server without a checkpoint, and waits until it has recovered.
    pub(crate) async fn crash(&mut self) {
        self.mariadb = None;
        if let Some(server) = &mut self.postgres {
            server.kill();
            server.restart().await;
        }
        self.until_ready().await;
    }

    async fn until_ready(&mut self) {
        until("the database to take connections", async || {
            if self.engine == Engine::MariaDb
                && self.mariadb.as_mut().is_none_or(Process::has_exited)
            {
                self.mariadb = Some(self.start_mariadb());
            }
            self.try_sql("SELECT 1").ok()
        })
        .await;
    }

    /// A killed process loses nothing that the system has, so the server does not wait for the disk.
    fn start_mariadb(&self) -> Process {
        let (mut command, port) = (self.mariadbd(), self.port.number());
        command.args(["--skip-grant-tables", "--bind-address=127.0.0.1", "--socket=socket"]);
        command.args([&format!("--port={port}"), "--innodb-flush-log-at-trx-commit=2"]);
        if self.isolation == Isolation::Serializable {
            command.arg("--transaction-isolation=SERIALIZABLE");
        }
        let log = File::create(self.directory.path().join("log")).expect("a log can be written");
        let stdio = [Stdio::null(), Stdio::null(), log.into()];
        Process::spawn(&command, Signal::SIGKILL, stdio).expect("the database can be run")
    }

    fn mariadbd(&self) -> Command {
        let mut mariadb = Command::new(program("mariadbd"));
        mariadb.args(["--no-defaults", &format!("--datadir={}", self.data().display())]);
        mariadb.args(is_root().then_some("--user=root"));
        mariadb
    }

    fn try_sql(&self, statements: &str) -> Result<String, String> {
        let flag = match self.engine {
            Engine::Postgres => Some("--command"),
            Engine::MariaDb => Some("--execute"),
            Engine::Sqlite => None,
        };
        output(self.client().args(flag).arg(statements))
    }

    fn client(&self) -> Command {
        let server = ["--host=127.0.0.1".to_owned(), format!("--port={}", self.address().port())];
        let mut client = Command::new(match self.engine {
            Engine::Postgres => postgres::program("psql"),
            Engine::MariaDb => program("mariadb"),
            Engine::Sqlite => program("sqlite3"),
        });
        match self.engine {
            Engine::Postgres => client.args(server).args(["-XqtAF\t", "-Ushop", "-dpostgres"]),
            Engine::MariaDb => client.arg("--no-defaults").args(server).args(["-NB", "-Dshop"]),
            Engine::Sqlite => client.args(["-tabs", "-cmd", ".timeout 60000"]).arg(self.data()),
        };
        client
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
            let log = self.postgres.as_ref().map_or(log, Postgres::log);
            eprintln!("--- log of {:?}\n{log}", self.engine);
        }
    }
}

/// What a command printed: its output if it succeeded, otherwise all of it.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let output =
        command.stdin(Stdio::null()).output().map_err(|error| format!("{command:?}: {error}"))?;
    let [out, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    if output.status.success() { Ok(out.into_owned()) } else { Err(format!("{out}{errors}")) }
}

/// From the `PATH`, or from where Debian has servers.
fn program(name: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    let found = folders.map(|folder| folder.join(name)).find(|program| program.is_file());
    found.unwrap_or_else(|| panic!("`{name}` is missing: run `make setup-receipts`"))
}

fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0)
}
