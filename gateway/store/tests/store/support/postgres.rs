//! The PostgreSQL store as a conformance subject, and its settings in tests.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use oncegate_core::Identity;
use oncegate_postgres::{ConnectionString, Database, DatabaseFields};
use oncegate_store::conformance::Subject;
use oncegate_store::{Clock, PostgresConfig, PostgresStore, Store, TableCreation};
use oncegate_test_support::postgres::Postgres;
use oncegate_test_support::wait::until;

use super::calls::{finish, id, proceed};
use super::{NAMESPACE, TIMEOUT};

pub(crate) struct OnPostgres {
    pub(crate) store: PostgresStore,
    pub(crate) clock: Clock,
    pub(crate) server: Postgres,
}

impl OnPostgres {
    pub(crate) async fn new(clock: Clock) -> Self {
        let server = Postgres::with_settings(&[]);
        let store = open(PostgresConfig { clock: clock.clone(), ..config(&server) }).await;
        Self { store, clock, server }
    }
}

impl Subject for OnPostgres {
    fn store(&self) -> &dyn Store {
        &self.store
    }

    fn pass(&self, span: Duration) {
        self.clock.pass(span);
    }

    fn plant<'a>(&'a self, id: &'a Identity, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
        async move { self.store.plant(id, bytes).await.expect("planted") }.boxed()
    }
}

/// The fields beside a URL. The timeout is long, for busy machines.
pub(crate) fn fields() -> DatabaseFields {
    DatabaseFields {
        section: "store",
        program: "oncegate",
        password: None,
        password_file: None,
        ca_file: None,
        checks_certificate: true,
        timeout: TIMEOUT,
    }
}

pub(crate) fn config_with(url: &str, fields: DatabaseFields) -> PostgresConfig {
    let (database, broken) = Database::new(ConnectionString::parse(url).expect("a URL"), fields);
    assert_eq!(broken, [""; 0]);
    PostgresConfig {
        database,
        namespace: NAMESPACE.to_owned(),
        allow_volatile: false,
        durable: false,
        creation: TableCreation::UnlessElsewhere,
        clock: Clock::wall(),
    }
}

pub(crate) fn config_of(url: &str) -> PostgresConfig {
    config_with(url, fields())
}

pub(crate) fn config(server: &Postgres) -> PostgresConfig {
    config_of(&server.url("postgres"))
}

/// With the default `store.timeout`.
pub(crate) fn impatient(url: &str) -> PostgresConfig {
    config_with(url, DatabaseFields { timeout: Duration::from_secs(1), ..fields() })
}

/// A store that is ready.
pub(crate) async fn open(config: PostgresConfig) -> PostgresStore {
    let store = PostgresStore::open(config).await.expect("good settings");
    until_ready(&store).await;
    store
}

pub(crate) async fn until_ready(store: &PostgresStore) {
    until("the store to be ready", async || store.health().ready.then_some(())).await;
}

/// Why a store is not ready after its first attempt.
pub(crate) async fn problem(config: PostgresConfig) -> String {
    let store = PostgresStore::open(config).await.expect("good settings");
    store.health().problem.expect("it was taken as fit")
}

pub(crate) async fn until_warned(store: &PostgresStore, text: &str) {
    let has_it = async || {
        store.health().warnings.iter().any(|warning| warning.text.contains(text)).then_some(())
    };
    until(text, has_it).await;
}

pub(crate) async fn until_refused(store: &PostgresStore, text: &str) {
    until(text, async || store.health().problem.filter(|why| why.contains(text))).await;
}

/// Finishes a key with the response `paid`.
pub(crate) async fn pay(store: &PostgresStore, key: u64) {
    let claim = proceed(store, &id(key), 1).await;
    store.finish(&id(key), finish(claim, b"paid")).await.expect("stored");
}
