//! The script of the demo: the shop places orders, and some of them meet a fault.

use std::time::Duration;

use super::environment::Environment;
use super::{line, orders};

/// The pause between orders, so that the user can follow.
const PACE: Duration = Duration::from_millis(700);

/// The fault that an order meets.
#[derive(Clone, Copy)]
enum Fault {
    Nothing,
    /// Its event is sent a second time.
    SentTwice,
    /// The relay dies when Kafka has the event and the outbox does not know it yet.
    RelayDies,
    /// The card is charged, and the response is lost.
    ResponseLost,
}

/// The orders, in cents.
const ORDERS: [(i64, Fault); 7] = [
    (1200, Fault::Nothing),
    (450, Fault::Nothing),
    (3000, Fault::SentTwice),
    (820, Fault::Nothing),
    (9900, Fault::RelayDies),
    (1790, Fault::ResponseLost),
    (500, Fault::Nothing),
];

/// Blocks marking rows as published.
const HOLD_MARKS: &str = "\
CREATE FUNCTION hold_marks() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN RAISE EXCEPTION 'the demo lets no row be marked now'; END $$;
CREATE TRIGGER hold_marks BEFORE UPDATE ON outbox_event FOR EACH ROW
WHEN (NEW.status = 'PUBLISHED') EXECUTE FUNCTION hold_marks()";
const ALLOW_MARKS: &str = "DROP FUNCTION hold_marks CASCADE";

pub(super) async fn tell(stage: &mut Environment) {
    println!("\nshop → outbox → relay → Kafka → consumer → gateway → payments service\n");
    for (cents, mishap) in ORDERS {
        tokio::time::sleep(PACE).await;
        match mishap {
            Fault::Nothing => drop(carry(stage, cents).await),
            Fault::SentTwice => send_twice(stage, cents).await,
            Fault::RelayDies => lose_relay(stage, cents).await,
            Fault::ResponseLost => lose_response(stage, cents).await,
        }
    }
    let (charges, answered) = (stage.payments.charges().len(), stage.answered().await);
    println!(
        "\n{} orders, {charges} charges, {answered} repeats answered from the gateway's record.\n\
         Without the gateway: {} charges.",
        ORDERS.len(),
        charges as u64 + answered
    );
}

async fn carry(stage: &Environment, cents: i64) -> String {
    let order = orders::place(&stage.database, cents).await;
    line::begin(&order, cents);
    stage.topic.until(&order, 1).await;
    line::then("in Kafka");
    stage.until_charged(&order).await;
    line::then("charged");
    line::end();
    order
}

async fn send_twice(stage: &Environment, cents: i64) {
    let order = carry(stage, cents).await;
    let answered = stage.answered().await;
    orders::send_again(&stage.database, &order).await;
    stage.topic.until(&order, 2).await;
    line::note("its event is sent a second time");
    tell_response(stage, answered).await;
}

async fn lose_relay(stage: &mut Environment, cents: i64) {
    stage.database.batch_execute(HOLD_MARKS).await.expect("a trigger can be made");
    let order = carry(stage, cents).await;
    let answered = stage.answered().await;
    stage.kill_relay();
    line::note("the relay is killed before it can mark the event as sent");
    stage.database.batch_execute(ALLOW_MARKS).await.expect("a trigger can be removed");
    stage.start_relay().await;
    stage.topic.until(&order, 2).await;
    line::note("a new relay sends it again");
    tell_response(stage, answered).await;
}

async fn lose_response(stage: &Environment, cents: i64) {
    let answered = stage.answered().await;
    stage.payments.lose_next_response();
    carry(stage, cents).await;
    line::note("the answer to the charge is lost: the consumer sends it again");
    stage.until_answered(answered).await;
    line::note("→ the gateway asks the payments service, which knows it: nothing is charged");
}

async fn tell_response(stage: &Environment, answered: u64) {
    stage.until_answered(answered).await;
    line::note("→ the gateway has the answer on record: nothing is charged");
}
