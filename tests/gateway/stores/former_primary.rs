//! A primary of Redis that was replaced, and runs again with its old records.

use std::time::Duration;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::proxy::FaultProxy;
use oncegate_test_support::redis::{RedisCluster, RedisSentinel, RedisServer};
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gateway, Policy, Upstream};

use super::{pay_when_possible, until_next_heartbeat, until_status};

/// Enough for each primary of a cluster to get some.
const KEYS: usize = 20;

async fn pay_all(gateway: &Gateway) {
    for key in 0..KEYS {
        assert_eq!(pay_when_possible(gateway, &format!("key-{key}")).await.status, 201);
    }
}

/// Retries all keys until the former primary has become a replica. None may run again.
async fn retry_while_it_returns(former: &mut RedisServer, gateway: &Gateway, upstream: &Upstream) {
    pay_all(gateway).await;
    former.restart();
    until("a replica", async || {
        pay_all(gateway).await;
        (former.info("role") == "slave").then_some(())
    })
    .await;
    assert_eq!(upstream.runs(), KEYS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_primary_behind_sentinels_runs_nothing_again() {
    let (upstream, mut setup) = (Upstream::start().await, RedisSentinel::start());
    let gateway = Launch::on_url(&setup.url(), Policy::payments(&upstream)).start().await;
    setup.nodes()[0].kill();
    setup.until_failed_over(0);
    retry_while_it_returns(&mut setup.nodes()[0], &gateway, &upstream).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_primary_of_a_cluster_runs_nothing_again() {
    let upstream = Upstream::start().await;
    let mut cluster = RedisCluster::builder().node_timeout(Duration::from_secs(3)).start();
    let gateway = Launch::on_url(&cluster.url(), Policy::payments(&upstream)).start().await;
    cluster.nodes()[0].kill();
    cluster.until_primary(3);
    retry_while_it_returns(&mut cluster.nodes()[0], &gateway, &upstream).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_that_moves_between_two_primaries_is_reported() {
    let upstream = Upstream::start().await;
    let mut used = RedisServer::builder().config("repl-diskless-sync-delay", "0").start();
    let (other, address) = (RedisServer::start(), FaultProxy::start(used.address()));
    let url = format!("redis://{}", address.address());
    let gateway = Launch::on_url(&url, Policy::payments(&upstream)).start().await;
    other.cli(&["REPLICAOF", "127.0.0.1", &used.port().to_string()]);
    until("a copied heartbeat", async || {
        other.cli(&["KEYS", "*{sign-*"]).contains("sign-").then_some(())
    })
    .await;
    other.cli(&["REPLICAOF", "NO", "ONE"]);
    address.redirect(other.address());
    until_status(&gateway, "a second primary of Redis").await;
    until_next_heartbeat(&gateway).await;
    used.kill();
    until_status(&gateway, "has lost what it acknowledged").await;
}
