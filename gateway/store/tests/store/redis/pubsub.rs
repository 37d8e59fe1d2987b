//! Pub/Sub: a watcher is notified of endings that any gateway writes.

use std::time::Duration;

use oncegate_core::{
    Claim, Ending, Finish, Release, ReleaseVerdict, ReserveVerdict, Resolution, Resolve,
    ResolveVerdict, StoredResponse, UnknownReason,
};
use oncegate_store::{ErrorKind, RedisStore, Store, Watch};
use oncegate_test_support::redis::RedisServer;

use crate::support;
use crate::support::calls::{RETENTION, finish, id, proceed, reserve};
use crate::support::topologies::{
    cluster, cluster_store, reserve_with_retries, sentinel, sentinel_store,
};
use crate::support::{TIMEOUT, redis_config, redis_name, redis_store};

/// Two gateways' stores on one server.
async fn two_stores() -> (RedisServer, RedisStore, RedisStore) {
    let server = RedisServer::start();
    let ours = redis_store(redis_config(&server)).await;
    let theirs = redis_store(redis_config(&server)).await;
    (server, ours, theirs)
}

async fn assert_notified(watch: &mut Watch) {
    tokio::time::timeout(TIMEOUT, watch.changed()).await.expect("heard of it");
}

/// Whether no notification is pending. Reliable only after the server has answered a later command.
async fn is_silent(watch: &mut Watch) -> bool {
    tokio::time::timeout(Duration::ZERO, watch.changed()).await.is_err()
}

fn subscribers(server: &RedisServer, n: u64) -> String {
    let response = server.cli(&["PUBSUB", "NUMSUB", &redis_name(&id(n))]);
    response.lines().last().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn every_kind_of_ending_notifies_watchers() {
    let (_server, ours, theirs) = two_stores().await;

    let claim = proceed(&theirs, &id(1), 1).await;
    let mut watch = ours.watch(&id(1)).await.expect("a watch");
    theirs.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_notified(&mut watch).await;

    let claim = proceed(&theirs, &id(2), 1).await;
    let mut watch = ours.watch(&id(2)).await.expect("a watch");
    let release = Release { owner: claim.owner, fence: Some(claim.fence) };
    let released = theirs.release(&id(2), release).await.expect("a verdict");
    assert_eq!(released, ReleaseVerdict::Released);
    assert_notified(&mut watch).await;

    let claim = proceed(&theirs, &id(3), 1).await;
    let mut watch = ours.watch(&id(3)).await.expect("a watch");
    let reason = UnknownReason::ConnectionLost;
    let ending = Ending::Unknown { reason, response: None };
    let unknown = Finish { ending, ..finish(claim, b"") };
    theirs.finish(&id(3), unknown).await.expect("stored");
    assert_notified(&mut watch).await;
    let response = StoredResponse { status: 200, headers: Vec::new(), body: Vec::new() };
    let resolution = Resolution::Done(response);
    let resolve = Resolve { fence: None, resolution, retention: RETENTION };
    let resolved = theirs.resolve(&id(3), resolve).await.expect("a verdict");
    assert_eq!(resolved, ResolveVerdict::Resolved);
    assert_notified(&mut watch).await;
}

#[tokio::test]
async fn other_keys_do_not_notify_a_watcher() {
    let (_server, ours, theirs) = two_stores().await;
    let mut watch = ours.watch(&id(1)).await.expect("a watch");
    let mut other = ours.watch(&id(2)).await.expect("a watch");
    let claim = proceed(&theirs, &id(2), 1).await;
    theirs.finish(&id(2), finish(claim, b"done")).await.expect("stored");
    assert_notified(&mut other).await;
    assert!(is_silent(&mut watch).await, "one connection, so it would have come first");
}

#[tokio::test]
async fn watchers_of_a_key_share_a_subscription_until_the_last_leaves() {
    let (server, ours, theirs) = two_stores().await;
    let mut watches = Vec::new();
    for _ in 0..3 {
        watches.push(ours.watch(&id(1)).await.expect("a watch"));
    }
    assert_eq!(subscribers(&server, 1), "1", "one connection for all");
    let claim = proceed(&theirs, &id(1), 1).await;
    theirs.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    for watch in &mut watches {
        assert_notified(watch).await;
    }
    drop(watches);
    // This subscribe is handled after the unsubscribe.
    let _after = ours.watch(&id(2)).await.expect("a watch");
    assert_eq!(subscribers(&server, 1), "0");
    assert_eq!(subscribers(&server, 2), "1");
}

#[tokio::test]
async fn a_watcher_that_joins_as_the_last_one_leaves_is_subscribed() {
    let (server, ours, theirs) = two_stores().await;
    let mut watch = ours.watch(&id(1)).await.expect("a watch");
    for round in 0..50 {
        let key = id(1);
        let (next, ()) = tokio::join!(ours.watch(&key), async { drop(watch) });
        watch = next.expect("a watch");
        let n = 100 + round;
        let mut marker = ours.watch(&id(n)).await.expect("a watch");
        assert_eq!(subscribers(&server, 1), "1", "round {round}");
        let claim = proceed(&theirs, &id(n), 1).await;
        theirs.finish(&id(n), finish(claim, b"done")).await.expect("stored");
        assert_notified(&mut marker).await;
    }
}

#[tokio::test]
async fn a_lost_subscription_notifies_watchers_and_is_restored() {
    let (server, ours, theirs) = two_stores().await;
    let claim = proceed(&theirs, &id(1), 1).await;
    let mut watch = ours.watch(&id(1)).await.expect("a watch");
    assert_eq!(server.cli(&["CLIENT", "KILL", "TYPE", "pubsub"]), "1");
    // One notification for the disconnect, and one for the reconnect.
    assert_notified(&mut watch).await;
    assert_notified(&mut watch).await;
    assert_eq!(subscribers(&server, 1), "1");
    theirs.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_notified(&mut watch).await;
}

#[tokio::test]
async fn a_user_without_channel_rights_can_still_finish() {
    let server = RedisServer::start();
    let config = redis_config(&server);
    server.set_user("gateway", &["resetchannels"]);
    let store = redis_store(config).await;
    let claim = proceed(&store, &id(1), 1).await;
    let denied = store.watch(&id(1)).await.expect_err("no channel is its own");
    assert_eq!(denied.kind(), ErrorKind::Denied, "{denied:?}");
    store.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_eq!(support::calls::replayed(&store, &id(1)).await, b"done");
}

#[tokio::test]
async fn watchers_are_notified_across_cluster_nodes() {
    let cluster = cluster().start();
    let (ours, theirs) = (cluster_store(&cluster).await, cluster_store(&cluster).await);
    for n in 0..6 {
        let claim = proceed(&theirs, &id(n), 1).await;
        let mut watch = ours.watch(&id(n)).await.expect("a watch");
        theirs.finish(&id(n), finish(claim, b"done")).await.expect("stored");
        assert_notified(&mut watch).await;
    }
}

#[tokio::test]
async fn watchers_are_notified_after_a_sentinel_failover() {
    let mut setup = sentinel().start();
    let (ours, theirs) = (sentinel_store(&setup).await, sentinel_store(&setup).await);
    let mut watch = ours.watch(&id(1)).await.expect("a watch");
    setup.nodes()[0].kill();
    assert_notified(&mut watch).await;
    let (result, _) = reserve_with_retries(&theirs, &id(1), reserve(1)).await;
    let ReserveVerdict::Proceed { fence, .. } = result else { panic!("{result:?}") };
    // The notification for the reconnect.
    assert_notified(&mut watch).await;
    let claim = Claim { owner: reserve(1).owner, fence };
    theirs.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_notified(&mut watch).await;
}

#[tokio::test]
async fn a_closed_store_watches_nothing() {
    let (_server, ours, _theirs) = two_stores().await;
    let mut watch = ours.watch(&id(1)).await.expect("a watch");
    ours.close().await;
    assert_notified(&mut watch).await;
    assert!(is_silent(&mut watch).await, "it ended once");
    ours.watch(&id(1)).await.expect_err("closed");
}
