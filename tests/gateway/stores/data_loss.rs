//! The gateway notices a Redis that was flushed, was restored to an earlier state, or has evicted keys.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::redis::RedisCluster;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gateway, Policy, Reply, Store, Upstream};

/// Waits for the gateway's heartbeat in the store, and returns its Redis key.
async fn until_heartbeat(store: &Store) -> String {
    until("a sign of life", async || {
        store
            .cli(&["KEYS", "*{sign-}*"])
            .lines()
            .next()
            .map(str::to_owned)
            .filter(|s| !s.is_empty())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flushed_store_is_logged_shown_and_counted() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    until_heartbeat(&store).await;
    store.cli(&["FLUSHALL"]);
    gateway.until_logged("the store has lost all its records").await;
    let lost = [("reason", "store-emptied")];
    assert_eq!(gateway.metrics().await.sum("oncegate_violations_total", &lost), 1);
    let status = gateway.status().await;
    assert!(status["store"]["warnings"].to_string().contains("has lost all"), "{status}");
    // The gateway goes on, and writes the policy history again.
    gateway.send(payment(KEY)).await.is_fresh(201);
    until("the rules to be written again", async || {
        (store.cli(&["KEYS", "*memo-r[eu]*"]).lines().count() == 2).then_some(())
    })
    .await;
}

/// For example after a failover to a replica that was behind, or a restored backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_state_of_the_store_is_noticed_and_its_index_is_restored() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    let heartbeat = until_heartbeat(&store).await;
    until("a few signs", async || {
        store.cli(&["GET", &heartbeat]).parse::<u64>().ok().filter(|number| *number > 3)
    })
    .await;
    upstream.next(Reply::status(500));
    gateway.send(payment(KEY)).await;
    let bucket = async || {
        store
            .cli(&["KEYS", "*memo-unknown-??}*"])
            .lines()
            .find(|name| !name.is_empty())
            .map(str::to_owned)
    };
    let lost = until("the unknown outcome to be in the index", bucket).await;
    store.cli(&["DEL", &lost]);
    store.cli(&["SET", &heartbeat, "1"]);
    gateway.until_logged("the store has lost what it acknowledged in the last").await;
    let behind = [("reason", "store-went-back")];
    assert_eq!(gateway.metrics().await.sum("oncegate_violations_total", &behind), 1);
    assert_eq!(until("a scan to restore the entry", bucket).await, lost);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flushed_primary_of_a_cluster_is_noticed() {
    let cluster = RedisCluster::start();
    let upstream = Upstream::start().await;
    let gateway = Launch::on_url(&cluster.url(), Policy::payments(&upstream)).start().await;
    for node in 0..3 {
        let what = format!("a sign of life on node {node}");
        until(&what, async || {
            cluster.node(node).cli(&["KEYS", "*{sign-*"]).contains("sign-").then_some(())
        })
        .await;
    }
    cluster.node(1).cli(&["FLUSHALL"]);
    gateway.until_logged("a part of the store has lost all its records").await;
}

/// Waits until a node has exactly one heartbeat above this number. Returns its Redis key and its
/// number.
async fn until_heartbeat_above(cluster: &RedisCluster, node: usize, above: u64) -> (String, u64) {
    until(&format!("one sign above {above} on node {node}"), async || {
        let node = cluster.node(node);
        let names = node.cli(&["KEYS", "*{sign-*"]);
        let number = |name: &str| node.cli(&["GET", name]).parse::<u64>().ok();
        let heartbeats = names.lines().filter_map(|name| Some((name.to_owned(), number(name)?)));
        let newer: Vec<(String, u64)> = heartbeats.filter(|(_, number)| *number > above).collect();
        <[_; 1]>::try_from(newer).ok().map(|[heartbeat]| heartbeat)
    })
    .await
}

/// A primary whose heartbeat has moved away with its slot gets a new one. The move does not count
/// as a loss.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_primary_has_one_heartbeat_after_resharding() {
    let cluster = RedisCluster::start();
    let upstream = Upstream::start().await;
    let gateway = Launch::on_url(&cluster.url(), Policy::payments(&upstream)).start().await;
    let (heartbeat, _) = until_heartbeat_above(&cluster, 1, 0).await;
    let slot = cluster.slot(&heartbeat);
    let from = cluster.begin_move(slot, 0);
    assert!(cluster.move_keys(slot, from, 0) > 0);
    cluster.end_move(slot, from, 0);
    let (_, number) = until_heartbeat_above(&cluster, 1, 0).await;
    // The primary that had two heartbeats goes on with one.
    until_heartbeat_above(&cluster, 0, number + 2).await;
    assert_eq!(gateway.metrics().await.sum("oncegate_violations_total", &[]), 0);
    cluster.node(1).cli(&["FLUSHALL"]);
    gateway.until_logged("a part of the store has lost all its records").await;
}

/// So Prometheus can notice a loss that happened while no gateway ran.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_heartbeat_count_survives_a_restart_and_resets_with_the_store() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let beats = async || {
        let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
        let beats = gateway.metrics().await.sum("oncegate_store_heartbeats", &[]);
        assert!(gateway.terminate().await.success());
        beats
    };
    let (first, second) = (beats().await, beats().await);
    assert!(first < second, "{first} {second}");
    store.cli(&["FLUSHALL"]);
    assert_eq!(beats().await, first);
}

/// Lets Redis evict all that it has, and then restores its settings. This takes less time than two checks are apart.
fn evict_for_a_moment(store: &Store) {
    store.cli(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", "1"]);
    store.cli(&["CONFIG", "SET", "maxmemory", "0", "maxmemory-policy", "noeviction"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_keys_are_a_loss_and_with_allow_eviction_a_warning() {
    let upstream = Upstream::start().await;
    let store = Store::redis();
    let strict = Gateway::start(&store, Policy::payments(&upstream)).await;
    let lenient = Launch::new(&store, Policy::payments(&upstream))
        .env("ONCEGATE_STORE__ALLOW_EVICTION", "true")
        .start()
        .await;
    strict.send(payment(KEY)).await.is_fresh(201);
    lenient.send(payment("other")).await.is_fresh(201);
    evict_for_a_moment(&store);

    let evicted = [("reason", "store-evicted")];
    for (gateway, code, is_violation) in
        [(&strict, "records-lost", true), (&lenient, "store-at-risk", false)]
    {
        let problem = until("the evictions to be reported", async || {
            let problems = gateway.status().await["problems"].as_array()?.clone();
            problems.into_iter().find(|problem| problem.to_string().contains("has evicted keys"))
        })
        .await;
        assert_eq!(problem["code"], code, "{problem}");
        let violations = gateway.metrics().await.sum("oncegate_violations_total", &evicted);
        assert_eq!(violations > 0, is_violation, "{code}");
    }
}
