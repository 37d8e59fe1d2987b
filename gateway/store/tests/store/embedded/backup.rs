//! Backups of a running store.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures::future::join_all;
use oncegate_core::*;
use oncegate_store::{Certainty, DiskSpace, EmbeddedOptions, EmbeddedStore, ErrorKind, Store};

use crate::support;
use crate::support::calls::{LEASE, RETENTION, finish, id, proceed, replayed};
use crate::support::files::files;

async fn open(path: &std::path::Path) -> EmbeddedStore {
    EmbeddedStore::open(path, EmbeddedOptions::default()).await.expect("a store")
}

fn body(n: u64) -> Vec<u8> {
    n.to_be_bytes().repeat(100)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_traffic_holds_everything_acknowledged_before_it() {
    const TASKS: usize = 8;
    let dir = tempfile::tempdir().expect("a directory");
    let store = Arc::new(open(&dir.path().join("store")).await);
    let stop = Arc::new(AtomicBool::new(false));
    // Per task: how many of its keys have been finished.
    let done: Arc<Vec<AtomicU64>> = Arc::new((0..TASKS).map(|_| AtomicU64::new(0)).collect());
    let tasks: Vec<_> = (0..TASKS)
        .map(|task| {
            let (store, stop, done) = (store.clone(), stop.clone(), done.clone());
            tokio::spawn(async move {
                for n in 0.. {
                    if stop.load(Ordering::SeqCst) {
                        break;
                    }
                    let key = id(key(task, n));
                    let claim = proceed(&*store, &key, 1).await;
                    store.finish(&key, finish(claim, &body(n))).await.expect("stored");
                    done[task].store(n + 1, Ordering::SeqCst);
                }
            })
        })
        .collect();
    let mut copies = Vec::new();
    for number in 0..4 {
        while done.iter().any(|done| done.load(Ordering::SeqCst) < 50 * (number + 1)) {
            tokio::task::yield_now().await;
        }
        let before: Vec<u64> = done.iter().map(|done| done.load(Ordering::SeqCst)).collect();
        let to = dir.path().join(format!("copies/{number}"));
        let copied = store.backup(&to).await.expect("copied");
        let after: Vec<u64> = done.iter().map(|done| done.load(Ordering::SeqCst)).collect();
        assert!(copied.records >= before.iter().sum(), "{copied:?}");
        copies.push((to, before, after));
    }
    stop.store(true, Ordering::SeqCst);
    for ended in join_all(tasks).await {
        ended.expect("all as expected");
    }
    for (to, before, after) in copies {
        assert!(!to.with_extension("unfinished").exists());
        let copy = open(&to).await;
        assert!(copy.health().ready && copy.health().warnings.is_empty());
        for (task, (before, after)) in before.into_iter().zip(after).enumerate() {
            for n in 0..before {
                assert_eq!(replayed(&copy, &id(key(task, n))).await, body(n), "{task}, {n}");
            }
            // A later write is there fully or not at all. Nothing from after the backup is there.
            for n in before..after + 2 {
                let found = copy.peek(&id(key(task, n))).await.expect("readable");
                match found.map(|record| record.state) {
                    None | Some(State::Dispatched { .. }) => {}
                    Some(State::Completed { response, .. }) => {
                        assert!(n <= after && response.body == body(n), "{task}, {n}");
                    }
                    other => panic!("{task}, {n}: {other:?}"),
                }
            }
        }
        copy.close().await;
    }
}

fn key(task: usize, n: u64) -> u64 {
    task as u64 * 1_000_000 + n
}

#[tokio::test]
async fn a_backup_works_as_an_independent_store() {
    let dir = tempfile::tempdir().expect("a directory");
    let clock = support::clock();
    let options = || EmbeddedOptions { clock: clock.clone(), ..EmbeddedOptions::default() };
    let store = EmbeddedStore::open(&dir.path().join("store"), options()).await.expect("a store");
    let running = proceed(&store, &id(1), 1).await;
    let finished = proceed(&store, &id(2), 1).await;
    store.finish(&id(2), finish(finished, b"done")).await.expect("stored");
    store.plant(&id(3), b"rubbish").await.expect("planted");
    let to = dir.path().join("copy");
    assert_eq!(store.backup(&to).await.expect("copied").records, 3);
    // A write to the original does not reach the backup.
    store.finish(&id(1), finish(running, b"only here")).await.expect("stored");
    let copy = EmbeddedStore::open(&to, options()).await.expect("a store");
    let result = copy.reserve(&id(1), support::calls::reserve(2), None).await.expect("a verdict");
    assert!(matches!(result, ReserveVerdict::Busy { .. }), "{result:?}");
    let result = copy.reserve(&id(3), support::calls::reserve(2), None).await.expect("a verdict");
    assert!(matches!(result, ReserveVerdict::Unknown { .. }), "still unreadable: {result:?}");
    let later = proceed(&copy, &id(4), 1).await;
    assert!(later.fence >= running.fence, "fences rise over a restore as well");
    // The expiry index was copied too.
    clock.pass(LEASE + RETENTION);
    assert_eq!(copy.sweep().await.expect("swept"), 1, "all but the unreadable one");
    // A backup can be backed up.
    copy.backup(&dir.path().join("copy of copy")).await.expect("copied");
}

#[tokio::test]
async fn a_backup_refuses_a_target_that_is_not_empty() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(&dir.path().join("store")).await;
    proceed(&store, &id(1), 1).await;
    let full = dir.path().join("full");
    fs::create_dir(&full).expect("made");
    fs::write(full.join("note"), "mine").expect("written");
    let file = dir.path().join("file");
    fs::write(&file, "mine").expect("written");
    let busy = dir.path().join("busy");
    fs::create_dir(dir.path().join("busy.unfinished")).expect("made");
    for to in [&full, &file, &busy, &dir.path().join("store")] {
        let before = files(dir.path());
        let error = store.backup(to).await.expect_err("it would overwrite");
        assert_eq!(error.certainty(), Certainty::NotApplied);
        assert!(error.to_string().contains(&to.display().to_string()), "{error}");
        assert_eq!(files(dir.path()), before);
    }
    let empty = dir.path().join("empty");
    fs::create_dir(&empty).expect("made");
    store.backup(&empty).await.expect("an empty one will do");
    let error = store.backup(&empty).await.expect_err("not any more");
    assert!(error.to_string().contains("not empty"), "{error}");
}

#[tokio::test]
async fn fault_m4_a_backup_ends_before_it_fills_the_disk() {
    let dir = tempfile::tempdir().expect("a directory");
    let space = DiskSpace::manual(1 << 30);
    let options = EmbeddedOptions {
        space: space.clone(),
        free_bytes_min: 1 << 20,
        ..EmbeddedOptions::default()
    };
    let store = EmbeddedStore::open(&dir.path().join("store"), options).await.expect("a store");
    for n in 0..6 {
        let claim = proceed(&store, &id(n), 1).await;
        store.finish(&id(n), finish(claim, &vec![7; 1 << 20])).await.expect("stored");
    }
    space.set(1);
    let to = dir.path().join("copy");
    let error = store.backup(&to).await.expect_err("no room");
    assert_eq!(error.kind(), ErrorKind::Refused);
    assert!(error.to_string().contains("disk is full"), "{error}");
    assert!(!to.exists() && !dir.path().join("copy.unfinished").exists());
    space.set(1 << 30);
    store.backup(&to).await.expect("copied");
}

#[tokio::test]
async fn an_incomplete_copy_does_not_open() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(&dir.path().join("store")).await;
    proceed(&store, &id(1), 1).await;
    let to = dir.path().join("copy");
    store.backup(&to).await.expect("copied");
    // Simulates a manual copy that missed a file.
    fs::remove_file(to.join("format")).expect("removed");
    let error = EmbeddedStore::open(&to, EmbeddedOptions::default()).await.err();
    let error = error.expect("it has data");
    assert_eq!(error.kind(), ErrorKind::Corrupt);
    assert!(error.to_string().contains("format"), "{error}");
}

#[tokio::test]
async fn only_the_owner_can_enter_a_store_and_its_backups() {
    let mode =
        |path: &std::path::Path| fs::metadata(path).expect("there").permissions().mode() & 0o777;
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("store");
    let store = open(&path).await;
    store.backup(&path.join("backups/monday")).await.expect("a backup");
    store.close().await;
    drop(store);
    for name in ["", "data", "backups/monday", "backups/monday/data"] {
        assert_eq!(mode(&path.join(name)), 0o700, "{name}");
    }

    // Releases up to 0.8.0 left the directories open.
    for name in ["", "data", "backups"] {
        fs::set_permissions(path.join(name), fs::Permissions::from_mode(0o755)).expect("changed");
    }
    let store = open(&path).await;
    assert_eq!([mode(&path.join("data")), mode(&path.join("backups"))], [0o700; 2]);
    assert_eq!(mode(&path), 0o755, "an existing directory may hold other files too");
    assert_eq!(store.health().warnings.len(), 0);
}
