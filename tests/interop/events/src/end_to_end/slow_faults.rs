//! Faults that last for a while, or that an operator causes. Orders are placed during each.

use std::ops::Range;
use std::time::{Duration, Instant};

use oncegate_test_support::wait::within;
use tokio::time::sleep;

use super::{CONSUMERS, Processes, SeededRng, TIMEOUT};
use crate::Ingress;

/// A fault ends when it has hit an event, or after this time: a kill may still hold up all events.
const FAULT_TIME_MAX: Duration = Duration::from_secs(10);

const BACK_UP: &str = "\
BEGIN ISOLATION LEVEL REPEATABLE READ;
DROP TABLE IF EXISTS saved_backup, processed_backup;
CREATE TABLE saved_backup AS TABLE saved_event;
CREATE TABLE processed_backup AS TABLE processed_event;
COMMIT";

const RESTORE: &str = "\
TRUNCATE saved_event, processed_event;
INSERT INTO saved_event OVERRIDING SYSTEM VALUE TABLE saved_backup;
INSERT INTO processed_event TABLE processed_backup";

/// A consumer has no value for the new column.
const MIGRATE: &str = "\
ALTER TABLE saved_event ADD tenant text NOT NULL DEFAULT 'a';
ALTER TABLE saved_event ALTER tenant DROP DEFAULT";

#[derive(Clone, Copy, Debug)]
pub(super) enum SlowFault {
    /// The tables of the saving consumer go back to a backup, and its offsets to the beginning.
    Restore,
    /// Its outbox refuses every row.
    Migration,
    /// The proxies in front of the gateways respond by themselves.
    ErrorPages,
    /// The payments service refuses half of the requests.
    RateLimit,
}

impl SlowFault {
    pub(super) const ALL: [Self; 4] =
        [Self::Restore, Self::Migration, Self::ErrorPages, Self::RateLimit];
}

impl Processes {
    pub(super) async fn place_during(
        &mut self,
        fault: SlowFault,
        orders: Range<usize>,
        chance: &mut SeededRng,
    ) {
        match fault {
            SlowFault::Restore => {
                self.back_up().await;
                self.place(orders.start, orders.end).await;
                let is_new = "saved_event WHERE status = 'PUBLISHED' AND id NOT IN (SELECT id FROM saved_backup)";
                until_hit(async || self.count(is_new).await > Some(0)).await;
                self.restore().await;
            }
            SlowFault::Migration => {
                self.sql(MIGRATE).await;
                self.place(orders.start, orders.end).await;
                until_hit(async || self.is_saving_cut_off().await).await;
                self.sql("ALTER TABLE saved_event DROP tenant").await;
            }
            SlowFault::ErrorPages => {
                let shown = || self.ingresses.iter().map(Ingress::pages_shown).sum::<usize>();
                let (before, status) = (shown(), [200, 500, 502, 503][chance.below(4)]);
                self.ingresses.iter().for_each(|ingress| ingress.show_page(status));
                self.place(orders.start, orders.end).await;
                until_hit(async || shown() > before).await;
                self.ingresses.iter().for_each(Ingress::forward);
            }
            SlowFault::RateLimit => {
                let before = self.shop.refused();
                self.shop.limit_rate(true);
                self.place(orders.start, orders.end).await;
                until_hit(async || self.shop.refused() > before + orders.len() / 4).await;
                self.shop.limit_rate(false);
            }
        }
    }

    pub(super) async fn back_up(&self) {
        self.sql(BACK_UP).await;
    }

    /// The steps of "Restore a database" in the manual.
    pub(super) async fn restore(&mut self) {
        self.servers.restart_brokers().await;
        for number in CONSUMERS {
            self.carriers[number].take().expect("it runs").stop().await;
        }
        self.sql(RESTORE).await;
        within(TIMEOUT, "the offsets to be set back", async {
            while !self.servers.try_rewind("saving") {
                sleep(Duration::from_millis(200)).await;
            }
        })
        .await;
        for number in CONSUMERS {
            self.start_carrier(number).await;
        }
    }

    async fn is_saving_cut_off(&self) -> bool {
        let series = "oncegate_events_cut_off{task=\"saving\",peer=\"database\"}";
        for consumer in self.carriers[CONSUMERS].iter().flatten() {
            if consumer.metric(series).await > Some(0.0) {
                return true;
            }
        }
        false
    }
}

async fn until_hit(has_hit: impl AsyncFn() -> bool) {
    let begun = Instant::now();
    while !has_hit().await && begun.elapsed() < FAULT_TIME_MAX {
        sleep(Duration::from_millis(50)).await;
    }
}
