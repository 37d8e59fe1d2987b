//! Stores on Sentinel, on Cluster, and on shards behind one address.

use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use oncegate_core::{Identity, Reserve, ReserveVerdict};
use oncegate_store::conformance::Subject;
use oncegate_store::{
    Clock, Error, REDIS_CLUSTER_RIGHTS, REDIS_RIGHTS, REDIS_SENTINEL_RIGHTS, RedisConfig,
    RedisStore, Store,
};
use oncegate_test_support::redis::{
    ClusterBuilder, RedisCluster, RedisSentinel, RedisServer, SentinelBuilder, ShardedRedis,
};

use super::{TIMEOUT, redis_config, redis_name, redis_store, topology_config, user};

/// Long, so that a busy machine does not cause a failover.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(30);

/// A setup whose users have exactly the documented rights.
pub(crate) fn sentinel() -> SentinelBuilder {
    RedisSentinel::builder().acl(&user(REDIS_RIGHTS), &user(REDIS_SENTINEL_RIGHTS))
}

/// A cluster whose user has exactly the documented rights.
pub(crate) fn cluster() -> ClusterBuilder {
    RedisCluster::builder().acl(&user(&format!("{REDIS_RIGHTS} {REDIS_CLUSTER_RIGHTS}")))
}

pub(crate) fn sentinel_config(setup: &RedisSentinel) -> RedisConfig {
    RedisConfig {
        url: setup.url(),
        sentinel_username: topology_config().username,
        sentinel_password: topology_config().password,
        ..topology_config()
    }
}

pub(crate) fn cluster_config(cluster: &RedisCluster) -> RedisConfig {
    RedisConfig { url: cluster.url(), ..topology_config() }
}

pub(crate) fn sharded_config(sharded: &ShardedRedis) -> RedisConfig {
    RedisConfig { url: format!("redis://{}", sharded.address()), ..redis_config(&sharded.server) }
}

pub(crate) async fn sentinel_store(setup: &RedisSentinel) -> RedisStore {
    redis_store(sentinel_config(setup)).await
}

pub(crate) async fn cluster_store(cluster: &RedisCluster) -> RedisStore {
    redis_store(cluster_config(cluster)).await
}

/// Retries until there is a verdict. Returns it and the earlier errors.
pub(crate) async fn reserve_with_retries(
    store: &RedisStore,
    id: &Identity,
    event: Reserve,
) -> (ReserveVerdict, Vec<Error>) {
    let deadline = Instant::now() + 3 * TIMEOUT;
    let mut errors = Vec::new();
    loop {
        match store.reserve(id, event.clone(), None).await {
            Ok(verdict) => return (verdict, errors),
            Err(error) => errors.push(error),
        }
        assert!(Instant::now() < deadline, "no verdict: {:?}", errors.last());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The servers of a [`Topology`].
enum Servers {
    Sentinel(RedisSentinel),
    Cluster(RedisCluster),
    Sharded(Box<ShardedRedis>),
}

/// A conformance subject on servers of its own.
pub(crate) struct Topology {
    store: RedisStore,
    clock: Clock,
    servers: Servers,
}

impl Topology {
    pub(crate) async fn sentinel() -> Self {
        let setup = sentinel().down_after(FAILURE_TIMEOUT).start();
        Self::connect(sentinel_config(&setup), Servers::Sentinel(setup)).await
    }

    pub(crate) async fn cluster() -> Self {
        let cluster = cluster().node_timeout(FAILURE_TIMEOUT).start();
        Self::connect(cluster_config(&cluster), Servers::Cluster(cluster)).await
    }

    pub(crate) async fn sharded() -> Self {
        let sharded = ShardedRedis::start(RedisServer::builder());
        Self::connect(sharded_config(&sharded), Servers::Sharded(Box::new(sharded))).await
    }

    async fn connect(config: RedisConfig, servers: Servers) -> Self {
        let clock = super::clock();
        let store = RedisStore::with_test_clock(config, clock.clone()).expect("good settings");
        let health = store.ready(TIMEOUT).await;
        assert!(health.ready, "{health:?}");
        Self { store, clock, servers }
    }

    fn server_of(&self, name: &str) -> &RedisServer {
        match &self.servers {
            Servers::Sentinel(setup) => setup.node(setup.primary().expect("a primary")),
            Servers::Sharded(sharded) => &sharded.server,
            Servers::Cluster(cluster) => {
                cluster.node(cluster.owner(cluster.slot(name)).expect("an owner"))
            }
        }
    }
}

impl Subject for Topology {
    fn store(&self) -> &dyn Store {
        &self.store
    }

    fn pass(&self, span: Duration) {
        self.clock.pass(span);
    }

    fn plant<'a>(&'a self, id: &'a Identity, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
        let name = redis_name(id);
        let result = self.server_of(&name).command(&[b"SET", name.as_bytes(), bytes]);
        async move { assert_eq!(result, "OK") }.boxed()
    }
}
