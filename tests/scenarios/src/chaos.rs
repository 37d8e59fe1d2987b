//! The random run: three gateways on a real store, under faults that a seed draws.
//!
//! Gateways, the store and the upstream fail at the same time, while the policy is reloaded and an operator
//! reconciles. Everybody but the gateways keeps the promises that the manual asks for. So an order that runs
//! twice or never is the fault of a gateway, however slow the machine is. The seed decides orders and faults;
//! their exact times are the machine's.

mod book;
mod clients;
mod gateways;
mod judge;
mod mistake;
mod operator;
mod policy;
mod service;
mod store;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use oncegate_rig::store::{Setup, Store, Topology};
use oncegate_rig::{Rig, Verdict};
use oncegate_test_support::Upstream;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::task::spawn_blocking;

use self::book::Book;
use self::gateways::Gateways;
pub use self::mistake::Mistake;
use self::operator::Operator;
pub use self::policy::Operation;
use self::policy::{Revision, policy};
use self::service::Service;

/// The longest time of faults. The history and the gateways' logs are held in memory.
pub const DURATION_MAX: Duration = Duration::from_secs(1800);
/// How long the clients may need for their final responses after the last fault. Only a failing run reaches it.
const SETTLING_MAX: Duration = Duration::from_secs(240);

/// One run.
#[derive(Clone, Copy, Debug)]
pub struct Chaos {
    /// Decides orders and faults.
    pub seed: u64,
    /// How long orders and faults go on, at most [`DURATION_MAX`].
    pub duration: Duration,
    /// The kind of store.
    pub topology: Topology,
    /// The route of all orders. By default each order draws one.
    pub route: Option<Operation>,
    /// A broken promise, with which the run must fail.
    pub mistake: Option<Mistake>,
}

impl Chaos {
    /// Fails if the run cannot reach its end. Unless all is well, it keeps the logs.
    pub async fn run(self) -> Result<Verdict> {
        ensure!(self.duration <= DURATION_MAX, "a run takes at most {DURATION_MAX:?}");
        let store = self.topology.start(self.setup());
        let mut access = store.access();
        if self.mistake == Some(Mistake::NoWait) {
            access.wait_replicas = Some(0);
        }
        let upstream = Upstream::start().await;
        let policy = policy(&upstream.url(), Revision::FIRST, self.mistake);
        let rig = Rig::new(access, policy, clients::retries());
        let folder = format!("chaos/{}-{}", self.topology, self.seed);
        rig.run(&folder, self.scenario(&rig, store, upstream)).await
    }

    async fn scenario(
        self,
        rig: &Rig,
        mut store: Box<dyn Store>,
        upstream: Upstream,
    ) -> Result<Verdict> {
        let book = Arc::new(Book::new(rig.journal.clone()));
        let gateways = Gateways::start(&rig.fleet, &book, upstream.url(), self.mistake).await;
        let mut service = Service::new(upstream, book.clone(), self.random(0));
        let operator = Operator::new(rig.fleet.clone(), book.clone(), self.mistake)?;
        clients::introduce_receipts(rig, &book).await;
        let (journal, failovers) = (rig.journal.clone(), self.topology.failovers(self.setup()));
        let end = journal.now() + self.duration;
        let faults_of_store = spawn_blocking(move || {
            store::disturb(&mut *store, failovers, &journal, self.random(1), end);
            store
        });
        let story = async {
            let (orders, store, (), (), ()) = tokio::join!(
                clients::place_orders(&rig.clients, &book, self.route, self.random(2), end),
                faults_of_store,
                gateways.disturb(self.random(3), end),
                gateways.keep_reloading(self.random(4), end),
                service.disturb(self.random(5), end),
            );
            let _store = store?;
            rig.journal.note("the faults are over");
            let finish = async {
                orders.join_all().await;
                rig.clients.repeat_all().await;
            };
            // An order without a final response is the verdict's business.
            drop(tokio::time::timeout(SETTLING_MAX, finish).await);
            anyhow::Ok(())
        };
        tokio::select! {
            ended = story => ended?,
            failed = operator.keep_reconciling(self.random(6)) => failed?,
        }
        Ok(judge::judge(rig, &book.entries()))
    }

    /// With PostgreSQL, the server waits for its standby, and not the gateway.
    fn setup(self) -> Setup {
        match self.topology == Topology::Postgres && self.mistake == Some(Mistake::NoWait) {
            true => Setup::Asynchronous,
            false => Setup::Lossless,
        }
    }

    /// Each part draws from its own generator, so the speed of one does not change what another draws.
    fn random(self, part: u64) -> StdRng {
        StdRng::seed_from_u64(self.seed.wrapping_mul(16).wrapping_add(part))
    }
}
