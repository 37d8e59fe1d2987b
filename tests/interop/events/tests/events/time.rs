//! Retention of events, and which clock is authoritative.

use oncegate_events_tests::billing::World;
use oncegate_events_tests::shop::{configuration, database, status, write};
use oncegate_events_tests::{EventsProcess, Postgres, Shop};
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gate, Gateway, Reply, Store, StoreKind};

/// Ten hours and one, where the route has 24 hours by default.
const SHORT: &str = "retention.ms=36000000,segment.ms=3600000";
/// 23 hours and two.
const LONG: &str = "retention.ms=82800000,segment.ms=7200000";

/// A topic that keeps records for longer than the route remembers keys: both `check` and `run` say so.
#[tokio::test]
#[ignore = "needs Kafka: make events-test"]
async fn a_route_that_forgets_before_its_topic_is_named() {
    let mut world = World::start().await;
    world.broker.configure("orders", LONG);
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let policy = folder.path().join("policy.toml");
    std::fs::write(&policy, world.shop.policy().to_string()).expect("a file can be written");
    let known = format!("[gateway]\npolicy = {:?}", policy.display().to_string());
    let known = world.configuration("start = \"earliest\"").replace("[gateway]", &known);
    let warning = "the topic orders keeps records for up to 25h (`retention.ms` 23h and `segment.ms` 2h), and";
    let told = EventsProcess::run(&known, &["check"]);
    assert_eq!(told.code, Some(0), "{}", told.text);
    let route =
        format!("warning: consumer.billing: {warning} the route charge remembers events for 1d.");
    assert!(told.text.contains(&route), "{}", told.text);
    // Without the policy it says what the route needs.
    let told = EventsProcess::run(&world.configuration(""), &["check"]);
    assert!(told.text.contains("`retention` must be as long"), "{}", told.text);
    // The running program learns it from the first response.
    world.event("a", "1", "{}");
    let consumer = world.consumer("").await;
    let gateway = format!("{warning} the gateway remembers events for 1d.");
    until("the warning", async || consumer.log().contains(&gateway).then_some(())).await;

    world.broker.configure("orders", SHORT);
    let told = EventsProcess::run(&known, &["check"]);
    assert_eq!((told.code, told.text.as_str()), (Some(0), "ok: 0 relays, 1 consumers\n"));
    // Without its broker, it says what is wrong with the connection.
    world.broker.kill();
    let told = EventsProcess::run(&known, &["check"]);
    assert_eq!(told.code, Some(1), "{}", told.text);
    assert!(told.text.contains("Connection refused"), "{}", told.text);
}

/// The same for a consumer that remembers events in its own database.
#[tokio::test]
#[ignore = "needs Kafka and PostgreSQL: make events-test"]
async fn a_table_that_forgets_before_its_topic_is_named() {
    let world = World::start().await;
    world.broker.configure("orders", LONG);
    let server = Postgres::start().await;
    let client = database(&server, "billing").await;
    let configuration = |hours: usize| {
        format!(
            "[database]\nurl = {:?}\n[kafka]\nbrokers = [{:?}]\n[consumer.billing]\ntopics = [\"orders\"]\n\
             start = \"earliest\"\noutbox = \"outbox_event\"\nforget_after = \"{hours}h\"\n",
            server.url("billing"),
            world.broker.address()
        )
    };
    let told = EventsProcess::run(&configuration(24), &["check"]);
    let warning = "the table processed_event remembers events for 1d. One that is read again after that can \
                   have a second effect. Raise `forget_after`";
    assert!(told.text.contains(warning), "{}", told.text);
    let consumer = EventsProcess::start(&configuration(24)).await;
    until("the warning", async || consumer.log().contains(warning).then_some(())).await;
    let told = EventsProcess::run(&configuration(25), &["check"]);
    let sound = "consumer billing: its tables fit\nok: 0 relays, 1 consumers\n";
    assert_eq!((told.code, told.text.as_str()), (Some(0), sound));
    // Without the table, the SQL for it.
    client.batch_execute("DROP TABLE processed_event").await.expect("a table can be dropped");
    let told = EventsProcess::run(&configuration(25), &["check"]);
    assert_eq!(told.code, Some(2), "{}", told.text);
    let sql = told.text.split_once("It can be made with\n").expect("SQL").1;
    client.batch_execute(sql).await.expect("it is SQL");
    assert_eq!(EventsProcess::run(&configuration(25), &["check"]).code, Some(0));
}

/// Relays whose clocks are an hour fast and an hour slow take nothing from a sound one, and their rows are
/// due when the database says so.
#[tokio::test]
#[ignore = "needs PostgreSQL: make events-test"]
async fn the_clock_of_the_database_counts_alone() {
    let server = Postgres::start().await;
    let outbox = database(&server, "shop").await;
    let (shop, store) = (Shop::open().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, shop.policy()).await;
    let configuration = configuration(&server.url("shop"), &gateway.url(), "");
    let gate = Gate::new();
    shop.payments.next(Reply::status(201).held_by(&gate));
    let held = write(&outbox, "a", "{}").await;
    let sound = EventsProcess::start(&configuration).await;
    shop.payments.until_runs(1).await;
    for wrong_by in ["+1h", "-1h"] {
        let wrong = EventsProcess::start_with_clock(&configuration, wrong_by).await;
        let hour = |relay: &EventsProcess| relay.log().get(..13).map(str::to_owned);
        assert_ne!(hour(&wrong), hour(&sound), "the clock of {wrong_by} is not wrong");
        // Its first look at the table is over when this is known.
        until("the age of the row that the sound relay has", async || {
            let series = "oncegate_events_oldest_publishing_seconds{task=\"orders\"}";
            wrong.metric(series).await.filter(|age| (0.0..600.0).contains(age))
        })
        .await;
        assert_eq!(wrong.metric("oncegate_events_returned_total{task=\"orders\"}").await, None);
        assert_eq!(status(&outbox, &held).await, "PUBLISHING");
    }
    drop(sound);
    // Now there are only wrong ones: a failing row is due again after its pause, not after an hour.
    let _wrong = EventsProcess::start_with_clock(&configuration, "+1h").await;
    shop.payments.next(Reply::status(503));
    let failing = write(&outbox, "b", "{}").await;
    until("the failing row to be published", async || {
        (status(&outbox, &failing).await == "PUBLISHED").then_some(())
    })
    .await;
    let near =
        "SELECT published_at BETWEEN created_at AND now() FROM outbox_event WHERE id::text = $1";
    assert!(outbox.query_one(near, &[&failing]).await.expect("the row is there").get::<_, bool>(0));
    gate.open();
}
