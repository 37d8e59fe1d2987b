//! The store's background work under traffic: flushes, compactions and sweeps.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use oncegate_core::*;
use oncegate_store::{
    Certainty, Clock, DiskSpace, EmbeddedOptions, EmbeddedStore, ErrorKind, Store,
};
use tempfile::TempDir;

use crate::support;
use crate::support::calls::{RETENTION, finish, id, proceed, replayed, reserve};
use crate::support::files::{Random, files};

const LONG: Duration = Duration::from_secs(3600);

fn tempdir() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

fn body(n: u64, round: u64) -> Vec<u8> {
    let mut random = Random::new(n * 1000 + round);
    (0..700).map(|_| random.below(256) as u8).collect()
}

/// The version of the records' table list. It rises with every flush and compaction.
fn versions(dir: &TempDir) -> u64 {
    let lists = files(&dir.path().join("data/keyspaces/1")).into_iter();
    let numbers = lists.filter_map(|name| name.to_str()?.strip_prefix('v')?.parse().ok());
    numbers.max().expect("a list")
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_n6_records_stay_right_through_flushes_and_compactions() {
    const TASKS: u64 = 8;
    const KEYS: u64 = 60;
    const ROUNDS: u64 = 6;
    let dir = tempdir();
    let clock = support::clock();
    let options = EmbeddedOptions {
        memtable_bytes: 32 << 10,
        cache_bytes: 64 << 10,
        clock: clock.clone(),
        sweep_every: Duration::from_millis(5),
        ..Default::default()
    };
    let store = EmbeddedStore::open(dir.path(), options.clone()).await.expect("a store");
    let store = Arc::new(store);
    let before = versions(&dir);
    let tasks = (0..TASKS).map(|task| {
        let store = Arc::clone(&store);
        tokio::spawn(async move {
            for round in 0..ROUNDS {
                for n in (0..KEYS).map(|key| task * KEYS + key) {
                    let claim = proceed(&*store, &id(n), round as u8).await;
                    let result = store.reserve(&id(n), reserve(99), None).await.expect("a verdict");
                    assert!(matches!(result, ReserveVerdict::Busy { .. }), "{n}: {result:?}");
                    if round + 1 < ROUNDS && n % 2 == 0 {
                        let release = Release { owner: claim.owner, fence: Some(claim.fence) };
                        store.release(&id(n), release).await.expect("released");
                        continue;
                    }
                    store.finish(&id(n), finish(claim, &body(n, round))).await.expect("stored");
                    // Read a record that was written much earlier.
                    let old = task * KEYS + n % KEYS / 2;
                    if round == 0 && old % 2 == 1 {
                        assert_eq!(replayed(&*store, &id(old)).await, body(old, 0));
                    }
                }
                // What was finished in this round is reserved again by the next one.
                if round + 1 < ROUNDS {
                    for n in (0..KEYS).map(|key| task * KEYS + key).filter(|n| n % 2 == 1) {
                        assert_eq!(replayed(&*store, &id(n)).await, body(n, round));
                    }
                    forget(&store, task * KEYS..(task + 1) * KEYS).await;
                }
            }
        })
    });
    for done in join_all(tasks).await {
        done.expect("all as expected");
    }
    let changes = versions(&dir) - before;
    println!("{changes} flushes and compactions of the records");
    assert!(changes > 20, "{changes}");
    for n in 0..TASKS * KEYS {
        assert_eq!(replayed(&*store, &id(n)).await, body(n, ROUNDS - 1), "{n}");
    }
    store.close().await;
    let store = EmbeddedStore::open(dir.path(), options).await.expect("a store");
    for n in 0..TASKS * KEYS {
        assert_eq!(replayed(&store, &id(n)).await, body(n, ROUNDS - 1), "{n} after opening");
    }
}

/// Frees finished keys, by making them unreadable and resolving them.
async fn forget(store: &EmbeddedStore, keys: std::ops::Range<u64>) {
    for n in keys.filter(|n| n % 2 == 1) {
        store.plant(&id(n), b"rubbish").await.expect("planted");
        let resolution = Resolution::NeverHappened;
        let resolve = Resolve { fence: None, resolution, retention: RETENTION };
        store.resolve(&id(n), resolve).await.expect("resolved");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fault_n7_a_sweep_and_reservations_at_the_moment_of_expiry_let_one_proceed() {
    let dir = tempdir();
    let clock = Clock::manual(Timestamp(1_790_000_000_000_000));
    let options = EmbeddedOptions { clock: clock.clone(), sweep_every: LONG, ..Default::default() };
    let store = EmbeddedStore::open(dir.path(), options).await.expect("a store");
    let mut random = Random::seeded();
    let id = id(1);
    let claim = proceed(&store, &id, 1).await;
    store.finish(&id, finish(claim, b"0")).await.expect("stored");
    for round in 1..200u8 {
        // Just before the expiry, or exactly at it.
        let early = random.below(3) == 0;
        let end = RETENTION - Duration::from_micros(u64::from(early));
        clock.pass(end);
        let result = tokio::join!(
            store.reserve(&id, reserve(1), None),
            store.sweep(),
            store.reserve(&id, reserve(2), None),
            store.sweep(),
            store.reserve(&id, reserve(3), None),
        );
        let verdicts = [result.0, result.2, result.4].map(|result| result.expect("a verdict"));
        let proceeded: Vec<_> = verdicts
            .iter()
            .zip(1u8..)
            .filter_map(|(result, owner)| {
                let ReserveVerdict::Proceed { fence, .. } = result else { return None };
                Some(Claim { owner: OwnerToken([owner; 16]), fence: *fence })
            })
            .collect();
        let claim = match (early, proceeded.as_slice()) {
            (true, []) => {
                clock.pass(Duration::from_micros(1));
                proceed(&store, &id, 1).await
            }
            (false, [one]) => *one,
            _ => panic!("round {round}, early {early}: {verdicts:?}"),
        };
        // The index has the old record's time, but the sweep must keep the new record.
        assert_eq!(store.sweep().await.expect("swept"), 1, "round {round}");
        store.finish(&id, finish(claim, &[round])).await.expect("stored");
        assert_eq!(store.sweep().await.expect("swept"), 1, "round {round}");
        assert_eq!(replayed(&store, &id).await, [round]);
    }
}

#[tokio::test]
async fn fault_m4_a_disk_that_is_nearly_full_refuses_claims_and_ends_what_runs() {
    let dir = tempdir();
    let space = DiskSpace::manual(1 << 30);
    let options = EmbeddedOptions {
        space: space.clone(),
        free_bytes_min: 1 << 20,
        ..EmbeddedOptions::default()
    };
    let store = EmbeddedStore::open(dir.path(), options).await.expect("a store");
    let running = proceed(&store, &id(1), 1).await;
    let released = proceed(&store, &id(2), 1).await;
    space.set((1 << 20) - 1);
    let error = store.reserve(&id(3), reserve(1), None).await.expect_err("no room");
    assert_eq!((error.kind(), error.certainty()), (ErrorKind::Refused, Certainty::NotApplied));
    assert!(error.to_string().contains("disk is full"), "{error}");
    assert!(error.to_string().contains(&dir.path().display().to_string()), "{error}");
    let problem = store.health().problem.expect("not ready");
    assert!(problem.contains("disk is full"), "{problem}");
    // Running executions can be renewed, finished and released, and answers are replayed.
    let renew = Renew { claim: running, lease: support::calls::LEASE, retention: RETENTION };
    store.renew(&id(1), renew).await.expect("renewed");
    store.finish(&id(1), finish(running, b"done")).await.expect("stored");
    let release = Release { owner: released.owner, fence: Some(released.fence) };
    store.release(&id(2), release).await.expect("released");
    assert_eq!(replayed(&store, &id(1)).await, b"done");

    assert!(store.peek(&id(3)).await.expect("a look").is_none());
    // With enough space, also for compaction, the store recovers without a restart.
    space.set(2 << 20);
    proceed(&store, &id(3), 1).await;
    assert!(store.health().ready);
}
