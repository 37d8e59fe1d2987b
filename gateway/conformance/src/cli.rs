//! The command line of `oncegate-conformance`: its arguments, and the code that runs each subcommand.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Parser, Subcommand};
use oncegate_config::terminal::{output, print_stderr};

use crate::cases;
use crate::description::{Count, Description};
use crate::example::{Example, Settings};
use crate::level::Level;
use crate::receipts::ReceiptArguments;
use crate::report::{self, compare::compare};
use crate::run::{Limits, Outcome, REQUESTS_MAX, list, run};
use crate::trial::RealTime;

const EXAMPLES: &str = "\
Examples:
  oncegate-conformance example
      Starts a payments service to try the tests on. It prints the next command.
  oncegate-conformance --target https://staging.example.com/v1/payments \\
      --header 'Authorization: Bearer TOKEN' --count '/v1/payments?reference={unique}' \\
      --body '{\"reference\": \"{unique}\", \"amount\": {variant}}'
      Runs the tests without a description file. Without --count, it reports failures but
      does not award a level.
  oncegate-conformance --description payments.toml --dry-run
      Lists every request, and sends none.
  oncegate-conformance --description payments.toml --level retry --report target/conformance
      For CI: the exit code is 1 if the server does not reach this level.
  oncegate-conformance receipts --description payments.toml
      Tests whether the API keeps receipts. Run it before you set `receipts = true` on a route.";

/// Tests an HTTP API from outside, and reports whether a retry with an Idempotency-Key is safe
/// there.
#[derive(Parser)]
#[command(version, after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    tested: Tested,
}

#[derive(Subcommand)]
enum Command {
    /// Start a small payments service that supports idempotency keys.
    Example(ExampleArguments),
    /// Print a Markdown table of several reports.
    Compare {
        /// The `report.json` files. The name of each file's directory is used as the name of the
        /// server.
        #[arg(required = true)]
        reports: Vec<PathBuf>,
    },
    /// Test how an API keeps receipts. Run it against the API itself, without a gateway.
    Receipts(ReceiptArguments),
}

#[derive(Args)]
struct ExampleArguments {
    /// Where to listen.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8090")]
    listen: String,
    /// Fail this case on purpose.
    #[arg(long, value_name = "CASE")]
    mistake: Option<String>,
    /// Ignore idempotency keys, for use behind a gateway that protects the service.
    #[arg(long, conflicts_with = "mistake")]
    unprotected: bool,
    /// Write a description of the service to this file.
    #[arg(long, value_name = "FILE", default_value = "payments.toml")]
    description: PathBuf,
}

#[derive(Args)]
struct Tested {
    /// The URL of the server. Its path must be an endpoint that creates something, unless a
    /// description specifies the endpoint.
    #[arg(long, value_name = "URL")]
    target: Option<String>,
    /// A description of how to test the server, as a TOML, YAML or JSON file.
    #[arg(long, value_name = "FILE")]
    description: Option<PathBuf>,
    /// A header for every request, such as credentials.
    #[arg(long = "header", value_name = "NAME: VALUE")]
    headers: Vec<String>,
    /// The body of a request that creates something. {unique} is replaced by a new value for each
    /// operation, and {variant} by a value that makes two requests differ.
    #[arg(long, value_name = "TEXT")]
    body: Option<String>,
    /// A path or URL that returns the number or the list of the created items.
    #[arg(long, value_name = "PATH")]
    count: Option<String>,
    /// The header that carries the key.
    #[arg(long, value_name = "NAME")]
    key_header: Option<String>,
    /// Run only this case or group.
    #[arg(long, value_name = "CASE")]
    only: Vec<String>,
    /// Succeed if the server reaches this level. Without it, every case that can run must pass.
    #[arg(long, conflicts_with = "only")]
    level: Option<Level>,
    /// Write the report as HTML, Markdown, JSON, JUnit XML and a badge into this directory.
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// List every request and send none.
    #[arg(long)]
    dry_run: bool,
    /// The maximum number of requests to send.
    #[arg(long, value_name = "NUMBER", default_value_t = REQUESTS_MAX)]
    max_requests: usize,
    /// The longest time that a test case may wait to check that the server still remembers a key.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = humantime::parse_duration)]
    wait: Duration,
}

impl Arguments {
    /// Runs the command. The exit code is 0, 1 if the server does not pass, or 2 if it could not be tested.
    pub fn run(self) -> ExitCode {
        let done = match self.command {
            Some(Command::Example(arguments)) => arguments.run(),
            Some(Command::Compare { reports }) => {
                compare(&reports).and_then(|table| print_text(&table))
            }
            Some(Command::Receipts(arguments)) => {
                arguments.run().and_then(|(report, passed)| print_text(&report).map(|_| passed))
            }
            None => self.tested.run(),
        };
        match done {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::from(1),
            Err(error) => {
                print_stderr(format_args!("oncegate-conformance: {error:#}"));
                ExitCode::from(2)
            }
        }
    }
}

impl ExampleArguments {
    fn run(self) -> Result<bool> {
        if let Some(case) = &self.mistake {
            let known = cases::all().any(|known_case| known_case.id == case);
            ensure!(known, "--mistake {case}: there is no such case");
        }
        let protects = !self.unprotected;
        let settings = Settings { mistake: self.mistake, protects, ..Settings::default() };
        let example = Example::start(&self.listen, settings)
            .with_context(|| format!("cannot listen on {}", self.listen))?;
        let url = format!("http://{}", example.address());
        let file = self.description.display();
        // Never overwrite the file: the user may have edited it to describe another server.
        let new = File::options().write(true).create_new(true).open(&self.description);
        let written = new.and_then(|mut new| new.write_all(example.description(&url).as_bytes()));
        match written {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                print_text(&format!("{file} is there already, and stays as it is.\n"))?;
            }
            written => written.with_context(|| format!("{file}"))?,
        }
        print_text(&format!(
            "payments on {url}. In another terminal:\n  oncegate-conformance --description {file}\n"
        ))?;
        loop {
            std::thread::park();
        }
    }
}

impl Tested {
    fn run(self) -> Result<bool> {
        let description = self.description()?;
        let limits = Limits { only: self.only, requests_max: self.max_requests, wait: self.wait };
        if self.dry_run {
            return list(&description, &limits).and_then(|cases| print_text(&text_of(&cases)));
        }
        let report = run(&description, &limits, &RealTime)?;
        print_text(&format!("{}\n", report::text(&report)))?;
        if let Some(directory) = &self.report {
            report::write_all(&report, directory)?;
        }
        Ok(match self.level {
            Some(level) => report.level.is_some_and(|reached| reached >= level),
            None => report.count(Outcome::Failed) == 0,
        })
    }

    /// The description from the file, overridden by the options on the command line.
    fn description(&self) -> Result<Description> {
        let file = self.description.as_deref().map(Description::read).transpose()?;
        let mut description = file.unwrap_or_default();
        for line in &self.headers {
            let (name, value) = line.split_once(':').with_context(|| "--header 'Name: value'")?;
            description.client.headers.insert(name.trim().to_owned(), value.trim().to_owned());
        }
        let Self { target, body, count, key_header, .. } = self;
        for (field, value) in [
            (&mut description.target, target),
            (&mut description.create.body, body),
            (&mut description.key.header, key_header),
        ] {
            *field = value.clone().unwrap_or_else(|| std::mem::take(field));
        }
        if let Some(path) = count {
            description.count = Some(Count { path: path.clone(), at: String::new() });
        }
        description.complete()
    }
}

/// Prints the text. Returns `true`, which callers pass on as "the command has succeeded".
fn print_text(text: &str) -> Result<bool> {
    let mut out = output();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).context("standard output")?;
    Ok(true)
}

/// The output of `--dry-run`: the steps of each case, and the number of requests.
fn text_of(cases: &[(&str, Vec<String>)]) -> String {
    let lines =
        |steps: &[String]| steps.iter().map(|step| format!("  {step}\n")).collect::<String>();
    let text: String = cases.iter().map(|(id, steps)| format!("{id}\n{}", lines(steps))).collect();
    let is_request = |step: &&String| !step.starts_with("wait ");
    let number = cases.iter().flat_map(|(_, steps)| steps).filter(is_request).count();
    format!("{text}{number} requests. Nothing was sent.\n")
}
