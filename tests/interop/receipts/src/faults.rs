//! Orders go through two gateways on one store to a shop, while one thing after the other breaks.
//!
//! Each round places new orders, and repeats those that the round before has answered. Its fault comes
//! when a few of its orders have a response, so the others are under way. Its last orders begin after that, so a
//! fault that lasts until a request has met it always ends.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use oncegate_rig::clients::{Retries, send};
use oncegate_rig::store::{Setup, Store};
use oncegate_rig::tally::{Ending, Success, Tally};
use oncegate_rig::{Rig, Verdict};
use oncegate_test_support::nginx::Nginx;
use oncegate_test_support::proxy::{Cut, FaultProxy, How, Since, Toward};
use oncegate_test_support::wait::until;
use oncegate_test_support::{Reply, Request, Upstream};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::database::{COMMIT_REFUSED, Engine};
use crate::orders;
use crate::shop::Shop;

/// One order in so many is sent to both gateways at once.
const TWIN_ONE_IN: usize = 5;
/// The new orders between two faults.
const ORDERS_IN_ROUND: usize = 30;
/// How many of them have a response before the fault.
const ANSWERED_BEFORE_FAULT: usize = 8;
/// How many of them begin after the fault.
const PLACED_AFTER_FAULT: usize = 4;
/// How long throttling and maintenance go on: longer than the pause before a resend, so that resends meet them.
const REFUSES_FOR: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillShop,
    KillGateway,
    BreakTransactions,
    EmptyStore,
    /// The database commits, and the shop does not hear of it.
    LoseCommitReply,
    /// The shop answers, and the gateway does not hear of it.
    LoseResponse,
    CrashDatabase,
    /// All statements succeed, and the commit does not.
    FailCommits,
    Throttle,
    /// Running requests are cut off, and a maintenance page answers 302 in place of the shop.
    Maintenance,
    /// If this ends the trust in receipts, the next fault leaves unknown outcomes.
    WrongPaths,
}

impl Fault {
    const ALL: [Self; 11] = [
        Self::WrongPaths,
        Self::KillShop,
        Self::Throttle,
        Self::KillGateway,
        Self::FailCommits,
        Self::Maintenance,
        Self::BreakTransactions,
        Self::EmptyStore,
        Self::LoseCommitReply,
        Self::LoseResponse,
        Self::CrashDatabase,
    ];

    fn applies_to(self, engine: Engine, has_receipts: bool) -> bool {
        match self {
            // SQLite is a part of the shop's process.
            Self::LoseCommitReply | Self::CrashDatabase => engine != Engine::Sqlite,
            // Only receipts outlast the gateways' store.
            Self::EmptyStore => has_receipts,
            Self::KillShop
            | Self::KillGateway
            | Self::BreakTransactions
            | Self::LoseResponse
            | Self::FailCommits
            | Self::Throttle
            | Self::Maintenance
            | Self::WrongPaths => true,
        }
    }
}

/// The fewest orders with which each fault happens.
pub(crate) const ORDERS_MIN: usize = Fault::ALL.len() * ORDERS_IN_ROUND;

/// The gateways, and what they are connected to.
struct Site {
    rig: Rig,
    /// The older one first.
    gateways: [&'static str; 2],
    store: Box<dyn Store>,
    shop_proxy: FaultProxy,
    /// Where that proxy leads, except during maintenance.
    shop_address: SocketAddr,
    has_receipts: bool,
    maintenance_page: Upstream,
    /// How many faults have begun.
    faults: usize,
    /// Of the gateways that have ended.
    resends: u64,
}

pub(crate) async fn run(shop: &mut Shop, orders: usize, has_receipts: bool) -> Result<Verdict> {
    let maintenance_page = Upstream::start().await;
    maintenance_page.always(|_| Reply::status(302).header("Location", "/maintenance").closing());
    let filter = if has_receipts { None } else { Some(without_receipts(shop).await) };
    let shop_address = filter.as_ref().map_or(shop.address(), Nginx::address);
    let (store, shop_proxy) =
        (shop.example.store().start(Setup::Plain), FaultProxy::start(shop_address));
    let retries = Retries { pause_ms: 150..250, requests_at_once: 16, ..Retries::default() };
    let rig = Rig::new(store.access(), orders::policy(shop_proxy.address(), true), retries);
    let gateways = ["a", "b"];
    let mut site = Site {
        rig: rig.clone(),
        gateways,
        store,
        shop_proxy,
        shop_address,
        has_receipts,
        maintenance_page,
        faults: 0,
        resends: 0,
    };
    let folder = format!("receipts/{}-gateways", shop.example.name());
    let scenario = async {
        if has_receipts {
            introduce_handlers(&rig, shop).await;
        }
        rig.fleet.start(&gateways).await;
        site.place_in_rounds(shop, orders).await;
        if has_receipts {
            // Now only the receipts know the orders.
            site.inject(Fault::EmptyStore, shop, || ()).await;
        }
        let reused = rig.clients.ask(&orders::numbered(shop.example.handlers(), 0, 2)).await;
        JoinSet::from_iter((0..orders).map(|number| place(&rig, shop, number))).join_all().await;

        let mut tally = count(&rig, shop);
        if !matches!(reused, Some(Ending::Failed(422, _))) {
            println!("LOST another order under the key of order 0: {reused:?}");
            tally.lost += 1;
        }
        let resends = site.resends + site.resends_of("a").await + site.resends_of("b").await;
        println!(
            "  {}: {} faults, {resends} resends, {} throttled, {} redirected",
            shop.example.store(),
            site.faults,
            site.throttled(),
            site.maintenance_page.runs()
        );
        Ok(Verdict { last_line: line(tally), is_good: tally.is_sound(), tally })
    };
    rig.run(&folder, scenario).await
}

/// A proxy that removes the receipts, so that every handler behaves like one that has forgotten them.
async fn without_receipts(shop: &Shop) -> Nginx {
    let server = format!(
        "location / {{ proxy_pass http://{}; proxy_set_header {} \"\"; }}",
        shop.address(),
        orders::RECEIPT
    );
    Nginx::start("", &server).await
}

/// Sends one good order to each handler, through a gateway that then stops. The others learn from the store that
/// the handlers keep receipts.
async fn introduce_handlers(rig: &Rig, shop: &Shop) {
    let gateway = rig.fleet.launch("c").start().await;
    until("the gateway to be ready", async || gateway.is_ready().await.then_some(())).await;
    for handler in shop.example.handlers() {
        let order = json!({ "reference": "first", "amount": 1 });
        gateway.send(orders::request(handler, "alice", handler, &order)).await.is_fresh(201);
    }
    gateway.terminate().await;
    shop.database.sql("DELETE FROM orders");
}

pub(crate) fn line(Tally { orders, effects, twice, lost, unknown }: Tally) -> String {
    format!("{orders} orders, {effects} effects, {twice} twice, {lost} lost, {unknown} unknown")
}

/// Places or repeats an order, and returns its number.
fn place(rig: &Rig, shop: &Shop, number: usize) -> impl Future<Output = usize> + use<> {
    let (clients, order) =
        (rig.clients.clone(), orders::numbered(shop.example.handlers(), number, 1));
    async move {
        match number.is_multiple_of(TWIN_ONE_IN) {
            true => clients.place_twins(&order).await,
            false => clients.place(&order).await,
        }
        number
    }
}

/// Body and `Location` of each response must name a row of its order.
fn count(rig: &Rig, shop: &Shop) -> Tally {
    let rows = shop.database.sql("SELECT reference, id FROM orders");
    let (mut tally, histories) = (Tally::default(), rig.clients.histories());
    let mut ids = vec![Vec::<u64>::new(); histories.len()];
    for (order, id) in rows.lines().map(|row| row.split_once('\t').expect("two columns")) {
        ids[order.parse::<usize>().expect("an order")].push(id.parse().expect("the id of a row"));
    }
    for (history, ids) in histories.iter().zip(ids) {
        tally.count(history, ids.len(), 1, |Success { body, location }| {
            ids.iter().any(|id| body["order"] == *id && *location == Some(format!("/orders/{id}")))
        });
    }
    tally
}

impl Site {
    async fn place_in_rounds(&mut self, shop: &mut Shop, orders: usize) {
        let (engine, has_receipts) = (shop.database.engine, self.has_receipts);
        let mut faults =
            Fault::ALL.into_iter().filter(|fault| fault.applies_to(engine, has_receipts)).cycle();
        let (mut running, mut answered, mut is_new) =
            (JoinSet::new(), Vec::new(), vec![true; orders]);
        for first in (0..orders).step_by(ORDERS_IN_ROUND) {
            let end = orders.min(first + ORDERS_IN_ROUND);
            let round = first..first.max(end - PLACED_AFTER_FAULT);
            for number in answered.drain(..).chain(round.clone()) {
                running.spawn(place(&self.rig, shop, number));
            }
            let mut awaited = ANSWERED_BEFORE_FAULT.min(round.len());
            while awaited > 0 {
                let done = running.join_next().await.expect("an order is under way");
                let number = done.expect("a client does not panic");
                if std::mem::take(&mut is_new[number]) {
                    answered.push(number);
                    awaited -= usize::from(round.contains(&number));
                }
            }
            let last: Vec<_> = (round.end..end).map(|it| place(&self.rig, shop, it)).collect();
            let place_last = || last.into_iter().for_each(|order| drop(running.spawn(order)));
            self.inject(faults.next().expect("the faults repeat"), shop, place_last).await;
        }
        running.join_all().await;
    }

    async fn resends_of(&self, gateway: &str) -> u64 {
        self.rig.fleet.gateway(gateway).metrics().await.sum("oncegate_resends_total", &[])
    }

    fn throttled(&self) -> usize {
        self.rig.clients.statuses().remove(&Some(429)).unwrap_or_default()
    }

    /// A caller without an account omits the last slash, and tries a path that no handler has.
    async fn send_wrong_paths(&self, handler: &str) {
        for (path, name) in
            [&format!("/orders/{handler}"), "/orders/nothing/"].into_iter().zip(self.gateways)
        {
            let request = Request::post(path).header("Authorization", "nobody");
            let request = request.key(format!("{}{path}", self.faults)).json("{}");
            until("the shop to redirect or refuse a wrong path", async || {
                let response = send(self.rig.fleet.gateway(name).address(), &request).await.ok()?;
                matches!(response.status, 301 | 307 | 404).then_some(())
            })
            .await;
        }
    }

    /// `place_last` places the orders that are sure to meet the fault.
    async fn inject(&mut self, fault: Fault, shop: &mut Shop, place_last: impl FnOnce()) {
        let before = self.times_met(fault, shop);
        self.begin(fault, shop).await;
        place_last();
        if before.is_some() {
            let what = format!("a request to meet {fault:?}");
            until(&what, async || (self.times_met(fault, shop) > before).then_some(())).await;
        }
        if matches!(fault, Fault::Maintenance | Fault::Throttle) {
            sleep(REFUSES_FOR).await;
        }
        self.end(fault, shop);
    }

    /// How often requests have met a fault that lasts. `None` for one that is over when it has begun.
    fn times_met(&self, fault: Fault, shop: &Shop) -> Option<usize> {
        match fault {
            Fault::FailCommits => {
                Some(shop.times_logged(COMMIT_REFUSED) + shop.database_proxy.cuts())
            }
            Fault::LoseCommitReply => Some(shop.database_proxy.cuts()),
            Fault::LoseResponse => Some(self.shop_proxy.cuts()),
            Fault::Throttle => Some(self.throttled()),
            Fault::Maintenance => Some(self.maintenance_page.runs()),
            Fault::KillShop
            | Fault::KillGateway
            | Fault::BreakTransactions
            | Fault::EmptyStore
            | Fault::CrashDatabase
            | Fault::WrongPaths => None,
        }
    }

    fn end(&self, fault: Fault, shop: &Shop) {
        match fault {
            Fault::FailCommits => shop.database.allow_commits("orders"),
            Fault::Throttle => shop.set_busy(false),
            Fault::Maintenance => self.shop_proxy.redirect(self.shop_address),
            Fault::KillShop
            | Fault::KillGateway
            | Fault::BreakTransactions
            | Fault::EmptyStore
            | Fault::LoseCommitReply
            | Fault::LoseResponse
            | Fault::CrashDatabase
            | Fault::WrongPaths => {}
        }
    }

    async fn begin(&mut self, fault: Fault, shop: &mut Shop) {
        self.faults += 1;
        self.rig.journal.fault(&format!("{fault:?}"), self.faults);
        let cut = |toward, mark| Cut { toward, after: 0, how: How::Reset, from: Since::next(mark) };
        match fault {
            Fault::KillShop => shop.restart().await,
            Fault::KillGateway => {
                self.resends += self.resends_of(self.gateways[0]).await;
                self.rig.fleet.restart(self.gateways[0]).await;
                self.gateways.reverse();
            }
            Fault::BreakTransactions => shop.database.break_transactions(),
            Fault::EmptyStore => self.store.empty(),
            Fault::LoseCommitReply => shop.database_proxy.arm(cut(Toward::Client, "COMMIT")),
            Fault::LoseResponse => self.shop_proxy.arm(cut(Toward::Client, "POST /orders")),
            Fault::CrashDatabase => shop.database.crash().await,
            Fault::FailCommits if shop.database.engine == Engine::MariaDb => {
                shop.database_proxy.arm(cut(Toward::Server, "COMMIT"));
            }
            Fault::FailCommits => shop.database.refuse_commits("orders", "true"),
            Fault::Throttle => shop.set_busy(true),
            Fault::Maintenance => {
                self.shop_proxy.redirect(self.maintenance_page.address());
                self.shop_proxy.end_all(How::Reset);
            }
            Fault::WrongPaths => self.send_wrong_paths(shop.example.handlers()[0]).await,
        }
    }
}
