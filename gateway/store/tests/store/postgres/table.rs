//! Which table the store uses, and when it creates one.

use oncegate_store::{PostgresConfig, PostgresStore, Store, TableCreation};
use oncegate_test_support::postgres::{OWNER, Postgres};
use oncegate_test_support::wait::until;

use crate::support::calls::{RETENTION, id, replayed};
use crate::support::postgres::{
    config, config_of, open, pay, problem, until_ready, until_refused, until_warned,
};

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

/// A store in `public`, with metadata as every gateway writes it, and an empty schema `Other`.
async fn in_use(server: &Postgres) -> PostgresStore {
    let store = open(config(server)).await;
    store.put_metadata("register", b"{}".to_vec(), RETENTION).await.expect("put");
    pay(&store, 1).await;
    server.sql(r#"CREATE SCHEMA "Other""#);
    store
}

#[tokio::test]
async fn a_changed_search_path_leads_to_no_second_table() {
    let server = Postgres::with_settings(&[]);
    let running = in_use(&server).await;
    server.sql(r#"ALTER DATABASE postgres SET search_path = "Other""#);
    assert!(problem(config(&server)).await.contains("are in public.oncegate_store"));
    assert_eq!(server.sql("SELECT to_regclass('oncegate_store')"), "");
    // Another namespace gets its table, and the running store does not turn to that.
    drop(open(PostgresConfig { namespace: "large".to_owned(), ..config(&server) }).await);
    until_refused(&running, "are in public.oncegate_store").await;
    server.sql("ALTER DATABASE postgres RESET ALL");
    until_ready(&running).await;
    assert_eq!(replayed(&running, &id(1)).await, b"paid");
}

#[tokio::test]
async fn a_second_table_that_is_asked_for_is_created_with_a_warning() {
    let server = Postgres::with_settings(&[]);
    drop(in_use(&server).await);
    let named = open(config_of(&server.url("postgres?options=-csearch_path%3D%22Other%22"))).await;
    until_warned(&named, "also in public.oncegate_store").await;
    server.sql("CREATE SCHEMA target; ALTER DATABASE postgres SET search_path = target");
    let target = open(PostgresConfig { creation: TableCreation::Always, ..config(&server) }).await;
    until_warned(&target, "also in public.oncegate_store").await;
}

#[tokio::test]
async fn a_table_without_its_function_gets_it_or_the_sql_is_shown() {
    let server = Postgres::with_settings(&[]);
    in_use(&server).await.close().await;
    server.sql(r#"ALTER TABLE oncegate_store SET SCHEMA "Other"; ALTER DATABASE postgres SET search_path = "Other""#);
    let owner = open(config(&server)).await;
    assert_eq!(replayed(&owner, &id(1)).await, b"paid");
    owner.close().await;

    server.sql(r#"DROP FUNCTION oncegate_write_1; CREATE ROLE guest LOGIN; GRANT USAGE ON SCHEMA "Other" TO guest"#);
    let url = server.url("postgres").replace(OWNER, "guest");
    let guest = PostgresStore::open(config_of(&url)).await.expect("good settings");
    until_refused(&guest, "oncegate_write_1 cannot be created").await;
    server.sql(guest.health().warnings[0].text.split_once("run: ").expect("SQL").1);
    until_ready(&guest).await;
    assert_eq!(replayed(&guest, &id(1)).await, b"paid");
    pay(&guest, 2).await;
}

#[tokio::test]
async fn a_new_table_is_closed_to_anonymous_clients_and_an_open_one_draws_a_warning() {
    let server = Postgres::with_settings(&[]);
    server.sql("CREATE ROLE anon; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon");
    let store = open(config(&server)).await;
    let may_read = server.sql("SELECT has_table_privilege('anon', 'oncegate_store', 'SELECT')");
    assert_eq!(may_read.trim(), "f");

    server.sql("GRANT SELECT ON oncegate_store TO anon");
    until_warned(&store, "is open to anon").await;
    server.sql(store.health().warnings[0].text.split_once("; run ").expect("SQL").1);
    until("no warning", async || store.health().warnings.is_empty().then_some(())).await;
}
