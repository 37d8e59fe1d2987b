//! `oncegate plugin`: the commands for authors of plugins.
//!
//! They run a plugin through the plugin host alone. From the server they take only how a policy
//! limits a plugin, how it finds the record of a request, and the directory and file names under which
//! earlier builds of a plugin are kept (`overlaps`).

pub mod captured;
mod checks;
mod commands;
mod component;
mod failure;
mod progress;
mod project;
mod results;
mod samples;
mod templates;

use clap::{Args, Subcommand};
use commands::{bench, build, check, compare, componentize, dev, inspect, new, push, run};
pub use component::cache::user_compile_cache;
pub use failure::Failure;
pub use progress::with_progress;

/// What `oncegate plugin --help` ends with.
pub const EXAMPLES: &str = "\
Examples:
  oncegate plugin new --lang go order-key
      Creates a plugin with a policy, and prints how to build and run it. Languages: rust, go,
      typescript, javascript, python, kotlin, c, cpp, zig, assemblyscript.
  oncegate plugin build order-key
      Installs its packages, builds it with the commands of its README.md, and runs it on
      requests.jsonl. Fails if a result differs from what a line expects: \"expect\":{\"key\":\"17\"}
      Only a build that passes replaces the component. Earlier builds are kept in .builds.
  oncegate plugin dev order-key
      Does the same each time you save a file, and shows what has changed. Ctrl-C ends it.
  oncegate plugin inspect my.wasm
      Shows the component's size, digest, imports and exports, without running it.
  oncegate plugin check my.wasm --config '{\"header\":\"X-Order\"}'
      Checks the imports, interface, configuration and limits, and that two fresh instances agree.
      If a check fails, it explains how to fix the problem and exits with code 2. It also changes
      sample requests, one thing at a time, and prints the changes that make no difference to the plugin.
      Add requests.jsonl to try that with your own requests.
  oncegate plugin run my.wasm requests.jsonl
      Shows the decision for each request, and what the key is made from. Each line is one request:
      {\"method\":\"POST\",\"url\":\"/v1/orders?x=1\",\"headers\":[[\"X-Order\",\"17\"]],\"body\":\"{}\"}
      With \"answer\":{\"status\":402} it also shows what `settle`, `interpret` and `adapt` make of that
      response, and with \"refusal\":{\"status\":409,\"code\":\"in-progress\"} what `refuse` writes.
      With --policy policy.toml it shows the retention that the request's route applies.
  oncegate plugin compare order-key.wasm order-key-2.wasm requests.jsonl
      Shows whether a new version makes the same keys, and what else differs. If the new version
      finds all records of the old one, it prints the policy lines that replace the old version.
      Otherwise the exit code is 1.
  oncegate plugin bench builtin:fingerprint --config '{\"parts\":[\"body-json\"]}'
      Measures loading, and a call on a fresh instance. Timings vary, so compare two
      plugins only if you measured them one right after the other.
  oncegate plugin push order-key.wasm oci://ghcr.io/acme/order-key:1.0.0
      Checks it, publishes it in a registry, and prints the line for the policy.

A component is a file, `builtin:NAME`, or `oci://REGISTRY/REPOSITORY@sha256:DIGEST`. It runs with
the config, limits and routes of the policy.toml beside it, or of the policy that --policy names.";

/// Write, test and publish a WebAssembly plugin: new, build, dev, check, run, compare, inspect,
/// bench, push.
#[derive(Args)]
pub struct PluginCommand {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a plugin from a template, and print the commands that build, test and run it.
    New(new::New),
    /// Build the plugin in a directory, and test it with its sample requests.
    Build(build::Build),
    /// Convert a core WebAssembly module into a component.
    Componentize(componentize::Componentize),
    /// Describe a component without running it.
    Inspect(inspect::Inspect),
    /// Run all the checks that the gateway runs when it loads the plugin.
    Check(check::Check),
    /// Show what the plugin decides about requests.
    Run(run::Run),
    /// Show whether a new version makes the same keys, and what else differs.
    Compare(compare::Compare),
    /// Build, check and run the plugin each time you save a file, and show what has changed.
    Dev(build::Build),
    /// Measure how long the plugin takes to load and to run.
    Bench(bench::Bench),
    /// Check a component, publish it in an OCI registry, and print the line for the policy.
    Push(push::Push),
}

/// Runs one command.
pub async fn run(command: PluginCommand) -> Result<(), Failure> {
    match command.command {
        Command::New(new) => new.run(),
        Command::Componentize(componentize) => componentize.run(),
        Command::Inspect(inspect) => inspect.run(),
        Command::Check(check) => check.run().await,
        Command::Run(run) => run.run().await,
        Command::Compare(compare) => compare.run().await,
        Command::Build(build) => build.run().await,
        Command::Dev(build) => dev::run(build).await,
        Command::Bench(bench) => bench.run().await,
        Command::Push(push) => push.run().await,
    }
}
