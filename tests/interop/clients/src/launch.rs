//! Starts a program of `programs/`. Each prints a line when it is ready, and exits at the end of its input.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use oncegate_test_support::process::{Process, Signal};
use oncegate_test_support::suite;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::time::timeout;

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/programs");

/// Where `tests/setup.sh clients` installs.
pub(crate) const INSTALLED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/clients");

pub(crate) const PYTHON: &str = "{python}";

/// How long a program may take for its first line. A browser and a virtual machine need some seconds.
const STARTS_WITHIN: Duration = Duration::from_secs(60);

pub(crate) type Output = Lines<BufReader<ChildStdout>>;

pub(crate) struct Launched {
    pub(crate) child: Process,
    pub(crate) input: ChildStdin,
    pub(crate) first_line: String,
    /// The other lines.
    pub(crate) output: Output,
}

/// In `command`, `{programs}` is the folder beside this source, and `{installed}` is `target/clients`.
pub(crate) async fn launch(command: &[&str], variables: &[(&str, &Path)]) -> io::Result<Launched> {
    let fill = |word: &&str| word.replace("{programs}", PROGRAMS).replace("{installed}", INSTALLED);
    let mut process = suite::command(command.iter().map(fill));
    process.envs(variables.iter().copied());
    let stdio = [Stdio::piped(), Stdio::piped(), Stdio::inherit()];
    let mut child = Process::spawn(&process, Signal::SIGKILL, stdio)?;
    let input = ChildStdin::from_std(child.stdin.take().expect("stdin is a pipe"))?;
    let output = ChildStdout::from_std(child.stdout.take().expect("stdout is a pipe"))?;
    let mut output = BufReader::new(output).lines();
    match timeout(STARTS_WITHIN, output.next_line()).await?? {
        Some(first_line) => Ok(Launched { child, input, first_line, output }),
        None => Err(io::Error::other("it ended at once")),
    }
}

/// Why a program did not start, with the usual remedy.
pub(crate) fn not_started(error: &io::Error) -> String {
    format!("{error}; `tests/setup.sh clients` installs it")
}
