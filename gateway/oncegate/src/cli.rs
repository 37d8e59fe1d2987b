//! The command line: arguments, help texts and exit codes.
//!
//! The doc comments of clap's types and fields, here and in `cli/`, are the text of `--help`.

mod admin_client;
mod against;
mod before_traffic;
mod check;
mod demo;
mod explain;
mod failure;
mod forwarded_keys;
mod generated_token;
mod image;
mod init;
mod keys;
mod load;
mod openapi;
mod overlap;
mod problem_line;
mod promise;
mod record;
mod schema;
mod serve;
mod shadow;
mod status;
mod store;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use oncegate_config::log::Log;
use oncegate_server::process_log;

use self::admin_client::AdminClient;
use self::failure::Failure;

/// A failure at run time.
const FAILED: u8 = 1;
/// The command line, the configuration or a plugin is invalid. All errors go to standard error.
const INVALID: u8 = 2;
/// The admin API answered 404 or 409, the state of a store forbids `oncegate store`, or `shadow report` advises against enforcing.
const UNEXPECTED_STATE: u8 = 3;

/// An idempotency gateway: runs each operation once, however often it is sent.
#[derive(Parser)]
#[command(name = "oncegate", version, arg_required_else_help = true)]
pub(crate) struct Arguments {
    #[command(flatten)]
    log: Log,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Write a first policy, from a few questions or from options.
    #[command(after_help = init::recipes_and_examples())]
    Init(init::Init),
    /// Start the gateway.
    #[command(after_help = serve::EXAMPLES)]
    Serve(serve::Serve),
    /// Check policies and plugins and print the route table. Exits with code 2 if something is
    /// wrong.
    #[command(after_help = check::EXAMPLES)]
    Check(check::Check),
    /// After a change that affects keys, edit the policy so that retries still find their records.
    #[command(after_help = overlap::EXAMPLES)]
    Overlap(overlap::Overlap),
    /// Print an OpenAPI document with the key header, response headers and error responses of
    /// guarded routes.
    #[command(after_help = openapi::EXAMPLES)]
    Openapi(openapi::Openapi),
    /// Print the JSON Schema of policy files, with which editors complete and check them.
    #[command(after_help = schema::EXAMPLES)]
    Schema,
    /// Show how a request's key is derived, or whether two requests are the same.
    #[command(after_help = explain::EXAMPLES)]
    Explain(explain::Explain),
    /// Start a gateway in front of a small payments service, to try things out.
    #[command(after_help = demo::EXAMPLES)]
    Demo(demo::Demo),
    /// Show the routes of a running gateway, and the health of its store.
    Status(AdminClient),
    /// Hot reload the policy files of a running gateway.
    Reload(status::AuditedCall),
    /// Have a running gateway finish its requests and stop, as SIGTERM does. Returns at once.
    Drain(status::AuditedCall),
    /// Report whether routes in shadow mode are safe to enforce.
    #[command(after_help = shadow::EXAMPLES)]
    Shadow(shadow::Shadow),
    /// Inspect, resolve and forget the records of keys in a running gateway, and watch its
    /// requests.
    #[command(after_help = keys::EXAMPLES)]
    Keys(keys::Keys),
    /// Copy or move the records of one store to another.
    #[command(after_help = store::EXAMPLES)]
    Store(store::Store),
    /// Record requests at a running gateway, to test plugins with them.
    #[command(after_help = record::EXAMPLES)]
    Record(record::RecordArguments),
    /// Write, test and publish a WebAssembly plugin: new, build, dev, check, run, compare, inspect,
    /// bench, push.
    #[command(after_help = oncegate_plugin_author::EXAMPLES)]
    Plugin(oncegate_plugin_author::PluginCommand),
}

/// Starts logging, with the default filter of this command.
pub(crate) fn start_log(arguments: &Arguments) -> std::io::Result<()> {
    let default_filter = if matches!(arguments.command, Command::Plugin(_)) {
        // `oncegate plugin` prints these remarks itself.
        "info,oncegate_plugin_host::remarks=off"
    } else if matches!(arguments.command, Command::Store(_)) {
        // A store's log messages are written for a gateway that serves requests. The command prints the
        // errors that matter to it.
        "off"
    } else if matches!(arguments.command, Command::Demo(_)) {
        demo::LOG_FILTER
    } else {
        // On a machine with many cores, `lsm_tree::tree` advises a larger cache, which no setting can give.
        "info,fjall=warn,lsm_tree=warn,lsm_tree::tree=error,notify=warn"
    };
    if matches!(arguments.command, Command::Serve(_)) {
        process_log::start()?;
        arguments.log.start_with_sinks(
            default_filter,
            process_log::push_audit,
            process_log::push,
            process_log::keeps_audit_lines,
        );
    } else {
        arguments.log.start(default_filter);
    }
    Ok(())
}

/// Runs one command.
pub(crate) async fn run(arguments: Arguments) -> ExitCode {
    let result = match arguments.command {
        Command::Init(init) => init::run(&init),
        Command::Openapi(openapi) => openapi::run(openapi).await,
        Command::Serve(serve) => serve::run(serve).await,
        Command::Check(check) => check::run(check).await,
        Command::Overlap(overlap) => overlap::run(overlap).await,
        Command::Schema => schema::run(),
        Command::Explain(explain) => explain::run(explain).await,
        Command::Demo(demo) => demo::run(demo).await,
        Command::Status(admin) => status::show(admin).await,
        Command::Reload(call) => status::reload(call).await,
        Command::Drain(call) => status::drain(call).await,
        Command::Shadow(shadow) => shadow::run(shadow).await,
        Command::Keys(keys) => keys::run(keys).await,
        Command::Store(store) => store::run(store).await,
        Command::Record(record) => record::run(record).await,
        Command::Plugin(plugin) => oncegate_plugin_author::run(plugin).await.map_err(Into::into),
    };
    let code = match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Invalid(reasons)) => {
            process_log::print(reasons);
            ExitCode::from(INVALID)
        }
        Err(Failure::UnexpectedState(reason)) => {
            process_log::print(format_args!("oncegate: {reason}"));
            ExitCode::from(UNEXPECTED_STATE)
        }
        Err(Failure::Failed(error)) => {
            process_log::print(format_args!("oncegate: {error:#}"));
            ExitCode::from(FAILED)
        }
    };
    process_log::flush().await;
    code
}
