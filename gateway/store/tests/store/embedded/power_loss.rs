//! Simulates a power loss, which leaves all synced writes and any part of the next one.
//!
//! The files are copied at each acknowledgement. Then a part of the next write is added: a prefix,
//! or some pages without earlier ones. The commit marker may be an older one, because it is not
//! synced with each write. The store is opened on every such disk.

use std::fs;
use std::path::Path;

use oncegate_core::*;
use oncegate_store::{EmbeddedOptions, EmbeddedStore, ErrorKind, Store};
use tempfile::TempDir;

use crate::support;
use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::files::{Random, copy};

const JOURNAL: &str = "data/0.jnl";
const COMMIT_MARKER: &str = "acknowledged";
/// Reservations are even writes, their responses odd ones.
const WRITES: u64 = 4;

/// The disk at an acknowledgement.
struct DiskImage {
    dir: TempDir,
    /// How many writes had been acknowledged.
    writes: u64,
}

impl DiskImage {
    fn journal(&self) -> Vec<u8> {
        fs::read(self.dir.path().join(JOURNAL)).expect("a journal")
    }

    fn commit_marker(&self) -> Vec<u8> {
        fs::read(self.dir.path().join(COMMIT_MARKER)).expect("a tally")
    }
}

/// Long enough for several pages, and nothing that repeats.
fn body(n: u64) -> Vec<u8> {
    let mut random = Random::new(n + 1);
    (0..12 << 10).map(|_| random.below(256) as u8).collect()
}

fn options() -> EmbeddedOptions {
    EmbeddedOptions { sweep_every: support::TIMEOUT * 100, ..Default::default() }
}

async fn open(path: &Path) -> Result<EmbeddedStore, oncegate_store::Error> {
    EmbeddedStore::open(path, options()).await
}

/// The disk after no, one, two … writes.
async fn history() -> Vec<DiskImage> {
    let dir = tempfile::tempdir().expect("a directory");
    // Opened twice, so that the journal is as long as what is in it.
    open(dir.path()).await.expect("a store").close().await;
    let store = open(dir.path()).await.expect("a store");
    let synced = |writes| {
        let image = tempfile::tempdir().expect("a directory");
        copy(dir.path(), image.path());
        DiskImage { dir: image, writes }
    };
    let mut history = vec![synced(0)];
    for n in 0..WRITES / 2 {
        let claim = proceed(&store, &id(n), 1).await;
        history.push(synced(2 * n + 1));
        store.finish(&id(n), finish(claim, &body(n))).await.expect("stored");
        history.push(synced(2 * n + 2));
    }
    store.close().await;
    history
}

/// Checks that every acknowledged write is there, and the next one fully or not at all.
async fn assert_complete(store: &EmbeddedStore, writes: u64, what: &str) {
    for n in 0..WRITES / 2 {
        let (reserved, finished) = (2 * n < writes, 2 * n + 1 < writes);
        let found = store.peek(&id(n)).await.expect("readable");
        match found.map(|record| record.state) {
            Some(State::Completed { response, .. }) => {
                assert!(2 * n < writes + 1 && response.body == body(n), "{what}: answer {n}");
            }
            Some(State::Dispatched { .. }) => assert!(!finished, "{what}: {n} lost its answer"),
            None => assert!(!reserved, "{what}: {n} is lost"),
            other => panic!("{what}: {n} is {other:?}"),
        }
    }
}

/// A copy of `at` with this journal and this commit marker.
fn disk(at: &DiskImage, journal: &[u8], commit_marker: &[u8]) -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    copy(at.dir.path(), dir.path());
    fs::write(dir.path().join(JOURNAL), journal).expect("written");
    fs::write(dir.path().join(COMMIT_MARKER), commit_marker).expect("written");
    dir
}

/// One test for each of the [`WRITES`], so that they can run in parallel.
mod fault_n2_what_was_acknowledged_is_there_after_any_part_of_the_next_write {
    #[tokio::test]
    async fn first_reservation() {
        super::fault_n2_what_was_acknowledged_is_there_after_any_part_of_the_next_write(0).await;
    }

    #[tokio::test]
    async fn first_response() {
        super::fault_n2_what_was_acknowledged_is_there_after_any_part_of_the_next_write(1).await;
    }

    #[tokio::test]
    async fn second_reservation() {
        super::fault_n2_what_was_acknowledged_is_there_after_any_part_of_the_next_write(2).await;
    }

    #[tokio::test]
    async fn second_response() {
        super::fault_n2_what_was_acknowledged_is_there_after_any_part_of_the_next_write(3).await;
    }
}

async fn fault_n2_what_was_acknowledged_is_there_after_any_part_of_the_next_write(write: usize) {
    let history = history().await;
    let mut random = Random::seeded();
    let mut tried = 0;
    let (before, after) = (&history[write], &history[write + 1]);
    let (journal, next) = (before.journal(), after.journal());
    let (synced, len) = (journal.len(), next.len() - journal.len());
    println!("write {} takes {len} bytes of the journal", after.writes);
    let mut tails = Vec::new();
    let cuts = [0, 1, 13, 40, len / 2, len - 4, len - 1, len];
    for cut in cuts.into_iter().chain((0..3).map(|_| random.below(len as u64) as usize)) {
        // A prefix of the write, without and with preallocated zeros after it.
        tails.push((format!("the first {cut}"), next[..synced + cut].to_vec()));
        let mut long = next[..synced + cut].to_vec();
        long.resize(synced + len + 5000, 0);
        tails.push((format!("the first {cut}, zeros"), long));
        // The write without one page, and without all pages up to that one.
        let page = (synced + cut) / 4096 * 4096;
        let mut hole = next.clone();
        let hole_end = (page + 4096).min(hole.len());
        hole[page.max(synced)..hole_end.max(synced)].fill(0);
        tails.push((format!("all but the page at {page}"), hole));
        let mut late = next.clone();
        late[synced..hole_end.max(synced)].fill(0);
        tails.push((format!("all from {hole_end} on"), late));
    }
    for (what, journal) in tails {
        // The commit marker may be older than the journal, but never newer.
        for commit_marker in [before.commit_marker(), history[0].commit_marker()] {
            let what = format!("{} writes, then {what} of {len}", before.writes);
            let dir = disk(before, &journal, &commit_marker);
            let store = open(dir.path()).await;
            let store = store.unwrap_or_else(|error| panic!("{what}: {error:?}"));
            assert_complete(&store, before.writes, &what).await;
            // The store works after the recovery.
            let claim = proceed(&store, &id(1000), 1).await;
            store.finish(&id(1000), finish(claim, b"on")).await.expect("stored");
            store.close().await;
            let store = open(dir.path()).await.expect("opened again");
            assert_complete(&store, before.writes, &what).await;
            assert_eq!(replayed(&store, &id(1000)).await, b"on");
            store.close().await;
            tried += 1;
        }
    }
    println!("{tried} disks");
    assert!(tried > 75);
}

#[tokio::test]
async fn fault_n2_an_acknowledged_write_that_is_gone_is_noticed() {
    let history = history().await;
    for pair in history.windows(2) {
        let [before, after] = pair else { unreachable!("windows of two") };
        // The disk ignored a sync: the commit marker is there, but the write is not.
        let dir = disk(before, &before.journal(), &after.commit_marker());
        let error = open(dir.path()).await.err().expect("a write is missing");
        assert_eq!(error.kind(), ErrorKind::Corrupt);
        let message = error.to_string();
        assert!(message.contains(&dir.path().display().to_string()), "{message}");
        assert!(message.contains("acknowledged"), "{message}");
    }
}

#[tokio::test]
async fn fault_n2_damage_before_the_end_is_noticed_even_with_the_oldest_number() {
    let history = history().await;
    let mut random = Random::seeded();
    let last = history.last().expect("some");
    let journal = last.journal();
    // Corrupt a byte before the last batch. The later batch proves that it had been synced.
    let end = history[history.len() - 2].journal().len() as u64;
    for _ in 0..200 {
        let at = random.below(end) as usize;
        let mut damaged = journal.clone();
        damaged[at] ^= 1 + random.below(255) as u8;
        let dir = disk(last, &damaged, &history[0].commit_marker());
        let error = open(dir.path()).await.err().unwrap_or_else(|| panic!("byte {at} is damaged"));
        assert_eq!(error.kind(), ErrorKind::Corrupt, "byte {at}: {error:?}");
    }
}

/// The documented limit of detection: the last write is corrupt, and a power loss also took its
/// commit marker.
#[tokio::test]
async fn a_corrupt_last_write_looks_interrupted_if_its_commit_marker_is_lost() {
    let history = history().await;
    let [.., before, last] = history.as_slice() else { panic!("a history") };
    let mut journal = last.journal();
    let at = before.journal().len() + 100;
    journal[at] ^= 1;
    let dir = disk(last, &journal, &before.commit_marker());
    let store = open(dir.path()).await.expect("nothing tells them apart");
    let result = store.reserve(&id(WRITES / 2 - 1), reserve(2), None).await.expect("a verdict");
    assert!(matches!(result, ReserveVerdict::Busy { .. }), "its answer is gone: {result:?}");
    // With the commit marker, the corruption is detected.
    let dir = disk(last, &journal, &last.commit_marker());
    assert!(open(dir.path()).await.is_err());
}
