//! `oncegate plugin dev`: rebuilds a plugin after each save, and shows how its results change.

use std::io::Write as _;

use oncegate_config::terminal::{output, print_stderr};

use crate::commands::build::{Build, Results};
use crate::component::Purpose;
use crate::failure::Failure;
use crate::project::Project;
use crate::project::watcher::SourceWatcher;

pub(crate) async fn run(build: Build) -> Result<(), Failure> {
    let mut project = Project::open(&build.directory)?;
    // A missing toolchain is only a warning, because the author may install it while this command waits.
    if let Err(failure) = project.check_toolchain().await {
        print_stderr(format_args!("warning: {}", failure.text()));
    }
    project.install().await?;
    // Watch only from here on, because package managers write files of their own.
    let mut watcher = SourceWatcher::watch(&build.directory)?;
    let mut previous = Results::new();
    let mut out = output();
    loop {
        if let Err(failure) = build.round(&mut project, Purpose::Run, &mut previous, &mut out).await
        {
            print_stderr(failure.text());
        }
        writeln!(out, "waiting for the next change in {}", build.directory.display())?;
        if !out.has_reader() {
            return Ok(());
        }
        watcher.next().await?;
    }
}
