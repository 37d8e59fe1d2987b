//! Ways in which PostgreSQL's reply hides what became of a write.

use std::pin::pin;
use std::time::Duration;

use oncegate_core::ReserveVerdict;
use oncegate_store::{Certainty, ErrorKind, PostgresStore, Store};
use oncegate_test_support::postgres::{OWNER, Postgres};
use oncegate_test_support::wait::until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::support::calls::{id, proceed, reserve};
use crate::support::postgres::{config, config_of, open};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_twin_whose_insert_waited_for_the_winner_is_busy() {
    let server = Postgres::with_settings(&["default_transaction_isolation = serializable"]);
    let (winner, twin) = (open(config(&server)).await, open(config(&server)).await);
    proceed(&winner, &id(1), 1).await;
    // The winner's insert once more, in a transaction that stays open.
    server.sql("CREATE TABLE saved AS TABLE oncegate_store; DELETE FROM oncegate_store");
    let client = server.connect("postgres").await;
    client.batch_execute("BEGIN; INSERT INTO oncegate_store TABLE saved").await.expect("inserted");
    let commit = async {
        let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'transactionid'";
        until("the twin to wait", async || (server.sql(waiting) == "1").then_some(())).await;
        client.batch_execute("COMMIT").await.expect("committed");
    };
    let key = id(1);
    let (verdict, ()) = tokio::join!(twin.reserve(&key, reserve(2), None), commit);
    assert!(matches!(verdict, Ok(ReserveVerdict::Busy { .. })), "{verdict:?}");
}

#[tokio::test]
async fn an_insert_that_neither_writes_nor_finds_a_row_is_sent_again() {
    let server = Postgres::with_settings(&[]);
    let store = open(config(&server)).await;
    server.sql(
        "CREATE SEQUENCE attempts; \
         CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS \
         'BEGIN RETURN CASE WHEN nextval(''attempts'') > 1 THEN NEW END; END'; \
         CREATE TRIGGER skip BEFORE INSERT ON oncegate_store FOR EACH ROW EXECUTE FUNCTION skip()",
    );
    proceed(&store, &id(1), 1).await;
    assert_eq!(server.sql("SELECT count(*) FROM oncegate_store"), "1");
    assert_eq!(server.sql("SELECT last_value FROM attempts"), "2");
}

/// Cancels each commit that waits for the standby while `work` runs. Also returns whether there was one.
async fn cancelling<T>(server: &Postgres, work: impl Future<Output = T>) -> (T, bool) {
    let (client, mut work, mut has_cancelled) =
        (server.connect("postgres").await, pin!(work), false);
    let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    loop {
        if let Ok(result) = tokio::time::timeout(Duration::from_millis(10), &mut work).await {
            return (result, has_cancelled);
        }
        has_cancelled |= client.execute(cancel, &[]).await.expect("cancelled") > 0;
    }
}

/// A store whose commits wait for a standby that never comes. The server would keep its warnings to itself.
async fn without_standby() -> (Postgres, PostgresStore) {
    let server = Postgres::with_settings(&["client_min_messages = error"]);
    let store = open(config(&server)).await;
    server.sql("CREATE TABLE probes ()");
    server.set("synchronous_standby_names", "absent").await;
    let client = server.connect("postgres").await;
    until("commits to wait", async || {
        let probe = client.batch_execute("INSERT INTO probes DEFAULT VALUES");
        cancelling(&server, probe).await.1.then_some(())
    })
    .await;
    (server, store)
}

#[tokio::test]
async fn a_cancelled_wait_for_the_standby_is_no_success() {
    let (server, store) = without_standby().await;
    let (result, _) = cancelling(&server, store.reserve(&id(1), reserve(1), None)).await;
    let error = result.expect_err("only the primary has it");
    assert_eq!(
        (error.kind(), error.certainty()),
        (ErrorKind::NotReplicated, Certainty::MaybeApplied),
        "{error}"
    );
    assert!(store.peek(&id(1)).await.expect("read").is_some());
}

#[tokio::test]
async fn a_repeated_reservation_does_not_proceed_on_its_own_unreplicated_row() {
    let (server, store) = without_standby().await;
    drop(cancelling(&server, store.reserve(&id(1), reserve(1), None)).await);
    let first = store.peek(&id(1)).await.expect("read").expect("the primary has it");
    let (again, _) = cancelling(&server, store.reserve(&id(1), reserve(1), None)).await;
    assert_eq!(again.expect_err("still only on the primary").kind(), ErrorKind::NotReplicated);

    server.set("synchronous_standby_names", "").await;
    let verdict =
        until("writes", async || store.reserve(&id(1), reserve(1), None).await.ok()).await;
    assert!(matches!(verdict, ReserveVerdict::Proceed { fence, .. } if fence == first.claim.fence));
}

#[tokio::test]
async fn a_write_commits_with_the_checked_setting_whatever_its_session_has() {
    let server = Postgres::with_settings(&[]);
    let store = open(config(&server)).await;
    // Each write leaves its session as another client of a pooler might.
    server.sql(
        "CREATE TABLE levels (level text); \
         CREATE FUNCTION spoil() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
         INSERT INTO levels VALUES (current_setting('synchronous_commit')); \
         SET synchronous_commit = off; RETURN NULL; END $$; \
         CREATE TRIGGER spoil AFTER INSERT ON oncegate_store EXECUTE FUNCTION spoil()",
    );
    for key in 0..10 {
        proceed(&store, &id(key), 1).await;
    }
    assert_eq!(server.sql("SELECT DISTINCT level FROM levels"), "on");
}

/// Carries a connection to the server, and turns the `BEGIN` of each write into a syntax error.
async fn spoil_begin(client: TcpStream, port: u16) -> std::io::Result<()> {
    const OF_A_WRITE: &[u8] = b"SET LOCAL synchronous_commit";
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) =
        TcpStream::connect(("127.0.0.1", port)).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    let mut chunk = Vec::with_capacity(1 << 16);
    while from_client.read_buf(&mut chunk).await? > 0 {
        if let Some(at) = chunk.windows(OF_A_WRITE.len()).position(|part| part == OF_A_WRITE) {
            chunk[at] = b'X';
        }
        to_server.write_all(&chunk).await?;
        chunk.clear();
    }
    Ok(())
}

#[tokio::test]
async fn a_write_whose_begin_has_failed_may_be_applied() {
    let server = Postgres::with_settings(&[]);
    let (listener, port) = (TcpListener::bind("127.0.0.1:0").await.expect("a port"), server.port());
    let url = format!("postgres://{OWNER}@{}/postgres", listener.local_addr().expect("an address"));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(spoil_begin(client, port));
        }
    });
    let store = open(config_of(&url)).await;
    let error = store.reserve(&id(1), reserve(1), None).await.expect_err("no transaction");
    assert_eq!(error.certainty(), Certainty::MaybeApplied, "{error}");
    assert!(store.peek(&id(1)).await.expect("read").is_some());
}
