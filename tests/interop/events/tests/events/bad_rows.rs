//! One bad row holds up only its own aggregate, and an outage parks nothing.

use oncegate_events_tests::EventsProcess;
use oncegate_events_tests::shop::write;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Policy, Reply, Route};

use crate::outbox::{World, assert_told};

/// `check` refuses this table, but it has delivered events so far.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_row_that_cannot_be_parked_waits_with_its_reason() {
    let world = World::start().await;
    world.change("ALTER TABLE outbox_event ADD CHECK (status <> 'PARKED'), ALTER last_error TYPE varchar(10)").await;
    world.shop.payments.always(|run| Reply::status(if run.body == b"0" { 422 } else { 201 }));
    let refused = write(&world.outbox, "a", "0").await;
    world.sql("INSERT INTO outbox_event (payload) SELECT '1' FROM generate_series(1, 20)").await;
    let _relay = world.relay("").await;
    world.until_count("outbox_event WHERE status = 'PUBLISHED'", 20).await;
    world.until_status(&refused, "PENDING").await;
    assert_eq!(world.column(&refused, "last_error").await.as_deref(), Some("the gat..."));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_row_that_the_table_refuses_to_change_holds_up_only_its_aggregate() {
    let world = World::start().await;
    write(&world.outbox, "a", "\"secret\"").await;
    let behind = write(&world.outbox, "a", "1").await;
    let other = write(&world.outbox, "b", "2").await;
    world
        .sql("ALTER TABLE outbox_event ADD CHECK (jsonb_typeof(payload) = 'number') NOT VALID")
        .await;
    let relay = world.relay("").await;
    world.until_status(&other, "PUBLISHED").await;
    assert_eq!(world.column(&behind, "status").await.as_deref(), Some("PENDING"));
    let log = relay.log();
    assert!(log.contains("refuses to change a row") && !log.contains("secret"), "{log}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_locked_row_holds_up_only_its_aggregate() {
    let world = World::start().await;
    world.sql("INSERT INTO outbox_event (aggregate_id, payload) VALUES ('a', '1'), ('b', '2'), ('a', '3')").await;
    let application = world.server.connect("shop").await;
    let lock = "BEGIN; SELECT FROM outbox_event WHERE seq = 1 FOR UPDATE";
    application.batch_execute(lock).await.expect("a lock");
    let _relay = world.relay("").await;
    world.until_count("outbox_event WHERE status = 'PUBLISHED'", 1).await;
    application.batch_execute("COMMIT").await.expect("a commit");
    world.shop.payments.until_runs(3).await;
    assert_eq!(world.bodies(), ["2", "1", "3"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn rows_that_cannot_be_sent_are_parked_with_their_reasons() {
    let world = World::with(|shop| {
        let route = Route::guarded("order", "/v1/orders/{order}")
            .set("match", "{ methods = [\"PUT\", \"DELETE\"], path = \"/v1/orders/{order}\" }");
        Policy::with(&shop.payments).route(route)
    })
    .await;
    world.shop.payments.always(|_| Reply::status(200));
    let rows = "ALTER TABLE outbox_event DROP CONSTRAINT outbox_event_pkey, ALTER id DROP NOT NULL,
          ADD headers text, ADD verb text DEFAULT 'PUT';
        INSERT INTO outbox_event (id, aggregate_id) VALUES (NULL, 'a');
        INSERT INTO outbox_event (aggregate_id, headers, event_type) VALUES ('a', '[', E'two\\nlines\\x1b[2J');
        INSERT INTO outbox_event (aggregate_id, payload) VALUES ('a', to_jsonb(repeat('x', 2000))), (NULL, '1');
        INSERT INTO outbox_event (aggregate_id, verb) VALUES ('a', 'DELETE')";
    world.change(rows).await;
    let more =
        "method = \"{column.verb}\"\nmax_payload = \"1KiB\"\ncolumns = { headers = \"headers\" }";
    let configuration =
        world.configuration(more).replace("/v1/charges", "/v1/orders/{aggregate_id}");
    let _relay = EventsProcess::start(&configuration).await;
    world.until_count("outbox_event WHERE status IN ('PUBLISHED', 'PARKED')", 5).await;
    let run = world.shop.payments.the_run();
    assert_eq!((run.method.as_str(), run.path(), run.body.len()), ("DELETE", "/v1/orders/a", 0));
    let listed = EventsProcess::run(&configuration, &["parked", "orders"]);
    for part in
        ["has no id", "not a JSON object", "`max_payload` allows 1024", "two\\nlines\\u{1b}[2J"]
    {
        assert_told(&listed, 0, part);
    }
    assert_eq!(listed.text.lines().count(), 4, "{}", listed.text);
}

/// The row is old and has failed often, and another was published just before the outage.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn an_old_row_is_parked_only_while_others_get_through() {
    let world = World::start().await;
    world.shop.payments.always(|run| Reply::status(if run.body == b"0" { 503 } else { 201 }));
    let rows = "INSERT INTO outbox_event (status, published_at) VALUES ('PUBLISHED', now() - interval '1 minute');
        INSERT INTO outbox_event (payload, attempts, created_at) VALUES ('0', 5, now() - interval '2 days')";
    world.sql(rows).await;
    let _relay = world.relay("delete_after = \"7d\"").await;
    world.until_count("outbox_event WHERE attempts = 6 AND status = 'PENDING'", 1).await;
    let other = write(&world.outbox, "b", "1").await;
    world.until_status(&other, "PUBLISHED").await;
    world.sql("UPDATE outbox_event SET next_at = now()").await;
    world.until_count("outbox_event WHERE attempts = 7 AND status = 'PARKED'", 1).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_relay_waits_for_a_migration() {
    let world = World::start().await;
    world.sql("ALTER DATABASE shop SET lock_timeout = '50ms'").await;
    world.sql("BEGIN; LOCK outbox_event").await;
    let relay = world.relay("").await;
    let logged =
        async |part: &str| until(part, async || relay.log().contains(part).then_some(())).await;
    logged("lock timeout").await;
    world.sql("COMMIT").await;
    world.until_status(&write(&world.outbox, "a", "1").await, "PUBLISHED").await;
    world.sql("ALTER TABLE outbox_event RENAME TO aside").await;
    until("the relay to be unready", async || (relay.ask("/readyz").await.0 == 503).then_some(()))
        .await;
    world.sql("ALTER TABLE aside RENAME TO outbox_event").await;
    world.until_status(&write(&world.outbox, "a", "2").await, "PUBLISHED").await;
}
