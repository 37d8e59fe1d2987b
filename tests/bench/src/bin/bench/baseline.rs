//! Starts `hproxy` or `gwfloor`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::gateway::sibling_program;
use crate::process::{Process, free_address};

pub(crate) fn start(
    name: &str,
    program: &str,
    arguments: &[&str],
    upstream: SocketAddr,
    scratch: &Path,
) -> Result<Process> {
    let address = free_address()?;
    let mut command = Command::new(sibling_program(program)?);
    command.args(["--listen", &address.to_string(), "--upstream", &upstream.to_string()]);
    Process::start(name, command.args(arguments), address, scratch)
}
