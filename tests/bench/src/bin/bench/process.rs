//! Servers that the driver starts, and their processor time and memory.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use oncegate_test_support::process::{self, Signal};
use oncegate_test_support::usage::{cpu_of, proportional_bytes, status_bytes, tree};

/// A gateway may have to compile a plugin in Python.
pub(crate) const START_WITHIN: Duration = Duration::from_secs(90);
const START_UNDER_VALGRIND_WITHIN: Duration = Duration::from_secs(600);
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(2);

/// A server of this run, with everything that it starts itself. Ended when dropped.
pub(crate) struct Process {
    child: process::Process,
    pub(crate) address: SocketAddr,
}

impl Process {
    /// Starts it and waits until it takes connections. Its output goes to `NAME.log` in `scratch`.
    pub(crate) fn start(
        name: &str,
        command: &Command,
        address: SocketAddr,
        scratch: &Path,
    ) -> Result<Self> {
        ensure!(!responds(address), "{name}: somebody else listens on {address}");
        let log = scratch.join(format!("{name}.log"));
        let output = File::create(&log)?;
        let stdio = [Stdio::null(), output.try_clone()?.into(), output.into()];
        let child = process::Process::spawn(command, Signal::SIGTERM, stdio)
            .with_context(|| format!("{name}: cannot start {:?}", command.get_program()))?;
        let mut process = Self { child, address };
        let is_slow = command.get_program() == "valgrind";
        let deadline =
            Instant::now() + if is_slow { START_UNDER_VALGRIND_WITHIN } else { START_WITHIN };
        while !responds(address) {
            let ended = process.child.try_wait()?;
            if ended.is_some() || Instant::now() > deadline {
                let said = fs::read_to_string(&log).unwrap_or_default();
                bail!("{name} does not listen on {address} ({ended:?}):\n{said}");
            }
            sleep(LOOK_EVERY);
        }
        Ok(process)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Processor time of all its processes so far.
    pub(crate) fn cpu(&self) -> Duration {
        tree(self.pid()).into_iter().map(cpu_of).sum()
    }

    /// Memory of all its processes; what they share counts once.
    pub(crate) fn memory_bytes(&self) -> u64 {
        tree(self.pid()).into_iter().map(proportional_bytes).sum()
    }

    /// The sum of a size in `/proc/PID/status`, such as `VmHWM`, over all its processes.
    pub(crate) fn status_bytes(&self, field: &str) -> Result<u64> {
        let size = |pid| {
            status_bytes(pid, field).with_context(|| format!("the kernel does not report {field}"))
        };
        tree(self.pid()).into_iter().map(size).sum()
    }
}

pub(crate) fn responds(address: SocketAddr) -> bool {
    match TcpStream::connect_timeout(&address, Duration::from_secs(1)) {
        Ok(_) => true,
        Err(error) => error.kind() == ErrorKind::TimedOut,
    }
}

/// An unused address.
pub(crate) fn free_address() -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("no free port")?;
    Ok(listener.local_addr()?)
}
