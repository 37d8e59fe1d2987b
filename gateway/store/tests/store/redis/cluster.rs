//! The conformance clauses on a Redis Cluster, slot migrations and failovers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use oncegate_core::{FinishVerdict, OwnerToken, Reserve, ReserveVerdict};
use oncegate_store::{Certainty, ErrorKind, RedisConfig, RedisStore, ScanFilter, Store, list_all};
use oncegate_test_support::redis::{RedisCluster, RedisServer};

use crate::support;
use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::topologies::{
    Topology, cluster, cluster_config, cluster_store, reserve_with_retries,
};
use crate::support::{redis_name, redis_store};

oncegate_store::conformance!(Topology::cluster);

/// Enough records to reach every primary.
const MANY: u64 = 60;

fn owner_of(cluster: &RedisCluster, n: u64) -> (u16, usize) {
    let slot = cluster.slot(&redis_name(&id(n)));
    (slot, cluster.owner(slot).expect("an owner"))
}

#[tokio::test]
async fn records_are_spread_over_all_primaries_and_a_listing_finds_them_all() {
    let cluster = cluster().start();
    let store = cluster_store(&cluster).await;
    for n in 0..MANY {
        proceed(&store, &id(n), 1).await;
    }
    for primary in 0..3 {
        let held: u64 = cluster.node(primary).cli(&["DBSIZE"]).parse().expect("a number");
        assert!(held > 0 && held < MANY, "{held} on node {primary}");
    }
    let mut listed: Vec<_> = list_all(&store, usize::MAX, ScanFilter::InFlight)
        .await
        .expect("a listing")
        .into_iter()
        .map(|(id, _)| id)
        .collect();
    listed.sort();
    listed.dedup();
    assert_eq!(listed.len() as u64, MANY);
}

/// How often a node has given this error.
fn errors_of(node: &RedisServer, code: &str) -> u64 {
    let result = node.cli(&["INFO", "errorstats"]);
    let name = format!("errorstat_{code}:count=");
    let count = result.lines().find_map(|line| line.strip_prefix(&name));
    count.map_or(0, |count| count.trim().parse().expect("a count"))
}

/// Waits until these nodes together have returned this error `times` times.
async fn until_error_count(cluster: &RedisCluster, nodes: [usize; 2], code: &str, times: u64) {
    let met = async {
        while nodes.iter().map(|node| errors_of(cluster.node(*node), code)).sum::<u64>() < times {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(support::TIMEOUT, met).await.expect("calls meet the moving slot");
}

/// Redis refuses a script with two keys (record and marker) while their slot is migrating. The call
/// waits.
#[tokio::test]
async fn fault_c8_a_call_waits_for_its_half_moved_slot_and_follows_it() {
    let cluster = cluster().start();
    let store = Arc::new(cluster_store(&cluster).await);
    let claim = proceed(&*store, &id(1), 1).await;
    let (slot, from) = owner_of(&cluster, 1);
    let to = (from + 1) % 3;
    cluster.begin_move(slot, to);
    // The target node does not have the scripts either.
    cluster.node(to).cli(&["SCRIPT", "FLUSH"]);
    let waiting = {
        let store = store.clone();
        tokio::spawn(async move { store.finish(&id(1), finish(claim, b"done")).await })
    };
    until_error_count(&cluster, [from, to], "TRYAGAIN", 1).await;
    assert_eq!(cluster.move_keys(slot, from, to), 1);
    cluster.end_move(slot, from, to);
    let result = waiting.await.expect("no panic").expect("it has arrived");
    assert_eq!(result, FinishVerdict::Stored);
    assert_eq!(replayed(&*store, &id(1)).await, b"done");
    // Later calls go straight to the new owner.
    cluster.node(from).cli(&["CONFIG", "RESETSTAT"]);
    assert_eq!(replayed(&*store, &id(1)).await, b"done");
    assert!(!cluster.node(from).cli(&["INFO", "commandstats"]).contains("cmdstat_evalsha"));
}

/// More calls than the circuit breaker's threshold.
const REFUSED: usize = 20;

/// A stalled migration affects only the keys of its slot. It drops no connection and opens no
/// breaker.
#[tokio::test]
async fn fault_c8_a_slot_that_stays_half_moved_refuses_without_effect_and_harms_nobody_else() {
    let cluster = cluster().start();
    let config = RedisConfig { timeout: Duration::from_secs(3), ..cluster_config(&cluster) };
    let store = redis_store(config).await;
    let claim = proceed(&store, &id(1), 1).await;
    let (slot, from) = owner_of(&cluster, 1);
    let (to, beside) = ((from + 1) % 3, (from + 2) % 3);
    let on = |node| (2..).find(|n| owner_of(&cluster, *n).1 == node).expect("a key of it");
    let neighbours = [from, to, beside].map(on);
    cluster.begin_move(slot, to);
    let refused = join_all((0..REFUSED).map(|_| {
        let store = &store;
        async move { store.finish(&id(1), finish(claim, b"done")).await }
    }));
    for result in refused.await {
        let error = result.expect_err("half moved");
        let actual = (error.kind(), error.certainty());
        assert_eq!(actual, (ErrorKind::Unavailable, Certainty::NotApplied), "{error:?}");
        assert!(error.to_string().contains("the key's slot is being moved"), "{error}");
    }
    let health = store.health();
    assert!(
        health.ready && !health.warnings.iter().any(|warning| warning.text.contains("slots")),
        "{health:?}"
    );
    for n in neighbours {
        proceed(&store, &id(n), 1).await;
    }
    assert_eq!(cluster.move_keys(slot, from, to), 1);
    cluster.end_move(slot, from, to);
    let result = store.reserve(&id(1), reserve(2), None).await.expect("it has arrived");
    assert!(matches!(result, ReserveVerdict::Busy { .. }), "nothing was stored: {result:?}");
    store.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_eq!(replayed(&store, &id(1)).await, b"done");
}

#[tokio::test]
async fn fault_c8_a_new_key_of_a_moving_slot_is_made_once() {
    let cluster = cluster().start();
    let store = Arc::new(cluster_store(&cluster).await);
    let (slot, from) = owner_of(&cluster, 1);
    let to = (from + 1) % 3;
    cluster.begin_move(slot, to);
    let callers: Vec<_> = (1..=4)
        .map(|owner| {
            let store = store.clone();
            tokio::spawn(async move { store.reserve(&id(1), reserve(owner), None).await })
        })
        .collect();
    until_error_count(&cluster, [from, to], "TRYAGAIN", 1).await;
    // The old owner creates no key in a migrating slot.
    assert_eq!(cluster.node(from).cli(&["DBSIZE"]), "0");
    cluster.end_move(slot, from, to);
    let mut granted = 0;
    for caller in callers {
        let result = caller.await.expect("no panic").expect("it has arrived");
        if matches!(result, ReserveVerdict::Proceed { .. }) {
            granted += 1;
        } else {
            assert!(matches!(result, ReserveVerdict::Busy { .. }), "{result:?}");
        }
    }
    assert_eq!(granted, 1);
    assert_eq!(cluster.node(from).cli(&["DBSIZE"]), "0");
    assert_eq!(cluster.node(to).cli(&["EXISTS", &redis_name(&id(1))]), "1");
}

/// After a migration two nodes may redirect to each other, more often than a call follows without a
/// delay.
#[tokio::test]
async fn fault_c8_nodes_that_name_each_other_are_asked_until_they_agree() {
    let cluster = cluster().start();
    let store = Arc::new(cluster_store(&cluster).await);
    let (slot, from) = owner_of(&cluster, 1);
    let to = (from + 1) % 3;
    let (number, next) = (slot.to_string(), cluster.node(to).cli(&["CLUSTER", "MYID"]));
    let give = ["CLUSTER", "SETSLOT", &number, "NODE", &next];
    assert_eq!(cluster.node(from).cli(&give), "OK");
    let waiting = {
        let store = store.clone();
        tokio::spawn(async move { store.reserve(&id(1), reserve(1), None).await })
    };
    until_error_count(&cluster, [from, to], "MOVED", 12).await;
    // A call whose timeout ends before the nodes agree is refused and not applied.
    let config = RedisConfig { timeout: Duration::from_secs(1), ..cluster_config(&cluster) };
    let refused = redis_store(config).await.reserve(&id(1), reserve(2), None).await;
    let error = refused.expect_err("nobody has the slot");
    let actual = (error.kind(), error.certainty());
    assert_eq!(actual, (ErrorKind::Unavailable, Certainty::NotApplied), "{error:?}");
    assert!(error.to_string().contains("do not agree"), "{error}");

    assert_eq!(cluster.node(to).cli(&give), "OK");
    let result = waiting.await.expect("no panic").expect("they agree");
    assert!(matches!(result, ReserveVerdict::Proceed { .. }), "{result:?}");
    let result = store.reserve(&id(1), reserve(2), None).await.expect("a verdict");
    assert!(matches!(result, ReserveVerdict::Busy { .. }), "{result:?}");
}

/// Reserves the same keys with new owners until `stop` is set. Returns the granted keys and the
/// errors.
async fn load(
    store: Arc<RedisStore>,
    stop: Arc<AtomicBool>,
    worker: u8,
) -> (Vec<u64>, Vec<String>) {
    let (mut proceeded, mut errors) = (Vec::new(), Vec::new());
    let mut round = 0u64;
    while !stop.load(Ordering::Relaxed) {
        for n in 0..MANY {
            let mut owner = [worker; 16];
            owner[..8].copy_from_slice(&round.to_be_bytes());
            let event = Reserve { owner: OwnerToken(owner), ..reserve(0) };
            match store.reserve(&id(n), event, None).await {
                Ok(ReserveVerdict::Proceed { .. }) => proceeded.push(n),
                Ok(ReserveVerdict::Busy { .. }) => {}
                Ok(other) => errors.push(format!("{other:?}")),
                Err(error) => errors.push(format!("{error:?}")),
            }
        }
        round += 1;
    }
    (proceeded, errors)
}

#[tokio::test]
async fn fault_j7_slots_that_move_under_load_cost_no_call_and_let_nobody_in_twice() {
    let cluster = cluster().start();
    let store = Arc::new(cluster_store(&cluster).await);
    let stop = Arc::new(AtomicBool::new(false));
    let workers: Vec<_> =
        (1..=3).map(|worker| tokio::spawn(load(store.clone(), stop.clone(), worker))).collect();
    let moving = tokio::task::spawn_blocking(move || {
        for n in 0..MANY / 2 {
            let (slot, from) = owner_of(&cluster, n);
            let to = (from + 1) % 3;
            cluster.begin_move(slot, to);
            cluster.move_keys(slot, from, to);
            cluster.end_move(slot, from, to);
        }
        cluster
    });
    let _cluster = moving.await.expect("moved");
    stop.store(true, Ordering::Relaxed);
    let mut proceeded = Vec::new();
    for worker in workers {
        let (granted, errors) = worker.await.expect("no panic");
        assert_eq!(errors, Vec::<String>::new());
        proceeded.extend(granted);
    }
    proceeded.sort_unstable();
    assert_eq!(proceeded, (0..MANY).collect::<Vec<_>>(), "each key once");
}

#[tokio::test]
async fn fault_j6_an_ordered_failover_of_a_cluster_primary_is_followed() {
    // A failover whose votes came too late can be retried after four node timeouts.
    let cluster = cluster().node_timeout(Duration::from_secs(5)).start();
    let store = cluster_store(&cluster).await;
    let claim = proceed(&store, &id(1), 1).await;
    let (_, from) = owner_of(&cluster, 1);
    let next = cluster.fail_over(from);
    let (result, errors) = reserve_with_retries(&store, &id(1), reserve(2)).await;
    assert!(matches!(result, ReserveVerdict::Busy { .. }), "{result:?}");
    for error in errors {
        assert_eq!(error.certainty(), Certainty::NotApplied, "{error:?}");
    }
    store.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_eq!(replayed(&store, &id(1)).await, b"done");
    assert_eq!(owner_of(&cluster, 1).1, next);
}

#[tokio::test]
async fn fault_j3_a_killed_cluster_primary_is_replaced_and_the_others_go_on() {
    // By default, Redis stops the whole cluster while a slot has no primary.
    let mut cluster = cluster()
        .node_timeout(Duration::from_millis(1500))
        .config("cluster-require-full-coverage", "no")
        .start();
    let store = cluster_store(&cluster).await;
    let (_, dead) = owner_of(&cluster, 1);
    let elsewhere = (2..).find(|n| owner_of(&cluster, *n).1 != dead).expect("another");
    // Wait for the replica, so that the reservation survives the failover.
    let waiting = RedisConfig {
        wait_replicas: Some(1),
        wait_timeout: Duration::from_secs(5),
        ..cluster_config(&cluster)
    };
    let claim = proceed(&redis_store(waiting).await, &id(1), 1).await;
    cluster.nodes()[dead].kill();
    proceed(&store, &id(elsewhere), 1).await;
    assert!(store.health().ready);
    let (result, errors) = reserve_with_retries(&store, &id(1), reserve(2)).await;
    assert!(matches!(result, ReserveVerdict::Busy { .. }), "{result:?}");
    for error in &errors {
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error:?}");
    }
    assert_ne!(owner_of(&cluster, 1).1, dead);
    store.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_eq!(replayed(&store, &id(1)).await, b"done");
}

#[tokio::test]
async fn fault_j8_a_minority_of_a_cluster_refuses_without_effect() {
    let mut cluster = cluster().node_timeout(Duration::from_millis(1500)).start();
    let store = cluster_store(&cluster).await;
    let (_, left) = owner_of(&cluster, 1);
    for gone in (0..6).filter(|node| *node != left && *node != left + 3) {
        cluster.nodes()[gone].kill();
    }
    let down = async {
        loop {
            tokio::time::sleep(Duration::from_millis(10)).await;
            let Err(error) = store.reserve(&id(1), reserve(1), None).await else { continue };
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error:?}");
            if error.to_string() == "the Redis Cluster is down" {
                return error;
            }
        }
    };
    let error = tokio::time::timeout(3 * support::TIMEOUT, down).await.expect("it goes down");
    assert_eq!(error.certainty(), Certainty::NotApplied);
}
