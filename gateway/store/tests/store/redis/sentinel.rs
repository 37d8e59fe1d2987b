//! The conformance clauses on a primary behind sentinels, and failovers.

use std::time::{Duration, Instant};

use oncegate_core::ReserveVerdict;
use oncegate_store::{Certainty, ErrorKind, RedisConfig, RedisStore, Store};

use crate::support;
use crate::support::calls::{finish, id, proceed, reserve};
use crate::support::topologies::{
    Topology, reserve_with_retries, sentinel, sentinel_config, sentinel_store,
};
use crate::support::{TIMEOUT, redis_store};

oncegate_store::conformance!(Topology::sentinel);

/// Both replicas must have a write, so that whichever is promoted has it.
fn safe(setup: &oncegate_test_support::redis::RedisSentinel) -> RedisConfig {
    let wait_timeout = Duration::from_secs(2);
    RedisConfig { wait_replicas: Some(2), wait_timeout, ..sentinel_config(setup) }
}

#[tokio::test]
async fn fault_j3_a_killed_primary_is_replaced_and_the_store_follows_by_itself() {
    let mut setup = sentinel().start();
    let waiting = redis_store(safe(&setup)).await;
    let claim = proceed(&waiting, &id(1), 1).await;
    waiting.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    let held = proceed(&waiting, &id(2), 1).await;
    // One replica is left after the kill. Wait for it, because a slow machine may see a second
    // failover.
    let store = redis_store(RedisConfig { wait_replicas: Some(1), ..safe(&setup) }).await;

    setup.nodes()[0].kill();
    let (verdict, errors) = reserve_with_retries(&store, &id(3), reserve(1)).await;
    assert!(matches!(verdict, ReserveVerdict::Proceed { .. }), "{verdict:?}");
    let passing = [ErrorKind::Unavailable, ErrorKind::NotReplicated];
    for error in &errors {
        assert!(passing.contains(&error.kind()), "{error:?}");
    }
    setup.until_failed_over(0);
    // The response and the reservation that the replicas acknowledged have survived.
    let (result, _) = reserve_with_retries(&store, &id(1), reserve(200)).await;
    let ReserveVerdict::Replay { response, .. } = result else { panic!("{result:?}") };
    assert_eq!(response.body, b"done");
    let (result, _) = reserve_with_retries(&store, &id(2), reserve(2)).await;
    assert!(matches!(result, ReserveVerdict::Busy { .. }), "{result:?}");
    let finished = async {
        while let Err(error) = store.finish(&id(2), finish(held, b"late")).await {
            assert!(passing.contains(&error.kind()), "{error:?}");
            store.ready(TIMEOUT).await;
        }
    };
    tokio::time::timeout(3 * TIMEOUT, finished).await.expect("the ending is stored");
    let (result, _) = reserve_with_retries(&store, &id(2), reserve(200)).await;
    let ReserveVerdict::Replay { response, .. } = result else { panic!("{result:?}") };
    assert_eq!(response.body, b"late");

    // The old primary restarts as a primary. The store must not use it.
    setup.nodes()[0].restart();
    setup.until_steady();
    let (result, _) = reserve_with_retries(&store, &id(2), reserve(200)).await;
    assert!(matches!(result, ReserveVerdict::Replay { .. }), "{result:?}");
    assert_eq!(store.ready(TIMEOUT).await.problem, None);
}

#[tokio::test]
async fn fault_j6_an_ordered_failover_loses_nothing_that_replicas_had() {
    let setup = sentinel().start();
    let store = redis_store(safe(&setup)).await;
    for n in 0..50 {
        let claim = proceed(&store, &id(n), 1).await;
        store.finish(&id(n), finish(claim, &n.to_be_bytes())).await.expect("stored");
    }
    let next = setup.fail_over();
    for n in 0..50 {
        let (result, _) = reserve_with_retries(&store, &id(n), reserve(9)).await;
        let ReserveVerdict::Replay { response, .. } = result else { panic!("{n}: {result:?}") };
        assert_eq!(response.body, n.to_be_bytes());
    }
    setup.until_steady();
    let (result, _) = reserve_with_retries(&store, &id(50), reserve(1)).await;
    assert!(matches!(result, ReserveVerdict::Proceed { .. }), "{result:?}");
    assert_ne!(setup.node(next).cli(&["EXISTS", &support::redis_name(&id(50))]), "0");
}

#[tokio::test]
async fn fault_c9_a_demoted_primary_is_left_for_the_new_one_without_effect() {
    let setup = sentinel().down_after(TIMEOUT).start();
    let store = sentinel_store(&setup).await;
    proceed(&store, &id(1), 1).await;
    let from = setup.primary().expect("a primary");
    let to = setup.replicas()[0];
    // Demote it before the sentinels know. The next call gets READONLY and writes nothing.
    let port = setup.node(to).port().to_string();
    assert_eq!(setup.node(from).cli(&["REPLICAOF", "127.0.0.1", &port]), "OK");
    let refused = store.reserve(&id(2), reserve(1), None).await.expect_err("a replica");
    assert_eq!(refused.certainty(), Certainty::NotApplied, "{refused:?}");
    // The operator promotes it again, and the store recovers.
    assert_eq!(setup.node(from).cli(&["REPLICAOF", "NO", "ONE"]), "OK");
    let (result, _) = reserve_with_retries(&store, &id(2), reserve(1)).await;
    assert!(matches!(result, ReserveVerdict::Proceed { .. }), "{result:?}");
}

#[tokio::test]
async fn fault_j13_sentinels_that_name_nobody_are_said_in_words() {
    let mut setup = sentinel().down_after(TIMEOUT).start();
    let url = setup.url().replace("/mymaster", "/another");
    let store = RedisStore::new(RedisConfig { url, ..sentinel_config(&setup) }).expect("settings");
    let deadline = Instant::now() + TIMEOUT;
    let message = loop {
        let message = store.ready(Duration::from_millis(20)).await.problem.expect("not ready");
        if message != "not connected to Redis yet" {
            break message;
        }
        assert!(Instant::now() < deadline);
    };
    assert!(message.contains("no sentinel names the primary \"another\""), "{message}");
    let refused = store.reserve(&id(1), reserve(1), None).await.expect_err("nowhere");
    assert_eq!(
        (refused.kind(), refused.certainty()),
        (ErrorKind::Unavailable, Certainty::NotApplied)
    );

    // One sentinel is enough to find the primary. None is needed to keep using it.
    for gone in [1, 2] {
        setup.sentinels()[gone].kill();
    }
    let store = sentinel_store(&setup).await;
    proceed(&store, &id(1), 1).await;
    setup.sentinels()[0].kill();
    let deadline = Instant::now() + TIMEOUT;
    while !store.health().warnings.iter().any(|warning| warning.text.contains("no sentinel")) {
        assert!(Instant::now() < deadline, "{:?}", store.health());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(store.health().ready);
    proceed(&store, &id(2), 1).await;
}
