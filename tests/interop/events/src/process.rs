//! Runs `oncegate-events` as a child process.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use oncegate_test_support::gateway::beside_us;
use oncegate_test_support::http1::{Connection, Request};
use oncegate_test_support::process::{Process, Signal};
use oncegate_test_support::wait::{patiently, until};
use tempfile::TempDir;

/// What it prints once `/metrics` can be asked.
const ADMIN: &str = "admin on http://";

/// A running `oncegate-events run`. Killed when dropped.
pub struct EventsProcess {
    child: Process,
    admin: SocketAddr,
    directory: TempDir,
}

/// The exit code and output of a command.
#[derive(Debug)]
pub struct CommandOutput {
    /// The exit code.
    pub code: Option<i32>,
    /// Both outputs.
    pub text: String,
}

impl EventsProcess {
    /// Starts it with this configuration, and waits until it runs.
    pub async fn start(configuration: &str) -> Self {
        Self::launch(&program(), configuration, &[]).await
    }

    /// The same with another build of the program.
    pub async fn start_program(program: &Path, configuration: &str) -> Self {
        Self::launch(program, configuration, &[]).await
    }

    /// The same on a machine whose clock is wrong by so much: `+1h` or `-1h`.
    pub async fn start_with_clock(configuration: &str, wrong_by: &str) -> Self {
        let library = clock_library().display().to_string();
        let environment = [("LD_PRELOAD", library.as_str()), ("FAKETIME", wrong_by)];
        Self::launch(&program(), configuration, &environment).await
    }

    async fn launch(program: &Path, configuration: &str, environment: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let file = directory.path().join("events.toml");
        fs::write(&file, configuration).expect("a file can be written");
        let output = |name| File::create(directory.path().join(name)).expect("a file can be made");
        let mut command = Command::new(program);
        command
            .args(["run", "--config"])
            .arg(&file)
            .env("ONCEGATE_ADMIN__ADDRESS", "127.0.0.1:0")
            .envs(environment.iter().copied());
        let stdio = [Stdio::null(), output("printed").into(), output("log").into()];
        let child =
            Process::spawn(&command, Signal::SIGKILL, stdio).expect("the program can be run");
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut carrier = Self { child, admin: nowhere, directory };
        carrier.admin = until("oncegate-events to start", async || {
            let printed = carrier.read("printed");
            let address = printed.lines().find_map(|line| line.strip_prefix(ADMIN)?.parse().ok());
            let ended = carrier.child.has_exited();
            assert!(address.is_some() || !ended, "it ended: {}", carrier.log());
            address
        })
        .await;
        carrier
    }

    /// Runs a command of the program to its end, with this configuration.
    pub fn run(configuration: &str, arguments: &[&str]) -> CommandOutput {
        Self::run_program(&program(), configuration, arguments)
    }

    /// The same with another build of the program.
    pub fn run_program(program: &Path, configuration: &str, arguments: &[&str]) -> CommandOutput {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let file = directory.path().join("events.toml");
        fs::write(&file, configuration).expect("a file can be written");
        let mut command = Command::new(program);
        let output = command.args(arguments).arg("--config").arg(&file).output();
        let output = output.expect("the program can be run");
        let text = [output.stdout, output.stderr].concat();
        CommandOutput {
            code: output.status.code(),
            text: String::from_utf8_lossy(&text).into_owned(),
        }
    }

    /// The definition of an outbox table, as it is printed for people to paste.
    pub fn table() -> String {
        let output = Command::new(program()).arg("table").output().expect("the program can be run");
        String::from_utf8(output.stdout).expect("SQL is text")
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).unwrap_or_default()
    }

    /// The id of the process.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// What it has logged.
    pub fn log(&self) -> String {
        self.read("log")
    }

    /// The status and body of one of its admin pages.
    pub async fn ask(&self, path: &str) -> (u16, String) {
        let admin = self.admin;
        let request = Request::get(path);
        let response = patiently("an answer of oncegate-events", async move {
            Connection::to(admin).await.exchange(&request).await
        })
        .await;
        (response.status, response.text())
    }

    /// The value of a metric, if it is there; `series` is its name with its labels.
    pub async fn metric(&self, series: &str) -> Option<f64> {
        let (_, page) = self.ask("/metrics").await;
        page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
    }

    /// SIGKILL.
    pub fn kill(mut self) {
        self.child.kill();
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) {
        self.child.signal(signal);
    }

    /// Sends SIGTERM, and waits until it has ended without an error.
    pub async fn stop(mut self) {
        self.signal(Signal::SIGTERM);
        let status = self.exited().await;
        assert!(status.success(), "after SIGTERM, oncegate-events ended with {status}");
    }

    /// Waits until it has ended by itself.
    pub async fn exited(&mut self) -> ExitStatus {
        until("oncegate-events to end", async || {
            self.child.try_wait().expect("it can be waited for")
        })
        .await
    }
}

impl Drop for EventsProcess {
    fn drop(&mut self) {
        self.child.kill();
        if std::thread::panicking() {
            println!("--- log of oncegate-events\n{}", self.log());
        }
    }
}

/// The program beside this test in the target directory.
fn program() -> PathBuf {
    let path = beside_us().join("oncegate-events");
    assert!(path.is_file(), "no {}: run `cargo build --workspace --bins` first", path.display());
    path
}

/// `libfaketime`, where Debian has it.
fn clock_library() -> PathBuf {
    let folders = fs::read_dir("/usr/lib").into_iter().flatten().flatten();
    let mut files = folders.map(|folder| folder.path().join("faketime/libfaketimeMT.so.1"));
    let found = files.find(|file| file.is_file());
    found.expect("`faketime` is missing: run `make setup-events`, which installs it")
}
