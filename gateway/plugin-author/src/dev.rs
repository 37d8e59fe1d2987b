//! `oncegate plugin dev`: rebuilds a plugin after each save, and shows how its results change.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use clap::Args;
use oncegate_config::bounded::{self, DOCUMENT_BYTES_MAX};
use oncegate_config::terminal::{Output, output, print_stderr};
use oncegate_plugin_host::{Plugin, Request};
use serde_json::Value;
use tokio::process::Command;

use crate::build_steps::BuildSteps;
use crate::collisions;
use crate::component::{LoadArgs, Purpose, print_warnings};
use crate::diff::differences;
use crate::evaluation::evaluate;
use crate::failure::Failure;
use crate::progress::with_progress;
use crate::recorded::RecordedRequest;
use crate::requests::read_all;
use crate::twins::{ADVICE, Twins};
use crate::watcher::SourceWatcher;

#[derive(Args)]
pub(crate) struct Dev {
    /// The plugin's directory, as `oncegate plugin new` creates it. Its README.md must have the
    /// commands that build the component, followed by `oncegate plugin run COMPONENT REQUESTS`.
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,
    #[command(flatten)]
    settings: LoadArgs,
}

/// The plugin's results, by the source text of each request.
type Answers = BTreeMap<String, Value>;

impl Dev {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let readme = self.directory.join("README.md");
        let path = readme.display();
        let text = bounded::read_text(&readme, DOCUMENT_BYTES_MAX)
            .map_err(|error| Failure::Invalid(format!("{path}: cannot be read: {error}")))?;
        let steps = BuildSteps::read(&text).ok_or_else(|| {
            Failure::Invalid(format!(
                "{path}: the first block of `sh` must have the commands that build the component, and \
                 after them `oncegate plugin run COMPONENT REQUESTS`"
            ))
        })?;
        if !steps.prepare.is_empty() {
            self.shell("preparing", &steps.prepare).await?;
        }
        // Watch only from here on, because package managers write files of their own.
        let mut watcher = SourceWatcher::watch(&self.directory)?;
        let (mut previous, mut out) = (None, output());
        loop {
            match self.build_and_run(&steps, &mut previous, &mut out).await {
                Ok(()) => {}
                Err(Failure::Invalid(reasons)) => print_stderr(reasons),
                Err(Failure::Failed(error)) => print_stderr(format_args!("{error:#}")),
            }
            writeln!(out, "waiting for the next change in {}", self.directory.display())?;
            if !out.has_reader() {
                return Ok(());
            }
            watcher.next().await?;
        }
    }

    /// Builds and loads the plugin, runs the requests, and prints what has changed.
    async fn build_and_run(
        &self,
        steps: &BuildSteps,
        previous: &mut Option<Answers>,
        out: &mut Output,
    ) -> Result<(), Failure> {
        let started = Instant::now();
        self.shell("building", &steps.build).await?;
        let built = started.elapsed();
        let component = self.directory.join(&steps.component).display().to_string();
        let plugin = self.settings.loader(&component, Purpose::Run)?.load(1).await?;
        let files = steps.requests.iter().map(|file| self.directory.join(file));
        let requests = read_all(&files.collect::<Vec<_>>())?;
        let mut answers = Answers::new();
        let mut report = String::new();
        let mut changed = 0;
        for recorded in &requests {
            let now = evaluate(&plugin, recorded).await.json;
            let before = previous.as_ref().and_then(|previous| previous.get(&recorded.source));
            let lines = differences(before, &now);
            if !lines.is_empty() {
                changed += 1;
                let _ = write!(report, "{}\n{lines}", recorded.name());
            }
            answers.insert(recorded.source.clone(), now);
        }
        write!(out, "{report}")?;
        let (all, took) = (requests.len(), started.elapsed().saturating_sub(built));
        let changed = match previous {
            None => format!("{all} requests"),
            Some(_) => format!("{changed} of {all} results changed"),
        };
        writeln!(out, "{changed}; built in {built:.1?}, loaded and asked in {took:.1?}")?;
        *previous = Some(answers);
        warn(&plugin, requests).await;
        Ok(())
    }

    /// Runs commands of the README; shows what they print if they fail.
    async fn shell(&self, what: &str, commands: &str) -> Result<(), Failure> {
        let mut shell = Command::new("sh");
        shell
            .args(["-euc", &format!("exec 2>&1\n{commands}")])
            .current_dir(&self.directory)
            .env("PATH", path_with_this_program()?)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = with_progress(what, shell.output()).await.context("sh cannot be started")?;
        match output.status.success() {
            true => Ok(()),
            false => {
                let printed = String::from_utf8_lossy(&output.stdout);
                Err(Failure::Invalid(format!(
                    "{}\n{what} failed: {}",
                    printed.trim_end(),
                    output.status
                )))
            }
        }
    }
}

/// The commands of the README call `oncegate`, which may not be installed yet.
fn path_with_this_program() -> anyhow::Result<OsString> {
    let program = env::current_exe().context("the path of this binary is unknown")?;
    let own = program.parent().map(Path::to_owned);
    let others = env::var_os("PATH").unwrap_or_default();
    Ok(env::join_paths(own.into_iter().chain(env::split_paths(&others)))?)
}

/// Prints the collisions and warnings that `check` would.
async fn warn(plugin: &Plugin, requests: Vec<RecordedRequest>) {
    let requests: Vec<Arc<Request>> =
        requests.iter().map(|recorded| recorded.view(plugin)).collect();
    if let Some(problem) = Twins::of(plugin, &requests).await.problem(plugin.manifest()) {
        print_stderr(format_args!("warning: {problem}. {ADVICE}"));
    }
    if plugin.manifest().needs.body {
        let report = collisions::find(plugin, &requests).await;
        report
            .collisions
            .iter()
            .for_each(|collision| print_stderr(format_args!("warning: {collision}")));
    }
    print_warnings(plugin);
}
