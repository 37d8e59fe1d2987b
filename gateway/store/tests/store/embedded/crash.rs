//! A killed process loses no acknowledged write.
//!
//! A test starts its own program as a child, which writes to a store and prints each
//! acknowledgement. The parent kills the child, or limits its file size, and checks the store.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use oncegate_core::*;
use oncegate_store::{
    Certainty, Clock, EmbeddedOptions, EmbeddedStore, ErrorKind, ScanFilter, Store, list_all,
};

use super::disk_full::assert_stopped;
use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::files::{Random, files};

/// The store's directory. Set only in a child process, where it makes a test play the child's part.
const CHILD_STORE: &str = "ONCEGATE_CRASH_CHILD";

// The tests that contain a child's part. A test that exists only for this would pass in every
// run without checking anything.
const WRITER: &str = "embedded::crash::fault_n1_kill_9_at_a_random_moment_loses_nothing";
const FULL_AT_CLAIM: &str =
    "embedded::crash::fault_n4_disk_full_at_claim_refuses_and_loses_nothing";
const FULL_AT_FINISH: &str =
    "embedded::crash::fault_n4_disk_full_at_finish_can_be_finished_after_a_restart";

const TASKS: u64 = 16;

/// The child's part: reserves and finishes until it is killed.
async fn write_until_killed(path: &Path) {
    let store = EmbeddedStore::open(path, options()).await.expect("a store");
    let store = Arc::new(store);
    let first = std::env::var("ONCEGATE_CRASH_FIRST").expect("a number");
    let first: u64 = first.parse().expect("a number");
    let workers = (0..TASKS).map(|task| {
        let store = store.clone();
        tokio::spawn(async move {
            for n in (first + task..).step_by(TASKS as usize) {
                let claim = proceed(&*store, &id(n), 1).await;
                report("reserved", n);
                if n % 3 != 0 {
                    let body = vec![n as u8; 1024];
                    store.finish(&id(n), finish(claim, &body)).await.expect("stored");
                    report("finished", n);
                }
            }
        })
    });
    futures::future::join_all(workers).await;
}

async fn claim_until_full(path: &Path) {
    let store = EmbeddedStore::open(path, EmbeddedOptions::default()).await.expect("a store");
    let mut n = 0;
    let first = loop {
        match store.reserve(&id(n), reserve(1), None).await {
            Ok(_) => report("reserved", n),
            Err(error) => break error,
        }
        n += 1;
    };
    assert_eq!(first.certainty(), Certainty::MaybeApplied, "{first:?}");
    assert_eq!(first.kind(), ErrorKind::Refused, "{first:?}");
    assert!(first.to_string().contains("full"), "{first}");
    for id in [id(0), id(n + 1)] {
        let later = store.reserve(&id, reserve(2), None).await.expect_err("it takes no more");
        assert_eq!(later.certainty(), Certainty::NotApplied, "{later:?}");
        assert!(later.to_string().contains("full"), "{later}");
    }
    assert_stopped(&store);
    report("refused", n);
}

/// The child's part: reserves 400 keys, then finishes them until the disk is full.
async fn finish_until_full(path: &Path) {
    let store = EmbeddedStore::open(path, EmbeddedOptions::default()).await.expect("a store");
    let mut claims = Vec::new();
    for n in 0..400 {
        claims.push(proceed(&store, &id(n), 1).await);
        report("reserved", n);
    }
    let mut first = None;
    for (n, claim) in (0..).zip(&claims) {
        let event = finish(*claim, &[n as u8; 1024]);
        match (store.finish(&id(n), event).await, &first) {
            (Ok(_), None) => report("finished", n),
            (Ok(_), Some(_)) => panic!("{n} was stored after the disk was full"),
            (Err(error), None) => {
                assert_eq!(error.certainty(), Certainty::MaybeApplied, "{error:?}");
                assert!(error.to_string().contains("full"), "{error}");
                first = Some(n);
            }
            // Later calls are not applied, so the caller can retry them.
            (Err(error), Some(_)) => {
                assert_eq!(error.certainty(), Certainty::NotApplied, "{error:?}");
                assert!(error.to_string().contains("full"), "{error}");
            }
        }
    }
    assert_stopped(&store);
    report("refused", first.expect("the disk was full at some point"));
}

/// A small memtable, so that a child flushes and compacts before it is killed.
fn options() -> EmbeddedOptions {
    let given = std::env::var("ONCEGATE_MEMTABLE_BYTES").ok();
    let memtable_bytes = given.map_or(64 << 10, |bytes| bytes.parse().expect("a number"));
    EmbeddedOptions { memtable_bytes, ..EmbeddedOptions::default() }
}

/// Prints an acknowledgement in one write, so that lines are not interleaved.
fn report(what: &str, n: u64) {
    let line = format!("\n{what} {n}\n");
    std::io::stdout().write_all(line.as_bytes()).expect("the parent listens");
}

fn start(path: &Path, first: u64) -> Child {
    let own = std::env::current_exe().expect("this test");
    Command::new(own)
        .args(["--exact", WRITER, "--nocapture"])
        .env(CHILD_STORE, path)
        .env("ONCEGATE_CRASH_FIRST", first.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .expect("a child")
}

/// Kills the child after this many reports, and returns all its reports.
fn kill_after(child: Child, lines: usize) -> Vec<(String, u64)> {
    kill_when(child, lines, || {})
}

/// As [`kill_after`], but calls `pause` before the kill.
fn kill_when(mut child: Child, lines: usize, pause: impl Fn()) -> Vec<(String, u64)> {
    let mut reports = Vec::new();
    let output = BufReader::new(child.stdout.take().expect("a pipe"));
    for line in output.lines() {
        let line = line.expect("text");
        if let Some((what @ ("reserved" | "finished"), n)) = line.split_once(' ')
            && let Ok(n) = n.parse()
        {
            reports.push((what.to_owned(), n));
        }
        if reports.len() == lines {
            pause();
            child.kill().expect("killed");
        }
    }
    child.wait().expect("reaped");
    assert!(reports.len() >= lines, "the child ended by itself after {} lines", reports.len());
    reports
}

/// The writes that were acknowledged to all children so far.
#[derive(Default)]
struct Acknowledged {
    reserved: BTreeSet<u64>,
    finished: BTreeSet<u64>,
}

impl Acknowledged {
    fn add(&mut self, reports: Vec<(String, u64)>) {
        for (what, n) in reports {
            if what == "reserved" { &mut self.reserved } else { &mut self.finished }.insert(n);
        }
    }

    /// Checks that every acknowledged write is there, and that no write is partial.
    async fn check(&self, path: &Path, what: &str) {
        let store = EmbeddedStore::open(path, options()).await;
        let store = store.unwrap_or_else(|error| panic!("{what}: {error:?}"));
        let check_key = async |n: &u64| {
            if self.finished.contains(n) {
                assert_eq!(replayed(&store, &id(*n)).await, vec![*n as u8; 1024], "{what}: {n}");
            } else {
                let verdict = store.reserve(&id(*n), reserve(2), None).await.expect("a verdict");
                assert!(
                    !matches!(verdict, ReserveVerdict::Proceed { .. }),
                    "{what}: {n}: {verdict:?}"
                );
            }
        };
        // Concurrent calls share the store's batches, which is much faster.
        let keys: Vec<&u64> = self.reserved.union(&self.finished).collect();
        for keys in keys.chunks(256) {
            futures::future::join_all(keys.iter().map(|n| check_key(n))).await;
        }
        let all = list_all(&store, usize::MAX, ScanFilter::All).await.expect("readable");
        for (id, record) in all {
            if let State::Completed { response, .. } = &record.state {
                assert_eq!(response.body, vec![id.0[7]; 1024], "{what}");
            } else {
                // On a busy machine its lease may have ended meanwhile.
                let running = matches!(
                    record.state,
                    State::Dispatched { .. }
                        | State::Unknown { reason: UnknownReason::LeaseOver, .. }
                );
                assert!(running, "{what}: {id:?} is {record:?}");
            }
        }
        store.close().await;
    }

    /// Checks that every record is in the expiry index, by sweeping far in the future.
    async fn check_expiry(&self, path: &Path) {
        let late = Clock::manual(Timestamp(9_000_000_000_000_000));
        let options = EmbeddedOptions { clock: late, ..options() };
        let store = EmbeddedStore::open(path, options).await.expect("a store");
        assert_eq!(store.sweep().await.expect("swept"), 0);
    }
}

#[tokio::test]
async fn fault_n1_kill_9_after_every_nth_acknowledged_write_loses_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut acknowledged = Acknowledged::default();
    for lines in 1..=24 {
        // The same store goes through all crashes.
        acknowledged.add(kill_after(start(dir.path(), lines * 1_000_000), lines as usize));
        acknowledged.check(dir.path(), &format!("after {lines} writes")).await;
    }
    acknowledged.add(kill_after(start(dir.path(), 0), 3000));
    acknowledged.check(dir.path(), "after 3000 writes").await;
    assert!(acknowledged.finished.len() > 1000, "{} were finished", acknowledged.finished.len());
    acknowledged.check_expiry(dir.path()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_n1_kill_9_at_a_random_moment_loses_nothing() {
    if let Some(path) = std::env::var_os(CHILD_STORE) {
        return write_until_killed(Path::new(&path)).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let mut random = Random::seeded();
    let mut acknowledged = Acknowledged::default();
    for round in 0..16 {
        let child = start(dir.path(), round * 1_000_000);
        let (lines, spin) = (1 + random.below(400), random.below(200_000));
        let what = format!("round {round}, {lines} writes and {spin} turns");
        let killed = kill_when(child, lines as usize, || {
            // Spin, so that the kill is not synchronised with the pipe.
            for turn in 0..spin {
                std::hint::black_box(turn);
            }
        });
        acknowledged.add(killed);
        acknowledged.check(dir.path(), &what).await;
    }
    acknowledged.check_expiry(dir.path()).await;
}

/// Measures the start after a crash, for the documentation. Run it with `--ignored`, and with
/// `ONCEGATE_MEMTABLE_BYTES=16777216`, the gateway's default.
#[tokio::test]
#[ignore = "measures"]
async fn opening_after_kill_9_with_a_full_journal() {
    let dir = tempfile::tempdir().expect("a directory");
    let writes: usize = std::env::var("ONCEGATE_WRITES").map_or(60_000, |n| n.parse().expect("n"));
    kill_after(start(dir.path(), 0), writes);
    let (mut journals, mut tables) = (0, 0);
    for name in files(dir.path()) {
        let len = std::fs::metadata(dir.path().join(&name)).expect("there").len();
        let journal = name.extension().is_some();
        *if journal { &mut journals } else { &mut tables } += len;
    }
    let begin = std::time::Instant::now();
    let store = EmbeddedStore::open(dir.path(), options()).await.expect("a store");
    let took = begin.elapsed();
    println!("{writes} writes, journals of {journals} bytes, the rest {tables}: {took:?}");
    store.close().await;
}

#[tokio::test]
async fn fault_n3_a_second_process_is_told_who_has_the_store() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut child = start(dir.path(), 0);
    // Kept open until the child is gone, or it would stop with a broken pipe.
    let mut output = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    let working = output.by_ref().map_while(Result::ok).any(|line| line.starts_with("reserved"));
    assert!(working, "the child works");
    let second = EmbeddedStore::open(dir.path(), EmbeddedOptions::default()).await;
    child.kill().expect("killed");
    let pid = child.id();
    child.wait().expect("reaped");
    let error = second.err().expect("it is locked");
    assert_eq!(error.kind(), ErrorKind::Locked);
    assert_eq!(error.certainty(), Certainty::NotApplied);
    let message = error.to_string();
    assert!(message.contains(&pid.to_string()), "{message}");
    assert!(message.contains(&dir.path().display().to_string()), "{message}");
    // The killed process left no lock behind.
    EmbeddedStore::open(dir.path(), options()).await.expect("it is free again");
}

/// The writes that were acknowledged to a child, and the first key that failed.
struct DiskFullReport {
    acknowledged: Acknowledged,
    refused: u64,
}

/// Runs `test` as a child, and simulates a full disk with a file size limit once it prints
/// `trigger`. The shell ignores `SIGXFSZ`, so that the child gets an error and not a signal.
fn fill_disk(path: &Path, test: &str, trigger: &str) -> DiskFullReport {
    let own = std::env::current_exe().expect("this test");
    let mut child = Command::new("sh")
        .args(["-c", "trap '' XFSZ; exec \"$0\" --exact \"$1\" --nocapture"])
        .arg(own)
        .env(CHILD_STORE, path)
        .arg(test)
        .stdout(Stdio::piped())
        .spawn()
        .expect("a child");
    let mut acknowledged = Acknowledged::default();
    let mut refused = None;
    for line in BufReader::new(child.stdout.take().expect("a pipe")).lines() {
        let line = line.expect("text");
        match line.split_once(' ').and_then(|(what, n)| Some((what, n.parse::<u64>().ok()?))) {
            Some((what @ ("reserved" | "finished"), n)) => acknowledged.add(vec![(what.into(), n)]),
            Some(("refused", n)) => refused = Some(n),
            Some(_) | None => {}
        }
        if line == trigger {
            let pid = child.id().to_string();
            let limited = Command::new("prlimit").args(["--pid", &pid, "--fsize=4096"]).status();
            assert!(limited.is_ok_and(|status| status.success()), "prlimit (of util-linux) works");
        }
    }
    assert!(child.wait().expect("reaped").success(), "the child found all as expected");
    DiskFullReport { acknowledged, refused: refused.expect("it was refused at some key") }
}

#[tokio::test]
async fn fault_n4_disk_full_at_claim_refuses_and_loses_nothing() {
    if let Some(path) = std::env::var_os(CHILD_STORE) {
        return claim_until_full(Path::new(&path)).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let DiskFullReport { acknowledged, refused } =
        fill_disk(dir.path(), FULL_AT_CLAIM, "reserved 100");
    assert!(acknowledged.reserved.len() > 100);
    // This process has no file size limit.
    acknowledged.check(dir.path(), "claim").await;
    let store = EmbeddedStore::open(dir.path(), EmbeddedOptions::default()).await;
    let store = store.expect("a store");
    // The failed write may or may not be there. A retry gets a verdict in both cases.
    store.reserve(&id(refused), reserve(1), None).await.expect("a verdict");
    proceed(&store, &id(refused + 1000), 1).await;
}

#[tokio::test]
async fn fault_n4_disk_full_at_finish_can_be_finished_after_a_restart() {
    if let Some(path) = std::env::var_os(CHILD_STORE) {
        return finish_until_full(Path::new(&path)).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let DiskFullReport { acknowledged, refused } =
        fill_disk(dir.path(), FULL_AT_FINISH, "finished 100");
    assert!(acknowledged.reserved.len() == 400 && acknowledged.finished.len() > 100);
    acknowledged.check(dir.path(), "finish").await;
    let store = EmbeddedStore::open(dir.path(), EmbeddedOptions::default()).await;
    let store = store.expect("a store");
    // Retry every ending that failed, including the one that may have been stored.
    for n in refused..400 {
        let result = store.peek(&id(n)).await.expect("a look").expect("reserved");
        store.finish(&id(n), finish(result.claim, &[n as u8; 1024])).await.expect("stored");
        assert_eq!(replayed(&store, &id(n)).await, [n as u8; 1024]);
    }
}
