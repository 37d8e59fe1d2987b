//! An operator's bad day, with three gateways, a real store, and only the commands of the runbook.
//!
//! The upstream crashes with requests in hand, and a gateway dies. The operator settles the unknown
//! outcomes, finds a gateway with another policy, moves the store, and erases a caller. Clients retry all
//! the while.

mod operator;
mod settle;
pub mod upstream;

use std::collections::HashSet;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use oncegate_rig::clients::{Retries, Shoppers};
use oncegate_rig::order::{self, CALLER, Order};
use oncegate_rig::store::{Setup, Store, Topology};
use oncegate_rig::tally::{Ending, History, Tally};
use oncegate_rig::{Rig, Verdict};
use oncegate_test_support::operator::audit_lines;
use oncegate_test_support::policy::{OPERATION, PAYMENTS, Policy, Route};
use oncegate_test_support::wait::{until, within};
use tempfile::TempDir;
use tokio::task::JoinSet;

use self::operator::{ERASING, MOVING, Operator, RUNBOOK};
use self::upstream::Upstream;

/// The caller whose responses are erased. It has orders in the crash, and none after it.
const ERASED_CALLER: &str = "account-0";
const CALLERS: usize = 20;
/// What the export lacks with [`Drill::has_mistake`]. Ten of them were executed.
const OMITTED_ORDERS: Range<usize> = 10..30;
const SHOPPERS: usize = 2;
/// Between two orders of a shopper.
const SHOPPING_PAUSE: Duration = Duration::from_millis(200);
/// The route's `retention` in the right policy.
const RETENTION: &str = "24h";
/// The timeouts are long, so that a busy machine adds no faults of its own.
const STORE_TIMEOUT: &str = "10s";
/// Thousands of clients connect at once, and some send their request only after the last one has connected.
const FIRST_BYTE_TIMEOUT: &str = "5m";
const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(900);

/// The size of a drill.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// How often the upstream crashes.
    crashes: usize,
    /// The requests that it holds each time. A third of them fits the default limits of a gateway.
    held: usize,
    /// The routes' `lease`: the wait for the requests of the killed gateway.
    lease: &'static str,
    /// The timeout of each wait.
    patience: Duration,
}

impl Size {
    /// 10,000 unknown outcomes.
    pub const FULL: Self =
        Self { crashes: 5, held: 2_000, lease: "30s", patience: Duration::from_secs(900) };
    /// 200 unknown outcomes.
    pub const SMALL: Self =
        Self { crashes: 2, held: 100, lease: "6s", patience: Duration::from_secs(120) };
}

/// One run.
#[derive(Clone, Copy, Debug)]
pub struct Drill {
    /// How many requests the crashes hit.
    pub size: Size,
    /// What both stores are.
    pub topology: Topology,
    /// The export lacks some executed keys. No command can notice that, so they must run twice.
    pub has_mistake: bool,
}

impl Drill {
    /// Goes through the day, and prints each command. Fails if a command does not do what its page says.
    pub async fn run(self) -> Result<Verdict> {
        let directory = tempfile::tempdir()?;
        let (upstream, operator) =
            (Upstream::new(directory.path()), Operator::new(directory.path())?);
        let store = self.topology.start(Setup::Plain);
        let retries = Retries {
            pause_ms: 400..600,
            give_up_after: 2 * self.size.patience,
            awaits_settling: true,
            retries_at_once: 16,
            ..Retries::default()
        };
        let rig = Rig::new(store.access(), self.policy(&upstream, RETENTION), retries);
        let mut day = Day { drill: self, rig: rig.clone(), store, upstream, operator, directory };
        rig.run("drill", day.run()).await
    }

    fn policy(self, upstream: &Upstream, retention: &str) -> Policy {
        let route = Route::guarded(OPERATION, PAYMENTS)
            .set("retention", &format!("{retention:?}"))
            .set("lease", &format!("{:?}", self.size.lease));
        order::policy(&upstream.url(), UPSTREAM_TIMEOUT, [route])
    }
}

struct Day {
    drill: Drill,
    rig: Rig,
    store: Box<dyn Store>,
    upstream: Upstream,
    operator: Operator,
    directory: TempDir,
}

impl Day {
    async fn run(&mut self) -> Result<Verdict> {
        let Drill { size, topology, has_mistake } = self.drill;
        let (unknown, began) = (size.crashes * size.held, SystemTime::now());
        println!("== three gateways, store: {topology}");
        self.upstream.restart(0).await?;
        self.save_policy("old.toml")?;
        for name in ["a", "b", "c"] {
            self.start(name).await;
        }
        self.operator.log_in(&self.rig.fleet.gateway("a"));
        // They follow the orders of the crashes in number, and precede them in time.
        let successes = (unknown..unknown + size.held / 10).map(|number| order(number, unknown));
        self.rig.clients.place_all(successes).await;

        let (retrying, cut) = self.crash().await?;
        let shoppers =
            self.rig.clients.keep_shopping(SHOPPERS, unknown + size.held, SHOPPING_PAUSE);
        println!("== the operator counts, and settles");
        settle::count(&self.operator, unknown, cut, size.patience).await?;
        let omitted = if has_mistake { OMITTED_ORDERS } else { 0..0 };
        let settling = Instant::now();
        let settled = settle::all(&self.operator, &self.upstream, began, omitted).await?;
        println!("settling took {:.1} s", settling.elapsed().as_secs_f64());
        let audited = self.audited_resolutions("a");
        ensure!(audited == settled, "{settled} were settled, and {audited} audited with a fence");

        self.find_another_policy().await?;
        self.move_store(&shoppers).await?;
        shoppers.stop().await;
        retrying.join_all().await;
        // An order without a final response is the verdict's business.
        if self.rig.clients.histories().iter().all(|history| !history.endings.is_empty()) {
            self.erase().await?;
            self.repeat_all().await?;
        }
        let executed = self.upstream.book()?.into_iter().map(|entry| entry.order);
        let tally = Tally::of(&self.rig.clients.histories(), executed);
        let Tally { orders, effects, twice, lost, .. } = tally;
        let requests: usize = self.rig.clients.statuses().values().sum();
        println!("{orders} orders, {requests} requests, {effects} executions");
        let last_line =
            format!("drill: {unknown} unknown, {settled} settled, {twice} twice, {lost} lost");
        Ok(Verdict { last_line, is_good: settled == unknown && tally.is_sound(), tally })
    }

    /// Returns the clients, and how many requests the killed gateway was executing.
    async fn crash(&mut self) -> Result<(JoinSet<()>, usize)> {
        let Rig { clients, fleet, .. } = &self.rig;
        let Size { crashes, held, patience, .. } = self.drill.size;
        let (mut retrying, mut cut) = (JoinSet::new(), 0);
        for crash in 0..crashes {
            println!("== the upstream is killed under {held} requests, and has executed half");
            self.upstream.restart(held).await?;
            for number in crash * held..(crash + 1) * held {
                let clients = clients.clone();
                retrying.spawn(async move { clients.place(&order(number, crashes * held)).await });
            }
            self.upstream.until_it_holds_all(patience).await?;
            if crash + 1 == crashes {
                cut =
                    clients.first_attempts().iter().filter(|at| **at == fleet.number("c")).count();
                println!("== gateway c is killed too, with {cut} executions running");
                ensure!(cut > 0, "gateway c executes nothing");
                fleet.remove("c").kill();
            }
            self.upstream.kill();
            let have_failed = async || clients.first_attempts().is_empty().then_some(());
            until("the requests to fail", have_failed).await;
        }
        let book = self.upstream.book()?;
        let executed = book.iter().filter(|entry| entry.order < crashes * held).count();
        ensure!(2 * executed == crashes * held, "the upstream has executed {executed}, not half");
        self.upstream.restart(0).await?;
        self.start("c").await;
        Ok((retrying, cut))
    }

    async fn find_another_policy(&self) -> Result<()> {
        const WARNING: &str = "A KEY CAN RUN TWICE";
        let status = self.operator.command(RUNBOOK, "oncegate status")?;
        let patience = self.drill.size.patience;
        println!("== gateway b gets another policy");
        ensure!(
            !status.run_quietly().await?.contains(WARNING),
            "equal policies are said to differ"
        );
        self.rig.fleet.gateway("b").write(self.drill.policy(&self.upstream, "1h"));
        let said = status.until(patience, |said| said.contains(WARNING)).await?;
        let mut lines = said.lines().skip_while(|line| !line.contains(": retention,"));
        let (setting, values) =
            (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
        ensure!(
            setting.contains(WARNING) && values.contains("3600s at b"),
            "the setting or the gateway is not named"
        );
        println!("== gateway b gets the right files again");
        self.rig.fleet.gateway("b").write(self.drill.policy(&self.upstream, RETENTION));
        status.until(patience, |said| !said.contains(WARNING)).await.map(drop)
    }

    async fn move_store(&mut self, shoppers: &Shoppers) -> Result<()> {
        const COPY: &str = "oncegate store copy --from old.toml --to new.toml";
        let patience = self.drill.size.patience;
        println!("== the store is moved under traffic");
        let _old = std::mem::replace(&mut self.store, self.drill.topology.start(Setup::Plain));
        self.rig.fleet.use_store(self.store.access());
        self.save_policy("new.toml")?;
        self.operator.command(MOVING, COPY)?.run().await?;
        for name in ["d", "e", "f"] {
            self.start(name).await;
            ensure!(
                !self.rig.fleet.gateway(name).is_ready().await,
                "{name} is ready before the move"
            );
        }
        shoppers.until_more(2 * SHOPPERS).await;
        let said = self.operator.command(MOVING, &format!("{COPY} --move"))?.run().await?;
        ensure!(!said.contains("warning"), "the move has not waited for running executions");
        shoppers.until_more(2 * SHOPPERS).await;
        for name in ["a", "b", "c"] {
            let status = self.rig.fleet.remove(name).terminate().await;
            ensure!(status.success(), "gateway {name} ended with {status}");
        }
        self.operator.log_in(&self.rig.fleet.gateway("d"));
        settle::until_none_is_left(&self.operator, patience).await
    }

    async fn erase(&self) -> Result<()> {
        const COUNT: &str = "oncegate keys erase --config policies/ --scope - < credential.txt";
        const APPLY: &str = "oncegate keys erase --config policies/ --scope - --apply --by ana \
                             --note DSR-17 < credential.txt";
        println!("== a caller is erased");
        let responses =
            self.rig.clients.histories().into_iter().filter(|it| {
                is_erased(&it.order) && matches!(it.endings[0], Ending::Served { .. })
            });
        let expected = format!(": {} answers, 0 kept keys\n", responses.count());
        self.operator.save("credential.txt", &format!("{ERASED_CALLER}\n"))?;
        for command in [COUNT, APPLY] {
            let said = self.operator.command(ERASING, command)?.run().await?;
            ensure!(said.ends_with(&expected), "the clients have got{expected}");
        }
        Ok(())
    }

    /// Each order must get the same final response, or none that is kept if its caller was erased.
    async fn repeat_all(&self) -> Result<()> {
        println!("== each client repeats its request once more");
        within(self.drill.size.patience, "the repeats", self.rig.clients.repeat_all()).await;
        for History { order, endings, .. } in self.rig.clients.histories() {
            let is_right = match &endings[..] {
                [.., last] if is_erased(&order) => *last == Ending::NotKept,
                [Ending::Served { success, .. }, .., Ending::Served { success: last, .. }] => {
                    success == last
                }
                other => other.first() == other.last(),
            };
            ensure!(is_right, "order {} got {endings:?}", order.number);
        }
        Ok(())
    }

    async fn start(&self, name: &'static str) {
        let launch = (self.rig.fleet.launch(name))
            .env("ONCEGATE_STORE__TIMEOUT", STORE_TIMEOUT)
            .env("ONCEGATE_LISTENER__FIRST_BYTE_TIMEOUT", FIRST_BYTE_TIMEOUT)
            .env("ONCEGATE_ADMIN__AUDIT_LOG", &self.audit_log(name).display().to_string());
        self.rig.fleet.add(name, launch).await;
    }

    /// Gives the operator the policy of new gateways: as this file, and in `policies/`.
    fn save_policy(&self, file: &str) -> Result<()> {
        let store = format!("[store]\ntimeout = {STORE_TIMEOUT:?}\n");
        let document = self.rig.fleet.launch("a").document().replace("[store]\n", &store);
        self.operator.save(file, &document)?;
        self.operator.save("policies/oncegate.toml", &document)
    }

    /// How many records have a resolution with a fence and a name in this gateway's audit log.
    fn audited_resolutions(&self, name: &str) -> usize {
        let lines = audit_lines(&self.audit_log(name));
        let resolutions = lines.iter().filter(|line| {
            line["event"] == "resolve" && line["fence"].is_u64() && line["by"] == "ana"
        });
        resolutions.filter_map(|line| line["identity"].as_str()).collect::<HashSet<_>>().len()
    }

    fn audit_log(&self, name: &str) -> PathBuf {
        self.directory.path().join(format!("audit-{name}.jsonl"))
    }
}

fn is_erased(order: &Order) -> bool {
    order.request.headers().one(CALLER) == Some(ERASED_CALLER)
}

/// In a crash, the upstream executes the even ones. Two odd ones have a key that another caller has got executed: in
/// the crash, or with success before it.
fn order(number: usize, first_success: usize) -> Order {
    let key_of = match number {
        3 => 4,
        5 => first_success,
        _ => number,
    };
    // Two orders in a row have one caller, so each caller has some that were executed and some that were not.
    Order::new(number, PAYMENTS, &format!("account-{}", number / 2 % CALLERS), Some(key_of))
}
