//! The relay: rows of an outbox table, each to one charge.

use std::time::{Duration, Instant};

use oncegate_events_tests::EventsProcess;
use oncegate_events_tests::shop::{self, rows, status, write};
use oncegate_test_support::process::Signal;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gate, Policy, Reply};

use crate::outbox::World;

#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn an_event_becomes_one_charge_under_its_own_key() {
    let world = World::start().await;
    let id = write(&world.outbox, "order-1", "{\"amount\": 5}").await;
    let relay = world.relay("consumer = \"billing\"").await;
    world.until_status(&id, "PUBLISHED").await;
    let charge = world.shop.payments.the_run();
    assert_eq!(charge.bare_key(), format!("{id}:billing"));
    assert_eq!(charge.body, b"{\"amount\": 5}");
    assert_eq!(charge.headers.one("Event-Type"), Some("order-placed"));
    assert_eq!(relay.ask("/readyz").await, (200, "ok\n".to_owned()));
}

/// 401: the settings are wrong, so nothing is dropped and the relay says why.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_response_that_nobody_would_pass_stops_the_relay_and_drops_nothing() {
    let world = World::with(|shop| {
        let route = oncegate_test_support::Route::guarded("charge", shop::CHARGES)
            .scope_header("X-Api-Key");
        Policy::with(&shop.payments).route(route)
    })
    .await;
    let ids = [write(&world.outbox, "a", "{}").await, write(&world.outbox, "b", "{}").await];
    let mut relay = world.relay("").await;
    assert_eq!(relay.exited().await.code(), Some(1));
    let log = relay.log();
    assert!(log.contains("401") && log.contains("scope-missing"), "{log}");
    for id in &ids {
        assert_eq!(status(&world.outbox, id).await, "PENDING");
        assert_eq!(world.column(id, "attempts").await.as_deref(), Some("0"));
    }
    assert_eq!(world.shop.charges().len(), 0);
    // With the credential the same rows get through.
    let more = world.configuration("").replace(
        "[relay.orders]",
        "credential_header = \"X-Api-Key\"\ncredential = \"k\"\n[relay.orders]",
    );
    let _relay = EventsProcess::start(&more).await;
    for id in &ids {
        world.until_status(id, "PUBLISHED").await;
    }
}

/// A row that was published before is sent again: that is a success, and no second charge.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn an_event_that_was_seen_before_is_finished_without_an_effect() {
    let world = World::start().await;
    let id = write(&world.outbox, "a", "{}").await;
    let _relay = world.relay("").await;
    world.until_status(&id, "PUBLISHED").await;
    let again = "UPDATE outbox_event SET status = 'PENDING', published_at = NULL";
    world.outbox.execute(again, &[]).await.expect("a row can be changed");
    until("the row to be published again", async || world.column(&id, "published_at").await).await;
    world.until_status(&id, "PUBLISHED").await;
    assert_eq!(world.shop.charges().len(), 1);
}

/// The row counts as published when its effect is there, not before.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn the_effect_comes_before_the_mark() {
    let world = World::start().await;
    let gate = Gate::new();
    world.shop.payments.next(Reply::status(201).held_by(&gate));
    let id = write(&world.outbox, "a", "{}").await;
    let _relay = world.relay("").await;
    world.shop.payments.until_runs(1).await;
    assert_eq!(status(&world.outbox, &id).await, "PUBLISHING");
    gate.open();
    world.until_status(&id, "PUBLISHED").await;
}

/// A transaction that began first and ends last.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_row_that_is_committed_late_is_not_skipped() {
    let world = World::start().await;
    let mut slow = world.server.connect("shop").await;
    let transaction = slow.transaction().await.expect("a transaction");
    let insert = "INSERT INTO outbox_event (aggregate_id, payload) VALUES ('slow', '{}') \
                  RETURNING id::text";
    let late: String = transaction.query_one(insert, &[]).await.expect("a row").get(0);
    let _relay = world.relay("").await;
    let early = write(&world.outbox, "quick", "{}").await;
    world.until_status(&early, "PUBLISHED").await;
    transaction.commit().await.expect("a commit");
    world.until_status(&late, "PUBLISHED").await;
}

/// While the first event of an order fails, its second one waits, and other orders go on.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn events_of_one_aggregate_keep_their_order_when_the_first_one_fails() {
    let world = World::start().await;
    world.shop.payments.next(Reply::status(503));
    let first = write(&world.outbox, "a", "{\"n\": 1}").await;
    let _relays = [world.relay("").await, world.relay("").await];
    world.shop.payments.until_runs(1).await;
    let second = write(&world.outbox, "a", "{\"n\": 2}").await;
    let other = write(&world.outbox, "b", "{\"n\": 3}").await;
    for id in [&other, &first, &second] {
        world.until_status(id, "PUBLISHED").await;
    }
    let charges = world.shop.charges();
    let bodies: Vec<String> =
        charges.iter().map(|run| String::from_utf8_lossy(&run.body).into_owned()).collect();
    let place = |body: &str| bodies.iter().rposition(|own| own == body).expect("it was charged");
    assert!(place("{\"n\": 1}") < place("{\"n\": 2}"), "{bodies:?}");
    assert_eq!(world.column(&first, "attempts").await.as_deref(), Some("1"));
}

/// A row that its relay has left behind is seen by its age, and comes back.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_row_that_was_left_behind_is_measured_and_returned() {
    let world = World::start().await;
    let id = write(&world.outbox, "a", "{}").await;
    let leave = "UPDATE outbox_event SET status = 'PUBLISHING', claim = 'gone', locked_at = now()";
    world.outbox.execute(leave, &[]).await.expect("a row can be changed");
    let relay = world.relay("deadline = \"1s\"\nreturn_after = \"4s\"").await;
    let series = "oncegate_events_oldest_publishing_seconds{task=\"orders\"}";
    until("the age of the row in the metrics", async || {
        relay.metric(series).await.filter(|age| *age > 0.0)
    })
    .await;
    world.until_status(&id, "PUBLISHED").await;
    assert_eq!(relay.metric("oncegate_events_returned_total{task=\"orders\"}").await, Some(1.0));
}

/// A relay that was given up on must not mark a row that belongs to another one.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_late_relay_changes_nothing_of_a_row_that_was_given_away() {
    let world = World::start().await;
    let gate = Gate::new();
    world.shop.payments.next(Reply::status(201).held_by(&gate));
    let id = write(&world.outbox, "a", "{}").await;
    let relay = world.relay("").await;
    world.shop.payments.until_runs(1).await;
    let give = "UPDATE outbox_event SET claim = 'another', locked_at = now()";
    world.outbox.execute(give, &[]).await.expect("a row can be changed");
    gate.open();
    // The next event shows that the relay has written down what became of the first.
    let next = write(&world.outbox, "b", "{}").await;
    world.until_status(&next, "PUBLISHED").await;
    until("the relay to have finished", async || {
        let series = "oncegate_events_in_flight{task=\"orders\"}";
        relay.metric(series).await.filter(|rows| *rows == 0.0)
    })
    .await;
    assert_eq!(status(&world.outbox, &id).await, "PUBLISHING");
    assert_eq!(world.column(&id, "claim").await.as_deref(), Some("another"));
}

/// Old rows are deleted, unfinished and parked ones never.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn published_rows_are_deleted_and_others_are_not() {
    let world = World::start().await;
    let parked = write(&world.outbox, "a", "{}").await;
    let park = "UPDATE outbox_event SET status = 'PARKED', created_at = now() - interval '1 year'";
    world.outbox.execute(park, &[]).await.expect("a row can be changed");
    write(&world.outbox, "b", "{}").await;
    let _relay =
        world.relay("delete_after = \"1s\"\ndeadline = \"1s\"\nreturn_after = \"2s\"").await;
    world.shop.payments.until_runs(1).await;
    until("the published row to be deleted", async || {
        let count = "SELECT count(*) FROM outbox_event";
        let rows: i64 = world.outbox.query_one(count, &[]).await.expect("a number").get(0);
        (rows == 1).then_some(())
    })
    .await;
    assert_eq!(status(&world.outbox, &parked).await, "PARKED");
}

/// Rows of different partitions have the same `ctid`.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn deleting_old_rows_leaves_unsent_rows_of_other_partitions() {
    let world = World::start().await;
    let partitioned = "
        ALTER TABLE outbox_event RENAME TO plain;
        CREATE TABLE outbox_event (LIKE plain INCLUDING DEFAULTS INCLUDING IDENTITY)
          PARTITION BY RANGE (created_at);
        CREATE TABLE earlier PARTITION OF outbox_event
          FOR VALUES FROM (MINVALUE) TO (now() - interval '1 day');
        CREATE TABLE later PARTITION OF outbox_event DEFAULT;
        INSERT INTO outbox_event (status, created_at, published_at)
          SELECT 'PUBLISHED', now() - interval '1 year', now() - interval '1 year'
          FROM generate_series(1, 6);
        INSERT INTO outbox_event (status, next_at, published_at) VALUES
          ('PENDING', now() + interval '1 day', NULL), ('PARKED', now(), NULL), ('PUBLISHED', now(), now())";
    world.outbox.batch_execute(partitioned).await.expect("the table can be made");
    let _relay = world.relay("delete_after = \"7d\"").await;
    until("the old rows to be deleted", async || {
        (rows(&world.outbox, "earlier").await == 0).then_some(())
    })
    .await;
    assert_eq!(rows(&world.outbox, "later").await, 3);
}

/// SIGTERM while a charge runs: it ends, its row is marked, and nothing new begins.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_stop_lets_the_running_batch_end() {
    let world = World::start().await;
    let gate = Gate::new();
    world.shop.payments.next(Reply::status(201).held_by(&gate));
    let running = write(&world.outbox, "a", "{}").await;
    let mut relay = world.relay("").await;
    world.shop.payments.until_runs(1).await;
    relay.signal(Signal::SIGTERM);
    until("the relay to say that it stops", async || {
        (relay.ask("/readyz").await.0 == 503).then_some(())
    })
    .await;
    let later = write(&world.outbox, "b", "{}").await;
    gate.open();
    assert_eq!(relay.exited().await.code(), Some(0));
    assert_eq!(status(&world.outbox, &running).await, "PUBLISHED");
    assert_eq!(status(&world.outbox, &later).await, "PENDING");
    assert_eq!(world.shop.charges().len(), 1);
}

/// The batch ends on its own deadline, also when nobody answers.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_stop_does_not_wait_for_ever() {
    let world = World::start().await;
    let gate = Gate::new();
    world.shop.payments.next(Reply::status(201).held_by(&gate));
    let id = write(&world.outbox, "a", "{}").await;
    let mut relay = world.relay("deadline = \"2s\"\nreturn_after = \"1h\"").await;
    world.shop.payments.until_runs(1).await;
    let begun = Instant::now();
    relay.signal(Signal::SIGTERM);
    assert_eq!(relay.exited().await.code(), Some(0));
    assert!(begun.elapsed() < Duration::from_secs(30), "{:?}", begun.elapsed());
    assert_eq!(status(&world.outbox, &id).await, "PENDING", "given back, to be sent under its key");
    gate.open();
}

/// An event that can never get through is parked, the next ones of its order go on, and an operator can
/// return it.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_poisoned_row_is_parked_and_can_be_returned() {
    let world = World::start().await;
    let poisoned = write(&world.outbox, "a", "{\"amount\": -1}").await;
    let sound = write(&world.outbox, "a", "{\"amount\": 1}").await;
    world.shop.payments.next(Reply::status(422));
    let _relay = world.relay("").await;
    world.until_status(&sound, "PUBLISHED").await;
    assert_eq!(status(&world.outbox, &poisoned).await, "PARKED");
    let listed = EventsProcess::run(&world.configuration(""), &["parked", "orders"]);
    assert!(listed.text.contains(&poisoned) && listed.text.contains("422"), "{}", listed.text);
    let returned =
        EventsProcess::run(&world.configuration(""), &["parked", "orders", "--return", &poisoned]);
    assert_eq!((returned.code, returned.text.as_str()), (Some(0), "1 rows are due again\n"));
    // The gateway remembers its response: still no charge.
    until("the row to be parked again", async || {
        let attempts = world.column(&poisoned, "attempts").await;
        (status(&world.outbox, &poisoned).await == "PARKED" && attempts.as_deref() == Some("1"))
            .then_some(())
    })
    .await;
    assert_eq!(world.shop.charges().len(), 2);
}

/// When a row is due stands in the row: several relays try it no more often than one.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn several_relays_try_a_failing_row_as_often_as_one() {
    let world = World::start().await;
    world.shop.payments.next(Reply::status(503).header("Retry-After", "3600"));
    let id = write(&world.outbox, "a", "{}").await;
    let _first = world.relay("").await;
    until("the row to have failed", async || world.column(&id, "last_error").await).await;
    let _others = [world.relay("").await, world.relay("").await];
    let next = write(&world.outbox, "b", "{}").await;
    world.until_status(&next, "PUBLISHED").await;
    assert_eq!(world.shop.charges().len(), 2, "the failing one once, and the next");
    assert_eq!(status(&world.outbox, &id).await, "PENDING");
}

/// Each row is claimed by one relay, so nothing is even sent twice.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn three_relays_send_each_row_once() {
    const ROWS: i64 = 300;
    let world = World::start().await;
    let insert = "INSERT INTO outbox_event (aggregate_id, payload) \
                  SELECT 'order-' || n % 40, jsonb_build_object('n', n) FROM generate_series(1, $1::bigint) n";
    world.outbox.execute(insert, &[&ROWS]).await.expect("rows");
    let more = "in_flight = 20";
    let _relays = [world.relay(more).await, world.relay(more).await, world.relay(more).await];
    until("every row to be published", async || {
        let count = "SELECT count(*) FROM outbox_event WHERE status <> 'PUBLISHED'";
        let rows: i64 = world.outbox.query_one(count, &[]).await.expect("a number").get(0);
        (rows == 0).then_some(())
    })
    .await;
    assert_eq!(world.shop.charges().len() as i64, ROWS);
    assert_eq!(world.gateway.metrics().await.requests() as i64, ROWS);
}
