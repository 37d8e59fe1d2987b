//! What is special about gateways on PostgreSQL. The main cases run on it too.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::pooler::Pooler;
use oncegate_test_support::postgres::{OWNER, Postgres};
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Route, Store, StoreKind, Upstream, World,
};

use crate::policies::init::oncegate_in;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_waits_for_its_twin_at_another_gateway_behind_a_pooler() {
    let (upstream, server, gate) =
        (Upstream::start().await, Postgres::with_settings(&[]), Gate::new());
    let pooler = Pooler::start(&server).await;
    // Both outlast the test, so only the end of the first attempt can wake the retry.
    let route = Route::guarded(OPERATION, PAYMENTS).set("in_flight", "{ wait = \"300s\" }");
    let policy = Policy::with(&upstream).route(route.set("lease", "\"300s\""));
    let launch = || Launch::on_url(&pooler.url("postgres"), &policy).start();
    let (one, other) = (launch().await, launch().await);
    upstream.next(Reply::counted(1).held_by(&gate));
    let first = one.spawn_send(payment(KEY));
    upstream.until_runs(1).await;
    let retry = other.spawn_send(payment(KEY));
    until("the retry to wait", async || {
        let name = "oncegate_store_command_duration_seconds_count";
        // Before it watches, after that, and after the first poll.
        (other.metrics().await.sum(name, &[("command", "reserve")]) >= 3).then_some(())
    })
    .await;
    gate.open();
    let first = first.await.expect("the client lives");
    retry.await.expect("the client lives").is_replay_of(first.is_fresh(201));
    assert_eq!(upstream.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_prints_the_sql_for_a_user_who_may_not_create_the_table() {
    let (upstream, server) = (Upstream::start().await, Postgres::with_settings(&[]));
    server.sql("CREATE ROLE gateway LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC");
    let url = server.url("postgres").replace(OWNER, "gateway");
    let launch = || Launch::on_url(&url, Policy::payments(&upstream));
    let log = launch().refused().await.log;
    server.sql(log.split_once("and start again:").unwrap_or_else(|| panic!("{log}")).1);
    let gateway = launch().start().await;
    gateway.until_logged("commits are on the primary's disk only").await;
    gateway.send(payment(KEY)).await.is_fresh(201);
}

/// Gateways that wait for the restore of their table would go on with an empty one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_against_the_store_creates_no_table() {
    let (upstream, server) = (Upstream::start().await, Postgres::with_settings(&[]));
    let directory = tempfile::tempdir().expect("a directory");
    let (api, store) = (upstream.url(), server.url("postgres"));
    let init = format!("init --upstream {api} --api json --caller authorization --store {store}");
    assert_eq!(oncegate_in(directory.path(), &init).code, Some(0));

    let said = oncegate_in(directory.path(), "check --against store");
    assert_eq!(said.code, Some(0), "{said:?}");
    assert_eq!(server.sql("SELECT to_regclass('oncegate_store') IS NULL").trim(), "t");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_in_the_url_is_refused_in_a_file_and_never_shown() {
    let (upstream, server) = (Upstream::start().await, Postgres::with_settings(&[]));
    let url = server.url("postgres").replace('@', ":hunter2@");
    let log = Launch::on_url(&url, Policy::payments(&upstream)).refused().await.log;
    assert!(
        log.contains("must not contain a password in a file") && !log.contains("hunter2"),
        "{log}"
    );

    let launch = Launch::on_url("embedded:unused", Policy::payments(&upstream));
    let gateway = launch.argument("--store").argument(&url).start().await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    let status = gateway.status().await;
    assert_eq!(status["store"]["url"], format!("postgres://127.0.0.1:{}/postgres", server.port()));
    assert!(!format!("{status}{}{}", gateway.log(), gateway.printed()).contains("hunter2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_postgres_a_route_refuses_and_afterwards_it_replays() {
    let mut world = World::payments(StoreKind::Postgres).await;
    let first = world.pay(KEY).await;
    world.store.postgres().kill();
    until("the outage", async || (!world.gateway.is_ready().await).then_some(())).await;
    world.pay("another").await.is_problem(503, "store-unavailable", "same-key");
    world.store.postgres().restart().await;
    until("the store", async || world.gateway.is_ready().await.then_some(())).await;
    world.pay(KEY).await.is_replay_of(first.is_fresh(201));
    assert_eq!(world.upstream.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_went_back_in_time_is_reported() {
    let (upstream, mut store) = (Upstream::start().await, Store::start(StoreKind::Postgres));
    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    let server = store.postgres();
    let heartbeat =
        |table: &str| server.sql(&format!("SELECT value FROM {table} WHERE kind = 'h'"));
    until("a heartbeat", async || (!heartbeat("oncegate_store").is_empty()).then_some(())).await;
    server.sql("CREATE TABLE backup AS TABLE oncegate_store");
    let is_newer = async || (heartbeat("oncegate_store") != heartbeat("backup")).then_some(());
    until("the next heartbeat", is_newer).await;
    server.sql("TRUNCATE oncegate_store; INSERT INTO oncegate_store TABLE backup");
    until("the report", async || {
        let metrics = gateway.metrics().await;
        (metrics.sum("oncegate_violations_total", &[("reason", "store-went-back")]) > 0)
            .then_some(())
    })
    .await;
}
