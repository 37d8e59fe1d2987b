//! Corruption is detected in every file of the store.
//!
//! The tests copy the files of a store, corrupt the copy in one place, open it and reserve
//! every key. Three outcomes are correct: the store does not open and names its directory, a call
//! fails, or the key has its old verdict. A key must never become free.

use std::fs;
use std::path::{Path, PathBuf};

use oncegate_core::*;
use oncegate_store::{EmbeddedOptions, EmbeddedStore, Error, ErrorKind, Store};
use tempfile::TempDir;

use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::files::{Random, copy, files};

const FINISHED: u64 = 240;
const RUNNING: u64 = 40;
/// The engine's own tree, and the three of the store.
const TREES: usize = 4;

fn small() -> EmbeddedOptions {
    EmbeddedOptions { memtable_bytes: 64 << 10, cache_bytes: 1 << 20, ..Default::default() }
}

fn body(n: u64) -> Vec<u8> {
    let mut random = Random::new(n + 1);
    (0..512).map(|_| random.below(256) as u8).collect()
}

/// The files of a store with some records in tables, and some in several batches of the journal.
///
/// The store needs every file in it, so the tests can demand that any damage is detected. It is
/// closed, because the engine of an open store flushes and compacts while its files are copied.
/// Closing does not flush the journal, so it has the same batches as after `kill -9`.
async fn store_image() -> TempDir {
    let image = tempdir();
    let store = EmbeddedStore::open(image.path(), small()).await.expect("a store");
    for n in 0..FINISHED {
        let claim = proceed(&store, &id(n), 1).await;
        store.finish(&id(n), finish(claim, &body(n))).await.expect("stored");
    }
    // Reopen, so that the memtable has only the following writes.
    store.close().await;
    let store = EmbeddedStore::open(image.path(), small()).await.expect("a store");
    for n in FINISHED..FINISHED + RUNNING {
        proceed(&store, &id(n), 1).await;
    }
    store.close().await;
    remove_obsolete_files(image.path());

    let names = files(image.path());
    let count = |part: &str| names.iter().filter(|name| has(name, part)).count();
    assert!(count("tables/") > 2 && count(".jnl") == 1 && count("current") == TREES, "{names:?}");
    // Each tree has one list of tables, and the file `current`, which names that list.
    let lists = names.iter().filter(|name| kind_of(name) == "table_lists").count();
    assert_eq!(lists, 2 * TREES, "{names:?}");
    image
}

/// After a flush or a compaction, the engine keeps the replaced list and tables for a while. It
/// removes them when it opens. Without workers, it then starts no flush that would leave new ones.
fn remove_obsolete_files(store: &Path) {
    let engine = fjall::Database::builder(store.join("data")).worker_threads_unchecked(0).open();
    drop(engine.expect("the engine opens"));
}

fn has(name: &Path, part: &str) -> bool {
    name.to_string_lossy().contains(part)
}

fn tempdir() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

#[derive(Debug, Default)]
struct Outcomes {
    refused: usize,
    failed: usize,
    intact: usize,
}

/// Corrupts a copy, and reserves every key in it.
async fn attempt(image: &Path, what: &str, outcomes: &mut Outcomes, damage: impl FnOnce(&Path)) {
    let dir = tempdir();
    copy(image, dir.path());
    damage(dir.path());
    let store = match EmbeddedStore::open(dir.path(), small()).await {
        Ok(store) => store,
        Err(error) => {
            assert_clear_error(&error, dir.path(), what);
            outcomes.refused += 1;
            return;
        }
    };
    let mut failed = false;
    for n in 0..FINISHED + RUNNING {
        match store.reserve(&id(n), reserve(9), None).await {
            Ok(ReserveVerdict::Replay { response, .. }) => {
                assert!(n < FINISHED && response.body == body(n), "{what}: another answer for {n}");
            }
            Ok(ReserveVerdict::Busy { .. }) => assert!(n >= FINISHED, "{what}: {n} is finished"),
            Ok(ReserveVerdict::Unknown { .. }) | Err(_) => failed = true,
            Ok(other) => panic!("{what}: {n} is told {other:?}"),
        }
    }
    if failed {
        outcomes.failed += 1
    } else {
        outcomes.intact += 1
    }
    store.close().await;
}

/// Checks that the error names the directory and the remedy.
fn assert_clear_error(error: &Error, dir: &Path, what: &str) {
    let message = error.to_string();
    assert!(message.contains(&dir.display().to_string()), "{what}: {message}");
    assert_eq!(error.kind(), ErrorKind::Corrupt, "{what}: {error:?}");
    assert!(
        message.contains("Restore a backup") || message.contains("another version"),
        "{message}"
    );
}

/// Every offset of a short file; both ends and some random offsets of a long one.
fn offsets(len: u64, random: &mut Random) -> Vec<u64> {
    const EACH: u64 = 12;
    if len <= EACH {
        return (0..len).collect();
    }
    let outcomes = (0..8).chain(len - 8..len);
    outcomes.chain((0..EACH).map(|_| random.below(len))).collect()
}

fn alter(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).expect("readable");
    change(&mut bytes);
    fs::write(file, bytes).expect("writable");
}

/// Whether the store depends on the content of this file.
fn is_checked(name: &Path) -> bool {
    !["holder", "lock"].iter().any(|free| name.ends_with(free))
}

/// One test for each kind of file, so that they can run in parallel.
mod fault_n5_a_flipped_byte_anywhere_never_frees_a_key {
    #[tokio::test(flavor = "multi_thread")]
    async fn tables() {
        super::fault_n5_a_flipped_byte_anywhere_never_frees_a_key("tables").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn table_lists() {
        super::fault_n5_a_flipped_byte_anywhere_never_frees_a_key("table_lists").await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn other_files() {
        super::fault_n5_a_flipped_byte_anywhere_never_frees_a_key("other_files").await;
    }
}

fn kind_of(name: &Path) -> &'static str {
    match (has(name, "keyspaces/"), has(name, "tables/")) {
        (true, true) => "tables",
        (true, false) => "table_lists",
        (false, _) => "other_files",
    }
}

async fn fault_n5_a_flipped_byte_anywhere_never_frees_a_key(kind: &str) {
    let image = store_image().await;
    let mut random = Random::seeded();
    let mut names = files(image.path());
    names.retain(|name| kind_of(name) == kind);
    assert!(!names.is_empty(), "the store has no {kind}");
    for name in names {
        let len = fs::metadata(image.path().join(&name)).expect("there").len();
        let mut outcomes = Outcomes::default();
        for at in offsets(len, &mut random) {
            let flip = 1 + random.below(255) as u8;
            let what = format!("{} byte {at} ^ {flip:#04x}", name.display());
            attempt(image.path(), &what, &mut outcomes, |dir| {
                alter(&dir.join(&name), |bytes| bytes[at as usize] ^= flip);
            })
            .await;
        }
        println!("{} ({len} bytes): {outcomes:?}", name.display());
        // The corruption must be detected, and not only be harmless.
        if is_checked(&name) && !has(&name, "acknowledged") {
            assert_eq!(outcomes.intact, 0, "{}", name.display());
        }
    }
}

/// The engine's checksum does not cover a batch's sequence number, and the engine skips batches
/// that seem to be in its tables already.
#[tokio::test(flavor = "multi_thread")]
async fn fault_n5_a_batch_with_another_sequence_number_is_found() {
    const SEQUENCE: usize = 5;
    let image = store_image().await;
    let journal = files(image.path()).into_iter().find(|name| has(name, ".jnl")).expect("one");
    let mut outcomes = Outcomes::default();
    for bit in 0..16 {
        attempt(image.path(), &format!("bit {bit} of the first number"), &mut outcomes, |dir| {
            alter(&dir.join(&journal), |bytes| bytes[SEQUENCE + bit / 8] ^= 1 << (bit % 8));
        })
        .await;
    }
    assert_eq!(outcomes.refused, 16, "{outcomes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_n5_a_file_cut_short_never_frees_a_key() {
    let image = store_image().await;
    let mut random = Random::seeded();
    for name in files(image.path()) {
        let len = fs::metadata(image.path().join(&name)).expect("there").len();
        for keep in [0, len / 2, len.saturating_sub(1), random.below(len.max(1))] {
            let mut outcomes = Outcomes::default();
            let what = format!("{} cut to {keep} of {len}", name.display());
            attempt(image.path(), &what, &mut outcomes, |dir| {
                alter(&dir.join(&name), |bytes| bytes.truncate(keep as usize));
            })
            .await;
            let spare = !is_checked(&name) || has(&name, "acknowledged") || keep == len;
            assert!(spare || outcomes.intact == 0, "{what}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_n5_a_missing_file_never_frees_a_key() {
    let image = store_image().await;
    for name in files(image.path()) {
        let mut outcomes = Outcomes::default();
        let what = format!("{} removed", name.display());
        attempt(image.path(), &what, &mut outcomes, |dir| {
            fs::remove_file(dir.join(&name)).expect("removed");
        })
        .await;
        assert!(!is_checked(&name) || outcomes.refused == 1, "{what}: {outcomes:?}");
    }
}

/// A killed process can leave a list of tables or a table that the engine has already replaced.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_that_is_obsolete_does_no_harm() {
    let image = store_image().await;
    let mut outcomes = Outcomes::default();
    for name in ["data/keyspaces/1/v0", "data/keyspaces/1/tables/9999"] {
        assert!(!image.path().join(name).exists(), "{name} is in use");
        attempt(image.path(), name, &mut outcomes, |dir| {
            fs::write(dir.join(name), "cut short").expect("written");
        })
        .await;
    }
    assert_eq!(outcomes.intact, 2, "{outcomes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_n5_a_zeroed_page_in_the_middle_of_the_journal_is_refused() {
    let image = store_image().await;
    let journal = only_journal(image.path());
    let len = fs::metadata(image.path().join(&journal)).expect("there").len();
    for page in 0..len / 4096 {
        let mut outcomes = Outcomes::default();
        let what = format!("page {page} of {}", len / 4096);
        attempt(image.path(), &what, &mut outcomes, |dir| {
            alter(&dir.join(&journal), |bytes| {
                let at = page as usize * 4096;
                bytes[at..at + 4096].fill(0);
            });
        })
        .await;
        assert_eq!(outcomes.refused, 1, "{what}");
    }
}

fn only_journal(image: &Path) -> PathBuf {
    files(image).into_iter().find(|name| has(name, ".jnl")).expect("a journal")
}

/// Only the keys in the corrupt table fail.
#[tokio::test(flavor = "multi_thread")]
async fn fault_n5_a_table_damaged_under_a_running_store_fails_calls_and_frees_nothing() {
    let image = store_image().await;
    // No check at the start, and no block cache.
    let options = EmbeddedOptions { verify_bytes_max: 0, cache_bytes: 0, ..small() };
    let mut failed = 0;
    for name in files(image.path()).iter().filter(|name| has(name, "keyspaces/1/tables/")) {
        let dir = tempdir();
        copy(image.path(), dir.path());
        let store = EmbeddedStore::open(dir.path(), options.clone()).await.expect("unchecked");
        assert!(store.health().warnings.iter().any(|warning| warning.text.contains("not checked")));
        alter_in_place(&dir.path().join(name));
        for n in 0..FINISHED {
            match store.reserve(&id(n), reserve(9), None).await {
                Ok(ReserveVerdict::Replay { response, .. }) => assert_eq!(response.body, body(n)),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Corrupt, "{error:?}");
                    failed += 1;
                }
                Ok(other) => panic!("{n} of {} is told {other:?}", name.display()),
            }
        }
        // A new key can still be reserved.
        proceed(&store, &id(9999), 1).await;
        store.close().await;
    }
    assert!(failed > 0, "the damage was met");
}

/// Corrupts the first half of a file in place, so that open handles see it.
fn alter_in_place(file: &Path) {
    use std::os::unix::fs::FileExt;
    let file = fs::OpenOptions::new().read(true).write(true).open(file).expect("a table");
    let len = file.metadata().expect("its length").len();
    for at in (100..len / 2).step_by(512) {
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).expect("read");
        file.write_all_at(&[byte[0] ^ 0x10], at).expect("written");
    }
}

#[tokio::test]
async fn fault_n5_a_start_that_was_cut_short_is_begun_again() {
    let dir = tempdir();
    let store = EmbeddedStore::open(dir.path(), small()).await.expect("a store");
    store.close().await;
    // The state before the last step of creating a store.
    fs::write(dir.path().join("format"), "oncegate store, being made").expect("written");
    let store = EmbeddedStore::open(dir.path(), small()).await.expect("a store");
    assert!(store.health().warnings[0].text.contains("new and empty"));
    let claim = proceed(&store, &id(1), 1).await;
    store.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_eq!(replayed(&store, &id(1)).await, b"done");
}
