//! How much the store asks of the database, and what it does in the background.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use oncegate_core::{Claim, Finish, Identity, Release, Reserve, ReserveVerdict, Timestamp};
use oncegate_store::{Clock, Extent, PostgresConfig, RawStore, ScanFilter, Store};
use oncegate_test_support::postgres::{OWNER, Postgres};
use oncegate_test_support::proxy::{FaultProxy, Filter, Network, Toward};
use oncegate_test_support::wait::{patiently, until};

use crate::support::calls::{RETENTION, finish, id, label, labelled, proceed, replayed, reserve};
use crate::support::postgres::{OnPostgres, config, config_of, open};
use crate::support::{self, Embedded};

const MINUTE: Duration = Duration::from_secs(60);

#[tokio::test]
async fn a_first_execution_takes_two_statements_and_a_replay_one_that_writes_nothing() {
    let (server, count) =
        (Postgres::with_settings(&["autovacuum = off"]), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&count);
    let filter = move || -> Filter {
        let counted = Arc::clone(&counted);
        Box::new(move |toward, bytes| {
            // A read of rows by their keys, or a write.
            let marks: [&[u8]; 2] = [b"WHERE key = ANY ($1)", b"FROM oncegate_write_1"];
            let has = |mark: &&[u8]| bytes.windows(mark.len()).any(|part| part == *mark);
            let is_counted = toward == Toward::Server && marks.iter().any(has);
            counted.fetch_add(usize::from(is_counted), Ordering::Relaxed);
            None
        })
    };
    let network = Network { filter: Some(Box::new(filter)), ..Network::default() };
    let proxy = FaultProxy::start_with(([127, 0, 0, 1], server.port()).into(), network);
    let store = open(config_of(&format!("postgres://{OWNER}@{}/postgres", proxy.address()))).await;
    let execute = async |n: u64| {
        let claim = labelled(&store, &id(n), reserve(1)).await;
        store.finish(&id(n), finish(claim, b"paid")).await.expect("stored");
    };
    // The sweep may add a statement, so the least of several counts is taken.
    let (mut first, mut replay) = (Vec::new(), Vec::new());
    for n in 0..5 {
        count.store(0, Ordering::Relaxed);
        execute(n).await;
        first.push(count.swap(0, Ordering::Relaxed));
        let transactions = "SELECT pg_snapshot_xmax(pg_current_snapshot())";
        let before = server.sql(transactions);
        assert_eq!(replayed(&store, &id(n)).await, b"paid");
        replay.push(count.swap(0, Ordering::Relaxed));
        assert_eq!(server.sql(transactions), before, "a replay wrote");
    }
    assert_eq!((first.iter().min(), replay.iter().min()), (Some(&2), Some(&1)));
    join_all((100..300).map(execute)).await;
    assert!(count.load(Ordering::Relaxed) <= 10, "{count:?} statements for 200 executions");
}

#[tokio::test]
async fn a_write_that_was_planned_for_a_tiny_table_does_not_read_the_grown_one() {
    let server = Postgres::with_settings(&["autovacuum = off"]);
    open(config(&server)).await.close().await;
    let add = |rows: u32| {
        format!(
            "INSERT INTO oncegate_store SELECT 1, 0, 'r', false, gen_random_uuid(), '', '', '', '' \
             FROM generate_series(1, {rows})"
        )
    };
    server.sql(&format!("{}; ANALYZE oncegate_store", add(6)));
    let update = "PERFORM oncegate_write_1(0, 1::bigint << 62, 3, '', ARRAY[gen_random_uuid()], \
                  '{1}', '{0}', '{r}', '{f}', '{x}', '{x}', '{x}')";
    // One session, so that the plan is kept, with the store's settings.
    let rows_read = server.sql(&format!(
        "SET enable_seqscan = off; SET enable_bitmapscan = off; \
         DO $$ BEGIN {update}; {}; {update}; END $$; \
         SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables",
        add(2000)
    ));
    assert_eq!(rows_read, "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gateways_that_race_for_the_same_keys_grant_each_once_with_rising_fences() {
    let server = Postgres::with_settings(&[]);
    let stores = Arc::new(join_all((0..3).map(|_| open(config(&server)))).await);
    let mut last = [oncegate_core::Fence(0); 100];
    for _ in 0..5 {
        let racing = (0..3u8).map(|gateway| {
            let stores = Arc::clone(&stores);
            tokio::spawn(async move {
                let (store, ids) =
                    (&stores[usize::from(gateway)], (0..100).map(id).collect::<Vec<_>>());
                join_all(
                    ids.iter()
                        .map(|id| store.reserve(id, reserve(gateway), None))
                        .collect::<Vec<_>>(),
                )
                .await
            })
        });
        let mut granted = Vec::new();
        for (gateway, verdicts) in (0..).zip(join_all(racing).await) {
            for (key, verdict) in verdicts.expect("no panic").into_iter().enumerate() {
                if let ReserveVerdict::Proceed { fence, .. } = verdict.expect("a verdict") {
                    assert!(fence > std::mem::replace(&mut last[key], fence));
                    granted.push((key as u64, Claim { owner: reserve(gateway).owner, fence }));
                }
            }
        }
        granted.sort_by_key(|(key, _)| *key);
        assert!(granted.iter().map(|(key, _)| *key).eq(0..100));
        join_all(granted.iter().map(async |(key, claim)| {
            let release = Release { owner: claim.owner, fence: Some(claim.fence) };
            stores[0].release(&id(*key), release).await.expect("released");
        }))
        .await;
    }
    assert!(!server.log().contains("deadlock"), "{}", server.log());
}

#[tokio::test]
async fn a_watcher_learns_of_an_ending_at_another_gateway() {
    let server = Postgres::with_settings(&[]);
    let (owner, waiter) = (open(config(&server)).await, open(config(&server)).await);
    let claim = proceed(&owner, &id(1), 1).await;
    let mut watch = waiter.watch(&id(1)).await.expect("watched");
    patiently("the first poll", watch.changed()).await;
    owner.finish(&id(1), finish(claim, b"paid")).await.expect("stored");
    patiently("the ending", watch.changed()).await;
    assert_eq!(replayed(&waiter, &id(1)).await, b"paid");
}

#[tokio::test]
async fn the_sweep_deletes_what_has_expired_and_keeps_only_the_marker_of_a_refused_key() {
    let OnPostgres { store, clock, server } = OnPostgres::new(support::clock()).await;
    let rows = || server.sql("SELECT count(*) FROM oncegate_store");
    join_all((0..2500).map(async |n| proceed(&store, &id(n), 1).await)).await;
    let (refused, refuse_for) = (id(5000), 10 * RETENTION);
    let claim = labelled(&store, &refused, Reserve { refuse_for, ..reserve(1) }).await;
    let ending = Finish { refuse_for, ..finish(claim, b"private") };
    store.finish(&refused, ending).await.expect("stored");
    store.plant(&id(5001), b"of a later release").await.expect("planted");
    store.put_metadata("caller", vec![1], RETENTION).await.expect("put");

    clock.pass(RETENTION - Duration::from_micros(1));
    store.sweep().await.expect("swept");
    assert_eq!((rows(), store.metadata("caller").await.ok()), ("2503".into(), Some(Some(vec![1]))));
    clock.pass(Duration::from_micros(1));
    assert_eq!(store.metadata("caller").await.ok(), Some(None));

    // Another gateway is taking a step.
    let other = server.connect("postgres").await;
    let lock =
        "BEGIN; SELECT pg_advisory_xact_lock(1869505381, 'oncegate_store'::regclass::oid::int)";
    other.batch_execute(lock).await.expect("locked");
    clock.pass(2 * MINUTE);
    assert_eq!((store.sweep().await.ok(), rows()), (Some(0), "2503".into()));
    other.batch_execute("COMMIT").await.expect("unlocked");
    let responses = "SELECT count(*) FROM oncegate_store WHERE position('private' IN value) > 0";
    assert_eq!(server.sql(responses), "1");
    // Without a call: the store does it by itself.
    until("the sweep", async || (rows() == "2" && server.sql(responses) == "0").then_some(()))
        .await;
    let verdict = store.reserve(&refused, reserve(2), None).await;
    assert!(matches!(verdict, Ok(ReserveVerdict::Expired { .. })), "{verdict:?}");
    clock.pass(refuse_for);
    store.sweep().await.expect("swept");
    assert_eq!(store.identities().await.ok(), Some(vec![id(5001)]));
}

#[tokio::test]
async fn a_listing_goes_on_from_its_cursor_and_stays_in_its_namespace() {
    let server = Postgres::with_settings(&[]);
    let store = open(config(&server)).await;
    let other = open(PostgresConfig { namespace: "other".into(), ..config(&server) }).await;
    join_all((0..2100).map(async |n| proceed(&store, &id(n), 1).await)).await;
    proceed(&other, &id(0), 2).await;
    other.put_metadata("theirs", vec![1], RETENTION).await.expect("put");
    let (mut listed, mut cursor) = (Vec::new(), None);
    loop {
        let part = store.list(cursor.as_deref(), 500, ScanFilter::InFlight).await.expect("a part");
        assert!(part.records.len() <= 500);
        listed.extend(part.records.into_iter().map(|(id, _)| id));
        cursor = part.next;
        if cursor.is_none() {
            break;
        }
    }
    listed.sort();
    assert!(listed.into_iter().eq((0..2100).map(id)));
    assert_eq!(store.identities().await.expect("listed").len(), 2100);
    assert_eq!(store.metadata_names().await.ok(), Some(Vec::new()));
    assert_eq!(other.metadata_names().await.ok(), Some(vec!["theirs".to_owned()]));
    assert!(store.list(Some("no cursor"), 1, ScanFilter::All).await.is_err());
}

#[tokio::test]
async fn records_are_imported_as_they_are_and_not_after_the_deadline() {
    let (source, server) = (Embedded::new(Clock::wall()).await, Postgres::with_settings(&[]));
    let (source, store) = (&*source.store, open(config(&server)).await);
    let claim = labelled(source, &id(1), reserve(1)).await;
    source.finish(&id(1), finish(claim, &[7; 5000])).await.expect("stored");
    labelled(source, &id(2), reserve(1)).await;
    source.plant(&id(3), b"of a later release").await.expect("planted");
    for n in [2, 4] {
        proceed(&store, &id(n), 9).await;
    }
    let ids: [Identity; 4] = [1, 2, 3, 4].map(id);
    let whole = async || {
        ids.into_iter().zip(source.export(&ids, Extent::Whole).await.expect("exported")).collect()
    };
    let late = store.import(whole().await, store.time().await.expect("the time")).await;
    assert!(late.is_err_and(|error| error.to_string().contains("after its deadline")));
    assert_eq!(store.peek(&id(1)).await.ok(), Some(None));

    store.import(whole().await, Timestamp(u64::MAX)).await.expect("imported");
    for id in &ids {
        assert_eq!(store.peek(id).await.expect("read"), source.peek(id).await.expect("read"));
    }
    assert_eq!(store.label(&id(2), reserve(1).owner).await.ok(), Some(Some(label())));
    for extent in [Extent::Header, Extent::Whole] {
        let originals = source.export(&ids, extent).await.expect("exported");
        let copies = store.export(&ids, extent).await.expect("exported");
        let pairs = originals.iter().flatten().zip(copies.iter().flatten());
        assert_eq!(pairs.map(|(a, b)| a.is_same_as(b)).collect::<Vec<_>>(), [true, true, false]);
    }
}
