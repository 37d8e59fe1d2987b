//! No record is skipped in silence: it is read, or its loss is reported.

use oncegate_events_tests::billing::World;
use oncegate_events_tests::shop::{database, status, write};
use oncegate_events_tests::{EventsProcess, Postgres};
use oncegate_test_support::process::Signal;
use oncegate_test_support::wait::until;

/// Writes a record for each number. Its id is in its payload.
fn write_events(world: &World, topic: &str, numbers: std::ops::Range<u32>) {
    let lines: String = numbers.map(|n| format!("a={{\"id\": \"{topic}-{n}\"}}\n")).collect();
    world.broker.write_lines(topic, &[], &lines);
}

async fn consumer(world: &World, topic: &str) -> EventsProcess {
    EventsProcess::start(&world.configuration_for(topic, "event_id = \"payload\"")).await
}

async fn assert_stops_for_a_loss(world: &World, topic: &str) {
    let mut consumer = consumer(world, topic).await;
    assert_eq!(consumer.exited().await.code(), Some(1));
    assert!(consumer.log().contains("no longer has the records"), "{}", consumer.log());
}

/// One broker serves all parts, because it is slow to start.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka and PostgreSQL: make events-test"]
async fn no_record_is_skipped_in_silence() {
    let mut world = World::start().await;
    a_topic_that_is_created_again_is_read_from_its_beginning(&world).await;
    an_offset_of_an_earlier_topic_is_not_used_for_the_new_one(&world).await;
    the_first_records_of_a_partition_expire(&world).await;
    a_broker_loses_the_end_of_a_partition(&mut world).await;
}

async fn a_topic_that_is_created_again_is_read_from_its_beginning(world: &World) {
    world.broker.create("again", 1);
    write_events(world, "again", 0..2);
    let consumer = consumer(world, "again").await;
    world.until_committed("again", 2).await;
    // Frozen, it cannot see the new topic while that is shorter than its offset.
    consumer.signal(Signal::SIGSTOP);
    world.broker.make_anew("again");
    write_events(world, "again", 2..7);
    consumer.signal(Signal::SIGCONT);
    until("the loss", async || {
        consumer.metric("oncegate_events_losses_total{task=\"billing\"}").await
    })
    .await;
    until("all charges", async || (world.ids("again").len() == 7).then_some(())).await;
}

/// The test makes the last commit of a consumer that has stopped before it noticed the new topic.
async fn an_offset_of_an_earlier_topic_is_not_used_for_the_new_one(world: &World) {
    world.broker.create("late", 1);
    write_events(world, "late", 0..2);
    let first = consumer(world, "late").await;
    world.until_committed("late", 2).await;
    first.stop().await;
    let metadata = world.broker.committed_metadata("late", "late");
    assert!(metadata.contains("topic="), "{metadata:?}");
    world.broker.make_anew("late");
    write_events(world, "late", 2..7);
    assert!(world.broker.try_commit("late", ("late", 0), 2, &metadata));
    let second = consumer(world, "late").await;
    until("the loss", async || {
        second.metric("oncegate_events_losses_total{task=\"billing\"}").await
    })
    .await;
    until("all charges", async || (world.ids("late").len() == 7).then_some(())).await;
}

async fn the_first_records_of_a_partition_expire(world: &World) {
    world.broker.create("quiet", 1);
    let first = consumer(world, "quiet").await;
    world.until_committed("quiet", 0).await;
    first.stop().await;
    write_events(world, "quiet", 0..3);
    world.broker.delete("quiet", 0, 2);
    assert_stops_for_a_loss(world, "quiet").await;
}

/// The relay's producer is then out of sequence, and the consumer's offset is that of another record.
/// The consumer of a sound topic only sees a new leader epoch.
async fn a_broker_loses_the_end_of_a_partition(world: &mut World) {
    let server = Postgres::start().await;
    let outbox = database(&server, "shop").await;
    world.broker.create("cut", 1);
    let relay = format!(
        "database.url = {:?}\nkafka.brokers = [{:?}]\nrelay.out.topic = \"cut\"",
        server.url("shop"),
        world.broker.address()
    );
    let _relay = EventsProcess::start(&relay).await;
    let publish = async |n: u32| {
        let id = write(&outbox, "a", &format!("{{\"id\": \"cut-{n}\"}}")).await;
        until("the record", async || (status(&outbox, &id).await == "PUBLISHED").then_some(()))
            .await;
    };
    publish(0).await;
    let on_disk = world.broker.segment("cut");
    publish(1).await;
    for (topic, end) in [("cut", 2), ("again", 5)] {
        let first = consumer(world, topic).await;
        until("the consumer", async || (first.ask("/readyz").await.0 == 200).then_some(())).await;
        world.until_committed(topic, end).await;
        first.stop().await;
    }
    world.broker.cut_power(on_disk).await;
    publish(2).await;
    publish(3).await;
    assert_stops_for_a_loss(world, "cut").await;
    assert_eq!(world.broker.committed("cut", "cut", 0), 2, "the next start finds the loss too");

    write_events(world, "again", 7..9);
    let _sound = consumer(world, "again").await;
    world.until_committed("again", 7).await;
    assert_eq!(world.ids("again").len(), 9);
}
