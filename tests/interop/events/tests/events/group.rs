//! Consumer groups: partition assignment, timeouts, and the metrics of a stalled consumer.

use std::collections::HashSet;
use std::time::Duration;

use oncegate_events_tests::billing::World;
use oncegate_events_tests::{Broker, EventsProcess};
use oncegate_test_support::process::Signal;
use oncegate_test_support::proxy::{Cut, How, Since, Toward};
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gate, Reply};

use crate::restore::until_committed;

const OLDEST: &str = "oncegate_events_oldest_unfinished_seconds{task=\"billing\"}";
const IN_FLIGHT: &str = "oncegate_events_in_flight{task=\"billing\"}";

/// A second consumer gets partitions while their records run at the first one. Then both die, and a third one
/// finds everything that was not finished.
#[tokio::test]
#[ignore = "needs Kafka: make events-test"]
async fn a_rebalance_loses_no_record_that_was_running_or_waiting() {
    const EVENTS: usize = 40;
    const RUNNING: usize = 8;
    let world = World::with_partitions(4).await;
    let gate = Gate::new();
    // Held for both consumers. Otherwise the second may finish all its records between two polls.
    for _ in 0..2 * RUNNING {
        world.shop.payments.next(Reply::status(201).held_by(&gate));
    }
    let ids: Vec<String> = (0..EVENTS).map(|id| id.to_string()).collect();
    for id in &ids {
        world.event(id, id, "{}");
    }
    let more = format!("in_flight = {RUNNING}");
    let first = world.consumer(&more).await;
    world.shop.payments.until_runs(RUNNING).await;
    let second = world.consumer(&more).await;
    until("the second consumer to have records", async || {
        second.metric(IN_FLIGHT).await.filter(|records| *records > 0.0)
    })
    .await;
    first.kill();
    second.kill();
    gate.open();
    let _third = world.consumer("").await;
    until("a charge for each event", async || (world.keys().len() >= EVENTS).then_some(())).await;
    let expected: HashSet<String> = ids.iter().map(|id| format!("{id}:billing")).collect();
    assert_eq!(HashSet::from_iter(world.keys()), expected);
    assert_eq!(world.keys().len(), EVENTS, "each once");
}

/// A consumer is given partitions, and the broker does not say where to begin with them. What it has already
/// goes on. Then the broker answers, and the partitions are read.
///
/// The proxy needs a thread of its own, since Kafka's tools are waited for on this one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka: make events-test"]
async fn new_partitions_do_not_hold_up_what_is_running() {
    const KEYS: usize = 8;
    let (broker, proxy) = Broker::start_behind_proxy().await;
    let world = World::with_broker(broker, 2).await;
    let gate = Gate::new();
    for _ in 0..KEYS {
        world.shop.payments.next(Reply::status(201).held_by(&gate));
    }
    // For each key one that runs, and one that waits for it.
    for round in 0..2 {
        for key in 0..KEYS {
            world.event(&key.to_string(), &format!("{key}-{round}"), "{}");
        }
    }
    // A member that hears nothing for three seconds would be thrown out.
    let patient = world.configuration("").replace("\"3s\"", "\"20s\"");
    let first = EventsProcess::start(&patient).await;
    world.shop.payments.until_runs(KEYS).await;
    let mut second = EventsProcess::start(&patient).await;
    until("the second consumer to have records", async || {
        second.metric(IN_FLIGHT).await.filter(|records| *records > 0.0)
    })
    .await;
    // It begins like this only in a question for offsets; the client that observes has another name.
    let question = b"\0\x0foncegate-events\0\x02\x08billing";
    let from = Since::next(question);
    proxy.arm(Cut { toward: Toward::Server, after: 0, how: How::Stall, from });
    second.signal(Signal::SIGTERM);
    assert_eq!(second.exited().await.code(), Some(0));
    proxy.until_cuts(1).await;

    gate.open();
    until("a record that has waited", async || (world.keys().len() > KEYS).then_some(())).await;
    assert!(!first.log().contains("the broker did not say"), "{}", first.log());

    proxy.end_all(How::Reset);
    for key in 0..KEYS {
        world.event(&key.to_string(), &format!("{key}-after"), "{}");
    }
    until("the other charges", async || (world.keys().len() >= 3 * KEYS).then_some(())).await;
    assert_eq!(world.keys().len(), 3 * KEYS, "each once");
}

/// The broker answers the consumer's fetches without records. The consumer takes part in the group and knows
/// of no record, and what waits is seen all the same.
#[tokio::test]
#[ignore = "needs Kafka: make events-test"]
async fn a_consumer_that_gets_no_records_is_seen_by_the_age_of_what_waits() {
    const EVENTS: usize = 8;
    let world = World::with_partitions(4).await;
    world.broker.starve("oncegate-events");
    for id in 0..EVENTS {
        world.event(&id.to_string(), &id.to_string(), "{}");
    }
    let consumer = world.consumer("").await;
    until("the age of the record that waits", async || {
        consumer.metric(OLDEST).await.filter(|age| *age > 1.0)
    })
    .await;
    assert_eq!(consumer.ask("/readyz").await.0, 200, "it is a member of the group");
    assert_eq!(consumer.metric(IN_FLIGHT).await, Some(0.0));
    assert_eq!(world.keys().len(), 0);
    world.broker.feed("oncegate-events");
    world.until_charged(EVENTS).await;
    until("nothing to wait any more", async || {
        consumer.metric(OLDEST).await.filter(|age| *age == 0.0)
    })
    .await;
}

/// The limit is the record's age, so it does not restart when another consumer takes over.
#[tokio::test]
#[ignore = "needs Kafka: make events-test"]
async fn the_limit_for_a_failing_record_is_its_age() {
    let world = World::start().await;
    world.shop.payments.always(|execution| match execution.body.as_slice() {
        b"bad" => Reply::status(503),
        _ => Reply::counted(execution.run),
    });
    world.event("a", "1", "bad");
    let more = "dead_letter_after = \"1s\"";
    let first = world.consumer(more).await;
    world.shop.payments.until_runs(2).await;
    first.kill();
    let _second = world.consumer(more).await;
    world.shop.payments.until_runs(3).await;
    // An outage parks nothing: others must get through.
    let mut others = 2..;
    let letters = until("a dead letter", async || {
        world.event("b", &others.next().unwrap_or_default().to_string(), "good");
        tokio::time::sleep(Duration::from_secs(1)).await;
        let letters = world.broker.read_letters("orders.dead-letters", "%h\\n");
        (!letters.is_empty()).then_some(letters)
    })
    .await;
    assert!(letters[0].contains("event-id=1"), "{letters:?}");
    let attempts = world.keys().iter().filter(|key| *key == "1:billing").count();
    assert!(attempts <= 8, "two, and the six that every owner makes: {attempts}");
}

/// The service answers later than a member may be silent. The consumer reads on, so it stays in its group.
#[tokio::test]
#[ignore = "needs Kafka: make events-test"]
async fn a_response_that_takes_long_costs_no_membership() {
    let world = World::start().await;
    let gate = Gate::new();
    world.shop.payments.next(Reply::status(201).held_by(&gate));
    world.event("a", "slow", "{}");
    let consumer = world.consumer("").await;
    world.shop.payments.until_runs(1).await;
    // `session_timeout` is three seconds, and so is `max.poll.interval.ms`.
    tokio::time::sleep(Duration::from_secs(7)).await;
    world.event("b", "quick", "{}");
    world.until_charged(1).await;
    gate.open();
    until("both to be finished", async || {
        consumer.metric(IN_FLIGHT).await.filter(|records| *records == 0.0)
    })
    .await;
    assert_eq!(world.keys(), ["slow:billing", "quick:billing"]);
    // A member that is thrown out reads again what it has not committed.
    let outcomes = world.gateway.metrics().await;
    assert_eq!((outcomes.requests(), outcomes.outcome("fresh")), (2, 2));
    assert!(!consumer.log().contains("Kafka failed"), "{}", consumer.log());
}

/// The proxy holds back the responses after one commit. Each further record would be a reason to commit.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka: make events-test"]
async fn commits_do_not_queue_up_at_a_slow_broker() {
    let (broker, proxy) = Broker::start_behind_proxy().await;
    let world = World::with_broker(broker, 1).await;
    let consumer =
        EventsProcess::start(&world.configuration("").replace("\"3s\"", "\"60s\"")).await;
    until_committed(&world.broker, 0).await;
    let from = Since::next("oncegate topic=");
    proxy.arm(Cut { toward: Toward::Client, after: 0, how: How::Stall, from });
    for n in 1..=4_u8 {
        world.event("a", &n.to_string(), "{}");
        proxy.until_cuts(1).await;
        let series = "oncegate_events_attempts_total{task=\"billing\",outcome=\"done\"}";
        until("a delivery", async || {
            consumer.metric(series).await.filter(|done| *done >= n.into())
        })
        .await;
    }
    assert!(world.broker.committed("billing", "orders", 0) <= 1);
    proxy.end_all(How::Reset);
    until_committed(&world.broker, 4).await;
}
