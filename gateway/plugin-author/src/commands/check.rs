//! `oncegate plugin check`: runs the checks of loading a plugin, and warns of common mistakes.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use oncegate_config::terminal::{output, print_stderr};
use oncegate_plugin_host::Plugin;
use serde_json::Value;

use crate::checks::collisions;
use crate::checks::content_key;
use crate::checks::expected;
use crate::checks::twins::{ADVICE, Twins};
use crate::component::{PluginArgs, Purpose, print_warnings};
use crate::failure::Failure;
use crate::results::evaluation::evaluate;
use crate::results::shown::text_of;
use crate::samples::recorded::RecordedRequest;
use crate::samples::requests::read_all;

#[derive(Args)]
pub(crate) struct Check {
    #[command(flatten)]
    plugin: PluginArgs,
    /// Sample requests, in the same format as for `run`. The check changes one thing at a time in
    /// each request, and the plugin must notice the change. It fails if a result differs from what
    /// its line expects.
    #[arg(value_name = "REQUESTS")]
    requests: Vec<PathBuf>,
}

impl Check {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut requests = read_all(&self.requests)?;
        let loader = self.plugin.loader(Purpose::Serve)?;
        loader.route(&mut requests);
        let plugin = loader.load_until_exit().await?;
        let manifest = plugin.manifest();
        let mut out = output();
        writeln!(out, "plugin   {} {}", manifest.name, manifest.version)?;
        writeln!(out, "sha256   {}", plugin.digest_hex())?;
        let needs = [("body", manifest.needs.body), ("principal", manifest.needs.principal)];
        let needs: Vec<&str> =
            needs.into_iter().filter(|(_, needed)| *needed).map(|(name, _)| name).collect();
        let needs = if needs.is_empty() { "the head alone".to_owned() } else { needs.join(", ") };
        writeln!(out, "needs    {needs}")?;
        let protocol = plugin.protocol_exports();
        let exports = [
            ("settle", plugin.settles()),
            ("ask, judge", plugin.probes()),
            ("interpret", protocol.interpret),
            ("refuse", protocol.refuse),
            ("remember", protocol.remember),
            ("adapt", protocol.adapt),
        ];
        let optional: Vec<&str> =
            exports.into_iter().filter(|(_, exported)| *exported).map(|(name, _)| name).collect();
        writeln!(out, "answers  {}", [&["derive"], optional.as_slice()].concat().join(", "))?;
        if let Some(policy) = &loader.policy {
            writeln!(out, "policy   {}", policy.path.display())?;
        }
        let (results, mut warnings) = evaluate_all(plugin, &requests).await;
        if requests.is_empty() {
            requests.push(collisions::sample());
            loader.route(&mut requests);
        }
        if !plugin.starts_configured() {
            writeln!(out, "note     `configure` is called for each request, and not only once")?;
        }
        if manifest.needs.body {
            let report = collisions::find(plugin, &requests).await;
            let collisions::CollisionReport { tried, significant, .. } = report;
            writeln!(
                out,
                "values   {significant} of {tried} in the sample bodies are part of the key or the fingerprint"
            )?;
            for collision in &report.collisions {
                if collision.is_refused {
                    writeln!(out, "note     {collision}")?;
                } else {
                    warnings += 1;
                    print_stderr(format_args!("warning: {collision}"));
                }
            }
            if report.significant == 0 && self.requests.is_empty() {
                writeln!(
                    out,
                    "         add a file of your own requests to have their values tried"
                )?;
            }
        }
        let is_built_in = self.plugin.component.starts_with("builtin:");
        let views: Vec<_> = requests.iter().map(|recorded| recorded.view(plugin)).collect();
        if !is_built_in && content_key::is_made_by(plugin, &views).await {
            warnings += 1;
            print_stderr(format_args!("warning: {}", content_key::WARNING));
        }
        let twins = Twins::of(plugin, &requests).await;
        if twins.tried > 0 {
            writeln!(out, "changes  {}", twins.summary())?;
        }
        match twins.problem(manifest) {
            // Built-in plugins ignore parts on purpose, as their protocol or their `config` says.
            Some(problem) if is_built_in => {
                writeln!(out, "note     {problem}")?;
            }
            Some(problem) => {
                warnings += 1;
                print_stderr(format_args!("warning: {problem}. {ADVICE}"));
            }
            // A plugin that interprets responses or probes the upstream may leave the keys to another plugin.
            None if twins.tried > 0 || plugin.settles() || plugin.probes() => {}
            None => writeln!(
                out,
                "note     no request got a key, so no fingerprint was checked; add requests that get one"
            )?,
        }
        warnings += print_warnings(plugin);
        let passed = expected::verify(&loader, plugin, &requests, &results).await?;
        if passed > 0 {
            writeln!(out, "expect   {passed} passed")?;
        }
        let verdict = if warnings == 0 { "ok: it loads" } else { "see the warnings; it loads" };
        writeln!(out, "{verdict}, and fresh instances agree on the sample requests")?;
        Ok(())
    }
}

/// Evaluates the requests. Prints each failure, and returns the results and the number of failures.
async fn evaluate_all(plugin: &Plugin, requests: &[RecordedRequest]) -> (Vec<Value>, usize) {
    let mut results = Vec::new();
    let mut failures = 0;
    for recorded in requests {
        let json = evaluate(plugin, recorded).await.json;
        let optional = ["settle", "probe", "interpret", "refuse", "remember", "adapt"];
        let optional = optional.map(|question| (question, &json[question]));
        for (question, result) in [("derive", &json)].into_iter().chain(optional) {
            if !result["failed"].is_null() {
                failures += 1;
                let why = text_of(&result["failed"]);
                print_stderr(format_args!(
                    "warning: {}: {question} failed: {why}",
                    recorded.name()
                ));
            }
        }
        results.push(json);
    }
    (results, failures)
}
