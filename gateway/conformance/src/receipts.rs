//! `oncegate-conformance receipts`: tests how an API keeps receipts, with no gateway in between.
//!
//! A *receipt* is a row that the API writes in the same transaction as a request's effect, so that it recognises
//! the request if it is sent again. This tool plays the gateway's part of the contract in docs/guide/receipts.md.
//!
//! These cases have no level: an API keeps the whole contract, or a route must not rely on it. So a case that was
//! not tried counts against the API. The exceptions are cases that not every API can set up, such as a failed
//! commit on MariaDB. The verdict lists them.

mod cases;
mod failures;
mod receipt;
mod report;
mod sender;

use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use clap::Args;

use self::cases::{CASES, ReceiptCase};
use self::report::{Tried, report, requests};
use self::sender::Sender;
use crate::completion::check_path;
use crate::description::{Description, UNIQUE};
use crate::http1::Server;
use crate::run::{Outcome, REQUESTS_MAX};
use crate::trial::{RealTime, RunContext, Stop};

#[derive(Args)]
pub(crate) struct ReceiptArguments {
    /// A description of how to test the API, as a TOML, YAML or JSON file.
    #[arg(long, value_name = "FILE")]
    description: PathBuf,
    /// The URL of the API itself, not of a gateway. It replaces the URL in the description.
    #[arg(long, value_name = "URL")]
    target: Option<String>,
    /// The path of a probe after which the API must refuse the attempt with that fence (attempt
    /// number). It contains {key} and {fence}.
    #[arg(long, value_name = "PATH")]
    probe: Option<String>,
    /// Run only this case.
    #[arg(long, value_name = "CASE")]
    only: Vec<String>,
    /// List every request and send none.
    #[arg(long)]
    dry_run: bool,
}

impl ReceiptArguments {
    /// Returns the report, and whether every selected case passed.
    pub(crate) fn run(self) -> Result<(String, bool)> {
        for name in &self.only {
            let known: Vec<&str> = CASES.iter().map(|case| case.id).collect();
            ensure!(known.contains(&name.as_str()), "--only {name}: use {}", known.join(", "));
        }
        self.probe.as_deref().map(|path| check_path("--probe", path)).transpose()?;
        let description = self.description()?;
        let (server, _) =
            Server::parse(&description.target).map_err(|why| anyhow!("target: {why}"))?;
        let context = RunContext {
            description: &description,
            server,
            clock: &RealTime,
            wait: Duration::ZERO,
            dry: self.dry_run,
            requests_left: AtomicUsize::new(REQUESTS_MAX),
        };
        let oldest = OnceLock::new();
        let try_case = |case| try_case(case, Sender::new(&context, self.probe.as_deref(), &oldest));
        let first = try_case(&cases::FIRST_REQUEST);
        ensure!(
            first.outcome == Outcome::Passed,
            "the description does not fit the server: {}\n  {}",
            first.observed,
            first.steps.join("\n  ")
        );
        let begun = Instant::now();
        let is_selected =
            |case: &&ReceiptCase| self.only.is_empty() || self.only.iter().any(|id| id == case.id);
        let tried: Vec<Tried> = CASES.iter().filter(is_selected).map(try_case).collect();
        if self.dry_run {
            return Ok((requests([&first].into_iter().chain(&tried)), true));
        }
        Ok((report(&tried, begun.elapsed()), !tried.iter().any(Tried::blocks_approval)))
    }

    /// Reads the description, and adds an idempotency key to each request, as a gateway forwards it beside the
    /// receipt. The field `Attempt::keys` cannot hold it, because these cases use that for receipts.
    fn description(&self) -> Result<Description> {
        let mut description = Description::read(&self.description)?;
        ensure!(
            description.count.is_some(),
            "{}: [count] is missing, and only a count shows how often an operation ran",
            self.description.display()
        );
        description.target = self.target.clone().unwrap_or(description.target);
        let mut description = description.complete()?;
        let key = if description.key.quoted { format!("\"{UNIQUE}\"") } else { UNIQUE.to_owned() };
        description.create.headers.insert(description.key.header.clone(), key);
        Ok(description)
    }
}

fn try_case(case: &'static ReceiptCase, sender: Sender<'_>) -> Tried {
    let (outcome, observed) =
        match sender.trial.unless_in_doubt((case.run)(&sender).map(|()| "".into())) {
            Ok(observed) => (Outcome::Passed, observed),
            Err(Stop::Failed(observed)) => (Outcome::Failed, observed),
            Err(Stop::Untried(needs)) => (Outcome::Untried, needs),
            Err(Stop::DoesNotApply(why)) => (Outcome::DoesNotApply, why),
        };
    Tried { case, outcome, observed, steps: sender.trial.into_steps() }
}
