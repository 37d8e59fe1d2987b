//! The programs that are measured, as they are released, and the service that they call.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use oncegate_test_support::http1::{Connection, Request};
use oncegate_test_support::process::{Process, Signal};
use oncegate_test_support::usage;
use tokio::time::timeout;

use crate::TIMEOUT;

/// Beside the folder of this program.
pub(crate) fn measured(name: &str) -> PathBuf {
    let own = std::env::current_exe().expect("a process knows its program");
    let target = own.ancestors().nth(2).expect("it lies in a folder of the target directory");
    let path = target.join("release").join(name);
    assert!(path.is_file(), "no {}: run `make bench-events`, which builds it", path.display());
    path
}

/// Starts one of them. Its output is a pipe.
pub(crate) fn spawn(name: &str, arguments: &[&str]) -> Process {
    let stdio = [Stdio::null(), Stdio::piped(), Stdio::inherit()];
    Process::spawn(Command::new(measured(name)).args(arguments), Signal::SIGKILL, stdio)
        .expect("the program can be run")
}

/// The most resident memory that a process has had.
pub(crate) fn memory_peak_bytes(pid: u32) -> f64 {
    usage::status_bytes(pid, "VmHWM").expect("the process runs") as f64
}

pub(crate) struct Effect {
    address: SocketAddr,
    _program: Process,
}

impl Effect {
    /// `takes` is how many milliseconds each effect takes.
    pub(crate) fn start(takes: u32) -> Self {
        let mut program = spawn("effect", &[&takes.to_string()]);
        let printed = program.stdout.take().expect("its output is a pipe");
        let mut line = String::new();
        BufReader::new(printed).read_line(&mut line).expect("it says where it listens");
        let address = line.trim().strip_prefix("http://").and_then(|address| address.parse().ok());
        Self { address: address.expect("an address"), _program: program }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Waits until so many events have got through.
    pub(crate) async fn until(&self, events: u64) {
        let mut connection = Connection::to(self.address).await;
        connection.send(&Request::get(&format!("/{events}"))).await.expect("the service runs");
        let response = timeout(TIMEOUT, connection.response("GET")).await;
        let response = response.unwrap_or_else(|_| panic!("waited in vain for {events} events"));
        assert_eq!(response.expect("an answer").status, 200);
    }
}
