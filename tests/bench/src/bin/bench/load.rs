//! Loads that a trial describes by the arguments of `volley`.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::gateway::beside_us;
use crate::process::Process;
use crate::series::Report;

/// A load under way. Ended when dropped.
pub(crate) struct Sending(Child);

impl Sending {
    /// `arguments` are separated by spaces.
    pub(crate) fn start(server: &Process, arguments: &str) -> Result<Self> {
        let mut volley = Command::new(beside_us("volley")?);
        volley.arg(server.address.to_string()).args(arguments.split(' '));
        Ok(Self(volley.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?))
    }

    /// As [`Sending::start`], but returns when `volley` has connected and is about to send.
    pub(crate) fn prepared(server: &Process, arguments: &str) -> Result<Self> {
        let mut sending = Self::start(server, &format!("{arguments} --on-command"))?;
        let Child { stdin, stdout, .. } = &mut sending.0;
        BufReader::new(stdout.as_mut().context("a pipe")?).read_line(&mut String::new())?;
        stdin.as_mut().context("a pipe")?.write_all(b"go\n")?;
        Ok(sending)
    }

    pub(crate) fn has_ended(&mut self) -> Result<bool> {
        Ok(self.0.try_wait()?.is_some())
    }

    /// Waits for its end. Every answer must have this status.
    pub(crate) fn answered(mut self, status: u16) -> Result<Report> {
        let mut said = String::new();
        self.0.stdout.take().context("a pipe")?.read_to_string(&mut said)?;
        let report: Report = serde_json::from_str(&said).context("volley failed")?;
        let Report { done, errors, statuses, .. } = &report;
        ensure!(
            *done > 0 && report.bad([status; 2]) == 0,
            "expected only {status}, and got {statuses:?} and {errors} errors"
        );
        Ok(report)
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
