//! The stores as conformance subjects, and the Redis settings of the tests.
pub(crate) mod calls;
pub(crate) mod files;
pub(crate) mod postgres;
pub(crate) mod tmpfs;
pub(crate) mod topologies;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use oncegate_core::{Identity, Timestamp};
use oncegate_store::conformance::Subject;
use oncegate_store::{
    Certainty, Clock, EmbeddedOptions, EmbeddedStore, ErrorKind, MemoryStore, REDIS_RIGHTS,
    RedisConfig, RedisStore, Store,
};
use oncegate_test_support::redis::RedisServer;
use tempfile::TempDir;

use self::calls::{id, reserve};

/// Long enough for a slow machine. A passing test does not wait this long.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// A clock that the test moves, starting at a plausible time.
pub(crate) fn clock() -> Clock {
    Clock::manual(Timestamp(1_790_000_000_000_000))
}

pub(crate) struct Memory {
    pub(crate) store: MemoryStore,
    pub(crate) clock: Clock,
}

impl Memory {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { store: MemoryStore::new(clock.clone()), clock }
    }
}

impl Subject for Memory {
    fn store(&self) -> &dyn Store {
        &self.store
    }

    fn pass(&self, span: Duration) {
        self.clock.pass(span);
    }

    fn plant<'a>(&'a self, id: &'a Identity, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
        async move { self.store.plant(id, bytes) }.boxed()
    }
}

pub(crate) struct Embedded {
    // Declared before the directory, so that it is dropped first.
    pub(crate) store: Arc<EmbeddedStore>,
    pub(crate) clock: Clock,
    _dir: TempDir,
}

impl Embedded {
    pub(crate) async fn new(clock: Clock) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        // Sweep only on request, because the histories compare the stored records.
        let sweep_every = Duration::from_secs(3600);
        let options = EmbeddedOptions { clock: clock.clone(), sweep_every, ..Default::default() };
        let store = EmbeddedStore::open(dir.path(), options).await.expect("a store");
        Self { store: Arc::new(store), clock, _dir: dir }
    }
}

impl Subject for Embedded {
    fn store(&self) -> &dyn Store {
        &*self.store
    }

    fn pass(&self, span: Duration) {
        self.clock.pass(span);
    }

    fn plant<'a>(&'a self, id: &'a Identity, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
        async move { self.store.plant(id, bytes).await.expect("planted") }.boxed()
    }
}

pub(crate) struct Redis {
    pub(crate) store: RedisStore,
    pub(crate) clock: Clock,
    pub(crate) server: RedisServer,
}

impl Redis {
    pub(crate) async fn new(clock: Clock) -> Self {
        let server = RedisServer::start();
        let config = redis_config(&server);
        let store = RedisStore::with_test_clock(config, clock.clone()).expect("good settings");
        let health = store.ready(TIMEOUT).await;
        assert!(health.ready, "{health:?}");
        Self { store, clock, server }
    }
}

impl Subject for Redis {
    fn store(&self) -> &dyn Store {
        &self.store
    }

    fn pass(&self, span: Duration) {
        self.clock.pass(span);
    }

    fn plant<'a>(&'a self, id: &'a Identity, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
        let result = self.server.command(&[b"SET", redis_name(id).as_bytes(), bytes]);
        async move { assert_eq!(result, "OK") }.boxed()
    }
}

/// Creates the test user on this server, and returns settings for it. The timeouts are long, for
/// busy machines.
pub(crate) fn redis_config(server: &RedisServer) -> RedisConfig {
    grant(server, NAMESPACE, REDIS_RIGHTS);
    RedisConfig { url: server.url(), ..topology_config() }
}

/// Gives the test user these rights, and access to this namespace.
pub(crate) fn grant(server: &RedisServer, namespace: &str, rights: &str) {
    let password = format!(">{PASSWORD}");
    let (keys, channels) = (format!("~{namespace}:*"), format!("&{namespace}:*"));
    let rules = ["on", &password, &keys, &channels].into_iter().chain(rights.split_whitespace());
    server.set_user(USER, &rules.collect::<Vec<_>>());
}

/// The same user as a line of an ACL file.
pub(crate) fn user(rights: &str) -> String {
    format!("user {USER} on >{PASSWORD} ~{NAMESPACE}:* &{NAMESPACE}:* {rights}")
}

/// As [`redis_config`], without the address.
pub(crate) fn topology_config() -> RedisConfig {
    RedisConfig {
        namespace: NAMESPACE.to_owned(),
        username: Some(USER.to_owned()),
        password: Some(PASSWORD.to_owned()),
        timeout: Duration::from_secs(10),
        connect_timeout: Duration::from_secs(10),
        ..RedisConfig::default()
    }
}

const USER: &str = "gateway";
const PASSWORD: &str = "s3cret";
pub(crate) const NAMESPACE: &str = "test";

/// The documented name of a record.
pub(crate) fn redis_name(id: &Identity) -> String {
    format!("{NAMESPACE}:{{{}}}", id.to_hex())
}

/// A connected store that uses Redis's clock.
pub(crate) async fn redis_store(config: RedisConfig) -> RedisStore {
    let store = RedisStore::new(config).expect("good settings");
    let health = store.ready(TIMEOUT).await;
    assert!(health.ready, "{health:?}");
    store
}

/// Waits until the store reports why it is not ready, and returns that message.
pub(crate) async fn problem(config: RedisConfig) -> String {
    let store = RedisStore::new(config).expect("good settings");
    // Poll until the first connection attempt has ended.
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let health = store.ready(Duration::from_millis(20)).await;
        assert!(!health.ready, "it was taken as fit");
        let problem = health.problem.expect("an unready store says why");
        if problem != "not connected to Redis yet" {
            let refused = store.reserve(&id(1), reserve(1), None).await.expect_err("not ready");
            assert_eq!(refused.kind(), ErrorKind::Unavailable);
            assert_eq!(refused.certainty(), Certainty::NotApplied);
            return problem;
        }
        assert!(Instant::now() < deadline, "{problem}");
    }
}
