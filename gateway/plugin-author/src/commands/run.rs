//! `oncegate plugin run`: runs a plugin on sample requests, and prints its decision and key for each.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use oncegate_config::terminal::{output, print_stderr};

use crate::component::{PluginArgs, Purpose, print_warnings};
use crate::failure::Failure;
use crate::results::evaluation::{Evaluation, evaluate};
use crate::results::shown::text_of;
use crate::results::{printed, retention};
use crate::samples::recorded::RecordedRequest;
use crate::samples::requests::read_all;

/// Printed after a retention if no route is known, because a gateway may then apply a shorter one.
const UNCAPPED: &str = " (at most `retention_max` of the route, by default 1day; `plugin run --policy` shows what applies)";

#[derive(Args)]
pub(crate) struct Run {
    #[command(flatten)]
    plugin: PluginArgs,
    /// Files of requests, one JSON object per line; `-` is standard input. A file that ends in
    /// `.http` holds one captured request as an HTTP/1.1 message.
    #[arg(required = true, value_name = "REQUESTS")]
    requests: Vec<PathBuf>,
    /// Print one JSON object for each request.
    #[arg(long)]
    json: bool,
}

impl Run {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut requests = read_all(&self.requests)?;
        let loader = self.plugin.loader(Purpose::Run)?;
        loader.route(&mut requests);
        let plugin = loader.load_until_exit().await?;
        let names_policy = self.plugin.settings.policy.is_some();
        let mut out = output();
        let mut failed = 0;
        for recorded in &requests {
            let mut evaluation = evaluate(plugin, recorded).await;
            match names_policy {
                true => retention::apply(recorded.guard(), &mut evaluation.json),
                // Without `--policy`, JSON has the plugin's own retention: scripts compare it with saved output.
                false if self.json => {}
                false => retention::cap(recorded.guard(), &mut evaluation.json),
            }
            failed += u32::from(evaluation.failed);
            if self.json {
                evaluation.printed.iter().for_each(print_stderr);
                writeln!(out, "{}", evaluation.json)?;
            } else {
                let has_route = names_policy || recorded.guard().is_some();
                print_evaluation(&mut out, recorded, &evaluation, has_route)?;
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
fn print_evaluation(
    out: &mut impl Write,
    recorded: &RecordedRequest,
    evaluation: &Evaluation,
    has_route: bool,
) -> std::io::Result<()> {
    write!(out, "{}\n{}", recorded.name(), printed::indented(&evaluation.printed))?;
    for (name, value) in evaluation.json.as_object().into_iter().flatten() {
        let limit = if name == "retention" && !has_route { UNCAPPED } else { "" };
        writeln!(out, "  {name:<12} {}{limit}", text_of(value))?;
    }
    Ok(())
}
