//! Today's jobs on the tables and offsets that 0.5.0 has left in the middle of its work.

use std::path::PathBuf;

use oncegate_events_tests::{Broker, EventsProcess};
use oncegate_test_support::gateway::beside_us;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gate, Reply};

use crate::outbox::World;
use crate::restore::{both_jobs, until_committed, write_events};

/// The commit of 0.5.0.
const RELEASE: &str = "4e560f649eb5683af7899c1030eb52f00b14251e";

/// `ONCEGATE_EVENTS_RELEASE_BIN`, or what `make events-test` has built.
fn previous_release() -> PathBuf {
    let built = || beside_us().join(format!("../releases/{RELEASE}/oncegate-events"));
    let path = std::env::var_os("ONCEGATE_EVENTS_RELEASE_BIN").map_or_else(built, PathBuf::from);
    assert!(path.is_file(), "no {}: run `make events-test`", path.display());
    path
}

#[tokio::test]
#[ignore = "needs Kafka, PostgreSQL and the previous release: make events-test"]
async fn rows_ids_and_offsets_of_the_previous_release_keep_their_keys() {
    let (world, broker, gate) = (World::start().await, Broker::start().await, Gate::new());
    broker.create("orders", 1);
    world.change("DROP INDEX processed_event_consumer_id_processed_at_idx; CREATE INDEX ON processed_event (processed_at)").await;
    let held = gate.clone();
    world.shop.payments.always(move |run| match run.body == b"2" {
        true => Reply::status(201).held_by(&held),
        false => Reply::status(201),
    });
    let configuration = both_jobs(&world, &broker)
        .replace("poll =", "deadline = \"5s\"\nreturn_after = \"6s\"\npoll =");
    let start_old =
        async || EventsProcess::start_program(&previous_release(), &configuration).await;

    // It dies with one row published, one on its way, and one waiting. Its last commits are lost.
    let old = start_old().await;
    write_events(&broker, 1..=3);
    until_committed(&broker, 3).await;
    world.shop.payments.until_runs(2).await;
    old.kill();
    gate.open();
    until("the group to be empty", async || {
        broker.try_set_offset("billing", "orders", 0, 1).then_some(())
    })
    .await;
    let new = EventsProcess::start(&configuration).await;
    write_events(&broker, 4..=4);
    until_committed(&broker, 4).await;
    world.until_count("outbox_event WHERE status = 'PUBLISHED'", 4).await;

    // Both run, and every event comes again. Then the upgrade is rolled back.
    let _old = start_old().await;
    write_events(&broker, 1..=5);
    until_committed(&broker, 9).await;
    new.stop().await;
    write_events(&broker, 1..=6);
    until_committed(&broker, 15).await;
    world.until_count("outbox_event WHERE status = 'PUBLISHED'", 6).await;
    assert_eq!(world.bodies().concat(), "123456");
}
