//! Starts `hproxy` or `gwfloor` for a measurement outside the rounds.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::gateway::beside_us;
use crate::process::{Process, free_address};

pub(crate) fn start(
    program: &str,
    arguments: &[&str],
    upstream: SocketAddr,
    scratch: &Path,
) -> Result<Process> {
    let address = free_address()?;
    let mut command = Command::new(beside_us(program)?);
    command.args(["--listen", &address.to_string(), "--upstream", &upstream.to_string()]);
    Process::start(program, command.args(arguments), address, scratch)
}
