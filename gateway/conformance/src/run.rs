//! Runs the conformance tests against a server. One request first checks the user's description of the server.
//! Then all cases run, and their outcomes give the level that the server reaches.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, anyhow, ensure};

use crate::attempt::uuid;
use crate::cases::{self, Case};
use crate::description::Description;
use crate::http1::Server;
use crate::level::Level;
use crate::trial::{Clock, Finding, RunContext, Stop, Trial, expect};

/// The default limit of requests in a run.
pub const REQUESTS_MAX: usize = 250;
/// The default time that a case may wait.
pub const WAIT: Duration = Duration::from_secs(2);

/// What is run, and how far it may go.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Cases and groups; all if there are none.
    pub only: Vec<String>,
    /// How many requests may be sent.
    pub requests_max: usize,
    /// How long a case may wait for time to pass.
    pub wait: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self { only: Vec::new(), requests_max: REQUESTS_MAX, wait: WAIT }
    }
}

/// How a case ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The server behaves as the case requires.
    Passed,
    /// The server does not behave as the case requires.
    Failed,
    /// It needs something that the description does not have.
    Untried,
    /// It makes no sense for this server.
    DoesNotApply,
}

/// The result of one case.
#[derive(Clone, Debug)]
pub struct CaseResult {
    /// The case.
    pub case: &'static Case,
    /// How it ended.
    pub outcome: Outcome,
    /// What was seen, or what is missing.
    pub saw: String,
    /// The requests and what came back.
    pub steps: Vec<String>,
    /// How long it took.
    pub took: Duration,
}

/// What a run found.
#[derive(Clone, Debug)]
pub struct Report {
    /// The server.
    pub target: String,
    /// When it was tried.
    pub at: SystemTime,
    /// How many requests were sent.
    pub requests: usize,
    /// The cases in their order.
    pub tried: Vec<CaseResult>,
    /// What clients may rely on; none if not all cases were selected.
    pub level: Option<Level>,
}

impl Report {
    /// The number of cases with this outcome.
    pub fn count(&self, outcome: Outcome) -> usize {
        self.tried.iter().filter(|tried| tried.outcome == outcome).count()
    }

    /// The cases that keep the server from reaching `level`. They belong to that level or to a lower one.
    pub fn missing_for(&self, level: Level) -> impl Iterator<Item = &CaseResult> {
        let is_missing = |tried: &&CaseResult| match tried.outcome {
            Outcome::Passed => false,
            Outcome::Failed | Outcome::Untried => true,
            Outcome::DoesNotApply => !tried.case.is_optional(),
        };
        self.tried.iter().filter(move |tried| tried.case.level <= level).filter(is_missing)
    }

    /// The cases that failed, the worst first.
    pub fn failures(&self) -> Vec<&CaseResult> {
        let failed = self.tried.iter().filter(|tried| tried.outcome == Outcome::Failed);
        let mut failures: Vec<&CaseResult> = failed.collect();
        failures.sort_by_key(|tried| tried.case.harm);
        failures
    }

    /// The first level that was not reached.
    pub fn next_level(&self) -> Option<Level> {
        Level::REACHABLE.into_iter().find(|level| self.missing_for(*level).next().is_some())
    }
}

/// Tests a server. A dry run comes first, so that nothing is sent if the cases would exceed the request limit.
pub fn run(description: &Description, limits: &Limits, clock: &dyn Clock) -> Result<Report> {
    let needed = list(description, limits)?.iter().map(|(_, steps)| steps.len()).sum::<usize>();
    ensure!(
        needed <= limits.requests_max,
        "these cases send about {needed} requests, and the limit is {}: choose some with --only, or \
         raise --max-requests",
        limits.requests_max
    );
    let context = run_context(description, limits, clock, false)?;
    first_request(&context)?;
    let tried: Vec<CaseResult> = selected(limits)?.map(|case| try_case(case, &context)).collect();
    let mut report = Report {
        target: description.target.clone(),
        at: SystemTime::now(),
        requests: limits.requests_max - context.requests_left.load(Ordering::Relaxed),
        tried,
        level: None,
    };
    if limits.only.is_empty() {
        let reached = |level: &Level| report.missing_for(*level).next().is_none();
        let reached = Level::REACHABLE.into_iter().take_while(reached).last();
        report.level = Some(reached.unwrap_or(Level::None));
    }
    Ok(report)
}

/// What a run would send, for each case. Nothing is sent.
pub fn list(
    description: &Description,
    limits: &Limits,
) -> Result<Vec<(&'static str, Vec<String>)>> {
    let unlimited = Limits { requests_max: usize::MAX, ..limits.clone() };
    let context = run_context(description, &unlimited, &crate::trial::RealTime, true)?;
    let first = Trial::new(&context);
    let _ = works(&first);
    let mut steps_by_case = vec![("first request", first.into_steps())];
    for case in selected(limits)? {
        steps_by_case.push((case.id, try_case(case, &context).steps));
    }
    Ok(steps_by_case)
}

fn run_context<'a>(
    description: &'a Description,
    limits: &Limits,
    clock: &'a dyn Clock,
    dry: bool,
) -> Result<RunContext<'a>> {
    let (server, _) = Server::parse(&description.target).map_err(|why| anyhow!("target: {why}"))?;
    let requests_left = AtomicUsize::new(limits.requests_max);
    Ok(RunContext { description, server, clock, wait: limits.wait, dry, requests_left })
}

fn selected(limits: &Limits) -> Result<impl Iterator<Item = &'static Case>> {
    let has_name = |case: &Case, name: &String| case.id == name || case.group.name() == name;
    for name in &limits.only {
        let known = cases::all().any(|case| has_name(case, name));
        ensure!(known, "--only {name}: there is no such case or group");
    }
    let only = limits.only.clone();
    let is_selected =
        move |case: &&Case| only.is_empty() || only.iter().any(|name| has_name(case, name));
    Ok(cases::all().filter(is_selected))
}

/// Checks the description first, because an error in it would make every case fail.
fn first_request(context: &RunContext<'_>) -> Result<()> {
    let trial = Trial::new(context);
    let works = works(&trial);
    let steps = trial.into_steps().join("\n  ");
    works.map(drop).map_err(|stop| {
        let (Stop::Failed(why) | Stop::Untried(why) | Stop::DoesNotApply(why)) = stop;
        anyhow!("the description does not fit the server: {why}\n  {steps}")
    })
}

/// Checks that the described request succeeds, and that what it creates can be counted.
fn works(trial: &Trial<'_>) -> Finding {
    let attempt = trial.attempt()?;
    trial.create(&attempt)?;
    let created = trial.created(&attempt)?;
    if trial.description().count.is_none() {
        trial.create(&attempt.keyed(trial.key(&uuid())))?;
        let why = "two operations got the same response, so that responses cannot be counted: \
                   describe [count]";
        return expect(trial.created(&attempt)? == 2, why);
    }
    expect(created == 1, format!("one request was sent, and [count] found {created} new things"))
}

fn try_case(case: &'static Case, context: &RunContext<'_>) -> CaseResult {
    let excluded: &BTreeMap<String, String> = &context.description.does_not_apply;
    let reason = excluded.get(case.id).or_else(|| excluded.get(case.group.name()));
    let begun = Instant::now();
    let trial = Trial::new(context);
    let finding = match reason {
        Some(reason) => Err(Stop::DoesNotApply(reason.clone())),
        None => trial.unless_in_doubt((case.run)(&trial)),
    };
    let (outcome, saw) = match finding {
        Ok(saw) => (Outcome::Passed, saw),
        Err(Stop::Failed(saw)) => (Outcome::Failed, saw),
        Err(Stop::Untried(needs)) => (Outcome::Untried, needs),
        Err(Stop::DoesNotApply(why)) => (Outcome::DoesNotApply, why),
    };
    CaseResult { case, outcome, saw, steps: trial.into_steps(), took: begun.elapsed() }
}
