//! `oncegate plugin run`: what a plugin decides about requests.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use oncegate_config::terminal::output;
use serde_json::Value;

use crate::component::{PluginArgs, Purpose, print_warnings};
use crate::evaluation::evaluate;
use crate::failure::Failure;
use crate::recorded::RecordedRequest;
use crate::requests::read_all;
use crate::retention;

/// Follows a retention that no route has limited.
const UNCAPPED: &str = " (at most `retention_max` of the route, by default 1day; `plugin run --policy` shows what applies)";

#[derive(Args)]
pub(crate) struct Run {
    #[command(flatten)]
    plugin: PluginArgs,
    /// Files of requests, one JSON object per line; `-` is standard input. A file that ends in
    /// `.http` holds one captured request as an HTTP/1.1 message.
    #[arg(required = true, value_name = "REQUESTS")]
    requests: Vec<PathBuf>,
    /// A policy file or directory: show the retention that the route of each request applies.
    #[arg(long, value_name = "PATH")]
    policy: Option<PathBuf>,
    /// Print one JSON object for each request.
    #[arg(long)]
    json: bool,
}

impl Run {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let requests = read_all(&self.requests)?;
        let policy = self.policy.as_deref().map(retention::read_policy).transpose()?;
        let plugin = self.plugin.load(Purpose::Run).await?;
        let mut out = output();
        let mut failed = 0;
        for recorded in &requests {
            let mut evaluation = evaluate(plugin, recorded).await;
            if let Some(policy) = &policy {
                retention::apply(policy, &recorded.request, &mut evaluation.json);
            }
            failed += u32::from(evaluation.failed);
            if self.json {
                writeln!(out, "{}", evaluation.json)?;
            } else {
                print_evaluation(&mut out, recorded, &evaluation.json, policy.is_some())?;
            }
        }
        print_warnings(plugin);
        match failed {
            0 => Ok(()),
            n => Err(Failure::Failed(anyhow::anyhow!("the plugin failed {n} times"))),
        }
    }
}

/// Prints the request, and its result below it. `has_route`: a route has limited the retention.
pub(crate) fn print_evaluation(
    out: &mut impl Write,
    recorded: &RecordedRequest,
    json: &Value,
    has_route: bool,
) -> std::io::Result<()> {
    writeln!(out, "{}", recorded.name())?;
    for (name, value) in json.as_object().into_iter().flatten() {
        let limit = if name == "retention" && !has_route { UNCAPPED } else { "" };
        writeln!(out, "  {name:<12} {}{limit}", text_of(value))?;
    }
    Ok(())
}

/// Formats a JSON value for the text output.
pub(crate) fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text_of).collect::<Vec<_>>().join(", "),
        Value::Object(members) => {
            let member = |(name, value): (&String, &Value)| format!("{name}={}", text_of(value));
            members.iter().map(member).collect::<Vec<_>>().join(", ")
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}
