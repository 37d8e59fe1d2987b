//! Failovers of PostgreSQL under load: a primary, a standby, two gateways, and clients that retry.
//!
//! After each failover a new standby is made. In the end, each client repeats its request.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use oncegate_rig::clients::Retries;
use oncegate_rig::store::{Setup, Topology};
use oncegate_rig::tally::Tally;
use oncegate_rig::{Rig, Verdict, order};
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::PATIENCE;
use oncegate_test_support::{Route, Upstream};
use tokio::task::block_in_place;

const CLIENTS: usize = 8;
/// Between two operations of a client.
const PAUSE: Duration = Duration::from_millis(50);
/// How many operations succeed between two failovers.
const OPERATIONS_BETWEEN: usize = 5 * CLIENTS;
/// An asynchronous standby lags by at least this many, which takes longer than two heartbeats.
const OPERATIONS_BEHIND: usize = 50 * CLIENTS;
/// What the alert `OncegateStoreForgot` counts.
const LOSSES: [&str; 4] = ["restored", "reasserted", "store-emptied", "store-went-back"];

/// Prints a line for each failover. With [`Setup::Asynchronous`], operations must run twice, and the gateways must
/// report the loss.
pub async fn run(count: usize, setup: Setup) -> Result<Verdict> {
    let upstream = Upstream::start().await;
    upstream.always(order::reply);
    let mut store = Topology::Postgres.start(setup);
    let policy = order::policy(&upstream.url(), PATIENCE, [Route::guarded(OPERATION, PAYMENTS)]);
    let rig = Rig::new(store.access(), policy, Retries::default());
    let scenario = async {
        rig.fleet.start(&["a", "b"]).await;
        let shoppers = rig.clients.keep_shopping(CLIENTS, 0, PAUSE);
        for (number, how) in (1..=count).zip(Topology::Postgres.failovers(setup).iter().cycle()) {
            shoppers.until_more(OPERATIONS_BETWEEN).await;
            if setup == Setup::Asynchronous {
                store.hold_back(0);
                shoppers.until_more(OPERATIONS_BEHIND).await;
            }
            let began = Instant::now();
            rig.journal.fault("failover", format_args!("{how:?}"));
            block_in_place(|| store.fail_over(0, *how));
            shoppers.until_more(CLIENTS + 1).await;
            println!("failover {number}: {how:?}; served again after {:.1?}", began.elapsed());
            block_in_place(|| store.recover());
            // A gateway retries the release of an unsent request every two seconds. If failovers followed each other
            // faster than that, it could miss the store each time, until the lease has ended.
            shoppers.until_each_has_more().await;
        }
        shoppers.until_more(OPERATIONS_BETWEEN).await;
        shoppers.stop().await;
        rig.clients.repeat_all().await;
        ensure!(!rig.clients.statuses().contains_key(&None), "a gateway has broken a connection");

        let executed = upstream.executions().into_iter().map(|run| order::number_in(&run.body));
        let tally = Tally::of(&rig.clients.histories(), executed);
        let losses = rig.fleet.sum("oncegate_violations_total", &LOSSES).await;
        println!("losses that raise the alert OncegateStoreForgot: {losses}");
        let (orders, twice, lost) = (tally.orders, tally.twice, tally.lost + tally.unknown);
        let last_line =
            format!("failovers: {count}, operations: {orders}, {twice} twice, {lost} lost");
        let is_good = match setup == Setup::Asynchronous {
            true => twice > 0 && losses > 0,
            false => tally.is_sound() && losses == 0,
        };
        Ok(Verdict { last_line, is_good, tally })
    };
    rig.run("postgres-failover", scenario).await
}
