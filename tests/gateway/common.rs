//! Helpers that tests of several subjects share.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::SystemTime;

use oncegate_test_support::gateway::{Metrics, binary};
use oncegate_test_support::live::{LiveWorld, Reader, Version};
use oncegate_test_support::{Gateway, Policy, Request, Upstream};

pub(crate) const ADMIN_TOKEN: &str = "operators-only-0123456789";

/// The path of an unguarded route.
pub(crate) const OPEN: &str = "/open";

/// The distance in bytes between two cuts of a connection, where not every byte is tried.
pub(crate) const CUT_STRIDE: usize = 17;

/// The root of the repository.
pub(crate) fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("a repository")
}

/// Reads a text file. A relative path starts at the root of the repository.
pub(crate) fn read_file(path: impl AsRef<Path>) -> String {
    let path = repository().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Every file below a folder, except build output, installed packages and git's own files.
pub(crate) fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in fs::read_dir(folder).expect("a folder").flatten().map(|entry| entry.path()) {
        if !path.is_dir() {
            files.push(path);
        } else if !["target", "node_modules", ".git"].iter().any(|name| path.ends_with(name)) {
            files.extend(files_below(&path));
        }
    }
    files.sort();
    files
}

pub(crate) fn demo_policy() -> String {
    repository().join("policies/demo.toml").display().to_string()
}

/// A home directory that all tests share, so that commands compile each plugin only once.
pub(crate) const SHARED_HOME: &str = env!("CARGO_TARGET_TMPDIR");

/// Runs `oncegate` to its end.
pub(crate) fn oncegate(arguments: &[&str]) -> Output {
    Command::new(binary()).args(arguments).output().expect("the binary runs")
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(crate) fn unhex(digits: &str) -> Vec<u8> {
    let pairs = (0..digits.len()).step_by(2).map(|at| &digits[at..at + 2]);
    pairs.map(|pair| u8::from_str_radix(pair, 16).expect("hexadecimal")).collect()
}

/// Formats a time as a policy writes it: `2026-12-03T10:00:00Z`.
pub(crate) fn utc(time: SystemTime) -> String {
    let seconds = time.duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_secs();
    let date = Command::new("date")
        .args(["-u", "-d", &format!("@{seconds}"), "+%Y-%m-%dT%H:%M:%SZ"])
        .output()
        .expect("date runs");
    text(&date.stdout).trim().to_owned()
}

/// The payments route, scoped by the principal of this authenticator.
pub(crate) fn authenticated_by(upstream: &Upstream, authenticator: &str) -> Policy {
    Policy::payments_with(upstream, "scope", "{ auth = \"callers\" }")
        .section(&format!("[auth.callers]\n{authenticator}\n"))
}

/// What [`retry_outcome`] returns for a retry that is executed.
pub(crate) const RUNS: &str = "runs";

/// Sends a retry, and returns its outcome or [`RUNS`]. An execution is broken off.
pub(crate) async fn retry_outcome(world: &LiveWorld, request: &Request) -> String {
    let mut reader = Reader::open(Version::Http2, world.gateways[0].address(), request).await;
    tokio::select! {
        _ = world.upstream.next_call() => RUNS.to_owned(),
        head = reader.head() => head.outcome().unwrap_or("no outcome").to_owned(),
    }
}

/// How often the upstream has executed this key.
pub(crate) fn runs_of(upstream: &Upstream, key: &str) -> usize {
    upstream.executions().iter().filter(|run| run.key() == Some(key)).count()
}

/// How often the listener has refused a client for this reason.
pub(crate) fn refusal_count(metrics: &Metrics, reason: &str) -> u64 {
    metrics.sum("oncegate_refused_total", &[("reason", reason)])
}

/// Prints the line that `make faults` copies into the row `id` of the fault matrix.
pub(crate) fn observed(id: &str, upstream: &Upstream, summary: &str) {
    let runs = upstream.runs();
    let duplicates = runs.saturating_sub(1);
    println!("observed {id}: executions={runs} duplicates={duplicates} stuck=0; {summary}");
}

/// The operation and the code of each warning about a route.
pub(crate) async fn route_warnings(gateway: &Gateway) -> Vec<String> {
    let status = gateway.status().await;
    let all = status["route_warnings"].as_array().expect("a list").iter();
    all.map(|it| format!("{} {}", it["operation"], it["code"]).replace('"', "")).collect()
}

/// The entry of `problems` that has this code.
pub(crate) async fn current_problem(gateway: &Gateway, code: &str) -> serde_json::Value {
    let status = gateway.status().await;
    let all = status["problems"].as_array().expect("a list");
    let found = all.iter().find(|problem| problem["code"] == code);
    found.unwrap_or_else(|| panic!("no problem {code} in {all:?}")).clone()
}
