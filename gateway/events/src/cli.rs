//! The command line: arguments, help texts and exit codes.
//!
//! The exit codes are those of `oncegate`: 0 success; 1 a failure while running; 2 an invalid
//! configuration or table, with every reason on standard error.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, Parser, Subcommand};
use oncegate_config::layers::Environment;
use oncegate_config::log::Log;
use oncegate_config::terminal::{output, print_stderr};

use crate::consumer::bring_back::{self, LetterAction};
use crate::consumer::processed::definition as processed;
use crate::database::finding::SchemaError;
use crate::escape::escaped;
use crate::relay::outbox::Outbox;
use crate::relay::table::definition;
use crate::settings::{Layout, Settings, load};

const FAILED: u8 = 1;
const INVALID: u8 = 2;
/// How many parked rows are listed.
const PARKED_MAX: i64 = 100;

const EXAMPLES: &str = "\
Examples:
  oncegate-events check --config events.toml
      Prints every error with its file and field, and checks the tables, topics and routes.
  oncegate-events run --config events.toml
      Secrets come from environment variables of the form ONCEGATE_SECTION__FIELD.
  oncegate-events table
      Prints the SQL that creates the tables. You can paste it into psql.
  oncegate-events parked --config events.toml orders --return-all
      Queues all parked rows of the relay `orders` for another attempt.
  oncegate-events dead-letters --config events.toml billing --return-all
      Delivers a consumer's dead letters, each with its original key.";

/// Delivers events from an outbox table and from Kafka, so that each event takes effect exactly
/// once.
#[derive(Parser)]
#[command(name = "oncegate-events", version, arg_required_else_help = true, after_help = EXAMPLES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    log: Log,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Check the configuration, and the tables, topics and routes that it refers to. Exits with
    /// code 2 if something is wrong.
    Check(Check),
    /// Deliver events until SIGTERM.
    Run(Config),
    /// Print the tables as SQL: the outbox, and the events that a consumer has processed.
    Table,
    /// List the parked rows of a relay, or queue them for another attempt.
    Parked(Parked),
    /// List the dead letters of a consumer, or deliver them.
    DeadLetters(DeadLetters),
}

#[derive(Args)]
struct Config {
    /// A configuration file (TOML or YAML).
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

#[derive(Args)]
struct Check {
    #[command(flatten)]
    config: Config,
    /// Check only the files, without connecting to any server.
    #[arg(long)]
    offline: bool,
}

#[derive(Args)]
struct Parked {
    #[command(flatten)]
    config: Config,
    /// The relay.
    relay: String,
    /// Queue the row with this id for another attempt; may be repeated.
    #[arg(long, value_name = "ID")]
    r#return: Vec<String>,
    /// Queue all parked rows for another attempt.
    #[arg(long, conflicts_with = "return")]
    return_all: bool,
}

#[derive(Args)]
struct DeadLetters {
    #[command(flatten)]
    config: Config,
    /// The consumer.
    consumer: String,
    /// Deliver the dead letter of this record; may be repeated.
    #[arg(long, value_name = "TOPIC:PARTITION:OFFSET")]
    r#return: Vec<String>,
    /// Deliver all dead letters.
    #[arg(long, conflicts_with = "return")]
    return_all: bool,
}

/// Why a command ended early.
enum CommandError {
    Invalid(String),
    Failed(anyhow::Error),
}

impl From<std::io::Error> for CommandError {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<anyhow::Error> for CommandError {
    fn from(error: anyhow::Error) -> Self {
        match error.downcast::<SchemaError>() {
            Ok(schema_error) => Self::Invalid(schema_error.to_string()),
            Err(error) => Self::Failed(error),
        }
    }
}

/// Starts the log, and runs one command.
pub(crate) async fn run(arguments: Arguments) -> ExitCode {
    arguments.log.start("info,librdkafka=off,rdkafka=off");
    let done = match arguments.command {
        Command::Check(arguments) => check(arguments).await,
        Command::Run(config) => match read(&config) {
            Ok(settings) => crate::process::run(settings).await.map_err(CommandError::Failed),
            Err(failure) => Err(failure),
        },
        Command::Table => write!(output(), "{}", tables()).map_err(CommandError::from),
        Command::Parked(arguments) => parked(arguments).await,
        Command::DeadLetters(arguments) => dead_letters(arguments).await,
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(CommandError::Invalid(reasons)) => {
            print_stderr(reasons);
            ExitCode::from(INVALID)
        }
        Err(CommandError::Failed(error)) => {
            print_stderr(format_args!("oncegate-events: {error:#}"));
            ExitCode::from(FAILED)
        }
    }
}

/// The SQL for both tables, with their default names.
fn tables() -> String {
    format!(
        "{}\n\n{}\n",
        definition("outbox_event", &Layout::default()),
        processed("processed_event")
    )
}

fn read(config: &Config) -> Result<Settings, CommandError> {
    load(&config.config, &Environment::of_process())
        .map_err(|problems| CommandError::Invalid(problems.to_string()))
}

async fn check(arguments: Check) -> Result<(), CommandError> {
    let settings = read(&arguments.config)?;
    let relays = settings.relays.len();
    let consumers = settings.consumers.len();
    let findings = crate::check::check(settings, !arguments.offline).await?;
    let mut out = output();
    for note in findings.notes {
        writeln!(out, "{note}")?;
    }
    if !findings.errors.is_empty() {
        return Err(CommandError::Invalid(findings.errors.join("\n")));
    }
    writeln!(out, "ok: {relays} relays, {consumers} consumers")?;
    Ok(())
}

async fn parked(arguments: Parked) -> Result<(), CommandError> {
    let relays = read(&arguments.config)?.relays;
    let mut outbox = Outbox::new(find_job("relay", relays, &arguments.relay, |relay| &relay.name)?);
    if arguments.return_all || !arguments.r#return.is_empty() {
        let ids = (!arguments.return_all).then_some(arguments.r#return.as_slice());
        let (returned, left_out) = outbox.return_parked(ids).await?;
        writeln!(output(), "{returned} rows are due again")?;
        if left_out > 0 {
            print_stderr(format_args!(
                "{left_out} rows stay parked, because they may have run and would run again. Check each with \
                 your API, and name those that have not run with --return"
            ));
        }
        let named = arguments.r#return.iter().collect::<BTreeSet<_>>().len() as u64;
        if returned < named {
            print_stderr(format_args!("{} of these ids are not parked", named - returned));
        }
        return Ok(());
    }
    let mut out = output();
    let rows = outbox.parked(PARKED_MAX).await?;
    for row in &rows {
        let [id, event_type, attempts, reason] = row.each_ref().map(|text| escaped(text));
        writeln!(out, "{id}  {event_type}  {attempts} attempts  {reason}")?;
    }
    if rows.len() as u64 >= PARKED_MAX.unsigned_abs() {
        let total = outbox.stats().await?.parked;
        print_stderr(format_args!("these are the oldest {PARKED_MAX} of {total} parked rows"));
    }
    Ok(())
}

async fn dead_letters(arguments: DeadLetters) -> Result<(), CommandError> {
    let consumers = read(&arguments.config)?.consumers;
    let consumer = find_job("consumer", consumers, &arguments.consumer, |consumer| &consumer.name)?;
    let request = match (arguments.return_all, arguments.r#return.is_empty()) {
        (true, _) => LetterAction::ReturnAll,
        (false, true) => LetterAction::List,
        (false, false) => LetterAction::Return(arguments.r#return.into_iter().collect()),
    };
    let done = tokio::task::spawn_blocking(move || {
        bring_back::dead_letters(&consumer, request, &mut output())
    });
    Ok(done.await.map_err(anyhow::Error::from)??)
}

fn find_job<T>(
    kind: &str,
    jobs: Vec<T>,
    name: &str,
    name_of: fn(&T) -> &str,
) -> Result<Arc<T>, CommandError> {
    let known = jobs.iter().map(name_of).collect::<Vec<_>>().join(", ");
    let found = jobs.into_iter().find(|job| name_of(job) == name).map(Arc::new);
    found.ok_or_else(|| {
        CommandError::Invalid(format!("there is no {kind} {name:?}; known: {known}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `oncegate-events table > deploy/events/tables.sql` regenerates the file.
    #[test]
    fn the_tables_for_compose_and_in_the_manual_are_what_is_printed() {
        assert_eq!(include_str!("../../../deploy/events/tables.sql"), tables());
        let manual = include_str!("../../../docs/guide/events.md").replace("\n   ", "\n");
        let outbox = definition("outbox_event", &Layout::default());
        assert!(manual.contains(&outbox), "{outbox}");
    }
}
