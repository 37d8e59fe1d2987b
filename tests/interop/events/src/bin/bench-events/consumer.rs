//! Benchmarks of the consumer: from the topic to the service.

use std::time::Instant;

use oncegate_events_tests::{Broker, EventsProcess};
use oncegate_test_support::findings::{Finding, Limit, Spread};
use oncegate_test_support::usage::cpu_of;

use crate::programs::{Effect, measured, memory_peak_bytes, spawn};
use crate::{EVENTS, RATE_ROUNDS, TOPIC, tell};

/// Where the rate is measured: not while the consumer joins its group, and while many records wait.
const FROM: u64 = 2_000;
const TO: u64 = 12_000;

/// More than the topic has keys: then the consumer reads ahead as far as it ever does.
const IN_FLIGHT: usize = 200;

async fn start(broker: &Broker, effect: &Effect, group: &str, more: &str) -> EventsProcess {
    let configuration = format!(
        "[gateway]\nurl = {:?}\n[kafka]\nbrokers = [{:?}]\n\
         [consumer.billing]\ntopics = [{TOPIC:?}]\ngroup = {group:?}\npath = \"/charges\"\n{more}\n",
        effect.url(),
        broker.address()
    );
    EventsProcess::start_program(&measured("oncegate-events"), &configuration).await
}

/// Events a second, when each effect takes 50 ms.
pub(crate) async fn rate(broker: &Broker) -> Finding {
    let mut rates = Vec::new();
    for round in 0..RATE_ROUNDS {
        let effect = Effect::start(50);
        let _consumer = start(broker, &effect, &format!("slow-{round}"), "").await;
        effect.until(FROM).await;
        let begun = Instant::now();
        effect.until(TO).await;
        rates.push((TO - FROM) as f64 / begun.elapsed().as_secs_f64());
    }
    let rate = tell("consumer, 50 ms for each event", "events/s", rates);
    let says = "one partition, 100 keys, 50 ms for each event: events a second".to_owned();
    Finding::new("E2", says, Limit::AtLeast(1_000.0), rate)
}

/// The most memory that the process ever had, while as many records wait as it takes.
pub(crate) async fn memory(broker: &Broker) -> Finding {
    let (mut sizes, more) = (Vec::new(), format!("in_flight = {IN_FLIGHT}"));
    for round in 0..RATE_ROUNDS {
        let effect = Effect::start(50);
        let consumer = start(broker, &effect, &format!("full-{round}"), &more).await;
        effect.until(TO).await;
        sizes.push(memory_peak_bytes(consumer.pid()) / 1e6);
    }
    let size = tell("consumer, memory", "MB", sizes);
    let says = "memory with 10,000 records waiting, in MB".to_owned();
    Finding::new("E4", says, Limit::AtMost(50.0), size)
}

/// Processor time for one event, from the start of the process to the last event, beside a consumer that
/// was written by hand.
pub(crate) async fn cost(broker: &Broker, rounds: usize) -> Finding {
    let (mut own, mut by_hand) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        let group = format!("fast-{round}");
        // Alternate the order, because the second run finds warm caches.
        if round % 2 == 0 {
            by_hand.push(baseline(broker, &group).await);
            own.push(ours(broker, &group).await);
        } else {
            own.push(ours(broker, &group).await);
            by_hand.push(baseline(broker, &group).await);
        }
    }
    let ratios = own.iter().zip(&by_hand).map(|(own, by_hand)| own / by_hand).collect();
    tell("consumer, processor time", "µs/event", own);
    tell("the same by hand", "µs/event", by_hand);
    let says = "consumer: CPU, to one written by hand".to_owned();
    Finding::new("E1", says, Limit::AtMost(1.2), Spread::of(ratios))
}

async fn ours(broker: &Broker, group: &str) -> f64 {
    let effect = Effect::start(0);
    let consumer = start(broker, &effect, group, "").await;
    cost_of(consumer.pid(), &effect).await
}

async fn baseline(broker: &Broker, group: &str) -> f64 {
    let effect = Effect::start(0);
    let group = format!("{group}-by-hand");
    let url = format!("{}/charges", effect.url());
    let program = spawn("byhand", &[&broker.address(), &group, TOPIC, &url]);
    cost_of(program.id(), &effect).await
}

async fn cost_of(pid: u32, effect: &Effect) -> f64 {
    effect.until(EVENTS).await;
    cpu_of(pid).as_secs_f64() * 1e6 / EVENTS as f64
}
