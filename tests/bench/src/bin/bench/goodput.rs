//! Goodput under overload: the useful work that a server completes with ten times the usual connections.
//!
//! Each client sends its next request at once, also after a refusal, as the clients of a retry storm do.

use std::fs;

use anyhow::{Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};
use oncegate_test_support::postgres::Postgres;

use crate::contenders::syncing;
use crate::gateway::{self, Setup};
use crate::load::LoadRun;
use crate::process::Process;
use crate::trials::Trial;
use crate::{nginx, postgres};

/// Enough to keep each store busy, and fewer than any default limit.
const USUAL_CONNECTIONS: usize = 256;
const MANY_CONNECTIONS: usize = 10 * USUAL_CONNECTIONS;
/// Several times the pause of a refused connection.
const TURN_SECONDS: f64 = 5.0;
/// A round has ten turns.
const ROUNDS_MAX: usize = 5;
const SHARE_MIN: f64 = 0.7;

/// All clients have the same address.
const ONE_ADDRESS: (&str, &str) = ("ONCEGATE_LISTENER__MAX_CONNECTIONS_PER_ADDRESS", "4096");
const SMALL_LIMITS: &str = "[overload]\nmax_running = 256\nmax_waiting = 256\n";

/// Each store with the default limits, Redis also with smaller ones, and nginx for comparison.
pub(crate) fn under_overload(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let upstream = nginx::upstream(trial.scratch)?;
    let start = |name, store: &str, sections| {
        let setup =
            Setup { name, store, sections, environment: &[ONE_ADDRESS], ..Setup::default() };
        gateway::start(&setup, upstream.address, trial.scratch)
    };
    let on_redis = |name, sections, says| {
        let redis = syncing("everysec");
        measure(says, &start(name, &redis.url(), sections)?, trial)
    };
    let embedded = || {
        let data = trial.scratch.join("goodput-data");
        fs::create_dir_all(&data)?;
        let url = format!("embedded:{}", data.display());
        measure("the embedded store", &start("goodput-embedded", &url, "")?, trial)
    };
    let on_postgres = || {
        let server = Postgres::with_default_sizes();
        postgres::recycle_log_files(&server);
        measure("PostgreSQL", &start("goodput-postgres", &server.url("postgres"), "")?, trial)
    };
    let findings = vec![
        on_redis("goodput-redis", "", "Redis")?,
        on_redis("goodput-small", SMALL_LIMITS, "Redis, 256 running and 256 waiting")?,
        embedded()?,
        on_postgres()?,
    ];
    let (share, [many, usual]) =
        shares(&nginx::limited_proxy(upstream.address, trial.scratch)?, trial)?;
    println!(
        "P28: nginx with limit_conn keeps {:.2} ({:.2}–{:.2}) of its goodput: {many:.0} and {usual:.0} a second",
        share.median, share.least, share.most
    );
    Ok(findings)
}

fn measure(name: &str, gateway: &Process, trial: &Trial<'_>) -> Result<Finding> {
    let (share, [many, usual]) = shares(gateway, trial)?;
    let says = format!(
        "{name}: goodput with {MANY_CONNECTIONS} connections, to that with {USUAL_CONNECTIONS}: \
         {many:.0} and {usual:.0} a second"
    );
    Ok(Finding::new("P28", says, Limit::AtLeast(SHARE_MIN), share))
}

/// The ratio in each round, and the median goodput with many connections and with the usual number.
fn shares(server: &Process, trial: &Trial<'_>) -> Result<(Spread, [f64; 2])> {
    let seconds = TURN_SECONDS * trial.share.sqrt();
    let mut pairs = Vec::new();
    for round in 0..trial.rounds.min(ROUNDS_MAX) {
        let turn = |connections| goodput(server, connections, seconds, round);
        // A store slows down as it grows, so the two loads take turns at going first.
        pairs.push(if round % 2 == 0 {
            (turn(MANY_CONNECTIONS)?, turn(USUAL_CONNECTIONS)?)
        } else {
            let usual = turn(USUAL_CONNECTIONS)?;
            (turn(MANY_CONNECTIONS)?, usual)
        });
    }
    Ok(Spread::of_pairs(&pairs))
}

/// Successful first executions a second.
fn goodput(server: &Process, connections: usize, seconds: f64, round: usize) -> Result<f64> {
    let load = format!(
        "--keys fresh --label {connections}-{round} --connections {connections} --warm-up {connections} \
         --seconds {seconds} --requests {}",
        u32::MAX
    );
    let report = LoadRun::start(server, &load)?.report()?;
    // Each connection may have one request without a response when the turn ends.
    ensure!(
        report.bad([200, 503]) <= connections as u64,
        "expected only 200 and 503, and got {:?} and {} errors",
        report.statuses,
        report.errors
    );
    let succeeded = report.statuses.get(&200).copied().unwrap_or(0);
    Ok(report.per_second * succeeded as f64 / report.done as f64)
}
