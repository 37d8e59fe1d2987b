//! The gateway under test: the real binary in a process of its own.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::fmt::Display;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tokio::net::unix::pipe;
use tokio::sync::{Mutex, OnceCell, OwnedMutexGuard, watch};

use crate::http1::{Connection, Request};
use crate::http2;
use crate::process::{Process, Signal};
use crate::response::Response;
use crate::store::Store;
use crate::usage;
use crate::wait::{PATIENCE, patiently, until, within};

/// What the binary prints once its listener, and its admin listener, take connections.
const LISTENING: &str = "listening on ";
const ADMIN: &str = "admin on ";
/// The reader of an output stalls when it has read this line.
const STALL: &str = "(the test stops reading)\n";

/// How a gateway is started. [`Gateway::start`] is the short form.
pub struct Launch {
    settings: String,
    policy: String,
    namespace: String,
    environment: Vec<(String, String)>,
    /// A directory that the test itself fills, instead of one file that the harness writes.
    config: Option<PathBuf>,
    working_directory: Option<PathBuf>,
    obeys_permissions: bool,
    /// The soft and the hard limit.
    open_files: Option<(usize, usize)>,
    /// A socket to listen on, as a service manager hands it over.
    socket: Option<OwnedFd>,
    /// More of its command line.
    arguments: Vec<String>,
    /// The timeout until it listens.
    patience: Duration,
    /// Another program than the one under test.
    program: Option<PathBuf>,
    store_directory: Option<Arc<TempDir>>,
}

impl Launch {
    /// On this store, under this policy.
    pub fn new(store: &Store, policy: impl Display) -> Self {
        Self { store_directory: store.keep_directory(), ..Self::on_url(&store.url(), policy) }
    }

    /// With a store URL, for a store behind a proxy or an unreachable one.
    pub fn on_url(store_url: &str, policy: impl Display) -> Self {
        Self {
            settings: format!("url = {store_url:?}"),
            policy: policy.to_string(),
            namespace: "test".to_owned(),
            environment: Vec::new(),
            config: None,
            working_directory: None,
            obeys_permissions: false,
            open_files: None,
            socket: None,
            arguments: Vec::new(),
            patience: PATIENCE,
            program: None,
            store_directory: None,
        }
    }

    /// Runs this program, such as an earlier release, instead of the one under test.
    pub fn program(mut self, program: &Path) -> Self {
        self.program = Some(program.to_owned());
        self
    }

    /// One more argument of `serve`.
    pub fn argument(mut self, argument: &str) -> Self {
        self.arguments.push(argument.to_owned());
        self
    }

    /// Sets the start timeout, for a gateway that has much to compile.
    pub fn patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Listens on this socket, which others may share.
    pub fn socket(mut self, socket: &TcpListener) -> Self {
        let copy = socket.try_clone().expect("a socket can be shared");
        self.socket = Some(copy.into());
        self
    }

    /// Another namespace in the store than `test`.
    pub fn namespace(mut self, namespace: &str) -> Self {
        self.namespace = namespace.to_owned();
        self
    }

    /// One variable of its environment.
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Reads this directory, which the test fills and changes itself.
    pub fn config_directory(mut self, directory: &Path) -> Self {
        self.config = Some(directory.to_owned());
        self
    }

    /// Starts it from this directory.
    pub fn working_directory(mut self, directory: &Path) -> Self {
        self.working_directory = Some(directory.to_owned());
        self
    }

    /// Lets the permissions of files apply to it, also if the tests run as root.
    pub fn obeying_permissions(mut self) -> Self {
        self.obeys_permissions = true;
        self
    }

    /// Starts it with these limits of open files.
    pub fn open_files(mut self, soft: usize, hard: usize) -> Self {
        self.open_files = Some((soft, hard));
        self
    }

    /// The whole document: what the harness adds, and the policy.
    pub fn document(&self) -> String {
        document(&self.settings, &self.namespace, &self.policy)
    }

    /// Starts the process and waits until it listens.
    pub async fn start(self) -> Gateway {
        self.try_start().await.unwrap_or_else(|Refusal { code, log }| {
            panic!("the gateway did not start (exit code {code:?}):\n{log}")
        })
    }

    /// Starts the process and waits until it listens, or has ended.
    pub async fn try_start(self) -> Result<Gateway, Refusal> {
        let patience = self.patience;
        let mut gateway = self.spawn();
        let mut output = gateway.stdout.text.subscribe();
        let both = |text: &Text| {
            text.closed || (text.lines.contains(LISTENING) && text.lines.contains(ADMIN))
        };
        let output = within(patience, "the gateway to listen", async {
            output.wait_for(both).await.expect("the reader is alive").lines.clone()
        })
        .await;
        match (address_after(&output, LISTENING), address_after(&output, ADMIN)) {
            (Some(listener), Some(admin)) => (gateway.listener, gateway.admin) = (listener, admin),
            (_, _) => return Err(gateway.refusal().await),
        }
        Ok(gateway)
    }

    /// Starts the process and waits until it has refused to run.
    pub async fn refused(self) -> Refusal {
        self.spawn().refusal().await
    }

    /// Starts the process and does not wait. The result does not know its addresses.
    pub fn spawn(self) -> Gateway {
        let scratch = tempfile::tempdir().expect("a temporary directory can be made");
        let file = scratch.path().join("oncegate.toml");
        let config = self.config.clone().unwrap_or_else(|| {
            fs::write(&file, self.document()).expect("the policy can be written");
            file.clone()
        });
        let cache = if self.program.is_none() { compiled_before() } else { Vec::new() };
        let program = self.program.unwrap_or_else(binary);
        let mut command = Command::new(&program);
        if self.socket.is_some() {
            // The socket becomes descriptor 3, where service managers put the first one.
            command = Command::new("sh");
            command.args(["-c", "exec \"$0\" \"$@\" 3<&0 </dev/null"]).arg(&program);
            command.env("LISTEN_FDS", "1");
        } else if self.obeys_permissions && nix::unistd::geteuid().is_root() {
            command = Command::new("setpriv");
            command
                .args(["--bounding-set=-dac_override", "--inh-caps=-dac_override", "--"])
                .arg(&program);
        } else if let Some((soft, hard)) = self.open_files {
            command = Command::new("prlimit");
            command.arg(format!("--nofile={soft}:{hard}")).arg(&program);
        }
        command.args(["serve", "--config"]).arg(&config).args(self.arguments);
        command.envs(cache).envs(self.environment);
        if let Some(directory) = self.working_directory {
            command.current_dir(directory);
        }
        let stdio =
            [self.socket.map_or(Stdio::null(), Stdio::from), Stdio::piped(), Stdio::piped()];
        let mut child =
            Process::spawn(&command, Signal::SIGKILL, stdio).expect("the binary can be run");
        let stdout = Output::reading(child.stdout.take().expect("stdout is a pipe"));
        let stderr = Output::reading(child.stderr.take().expect("stderr is a pipe"));
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 0));
        Gateway {
            child,
            listener: nowhere,
            admin: nowhere,
            token_file: OnceCell::new(),
            stdout,
            stderr,
            file,
            settings: self.settings,
            namespace: self.namespace,
            _scratch: scratch,
            _store_directory: self.store_directory,
        }
    }
}

/// Settings for a shared plugin cache, so that hundreds of tests compile the plugins only once. An older
/// gateway may not know these settings.
pub(crate) fn compiled_before() -> Vec<(&'static str, OsString)> {
    if env::var_os("ONCEGATE_BIN").is_some() {
        return Vec::new();
    }
    vec![
        ("ONCEGATE_PLUGIN_CACHE__DIRECTORY", beside_us().join("compiled-plugins").into()),
        ("ONCEGATE_PLUGIN_CACHE__SECRET", "of the tests on this machine".into()),
    ]
}

/// The result of a gateway that rejected its configuration.
#[derive(Debug)]
pub struct Refusal {
    /// The exit code.
    pub code: Option<i32>,
    /// What it wrote to stderr.
    pub log: String,
}

/// A running gateway. Killed and reaped when dropped.
pub struct Gateway {
    child: Process,
    listener: SocketAddr,
    admin: SocketAddr,
    pub(crate) token_file: OnceCell<Option<PathBuf>>,
    stdout: Output,
    stderr: Output,
    file: PathBuf,
    settings: String,
    namespace: String,
    _scratch: TempDir,
    _store_directory: Option<Arc<TempDir>>,
}

impl Gateway {
    /// Starts a gateway on this store under this policy, and waits until it listens.
    pub async fn start(store: &Store, policy: impl Display) -> Self {
        Launch::new(store, policy).start().await
    }

    /// Where clients connect.
    pub fn address(&self) -> SocketAddr {
        self.listener
    }

    /// Where operators connect.
    pub fn admin_address(&self) -> SocketAddr {
        self.admin
    }

    /// The id of its process.
    pub fn process(&self) -> u32 {
        self.child.id()
    }

    /// `http://127.0.0.1:PORT` of the listener.
    pub fn url(&self) -> String {
        format!("http://{}", self.listener)
    }

    /// Opens a new connection.
    pub async fn connect(&self) -> Connection {
        Connection::to(self.listener).await
    }

    /// Sends one request over a connection of its own and reads the response.
    #[track_caller]
    pub fn send(&self, request: Request) -> impl Future<Output = Response> + Send + use<> {
        let peer = self.listener;
        let what = format!("an answer to {} {}", request.method(), request.target());
        patiently(&what, async move { Connection::to(peer).await.exchange(&request).await })
    }

    /// As [`Gateway::send`], in a task of its own: for a call that must wait for others.
    #[track_caller]
    pub fn spawn_send(&self, request: Request) -> tokio::task::JoinHandle<Response> {
        tokio::spawn(self.send(request))
    }

    /// Sends one request over HTTP/2.
    pub async fn send_h2(&self, request: &Request) -> Response {
        http2::send(self.listener, request).await
    }

    /// Sends a GET to the admin listener.
    pub async fn ask(&self, path: &str) -> Response {
        self.admin(&Request::get(path)).await
    }

    /// `/status`.
    pub async fn status(&self) -> Value {
        let response = self.ask("/status").await;
        serde_json::from_slice(&response.body)
            .unwrap_or_else(|error| panic!("/status is not JSON ({error}): {}", response.text()))
    }

    /// The number of the policy generation in force.
    pub async fn generation(&self) -> u64 {
        let status = self.status().await;
        status["generation"].as_u64().unwrap_or_else(|| panic!("no generation in {status}"))
    }

    /// `/metrics`.
    pub async fn metrics(&self) -> Metrics {
        Metrics::parse(&self.admin_as_stranger(&Request::get("/metrics")).await.text())
    }

    /// Whether `/readyz` reports ready.
    pub async fn is_ready(&self) -> bool {
        self.ask("/readyz").await.status == 200
    }

    /// Replaces the policy and waits until the new one is in force.
    pub async fn reload(&self, policy: impl Display) {
        let before = self.generation().await;
        self.write(policy);
        until("the new policy to be in force", async || {
            (self.generation().await > before).then_some(())
        })
        .await;
    }

    /// Replaces the policy by one that must be refused, and waits until `/status` says so with
    /// this reason.
    pub async fn reload_refused(&self, policy: impl Display, reason: &str) {
        self.write(policy);
        until(&format!("the new policy to be refused for {reason:?}"), async || {
            let last = self.status().await["last_reload"].take();
            let refused = last["ok"] == Value::Bool(false);
            (refused && last["error"].to_string().contains(reason)).then_some(())
        })
        .await;
    }

    /// Replaces the policy file atomically.
    pub fn write(&self, policy: impl Display) {
        let text = document(&self.settings, &self.namespace, &policy.to_string());
        replace_file(&self.file, text.as_bytes());
    }

    /// What it has logged so far.
    pub fn log(&self) -> String {
        self.stderr.text.borrow().lines.clone()
    }

    /// What it has printed to stdout so far.
    pub fn printed(&self) -> String {
        self.stdout.text.borrow().lines.clone()
    }

    /// Waits until the log contains this text.
    pub async fn until_logged(&self, text: &str) {
        let mut log = self.stderr.text.subscribe();
        patiently(&format!("{text:?} in the log"), async {
            let seen = |log: &Text| log.closed || log.lines.contains(text);
            let log = log.wait_for(seen).await.expect("the reader is alive");
            assert!(log.lines.contains(text), "the gateway ended without logging {text:?}");
        })
        .await;
    }

    /// Stops reading standard error, and fills its pipe. Reading continues when the result is dropped.
    pub async fn stall_log(&self) -> OwnedMutexGuard<()> {
        self.stderr.stall(&format!("/proc/{}/fd/2", self.child.id())).await
    }

    /// The same for standard output.
    pub async fn stall_printed(&self) -> OwnedMutexGuard<()> {
        self.stdout.stall(&format!("/proc/{}/fd/1", self.child.id())).await
    }

    /// Resident memory of the process.
    pub fn memory_bytes(&self) -> u64 {
        self.status_bytes("VmRSS")
    }

    /// The most resident memory that the process has had.
    pub fn memory_peak_bytes(&self) -> u64 {
        self.status_bytes("VmHWM")
    }

    fn status_bytes(&self, field: &str) -> u64 {
        usage::status_bytes(self.child.id(), field).expect("the gateway runs")
    }

    /// The CPU time of the process so far. Unlike wall-clock time, it does not depend on the
    /// machine's load.
    pub fn processor_time(&self) -> Duration {
        usage::processor_time(self.child.id())
    }

    /// Sends SIGKILL: the gateway can neither respond nor save anything.
    pub fn kill(mut self) {
        self.child.kill();
    }

    /// SIGHUP, without waiting.
    pub fn hang_up(&self) {
        self.child.signal(Signal::SIGHUP);
    }

    /// SIGTERM, without waiting.
    pub fn ask_to_stop(&self) {
        self.child.signal(Signal::SIGTERM);
    }

    /// Sends SIGSTOP, which imitates a suspended machine until [`Gateway::resume`].
    pub fn pause(&self) {
        self.child.signal(Signal::SIGSTOP);
    }

    /// Waits until the process has stopped itself (SIGSTOP).
    pub async fn until_stopped(&self) {
        let stat = format!("/proc/{}/stat", self.child.id());
        crate::wait::until("the gateway to stop", async || {
            // `pid (name) state …`, and the name has no blank in it.
            let line = std::fs::read_to_string(&stat).ok()?;
            (line.split(' ').nth(2) == Some("T")).then_some(())
        })
        .await;
    }

    /// SIGCONT.
    pub fn resume(&self) {
        self.child.signal(Signal::SIGCONT);
    }

    /// SIGTERM, and waits for the end.
    pub async fn terminate(mut self) -> ExitStatus {
        self.ask_to_stop();
        self.exited().await
    }

    /// Waits for the process to end by itself.
    pub async fn exited(&mut self) -> ExitStatus {
        let mut output = self.stdout.text.subscribe();
        patiently("the gateway to exit", async {
            output.wait_for(|text| text.closed).await.expect("the reader is alive");
        })
        .await;
        // Its output is closed, so this returns at once.
        self.child.wait().expect("the child can be waited for")
    }

    /// Waits until the process has refused to run.
    pub async fn refusal(mut self) -> Refusal {
        for output in [&self.stdout, &self.stderr] {
            let mut output = output.text.subscribe();
            patiently("the gateway to refuse its configuration", async {
                output.wait_for(|text| text.closed).await.expect("the reader is alive");
            })
            .await;
        }
        let status = self.exited().await;
        Refusal { code: status.code(), log: self.log() }
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.child.kill();
        if thread::panicking() {
            // Shown by the test runner, which keeps the output of a test that fails.
            println!("--- log of the gateway on {}\n{}", self.listener, self.log());
        }
    }
}

/// The policy file: settings of the process first, then the policy.
fn document(store: &str, namespace: &str, policy: &str) -> String {
    // The default limit of 100 ms is too short for a debug build on a busy machine. Tests of that
    // limit set their own.
    let limits = match policy.contains("[plugin_limits]") {
        true => "",
        false => "[plugin_limits]\nwall_time = \"3s\"\n\n",
    };
    let listener = match policy.contains("[listener]") {
        true => "",
        false => "[listener]\naddress = \"127.0.0.1:0\"\nh2c = true\n\n",
    };
    // A policy for version 0.8.0 has `edition`. After a table header, TOML would read it as a field of that table.
    let edition = policy.split_inclusive('\n').find(|line| line.starts_with("edition ="));
    let edition = edition.unwrap_or_default();
    let policy = policy.replacen(edition, "", 1);
    format!(
        "{edition}{listener}\
         [admin]\naddress = \"127.0.0.1:0\"\n\n\
         [store]\n{store}\nnamespace = {namespace:?}\n\n\
         {limits}{policy}"
    )
}

/// Puts new content in place by a rename, so that no reader ever sees half of it.
pub fn replace_file(path: &Path, content: &[u8]) {
    let draft = path.with_extension("draft");
    fs::write(&draft, content).expect("the file can be written");
    fs::rename(&draft, path).expect("the file can be replaced");
}

/// The binary: `ONCEGATE_BIN`, or the one beside this test in the target directory.
pub fn binary() -> PathBuf {
    let path = match env::var_os("ONCEGATE_BIN") {
        Some(path) => std::path::absolute(path).expect("ONCEGATE_BIN is a path"),
        None => beside_us().join("oncegate"),
    };
    assert!(
        path.is_file(),
        "no gateway at {}: run `cargo build` (or `make test`) first, or set ONCEGATE_BIN",
        path.display()
    );
    path
}

/// `target/<profile>`, which has cargo's lock file. A program runs from there, and a test from a directory below it.
pub fn beside_us() -> PathBuf {
    let program = env::current_exe().expect("a process knows its program");
    let profile = program.ancestors().find(|directory| directory.join(".cargo-lock").exists());
    profile.expect("the program is in cargo's target directory").to_owned()
}

fn address_after(output: &str, label: &str) -> Option<SocketAddr> {
    let line = output.lines().find_map(|line| line.strip_prefix(label))?;
    line.split_once("://")?.1.trim().parse().ok()
}

struct Output {
    text: watch::Sender<Text>,
    stalled: Arc<Mutex<()>>,
}

#[derive(Default)]
struct Text {
    lines: String,
    closed: bool,
}

impl Output {
    fn reading(stream: impl Read + Send + 'static) -> Self {
        let text = watch::Sender::new(Text::default());
        let stalled = Arc::new(Mutex::new(()));
        let (sender, lock) = (text.clone(), Arc::clone(&stalled));
        thread::spawn(move || {
            let mut stream = BufReader::new(stream);
            let mut line = Vec::new();
            while stream.read_until(b'\n', &mut line).is_ok_and(|count| count > 0) {
                let piece = String::from_utf8_lossy(&line).into_owned();
                sender.send_modify(|text| text.lines.push_str(&piece));
                if piece.ends_with(STALL) {
                    drop(lock.blocking_lock());
                }
                line.clear();
            }
            sender.send_modify(|text| text.closed = true);
        });
        Self { text, stalled }
    }

    async fn stall(&self, path: &str) -> OwnedMutexGuard<()> {
        let guard = Arc::clone(&self.stalled).lock_owned().await;
        let pipe =
            pipe::OpenOptions::new().open_sender(path).and_then(pipe::Sender::into_nonblocking_fd);
        let mut pipe = fs::File::from(pipe.expect("the pipe can be opened"));
        pipe.write_all(STALL.as_bytes()).expect("the pipe has room");
        until("the reader to stall", async || {
            self.text.borrow().lines.ends_with(STALL).then_some(())
        })
        .await;
        for filler in [" ".repeat(1023) + "\n", "\n".to_owned()] {
            while pipe.write(filler.as_bytes()).is_ok() {}
        }
        guard
    }
}

#[derive(Clone, Debug)]
struct Sample {
    name: String,
    labels: BTreeMap<String, String>,
    value: f64,
}

/// A snapshot of `/metrics`.
#[derive(Clone, Debug)]
pub struct Metrics {
    samples: Vec<Sample>,
    /// The raw text.
    pub text: String,
}

impl Metrics {
    fn parse(text: &str) -> Self {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        Self { samples: lines.filter_map(sample).collect(), text: text.to_owned() }
    }

    /// The sum of all samples of this name that carry these labels.
    pub fn sum(&self, name: &str, labels: &[(&str, &str)]) -> u64 {
        let carries = |sample: &&Sample| {
            sample.name == name
                && labels
                    .iter()
                    .all(|(key, value)| sample.labels.get(*key).is_some_and(|found| found == value))
        };
        let sum: f64 = self.samples.iter().filter(carries).map(|sample| sample.value).sum();
        sum as u64
    }

    /// The number of requests with this outcome.
    pub fn outcome(&self, outcome: &str) -> u64 {
        self.sum("oncegate_requests_total", &[("outcome", outcome)])
    }

    /// The number of finished requests.
    pub fn requests(&self) -> u64 {
        self.sum("oncegate_requests_total", &[])
    }
}

/// `name{key="value",…} number`, without escapes: the gateway uses none in its labels.
fn sample(line: &str) -> Option<Sample> {
    let (series, value) = line.rsplit_once(' ')?;
    let (name, labels) = match series.split_once('{') {
        Some((name, labels)) => (name, labels.strip_suffix('}')?),
        None => (series, ""),
    };
    let pair = |pair: &str| {
        let (key, value) = pair.split_once('=')?;
        Some((key.to_owned(), value.trim_matches('"').to_owned()))
    };
    let labels =
        labels.split(',').filter(|text| !text.is_empty()).map(pair).collect::<Option<_>>()?;
    Some(Sample { name: name.to_owned(), labels, value: value.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_summed_over_the_labels_not_asked_for() {
        let metrics = Metrics::parse(
            "# TYPE oncegate_requests counter\n\
             oncegate_requests_total{operation=\"a\",outcome=\"fresh\"} 2\n\
             oncegate_requests_total{operation=\"b\",outcome=\"fresh\"} 3\n\
             oncegate_requests_total{operation=\"b\",outcome=\"replayed\"} 7\n\
             # EOF\n",
        );
        assert_eq!(metrics.outcome("fresh"), 5);
        assert_eq!(metrics.requests(), 12);
        assert_eq!(metrics.outcome("unknown"), 0);
    }
}
