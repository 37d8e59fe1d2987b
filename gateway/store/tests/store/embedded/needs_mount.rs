//! A really full disk, on a small `tmpfs`. Compaction needs as much free space as the tables take.
//!
//! These tests fail where `mount` is not permitted. On such a machine, skip this module by its
//! name.

use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use oncegate_core::{Claim, OwnerToken, ReserveVerdict};
use oncegate_store::{Certainty, DiskSpace, EmbeddedOptions, EmbeddedStore, Error, Store};
use oncegate_test_support::wait::until;

use super::disk_full::{assert_refuses_and_recovers, assert_stopped};
use crate::support::TIMEOUT;
use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::tmpfs::Tmpfs;

/// Nearly the largest response that a route stores by default.
const RESPONSE: usize = 900 << 10;
const FREE_BYTES_MIN: u64 = 12 << 20;

async fn open(path: &Path, free_bytes_min: u64) -> EmbeddedStore {
    let options = EmbeddedOptions { memtable_bytes: 2 << 20, free_bytes_min, ..Default::default() };
    EmbeddedStore::open(&path.join("store"), options).await.expect("a store")
}

/// An incompressible body that differs for each key.
fn body(n: u64) -> Vec<u8> {
    static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let mut state = 1u64;
        let mut next = || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_be_bytes()
        };
        (0..RESPONSE / 8).flat_map(|_| next()).collect()
    });
    [&n.to_be_bytes()[..], &NOISE].concat()
}

/// Executes operations until the store refuses one. Returns its number and the error.
async fn until_refused(store: &EmbeddedStore, from: u64) -> (u64, Error) {
    for n in from.. {
        let fence = match store.reserve(&id(n), reserve(1), None).await {
            Ok(ReserveVerdict::Proceed { fence, .. }) => fence,
            Ok(other) => panic!("{other:?}"),
            Err(error) => return (n, error),
        };
        let claim = Claim { owner: OwnerToken([1; 16]), fence };
        if let Err(error) = store.finish(&id(n), finish(claim, &body(n))).await {
            return (n, error);
        }
    }
    unreachable!("no disk is endless")
}

async fn until_ready(store: &EmbeddedStore) {
    let ready = async {
        while !store.health().ready {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let ready = tokio::time::timeout(3 * TIMEOUT, ready).await;
    ready.unwrap_or_else(|_| panic!("not ready: {:?}", store.health()));
}

#[tokio::test]
async fn reservations_stop_before_compaction_runs_out_of_space() {
    let tmpfs = Tmpfs::mount("120m");
    let store = open(tmpfs.path(), FREE_BYTES_MIN).await;
    let running = proceed(&store, &id(u64::MAX), 1).await;
    let (kept, refused) = until_refused(&store, 0).await;
    println!("{kept} answers were kept on 120 MiB");
    assert!(kept > 20, "{kept} answers");
    assert_eq!(refused.certainty(), Certainty::NotApplied, "{refused:?}");
    assert!(refused.to_string().contains("disk is full"), "{refused}");
    // A running execution can still finish.
    store.finish(&id(u64::MAX), finish(running, &body(7))).await.expect("stored");
    // Every stored response can still be read.
    for n in 0..kept {
        assert!(replayed(&store, &id(n)).await == body(n), "answer {n}");
    }
    // Removing an old journal may have freed space meanwhile.
    let problem = store.health().problem.unwrap_or_default();
    assert!(problem.is_empty() || problem.contains("disk is full"), "{problem}");

    tmpfs.resize("300m");
    until_ready(&store).await;
    proceed(&store, &id(kept + 1), 1).await;
    store.close().await;
}

#[tokio::test]
async fn a_store_that_ran_out_of_space_reopens_itself() {
    let tmpfs = Tmpfs::mount("80m");
    // Without a reserve of free space, the write itself fails.
    let store = open(tmpfs.path(), 0).await;
    let running = proceed(&store, &id(u64::MAX), 1).await;
    let (last, error) = until_refused(&store, 0).await;
    assert!(last > 20, "{last} answers");
    println!("after {last} answers: {error}");
    let late = store.finish(&id(u64::MAX), finish(running, b"late")).await.expect_err("stopped");
    assert_eq!(late.certainty(), Certainty::NotApplied, "{late:?}");
    let problem = store.health().problem.expect("stopped");
    assert!(problem.contains("opens itself again"), "{problem}");

    tmpfs.resize("400m");
    until_ready(&store).await;
    // No acknowledged write is lost, and the refused ending can be stored now.
    for n in 0..last {
        assert!(replayed(&store, &id(n)).await == body(n), "answer {n}");
    }
    store.finish(&id(u64::MAX), finish(running, b"late")).await.expect("stored at last");
    assert_eq!(replayed(&store, &id(u64::MAX)).await, b"late");
    for n in last + 1..last + 20 {
        let claim = proceed(&store, &id(n), 1).await;
        store.finish(&id(n), finish(claim, &body(n))).await.expect("stored");
    }
    store.close().await;

    let store = open(tmpfs.path(), 0).await;
    for n in (0..last).step_by(10) {
        assert!(replayed(&store, &id(n)).await == body(n), "answer {n} after a restart");
    }
    store.close().await;
}

#[tokio::test]
async fn fault_m4_a_full_file_system_refuses_first_then_stops_and_loses_nothing() {
    let tmpfs = Tmpfs::mount("24m");
    let path = tmpfs.path().join("store");
    let (fill, free) = (|| tmpfs.fill(1 << 20), || tmpfs.free());
    assert_refuses_and_recovers(&path, DiskSpace::file_system(), fill, free).await;

    let options = || EmbeddedOptions { free_bytes_min: 0, ..EmbeddedOptions::default() };
    // Without a reserve of free space, the write itself fails.
    let store = EmbeddedStore::open(&path, options()).await.expect("a store");
    tmpfs.fill(256 << 10);
    let (mut reserved, mut finished) = (Vec::new(), Vec::new());
    let mut error = None;
    for n in 10..1000 {
        let claim = match store.reserve(&id(n), reserve(1), None).await {
            Ok(ReserveVerdict::Proceed { fence, .. }) => {
                Claim { owner: OwnerToken([1; 16]), fence }
            }
            Ok(other) => panic!("{other:?}"),
            Err(full) => {
                error = Some(full);
                break;
            }
        };
        reserved.push(n);
        match store.finish(&id(n), finish(claim, &[n as u8; 1024])).await {
            Ok(_) => finished.push(n),
            Err(full) => {
                error = Some(full);
                break;
            }
        };
    }
    let error = error.expect("the disk is full");
    assert_eq!(error.certainty(), Certainty::MaybeApplied, "{error:?}");
    assert_stopped(&store);
    let later = store.reserve(&id(5000), reserve(1), None).await.expect_err("it has stopped");
    assert_eq!(later.certainty(), Certainty::NotApplied, "{later:?}");
    store.close().await;
    tmpfs.free();
    assert!(finished.len() > 20, "{} were finished", finished.len());
    let store = EmbeddedStore::open(&path, options()).await.expect("there is room again");
    for n in &finished {
        assert_eq!(replayed(&store, &id(*n)).await, [*n as u8; 1024]);
    }
    for n in &reserved {
        let result = store.reserve(&id(*n), reserve(2), None).await.expect("a verdict");
        assert!(!matches!(result, ReserveVerdict::Proceed { .. }), "{n}: {result:?}");
    }
    assert_eq!(replayed(&store, &id(0)).await, b"with what is left");
    store.close().await;
}

#[tokio::test]
async fn a_full_store_that_was_deleted_does_not_reopen_empty() {
    let tmpfs = Tmpfs::mount("24m");
    let store = open(tmpfs.path(), 0).await;
    until_refused(&store, 0).await;
    assert_stopped(&store);
    // The engine is still closing, and a compaction can create a file during the removal.
    until("the removal", async || std::fs::remove_dir_all(tmpfs.path().join("store")).ok()).await;
    tmpfs.resize("400m");
    let is_gone = |why: &String| why.contains("was deleted");
    until("the report", async || store.health().problem.filter(is_gone)).await;
    store.reserve(&id(0), reserve(2), None).await.expect_err("its record is gone");
    store.close().await;
}
