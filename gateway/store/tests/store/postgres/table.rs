//! Which table the store uses, and when it creates one.

use oncegate_store::Store;
use oncegate_store::internal::PostgresStore;
use oncegate_test_support::postgres::Postgres;

use crate::support::calls::{id, replayed};
use crate::support::postgres::{config, config_of, open, pay, until_ready, until_refused};

#[tokio::test]
async fn a_running_store_waits_until_its_table_is_restored() {
    let server = Postgres::with_settings(&[]);
    let store = open(config(&server)).await;
    pay(&store, 1).await;
    let dump = server.dump();
    let (definitions, rest) = dump.split_at(dump.find("INSERT INTO public.").expect("a row"));
    server.sql("DROP TABLE oncegate_store; DROP FUNCTION oncegate_write_1");
    until_refused(&store, "is gone").await;
    server.sql(definitions);
    until_refused(&store, "restore is still running").await;
    store.peek(&id(1)).await.expect_err("the rows are still missing");
    server.sql(rest);
    until_ready(&store).await;
    assert_eq!(replayed(&store, &id(1)).await, b"paid");
}

#[tokio::test]
async fn a_store_that_starts_before_its_database_creates_the_table() {
    let server = Postgres::with_settings(&[]);
    let store = PostgresStore::open(config_of(&server.url("late"))).await.expect("good settings");
    until_refused(&store, "does not exist").await;
    server.sql("CREATE DATABASE late");
    until_ready(&store).await;
    pay(&store, 1).await;
}
