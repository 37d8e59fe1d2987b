//! A database in trouble gives quick refusals, keeps replaying where it can, and lets nothing run twice.

use std::time::{Duration, Instant};

use futures::future::join_all;
use oncegate_core::{FinishVerdict, Release, ReserveVerdict};
use oncegate_store::{Certainty, Error, ErrorKind, PostgresStore, Store};
use oncegate_test_support::postgres::{OWNER, Postgres};
use oncegate_test_support::proxy::{Cut, FaultProxy, How, Since, Toward};
use oncegate_test_support::wait::until;

use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::postgres::{
    config, config_of, impatient, open, problem, until_ready, until_warned,
};

/// Well above the timeout of one second, for busy machines.
const QUICK: Duration = Duration::from_secs(5);

/// A store with the default timeout, in which key 0 is finished.
async fn with_a_response(server: &Postgres) -> PostgresStore {
    let patient = open(config(server)).await;
    let claim = proceed(&patient, &id(0), 1).await;
    patient.finish(&id(0), finish(claim, b"paid")).await.expect("stored");
    patient.close().await;
    open(impatient(&server.url("postgres"))).await
}

async fn refusal(store: &PostgresStore, key: u64) -> Error {
    let began = Instant::now();
    let error = store.reserve(&id(key), reserve(1), None).await.expect_err("refused");
    assert!(began.elapsed() < QUICK, "{:?}", began.elapsed());
    error
}

async fn until_it_proceeds(store: &PostgresStore, key: u64) {
    let verdict =
        until("a write", async || store.reserve(&id(key), reserve(1), None).await.ok()).await;
    assert!(matches!(verdict, ReserveVerdict::Proceed { .. }), "{verdict:?}");
}

#[tokio::test]
async fn a_foreign_lock_on_the_table_gives_refusals_that_change_nothing() {
    let server = Postgres::with_settings(&[]);
    let (store, client) = (with_a_response(&server).await, server.connect("postgres").await);
    client.batch_execute("BEGIN; LOCK oncegate_store").await.expect("locked");
    let error = refusal(&store, 1).await;
    assert!(error.to_string().contains("lock timeout"), "{error}");
    assert_eq!((error.kind(), error.certainty()), (ErrorKind::TimedOut, Certainty::NotApplied));
    client.batch_execute("COMMIT").await.expect("unlocked");
    assert_eq!(server.sql("SELECT count(*) FROM oncegate_store"), "1");
    until_it_proceeds(&store, 1).await;
}

#[tokio::test]
async fn a_foreign_lock_on_one_row_fails_no_other_call_of_its_batch() {
    let server = Postgres::with_settings(&[]);
    let mut settings = config(&server);
    settings.database.timeout = Duration::from_secs(6);
    let (store, client) = (open(settings).await, server.connect("postgres").await);
    let (locked, free) = (id(1), id(2));
    let claim = proceed(&store, &locked, 1).await;
    client.batch_execute("BEGIN; SELECT FROM oncegate_store FOR UPDATE").await.expect("locked");
    // On one thread, both are queued before the batch is taken.
    let (finished, reserved) = tokio::join!(
        store.finish(&locked, finish(claim, b"paid")),
        store.reserve(&free, reserve(2), None)
    );
    assert_eq!(finished.expect_err("locked").certainty(), Certainty::NotApplied);
    assert!(matches!(reserved, Ok(ReserveVerdict::Proceed { .. })), "{reserved:?}");
}

#[tokio::test]
async fn a_missing_standby_stops_writes_without_using_up_the_server_s_connections() {
    let server = Postgres::with_settings(&[]);
    outlasts_a_missing_standby(&server, with_a_response(&server).await).await;
}

#[tokio::test]
async fn a_missing_standby_is_noticed_by_a_login_that_acts_as_a_group_role() {
    let server = Postgres::with_settings(&[]);
    with_a_response(&server).await.close().await;
    server.sql(
        "CREATE ROLE gateways; GRANT ALL ON oncegate_store TO gateways; \
         CREATE ROLE today LOGIN IN ROLE gateways; ALTER ROLE today SET role = gateways",
    );
    let url = server.url("postgres").replace(OWNER, "today");
    outlasts_a_missing_standby(&server, open(impatient(&url)).await).await;
}

async fn outlasts_a_missing_standby(server: &Postgres, store: PostgresStore) {
    server.set("synchronous_standby_names", "absent").await;
    let mut key = 0;
    until("a refusal before sending", async || {
        key += 1;
        let error = store.reserve(&id(key), reserve(1), None).await.err()?;
        (error.kind() == ErrorKind::NotReplicated).then_some(())
    })
    .await;
    until_warned(&store, "waits for a synchronous standby").await;
    let sessions = "SELECT string_agg(pid::text, ' ' ORDER BY pid) FROM pg_stat_activity \
                    WHERE wait_event = 'SyncRep'";
    // Longer than a write is waited for in any other case.
    let (waiting, began) = (server.sql(sessions), Instant::now());
    until("five seconds of refusals", async || {
        key += 1;
        assert_eq!(refusal(&store, key).await.certainty(), Certainty::NotApplied);
        assert_eq!(replayed(&store, &id(0)).await, b"paid");
        (began.elapsed() > QUICK).then_some(())
    })
    .await;
    assert_eq!(server.sql(sessions), waiting);
    assert_eq!(store.reconnects(), 0);
    server.set("synchronous_standby_names", "").await;
    until_it_proceeds(&store, key).await;
}

#[tokio::test]
async fn a_read_only_database_still_replays() {
    let server = Postgres::with_settings(&[]);
    let store = with_a_response(&server).await;
    server.set("default_transaction_read_only", "on").await;
    until_warned(&store, "read-only").await;
    let error = refusal(&store, 1).await;
    assert_eq!((error.kind(), error.certainty()), (ErrorKind::Refused, Certainty::NotApplied));
    assert_eq!(replayed(&store, &id(0)).await, b"paid");
}

#[tokio::test]
async fn the_store_works_with_fewer_connections_and_says_when_it_gets_none() {
    let server = Postgres::with_settings(&[]);
    server.sql("CREATE ROLE few LOGIN CONNECTION LIMIT 3; GRANT CREATE ON SCHEMA public TO few");
    let url = server.url("postgres").replace(OWNER, "few");
    let store = open(config_of(&url)).await;
    until_warned(&store, "too many connections").await;
    proceed(&store, &id(1), 1).await;
    server.sql("ALTER ROLE few CONNECTION LIMIT 0");
    assert!(problem(config_of(&url)).await.contains("too many connections"));
    server.sql("ALTER ROLE few CONNECTION LIMIT -1");
    until("no warning", async || store.health().warnings.is_empty().then_some(())).await;
}

#[tokio::test]
async fn a_slow_database_gives_timeouts_and_applies_nothing_later() {
    let server = Postgres::with_settings(&[]);
    let store = with_a_response(&server).await;
    server.sql(
        "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS \
         'BEGIN PERFORM pg_sleep(60); RETURN NULL; END'; \
         CREATE TRIGGER slow AFTER INSERT ON oncegate_store EXECUTE FUNCTION slow()",
    );
    for error in join_all((1..=500).map(|key| refusal(&store, key))).await {
        assert!([ErrorKind::TimedOut, ErrorKind::HeldBack].contains(&error.kind()), "{error:?}");
    }
    // It waits for the statements that are under way.
    server.sql("DROP TRIGGER slow ON oncegate_store");
    assert_eq!(server.sql("SELECT count(*) FROM oncegate_store"), "1");
    until_it_proceeds(&store, 1).await;
}

#[tokio::test]
async fn a_killed_server_gives_refusals_and_has_every_record_afterwards() {
    let mut server = Postgres::with_settings(&[]);
    let store = with_a_response(&server).await;
    server.kill();
    until("a problem", async || store.health().problem).await;
    assert_eq!(refusal(&store, 1).await.certainty(), Certainty::NotApplied);
    server.restart().await;
    until_it_proceeds(&store, 1).await;
    assert_eq!(replayed(&store, &id(0)).await, b"paid");
}

async fn behind_a_proxy(server: &Postgres) -> (FaultProxy, PostgresStore) {
    let proxy = FaultProxy::start(([127, 0, 0, 1], server.port()).into());
    let store = open(config_of(&format!("postgres://{OWNER}@{}/postgres", proxy.address()))).await;
    (proxy, store)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_whose_reply_is_lost_may_be_applied_and_can_be_repeated() {
    let server = Postgres::with_settings(&[]);
    let (proxy, store) = behind_a_proxy(&server).await;
    let key = id(1);
    let lose_the_reply = || {
        proxy.arm(Cut {
            toward: Toward::Client,
            after: 0,
            how: How::Reset,
            from: Since::next(key.0),
        });
    };
    lose_the_reply();
    let error = store.reserve(&key, reserve(1), None).await.expect_err("no reply");
    assert_eq!(error.certainty(), Certainty::MaybeApplied);
    until_ready(&store).await;
    let claim = proceed(&store, &key, 1).await;
    lose_the_reply();
    let error = store.finish(&key, finish(claim, b"paid")).await.expect_err("no reply");
    assert_eq!(error.certainty(), Certainty::MaybeApplied);
    assert_eq!(store.finish(&key, finish(claim, b"paid")).await.ok(), Some(FinishVerdict::Stored));
    assert_eq!(replayed(&store, &key).await, b"paid");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_that_overtakes_its_reservation_leaves_the_key_free() {
    let server = Postgres::with_settings(&[]);
    let (store, client) = (open(config(&server)).await, server.connect("postgres").await);
    // The first insert waits before it has written anything.
    server.sql(
        "CREATE SEQUENCE inserts; CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN \
         IF nextval(''inserts'') = 1 THEN PERFORM pg_advisory_xact_lock(1); END IF; RETURN NULL; END'; \
         CREATE TRIGGER hold BEFORE INSERT ON oncegate_store EXECUTE FUNCTION hold()",
    );
    client.batch_execute("SELECT pg_advisory_lock(1)").await.expect("locked");
    let (key, waiting) =
        (id(1), "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'advisory'");
    tokio::select! {
        biased;
        verdict = store.reserve(&key, reserve(1), None) => panic!("{verdict:?}"),
        () = until("the insert to wait", async || (server.sql(waiting) == "1").then_some(())) => {}
    }
    store.release(&key, Release { owner: reserve(1).owner, fence: None }).await.expect("released");
    // The lock on the table waits for the reservation's transaction.
    let resume = "SELECT pg_advisory_unlock(1); BEGIN; LOCK oncegate_store; COMMIT";
    client.batch_execute(resume).await.expect("unlocked");
    proceed(&store, &key, 2).await;
}
