//! Runs `loadgen`, and reads its report.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use oncegate_test_support::process::{self, Signal};
use serde::Deserialize;

use crate::gateway::sibling_program;
use crate::process::Process;

/// The report of `loadgen`.
#[derive(Deserialize)]
pub(crate) struct Report {
    pub(crate) done: u64,
    pub(crate) errors: u64,
    pub(crate) statuses: BTreeMap<u16, u64>,
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
    /// The CPU time of `loadgen` itself for one request.
    pub(crate) cpu_us: f64,
}

impl Report {
    pub(crate) fn bad(&self, expected: [u16; 2]) -> u64 {
        let strange = self.statuses.iter().filter(|(status, _)| !expected.contains(status));
        self.errors + strange.map(|(_, count)| count).sum::<u64>()
    }
}

/// A running `loadgen`. Stopped on drop.
pub(crate) struct LoadRun(process::Process);

impl LoadRun {
    /// `arguments` are separated by spaces.
    pub(crate) fn start(server: &Process, arguments: &str) -> Result<Self> {
        Self::spawn(command(server, arguments)?)
    }

    /// As [`LoadRun::start`], but returns when `loadgen` has connected and is about to send.
    pub(crate) fn prepared(server: &Process, arguments: &str) -> Result<Self> {
        Self::ready(command(server, arguments)?)?.go()
    }

    pub(crate) fn spawn(loadgen: Command) -> Result<Self> {
        Ok(Self(spawn_piped(&loadgen)?))
    }

    /// Returns when `loadgen` has connected and warmed up. It then waits for [`LoadRun::go`].
    pub(crate) fn ready(mut loadgen: Command) -> Result<Self> {
        loadgen.arg("--on-command");
        let mut sending = Self::spawn(loadgen)?;
        let stdout = sending.0.stdout.as_mut().context("a pipe")?;
        ensure!(BufReader::new(stdout).read_line(&mut String::new())? > 0, "loadgen failed");
        Ok(sending)
    }

    pub(crate) fn go(mut self) -> Result<Self> {
        self.0.stdin.as_mut().context("a pipe")?.write_all(b"go\n")?;
        Ok(self)
    }

    pub(crate) fn has_ended(&mut self) -> Result<bool> {
        Ok(self.0.try_wait()?.is_some())
    }

    pub(crate) fn report(mut self) -> Result<Report> {
        let mut said = String::new();
        self.0.stdout.take().context("a pipe")?.read_to_string(&mut said)?;
        serde_json::from_str(&said).context("loadgen failed")
    }

    /// As [`LoadRun::report`]. Every response must have this status.
    pub(crate) fn answered(self, status: u16) -> Result<Report> {
        let report = self.report()?;
        let Report { done, errors, statuses, .. } = &report;
        ensure!(
            *done > 0 && report.bad([status; 2]) == 0,
            "expected only {status}, and got {statuses:?} and {errors} errors"
        );
        Ok(report)
    }
}

/// Starts `loadgen` with pipes for its input and output.
pub(crate) fn spawn_piped(loadgen: &Command) -> Result<process::Process> {
    let stdio = [Stdio::piped(), Stdio::piped(), Stdio::inherit()];
    Ok(process::Process::spawn(loadgen, Signal::SIGKILL, stdio)?)
}

fn command(server: &Process, arguments: &str) -> Result<Command> {
    let mut loadgen = Command::new(sibling_program("loadgen")?);
    loadgen.arg(server.address.to_string()).args(arguments.split(' '));
    Ok(loadgen)
}
