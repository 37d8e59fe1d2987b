//! `oncegate store copy` copies or moves records between two stores. `oncegate store unmark` reopens a store.
//!
//! A copy or a move leaves a *mark* in the store that must not be used, so that gateways never execute requests on
//! both stores. Such a store is *closed*. The work is done in `oncegate_server::moving`. This file has the
//! arguments and the output.

mod progress;
mod sides;

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use oncegate_config::terminal::output;
use oncegate_server::moving::{self, Copied, CopyOptions, Refused, Side};

use self::progress::Display;
use self::sides::Named;
use super::failure::Failure;

pub(super) const EXAMPLES: &str = "\
Examples:
  oncegate store copy --from embedded:./data --to redis://redis:6379 --move
  oncegate store copy --from old/oncegate.toml --to new/oncegate.toml --move
  ONCEGATE_TO_PASSWORD=… oncegate store copy --from embedded:/backups/monday --to redis://redis:6379
  oncegate store unmark redis://redis:6379

The steps of a move under traffic are in docs/operations/moving.md.";

#[derive(Args)]
pub(super) struct Store {
    #[command(subcommand)]
    command: StoreCommand,
}

#[derive(Subcommand)]
enum StoreCommand {
    /// Copy records, ledger and policy history to another store. Run it again to resume, or to copy
    /// what has changed since.
    #[command(after_help = EXAMPLES)]
    Copy(CopyStore),
    /// Let gateways use a store that is closed. Use this to cancel a move, or to start using a
    /// copy.
    Unmark(Unmark),
}

#[derive(Args)]
struct CopyStore {
    /// The source: the URL of a store, or a policy that names it. ONCEGATE_FROM_PASSWORD sets its
    /// password. The other fields of the section `store` have similar variables.
    #[arg(long, value_name = "STORE")]
    from: String,
    /// The target: the URL of a store, or a policy that names it. ONCEGATE_TO_PASSWORD and similar
    /// variables set its fields.
    #[arg(long, value_name = "STORE")]
    to: String,
    /// Close the source permanently, and open the target. Without this, gateways refuse to use the
    /// target.
    #[arg(long = "move")]
    moves: bool,
    /// How long --move waits for running executions. Those that take longer get an unknown outcome.
    #[arg(long, value_name = "DURATION", default_value = "60s", requires = "moves")]
    #[arg(value_parser = humantime::parse_duration)]
    wait: Duration,
    /// Delete the data that the target already has.
    #[arg(long)]
    replace: bool,
    /// The gateways' `store.namespace`, if no policy sets it.
    #[arg(long)]
    namespace: Option<String>,
}

#[derive(Args)]
struct Unmark {
    /// The URL of a store, or a policy that names it. Variables such as ONCEGATE_STORE__PASSWORD
    /// set its fields.
    #[arg(value_name = "STORE")]
    store: String,
    /// Open the store even if it may lack records. The keys of missing records run again when they
    /// are retried.
    #[arg(long)]
    force: bool,
    /// The gateways' `store.namespace`, if no policy sets it.
    #[arg(long)]
    namespace: Option<String>,
}

pub(super) async fn run(store: Store) -> Result<(), Failure> {
    match store.command {
        StoreCommand::Copy(arguments) => copy(arguments).await,
        StoreCommand::Unmark(arguments) => unmark(arguments).await,
    }
}

async fn copy(arguments: CopyStore) -> Result<(), Failure> {
    let from = Named::read("--from", &arguments.from, Some("ONCEGATE_FROM_"))?;
    let to = Named::read("--to", &arguments.to, Some("ONCEGATE_TO_"))?;
    let (source, target) = sides::open_both(from, to, arguments.namespace).await?;
    let mut options = CopyOptions::default();
    (options.moves, options.replaces) = (arguments.moves, arguments.replace);
    options.wait = arguments.wait;
    let display = Display::default();
    let copied = moving::copy(&source, &target, options, &|step| display.show(step)).await;
    drop(display);
    tokio::join!(source.close(), target.close());
    Ok(report(&mut output(), copied.map_err(failure)?, arguments.moves, &source, &target)?)
}

fn report(
    out: &mut impl Write,
    copied: Option<Copied>,
    has_moved: bool,
    source: &Side,
    target: &Side,
) -> std::io::Result<()> {
    let Some(Copied { records, written, removed, running, paused, .. }) = copied else {
        return writeln!(out, "{source} has moved already. {target} is open.");
    };
    let verb = if has_moved { "moved" } else { "copied" };
    writeln!(out, "{verb} {records} records: {written} written, {removed} removed")?;
    if !has_moved {
        return writeln!(
            out,
            "Gateways refuse to use {target} until it is opened:\n  \
             to move there, run this command with --move;\n  \
             to restore a backup, run `oncegate store unmark --force` on it."
        );
    }
    if let Some(paused) = paused {
        writeln!(out, "New operations were refused for at most {:.1} s.", paused.as_secs_f64())?;
    }
    if running > 0 {
        writeln!(
            out,
            "warning: {running} executions had not ended. Their outcome is unknown on the target: see \
             `oncegate keys list`."
        )?;
    }
    writeln!(out, "{target} is open. Gateways on {source} execute nothing any more: stop them.")
}

async fn unmark(arguments: Unmark) -> Result<(), Failure> {
    let named = Named::read("the store", &arguments.store, None)?;
    let side = sides::open_one(named, arguments.namespace).await?;
    let display = Display::default();
    let was_marked = moving::unmark(&side, arguments.force, &|step| display.show(step)).await;
    drop(display);
    side.close().await;
    if !was_marked.map_err(failure)? {
        let text = format!("{side} has no mark. If gateways report one, check --namespace");
        return Err(Failure::UnexpectedState(text));
    }
    Ok(writeln!(output(), "{side} is open.")?)
}

fn failure(error: anyhow::Error) -> Failure {
    match error.is::<Refused>() {
        true => Failure::UnexpectedState(format!("{error:#}")),
        false => Failure::Failed(error),
    }
}
