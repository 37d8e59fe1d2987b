//! TLS, passwords that change, and PgBouncer in transaction mode.

use futures::future::join_all;
use oncegate_postgres::DatabaseFields;
use oncegate_store::{RawStore, Store};
use oncegate_test_support::certificates::Certificates;
use oncegate_test_support::pooler::Pooler;
use oncegate_test_support::postgres::{OWNER, Postgres};
use oncegate_test_support::wait::until;

use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::postgres::{config_of, config_with, fields, open, problem, until_warned};

#[tokio::test]
async fn the_store_logs_in_over_tls_with_a_password_that_changes() {
    let (server, certificates) = (Postgres::with_settings(&[]), Certificates::new());
    let read = |path: &std::path::Path| std::fs::read_to_string(path).expect("a file");
    let files = certificates.files();
    let certificate = server.file("server.pem", &read(&files.cert));
    let key = server.file("server.key", &read(&files.key));
    server.sql(
        "CREATE ROLE gateway LOGIN PASSWORD 'first'; GRANT CREATE ON SCHEMA public TO gateway",
    );
    let settings = [("ssl_cert_file", &*certificate), ("ssl_key_file", &*key), ("ssl", "on")];
    let rules = format!(
        "host all {OWNER} 127.0.0.1/32 trust\nhostssl all gateway 127.0.0.1/32 scram-sha-256\n"
    );
    server.configure(&settings, &rules).await;

    let url = server.url("postgres?sslmode=verify-full").replace(OWNER, "gateway");
    let password_file = Some(server.file("password", "first\n").into());
    let untrusting = DatabaseFields { password_file: password_file.clone(), ..fields() };
    assert!(problem(config_with(&url, untrusting)).await.contains("`store.ca_file`"));
    let trusting = DatabaseFields { password_file, ca_file: Some(files.ca.clone()), ..fields() };
    let store = open(config_with(&url, trusting)).await;
    proceed(&store, &id(1), 1).await;
    assert_eq!(store.health().warnings, []);

    server.sql("ALTER ROLE gateway PASSWORD 'second'");
    server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'gateway'");
    let is_refused = |why: &String| why.contains("password authentication failed");
    let why = until("a refusal", async || store.health().problem.filter(is_refused)).await;
    assert!(!why.contains("first"), "{why}");
    server.file("password", "second\n");
    until("a login", async || store.reserve(&id(2), reserve(1), None).await.ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_store_works_behind_a_pooler_in_transaction_mode() {
    let server = Postgres::with_settings(&[]);
    let mut pooler = Pooler::start(&server).await;
    let settings = config_of(&pooler.url("postgres"));
    let (one, other) = (open(settings.clone()).await, open(settings).await);
    join_all((0..300).map(async |n| {
        let claim = proceed(&one, &id(n), 1).await;
        one.finish(&id(n), finish(claim, &n.to_be_bytes())).await.expect("stored");
        assert_eq!(replayed(&other, &id(n)).await, n.to_be_bytes());
    }))
    .await;
    assert_eq!(other.sweep().await.ok(), Some(0));
    pooler.kill_and_restart().await;
    assert_eq!(until("a listing", async || one.identities().await.ok()).await.len(), 300);
}

#[tokio::test]
async fn a_ca_requires_tls_unless_sslmode_allows_plain_text() {
    let (server, certificates) = (Postgres::with_settings(&[]), Certificates::new());
    let with_ca = || DatabaseFields { ca_file: Some(certificates.files().ca.clone()), ..fields() };
    let why = problem(config_with(&server.url("postgres"), with_ca())).await;
    assert!(why.contains("does not support TLS"), "{why}");

    let store = open(config_with(&server.url("postgres?sslmode=prefer"), with_ca())).await;
    until_warned(&store, "put `sslmode=verify-full` into `store.url`").await;
}
