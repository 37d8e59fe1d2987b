//! Listings in parts that are smaller than one step of `SCAN`, and changes of Redis between two parts.

use std::collections::BTreeSet;

use oncegate_core::{Identity, OwnerToken, Release, State};
use oncegate_store::{ErrorKind, RedisStore, ScanFilter, Store, list_all};
use oncegate_test_support::redis::RedisServer;

use super::command_counts::counts;
use crate::support::calls::{finish, id, proceed, reserve};
use crate::support::topologies::{cluster, cluster_store, reserve_with_retries};
use crate::support::{redis_config, redis_name, redis_store};

const RECORDS: u64 = 2500;

/// Lists a new store in parts, and returns all identities in sorted order.
async fn listed(limit: usize, removes_each_part: bool) -> Vec<Identity> {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    for n in 0..RECORDS {
        proceed(&store, &id(n), 1).await;
    }
    let (mut listed, mut cursor) = (Vec::new(), None);
    loop {
        let part = store.list(cursor.as_deref(), limit, ScanFilter::All).await.expect("a part");
        assert!(part.records.len() <= limit);
        for (id, _) in part.records {
            listed.push(id);
            if removes_each_part {
                let release = Release { owner: OwnerToken([1; 16]), fence: None };
                store.release(&id, release).await.expect("released");
            }
        }
        let Some(next) = part.next else { break };
        assert!(next.len() < 2000, "a cursor must fit in a URL: {next}");
        cursor = Some(next);
    }
    listed.sort_unstable();
    listed
}

#[tokio::test]
async fn an_unchanged_store_lists_each_record_once() {
    for limit in [7, 250, 1000] {
        let listed = listed(limit, false).await;
        assert!(listed.into_iter().eq((0..RECORDS).map(id)), "in parts of {limit}");
    }
}

#[tokio::test]
async fn no_record_is_skipped_while_others_are_removed() {
    let listed = BTreeSet::from_iter(listed(250, true).await);
    assert_eq!((0..RECORDS).filter(|n| !listed.contains(&id(*n))).count(), 0, "skipped records");
}

#[tokio::test]
async fn a_listing_reads_many_records_with_each_command_and_large_ones_whole() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let body = |n: u64| vec![n as u8; if n < 5 { 200_000 } else { 10 }];
    for n in 0..500 {
        let claim = proceed(&store, &id(n), 1).await;
        store.finish(&id(n), finish(claim, &body(n))).await.expect("stored");
    }
    server.cli(&["CONFIG", "RESETSTAT"]);

    let mut listed = list_all(&store, usize::MAX, ScanFilter::All).await.expect("a listing");
    let commands = counts(&server)["evalsha"];
    assert!(commands <= 10, "{commands}");
    listed.sort_unstable_by_key(|(id, _)| *id);
    assert_eq!(listed.len(), 500);
    for (n, (found, record)) in (0..).zip(listed) {
        let State::Completed { response, .. } = record.state else { panic!("record {n}") };
        assert!(found == id(n) && response.body == body(n), "record {n}");
    }
}

/// Writes a hundred records, and returns the cursor after the first ten.
async fn cursor_of_second_part(store: &RedisStore) -> String {
    for n in 0..100 {
        proceed(store, &id(n), 1).await;
    }
    let first = store.list(None, 10, ScanFilter::All).await.expect("a part");
    first.next.expect("more parts")
}

async fn assert_outdated(store: &RedisStore, cursor: &str) {
    let error = store.list(Some(cursor), 1000, ScanFilter::All).await.expect_err("it would skip");
    assert_eq!(error.kind(), ErrorKind::Misconfigured, "{error}");
    assert!(error.to_string().contains("Start again"), "{error}");
    let whole = store.list(None, 1000, ScanFilter::All).await.expect("a new listing");
    assert_eq!(whole.records.len(), 100);
}

#[tokio::test]
async fn a_cursor_serves_at_another_gateway_until_redis_restarts() {
    let mut server =
        RedisServer::builder().config("appendonly", "yes").config("appendfsync", "always").start();
    let store = redis_store(redis_config(&server)).await;
    let cursor = cursor_of_second_part(&store).await;
    let other = redis_store(redis_config(&server)).await;
    let rest = other.list(Some(&cursor), 1000, ScanFilter::All).await.expect("the rest");
    assert_eq!(rest.records.len(), 90);

    server.kill();
    server.restart();
    reserve_with_retries(&store, &id(0), reserve(2)).await;
    assert_outdated(&store, &cursor).await;
}

#[tokio::test]
async fn a_cursor_is_refused_after_a_slot_has_moved() {
    let cluster = cluster().start();
    let store = cluster_store(&cluster).await;
    let cursor = cursor_of_second_part(&store).await;
    let rest = store.list(Some(&cursor), 1000, ScanFilter::All).await.expect("the rest");
    assert_eq!(rest.records.len(), 90);

    let slot = cluster.slot(&redis_name(&id(0)));
    let to = (cluster.owner(slot).expect("an owner") + 1) % 3;
    let from = cluster.begin_move(slot, to);
    cluster.move_keys(slot, from, to);
    cluster.end_move(slot, from, to);
    assert_outdated(&store, &cursor).await;
}
