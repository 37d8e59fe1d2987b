//! A job that cannot continue shows that, and recovers by itself.

use oncegate_events_tests::shop::{configuration, write};
use oncegate_events_tests::{Broker, EventsProcess, Ingress};
use oncegate_test_support::wait::until;

use crate::outbox::World;
use crate::restore::{both_jobs, until_committed, write_events};

async fn until_cut_off(process: &EventsProcess, task: &str, peer: &str) {
    let series = format!("oncegate_events_cut_off{{task=\"{task}\",peer=\"{peer}\"}}");
    until(&series, async || process.metric(&series).await.filter(|is_cut_off| *is_cut_off > 0.0))
        .await;
    let (status, reasons) = process.ask("/readyz").await;
    assert!(
        status == 503 && reasons.contains(&format!("{task}: it cannot use its {peer}")),
        "{reasons}"
    );
}

pub(crate) async fn until_ready(process: &EventsProcess) {
    until("the process to be ready", async || {
        (process.ask("/readyz").await.0 == 200).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn a_relay_shows_when_it_cannot_use_the_gateway_or_its_database() {
    let mut world = World::start().await;
    let ingress = Ingress::start(world.gateway.address()).await;
    let relay =
        EventsProcess::start(&configuration(&world.server.url("shop"), &ingress.url(), "")).await;
    let last_contact =
        "oncegate_events_last_contact_timestamp_seconds{task=\"orders\",peer=\"gateway\"}";
    ingress.show_page(502);
    write(&world.outbox, "a", "1").await;
    until_cut_off(&relay, "orders", "gateway").await;
    assert_eq!(relay.metric(last_contact).await, Some(0.0));
    ingress.forward();
    until_ready(&relay).await;
    assert!(relay.metric(last_contact).await > Some(0.0));
    world.server.kill();
    until_cut_off(&relay, "orders", "database").await;
    world.server.restart().await;
    until_ready(&relay).await;
}

#[tokio::test]
#[ignore = "needs Kafka and PostgreSQL: make events-test"]
async fn a_stopped_job_starts_again_beside_another_and_an_idle_one_misses_its_broker() {
    let (world, mut broker) = (World::start().await, Broker::start().await);
    broker.create("orders", 1);
    world.sql("ALTER TABLE outbox_event RENAME claim TO other").await;
    let process = EventsProcess::start(&both_jobs(&world, &broker)).await;
    let stopped = async || process.metric("oncegate_events_stopped{task=\"orders\"}").await;
    until("the relay to stop", async || stopped().await.filter(|is_stopped| *is_stopped > 0.0))
        .await;
    world.sql("ALTER TABLE outbox_event RENAME other TO claim").await;
    write_events(&broker, 1..=1);
    until_committed(&broker, 1).await;
    until_ready(&process).await;
    assert_eq!(world.bodies(), ["1"]);
    broker.kill();
    until_cut_off(&process, "billing", "broker").await;
}
