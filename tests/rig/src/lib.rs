//! The rig for faults: clients retry through real gateways while things break, and then a count.
//!
//! Store and policy are arguments. A scenario brings its upstream, and decides what breaks when. The verdict
//! comes from the upstream and the clients, never from a gateway.

pub mod clients;
pub mod fleet;
pub mod journal;
pub mod order;
pub mod store;
pub mod tally;

use std::fmt::Display;
use std::fs;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use anyhow::{Result, anyhow};
use futures::FutureExt as _;
use oncegate_test_support::gateway::beside_us;

use crate::clients::{Clients, Retries};
use crate::fleet::Fleet;
use crate::journal::Journal;
use crate::store::Access;
use crate::tally::Tally;

/// What every scenario has. Clones share it.
#[derive(Clone)]
pub struct Rig {
    /// The clock and the history.
    pub journal: Arc<Journal>,
    /// The gateways.
    pub fleet: Arc<Fleet>,
    /// The clients, and what they were told.
    pub clients: Arc<Clients>,
}

/// The result of a scenario.
#[derive(Debug)]
pub struct Verdict {
    /// What the make target prints last.
    pub last_line: String,
    /// Whether the count is what the scenario expects.
    pub is_good: bool,
    /// The count.
    pub tally: Tally,
}

impl Rig {
    /// Starts no gateway yet.
    pub fn new(store: Access, policy: impl Display, retries: Retries) -> Self {
        let journal = Arc::new(Journal::default());
        let fleet = Arc::new(Fleet::new(store, policy.to_string(), journal.clone()));
        let clients = Arc::new(Clients::new(fleet.clone(), journal.clone(), retries));
        Self { journal, fleet, clients }
    }

    /// Runs a scenario, and ends the gateways. Unless all is well, the logs replace this folder of `target`.
    pub async fn run(
        &self,
        folder: &str,
        scenario: impl Future<Output = Result<Verdict>>,
    ) -> Result<Verdict> {
        // A wait panics when a server does not come back. The logs are needed most in that case.
        let ended = AssertUnwindSafe(scenario).catch_unwind().await;
        let logs = self.fleet.kill_all();
        let verdict = match logs.iter().find(|(_, log)| log.contains("panicked")) {
            Some((name, _)) => Err(anyhow!("gateway {name} has panicked")),
            None => ended.unwrap_or_else(|_| Err(anyhow!("a step failed"))),
        };
        if !verdict.as_ref().is_ok_and(|verdict| verdict.is_good) {
            let directory = beside_us().with_file_name(folder);
            // Logs of an earlier run would mislead.
            drop(fs::remove_dir_all(&directory));
            fs::create_dir_all(&directory)?;
            for (name, log) in logs.into_iter().chain([("history".into(), self.journal.text())]) {
                fs::write(directory.join(format!("{name}.log")), log)?;
            }
            println!("the history and the gateways' logs are in {}", directory.display());
        }
        verdict
    }
}
