//! The time and peak memory of the commands that read every record.

use std::fs::{self, File};
use std::process::Stdio;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};
use oncegate_test_support::process::{Process, Signal};
use oncegate_test_support::usage::{processor_time, status_bytes};

use super::SMALL;
use super::rows::{FIRST_POLICY, KEYED};
use super::site::{Site, Store, Traffic};
use crate::contenders::syncing;
use crate::process::LOOK_EVERY;
use crate::trials::Trial;

pub(super) const TARGET: &str = "R6";

const RECORDS: f64 = 100_000.0;
/// Records are added in turns of this size, including the warm-up. Each turn has the same number for each caller.
const TURN_RECORDS: u64 = 5_000;
/// The limit for a command's own memory, whatever the number of records.
const PEAK_MIB_MAX: f64 = 64.0;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
const LOST_KEY: &str = "5f0c2a9e-7b31-4d68-9a04-c3e8d1b67f25";

/// One execution of a command.
struct Usage {
    time: Duration,
    /// Of the command, the gateway and its Redis together.
    cpu: Duration,
    peak_bytes: u64,
    output: String,
}

/// Fills a Redis, and runs each command once. Returns the table in Markdown.
pub(super) fn measure(trial: &Trial<'_>, findings: &mut Vec<Finding>) -> Result<String> {
    let site = Site::start(FIRST_POLICY, Store::Redis, trial.scratch)?;
    let turns = (RECORDS * trial.share / TURN_RECORDS as f64).ceil() as u64;
    for _ in 0..turns {
        site.turn(&KEYED, Traffic { requests: TURN_RECORDS - SMALL.connections as u64, ..SMALL })?;
    }
    let records = turns * TURN_RECORDS;

    let list = run(&site, "keys list --all --state all")?;
    let lines = list.output.lines().count() as u64;
    ensure!(lines >= records, "the list of {records} records has {lines} lines");

    let search = run(&site, "keys list --all --state in-flight")?;

    let erase = run(&site, &format!("keys erase --scope {}", site.callers[0]))?;
    let of_caller = (records / SMALL.callers as u64).to_string();
    let has_count = erase.output.split_whitespace().any(|word| word == of_caller);
    ensure!(has_count, "expected {of_caller} responses to erase: {}", erase.output);

    // Without an unknown outcome, this command would read no other record.
    site.leave_unknown(LOST_KEY)?;
    fs::write(site.directory().join("executed.txt"), LOST_KEY)?;
    let reconcile = run(&site, "keys reconcile executed.txt --apply --by bench")?;
    let unknown = run(&site, "keys list --all --state unknown")?.output;
    ensure!(!unknown.contains(LOST_KEY), "the outcome is still unknown: {}", reconcile.output);

    let target = syncing("everysec");
    let copy =
        run(&site, &format!("store copy --from {} --to {}", site.redis()?.url(), target.url()))?;
    let copied: u64 = target.cli(&["DBSIZE"]).trim().parse()?;
    ensure!(copied >= records, "the copy of {records} records has {copied} keys");

    let mut table = format!(
        "| command, with {},000 records | seconds | CPU time for each record | the command's peak memory |\n\
         |---|---|---|---|\n",
        records / 1000
    );
    for (name, usage) in [
        ("`keys list --all --state all`", list),
        ("`keys list --all --state in-flight`", search),
        ("`keys erase --scope`", erase),
        ("`keys reconcile`, for one unknown outcome", reconcile),
        ("`store copy`", copy),
    ] {
        let seconds = usage.time.as_secs_f64();
        let cpu_us = usage.cpu.as_secs_f64() * 1e6 / records as f64;
        let peak_mib = usage.peak_bytes as f64 / f64::from(1 << 20);
        let emphasis = if peak_mib > PEAK_MIB_MAX { "**" } else { "" };
        table.push_str(&format!(
            "| {name} | {seconds:.1} | {cpu_us:.0} µs | {emphasis}{peak_mib:.0} MiB{emphasis} |\n"
        ));
        let says = format!("{name} with {records} records: peak memory in MiB");
        let found = Spread::of(vec![peak_mib]);
        findings.push(Finding::new(TARGET, says, Limit::AtMost(PEAK_MIB_MAX), found));
    }
    Ok(table + "\n")
}

/// `arguments` are separated by spaces.
fn run(site: &Site, arguments: &str) -> Result<Usage> {
    let mut command = site.command()?;
    command.args(arguments.split(' '));
    let path = site.directory().join("command.log");
    let log = File::create(&path)?;
    let stdio = [Stdio::null(), log.try_clone()?.into(), log.into()];

    let servers_before = site.cpu();
    let start = Instant::now();
    let mut process = Process::spawn(&command, Signal::SIGKILL, stdio)?;
    // The kernel forgets the peak when the process ends, but keeps its CPU time until it is reaped.
    let mut peak_bytes = 0;
    while let Some(bytes) = status_bytes(process.id(), "VmHWM") {
        ensure!(start.elapsed() < COMMAND_TIMEOUT, "{arguments}: timed out");
        peak_bytes = bytes;
        sleep(LOOK_EVERY);
    }
    let time = start.elapsed();
    let cpu = processor_time(process.id()) + site.cpu() - servers_before;

    let status = process.wait()?;
    let output = fs::read_to_string(path)?;
    ensure!(status.success(), "{arguments}: {}", output.lines().last().unwrap_or_default());
    Ok(Usage { time, cpu, peak_bytes, output })
}
