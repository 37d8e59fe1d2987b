//! `oncegate plugin build`: builds a plugin, and tests it with its sample requests.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use clap::Args;
use oncegate_config::terminal::{Output, output, print_stderr};
use oncegate_plugin_host::Plugin;
use serde_json::Value;

use crate::checks::twins::{ADVICE, Twins};
use crate::checks::{collisions, constant_key, expected};
use crate::component::{LoadArgs, Loader, Purpose, print_warnings, read_component};
use crate::failure::Failure;
use crate::project::Project;
use crate::project::builds::Builds;
use crate::results::diff::differences;
use crate::results::evaluation::evaluate;
use crate::results::{printed, retention};
use crate::samples::recorded::RecordedRequest;
use crate::samples::requests::read_all;

#[derive(Args)]
pub(crate) struct Build {
    /// The plugin's directory, as `oncegate plugin new` creates it. Its README.md must have the
    /// commands that build the component, followed by `oncegate plugin run COMPONENT REQUESTS`.
    #[arg(value_name = "DIR", default_value = ".")]
    pub(crate) directory: PathBuf,
    #[command(flatten)]
    settings: LoadArgs,
}

/// The plugin's results, by the source text of each request.
pub(crate) type Results = BTreeMap<String, Value>;

impl Build {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut project = Project::open(&self.directory)?;
        project.check_toolchain().await?;
        // This fills the compile cache, so `oncegate serve` does not exceed its time limit for compiling.
        self.round(&mut project, Purpose::Serve, &mut Results::new(), &mut output()).await
    }

    /// Builds and tests the plugin, and prints what differs from `previous`. Only a build that passes replaces
    /// the component.
    pub(crate) async fn round(
        &self,
        project: &mut Project,
        purpose: Purpose,
        previous: &mut Results,
        out: &mut Output,
    ) -> Result<(), Failure> {
        let mut requests = read_all(&project.request_files())?;
        project.install().await?;
        let component = project.component();
        let builds = Builds::of(Path::new(&component));
        let untested = builds.untested();
        let replaced = builds.begin()?;
        let started = Instant::now();
        let result = project.build(&untested).await;
        builds.take_back(replaced.as_ref())?;
        result?;
        let build_time = started.elapsed();

        let file = if untested.exists() { &untested.display().to_string() } else { &component };
        let bytes = read_component(file)?;
        let tested = async {
            let loader =
                self.settings.loader_of(&component, bytes.clone(), &[&component], purpose)?;
            loader.route(&mut requests);
            let plugin = loader.load(1).await?;
            let run = run_requests(&loader, &plugin, &requests, previous, out).await?;
            let run_time = started.elapsed().saturating_sub(build_time);
            let summary = &run.summary;
            writeln!(
                out,
                "{summary}; built in {build_time:.1?}, loaded and run in {run_time:.1?}"
            )?;
            judge(&loader, &plugin, &requests, &run).await
        };
        let passed = tested.await.inspect_err(|_| {
            print_stderr(format_args!(
                "note: {component} was not written; this build is in {file}"
            ));
        })?;

        builds.publish(&bytes)?;
        if let Some(replaced) = replaced.filter(|replaced| replaced.bytes != bytes) {
            writeln!(out, "the previous build is kept as {}", replaced.copy.display())?;
        }
        writeln!(out, "ok: wrote {component}; expectations: {passed} passed")?;
        Ok(())
    }
}

/// The plugin's results for the sample requests.
struct SampleRun {
    /// The result for each request.
    results: Vec<Value>,
    failed: usize,
    summary: String,
}

/// Runs the plugin on each request, prints each result that differs from `previous`, and updates `previous`.
async fn run_requests(
    loader: &Loader,
    plugin: &Plugin,
    requests: &[RecordedRequest],
    previous: &mut Results,
    out: &mut Output,
) -> Result<SampleRun, Failure> {
    let mut results = Vec::new();
    let mut shown = Results::new();
    let mut changed = 0;
    let mut failed = 0;
    for recorded in requests {
        let mut evaluation = evaluate(plugin, recorded).await;
        results.push(evaluation.json.clone());
        retention::cap(recorded.guard(), &mut evaluation.json);
        if let Some(policy) = loader.policy.as_ref().filter(|_| recorded.guard().is_none()) {
            let policy = policy.path.display();
            evaluation.json["route"] = format!("none: {policy} does not guard this request").into();
        }
        let before = previous.get(&recorded.source);
        changed += usize::from(before != Some(&evaluation.json));
        failed += usize::from(evaluation.failed);
        // A failure is shown until it is fixed.
        let lines = differences(before.filter(|_| !evaluation.failed), &evaluation.json);
        if !lines.is_empty() || !evaluation.printed.is_empty() {
            write!(out, "{}\n{}{lines}", recorded.name(), printed::indented(&evaluation.printed))?;
        }
        shown.insert(recorded.source.clone(), evaluation.json);
    }
    let summary = match previous.is_empty() {
        true => format!("{} requests", requests.len()),
        false => format!("{changed} of {} results changed", requests.len()),
    };
    *previous = shown;
    Ok(SampleRun { results, failed, summary })
}

/// Decides whether the build passes, and prints warnings. If it passes, returns how many requests have expectations.
async fn judge(
    loader: &Loader,
    plugin: &Arc<Plugin>,
    requests: &[RecordedRequest],
    SampleRun { results, failed, .. }: &SampleRun,
) -> Result<usize, Failure> {
    warn(plugin, requests).await;
    let passed = expected::verify(loader, plugin, requests, results).await?;
    if *failed > 0 {
        let total = requests.len();
        return Err(Failure::Invalid(format!("the plugin failed on {failed} of {total} requests")));
    }
    // This check comes last: it sends incomplete requests, and a plugin's failures on those must not affect the result.
    if let Some(warning) = constant_key::find(plugin, requests).await {
        print_stderr(format_args!("warning: {warning}"));
    }
    Ok(passed)
}

/// Prints the collisions and warnings that `check` would.
async fn warn(plugin: &Plugin, requests: &[RecordedRequest]) {
    if let Some(problem) = Twins::of(plugin, requests).await.problem(plugin.manifest()) {
        print_stderr(format_args!("warning: {problem}. {ADVICE}"));
    }
    if plugin.manifest().needs.body {
        for collision in collisions::find(plugin, requests).await.collisions {
            let kind = if collision.is_refused { "note" } else { "warning" };
            print_stderr(format_args!("{kind}: {collision}"));
        }
    }
    print_warnings(plugin);
}
