//! `oncegate shadow report`: tells whether the routes in shadow mode are safe to enforce.
//!
//! In *shadow mode*, the gateway forwards every request and only counts what it would have done. The gateway
//! computes the verdicts. This command prints them and sets the exit code.

use std::io::Write;

use clap::{Args, Subcommand};
use oncegate_admin_api::{ShadowReport, ShadowRoute, ShadowVerdict};

use super::admin_client::{AdminClient, Received};
use super::failure::Failure;

pub(super) const EXAMPLES: &str = "\
Examples:
  oncegate shadow report --config policies/
      Shows what the routes with `mode = \"shadow\"` would have done in the last seven days, and
      whether it is safe to enforce them. The exit code is 3 if that is not safe for one of them.";

#[derive(Args)]
pub(super) struct Shadow {
    #[command(subcommand)]
    command: ShadowCommand,
}

#[derive(Subcommand)]
enum ShadowCommand {
    /// Report for each route in shadow mode whether it is safe to enforce, and why.
    Report(ReportArguments),
}

#[derive(Args)]
struct ReportArguments {
    #[command(flatten)]
    admin: AdminClient,
    /// How many hours to look back, up to 744.
    #[arg(long, default_value_t = 168)]
    hours: u64,
}

pub(super) async fn run(shadow: Shadow) -> Result<(), Failure> {
    let ShadowCommand::Report(report) = shadow.command;
    let path = format!("/shadow?hours={}", report.hours);
    let response: Received<ShadowReport> = report.admin.get(&path).await?;
    let ShadowReport { from, routes } = &response.body;
    report.admin.print(&response.json, |out| {
        writeln!(out, "since {from}")?;
        routes.iter().try_for_each(|route| print(out, route))
    })?;
    match routes.iter().all(|route| route.enforce == ShadowVerdict::Yes) {
        true if routes.is_empty() => {
            Err(Failure::UnexpectedState("no route is in shadow mode".to_owned()))
        }
        true => Ok(()),
        false => Err(Failure::UnexpectedState("not every policy may be enforced".to_owned())),
    }
}

fn print(out: &mut dyn Write, route: &ShadowRoute) -> std::io::Result<()> {
    let verdict = match route.enforce {
        ShadowVerdict::Yes => "yes, this policy may be enforced",
        ShadowVerdict::Wait => "wait, too little was seen",
        ShadowVerdict::No => "no, look at these first",
    };
    writeln!(out, "\n{}: {verdict}", route.operation)?;
    for why in &route.because {
        writeln!(out, "  - {why}")?;
    }
    let responses = &route.responses;
    writeln!(
        out,
        "  requests {}, repeats {}, responses to repeats: {} the same, {} different, {} different \
         without a client's key; not judged {}",
        route.requests,
        route.duplicates,
        responses.same,
        responses.other,
        responses.other_derived,
        route.not_judged,
    )
}
