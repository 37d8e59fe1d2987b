//! Listings in parts that are smaller than one step of `SCAN`.

use std::collections::BTreeSet;

use oncegate_core::{Identity, OwnerToken, Release};
use oncegate_store::{ScanFilter, Store};
use oncegate_test_support::redis::RedisServer;

use crate::support::calls::{id, proceed};
use crate::support::{redis_config, redis_store};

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
