//! The gateways, by name. Their logs outlive them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;

use oncegate_test_support::gateway::{Gateway, Launch};
use oncegate_test_support::wait::until;
use parking_lot::Mutex;

use crate::journal::Journal;
use crate::store::Access;

/// Where a gateway listens.
#[derive(Clone, Copy)]
pub struct Target {
    /// Counts the starts of all gateways.
    pub number: usize,
    /// For clients.
    pub address: SocketAddr,
    /// For operators.
    pub admin: SocketAddr,
}

/// A gateway's name is a letter from `a` to `f`, which is also its user in the store.
pub struct Fleet {
    journal: Arc<Journal>,
    state: Mutex<State>,
}

struct State {
    store: Access,
    policy: String,
    running: BTreeMap<&'static str, (Target, Arc<Gateway>)>,
    /// Of the gateways that have ended, by name and number.
    logs: Vec<(String, String)>,
}

impl Fleet {
    pub(crate) fn new(store: Access, policy: String, journal: Arc<Journal>) -> Self {
        let state = State { store, policy, running: BTreeMap::new(), logs: Vec::new() };
        Self { journal, state: Mutex::new(state) }
    }

    /// For the gateways that start from now on.
    pub fn use_store(&self, store: Access) {
        self.state.lock().store = store;
    }

    /// For the gateways that start from now on.
    pub fn use_policy(&self, policy: impl Display) {
        self.state.lock().policy = policy.to_string();
    }

    /// How this gateway would start now.
    pub fn launch(&self, name: &str) -> Launch {
        let state = self.state.lock();
        state.store.launch(name, &state.policy).env("ONCEGATE_ADMIN__NAME", name)
    }

    /// Starts these gateways, and waits until they are ready.
    pub async fn start(&self, names: &[&'static str]) {
        for name in names {
            self.add(name, self.launch(name)).await;
            let gateway = self.gateway(name);
            until("a gateway to be ready", async || gateway.is_ready().await.then_some(())).await;
        }
    }

    /// Starts a gateway. It gets clients at once, as from a load balancer that does not check readiness.
    pub async fn add(&self, name: &'static str, launch: Launch) {
        let gateway = launch.start().await;
        let mut state = self.state.lock();
        let number = state.running.len() + state.logs.len() + 1;
        let target = Target { number, address: gateway.address(), admin: gateway.admin_address() };
        state.running.insert(name, (target, Arc::new(gateway)));
        self.journal.note(format_args!("gateway {name} listens, as #{number}"));
    }

    /// Sends no more clients to this gateway. Nobody may still hold it from [`Fleet::gateway`].
    pub fn remove(&self, name: &str) -> Gateway {
        let mut state = self.state.lock();
        let (target, gateway) = state.running.remove(name).expect("the gateway runs");
        state.logs.push((format!("{name}-{}", target.number), gateway.log()));
        Arc::into_inner(gateway).expect("nobody else holds the gateway")
    }

    /// Kills a gateway, and starts another under its name.
    pub async fn restart(&self, name: &'static str) {
        self.remove(name).kill();
        self.add(name, self.launch(name)).await;
    }

    /// A running gateway.
    pub fn gateway(&self, name: &str) -> Arc<Gateway> {
        self.state.lock().running[name].1.clone()
    }

    /// Its [`Target::number`].
    pub fn number(&self, name: &str) -> usize {
        self.state.lock().running[name].0.number
    }

    /// The gateway whose turn it is, if any runs.
    pub fn pick(&self, turn: usize) -> Option<Target> {
        let running = &self.state.lock().running;
        running.values().nth(turn.checked_rem(running.len())?).map(|(target, _)| *target)
    }

    /// The sum of a counter over the running gateways, for these values of its label `reason`.
    pub async fn sum(&self, counter: &str, reasons: &[&str]) -> u64 {
        let (running, mut sum) = (self.state.lock().running.clone(), 0);
        for (_, gateway) in running.values() {
            let metrics = gateway.metrics().await;
            sum += reasons.iter().map(|it| metrics.sum(counter, &[("reason", it)])).sum::<u64>();
        }
        sum
    }

    /// Returns the log of each gateway that has run, with a name.
    pub(crate) fn kill_all(&self) -> Vec<(String, String)> {
        let names: Vec<_> = self.state.lock().running.keys().copied().collect();
        names.into_iter().for_each(|name| self.remove(name).kill());
        std::mem::take(&mut self.state.lock().logs)
    }
}
