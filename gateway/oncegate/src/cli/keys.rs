//! `oncegate keys`: lists, shows, resolves and forgets records through the admin API.
//!
//! It never prompts, so scripts can run it. It prints each change to standard output.

use std::io::Write;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand, ValueEnum};
use http::Method;
use oncegate_config::terminal::output;
use oncegate_server::DecisionLine;
use serde::Deserialize;
use serde_json::{Value, json};

use super::admin_client::{AdminClient, operator_name, text};
use super::failure::Failure;

pub(super) const EXAMPLES: &str = "\
Examples:
  oncegate keys list --config policies/
      The keys whose end nobody knows. Address and token of the admin API come from the policy
      files and ONCEGATE_ADMIN__TOKEN, or from --admin and --token-file.
  oncegate keys get --config policies/ --operation create-payment --scope k1 --key 8e03978e-40d5
      The identity and the record of a key that a customer names. `--key -` reads it from
      standard input. For a key that a plugin derives, `oncegate explain` prints the identity.
  oncegate keys resolve --config policies/ IDENTITY never-happened --by ana --note 'not in the ledger'
      The upstream never did it: the key is free, and the next retry runs.
  oncegate keys resolve --config policies/ IDENTITY completed --status 201 \\
      --header 'Content-Type: application/json' --body @answer.json --by ana
      It was done, and this is its answer. Without --status: done, and the answer is not known.
  oncegate keys tail --config policies/
      How requests end, one line each, until Ctrl-C.

Exit codes: 0 done; 1 not reached, or the store failed; 2 invalid; 3 no such record, or it has
moved on.";

#[derive(Args)]
pub(super) struct Keys {
    #[command(subcommand)]
    command: KeysCommand,
}

#[derive(Subcommand)]
enum KeysCommand {
    /// List records, by default those with an unknown end.
    List(List),
    /// Show one record, without bodies: by its identity, or by the key as a customer names it.
    Get(Get),
    /// Say how an unknown execution ended.
    Resolve(Resolve),
    /// Remove a record, whatever it says: the next request with its key runs.
    Forget(Forget),
    /// Print how requests end, as they do.
    Tail(Tail),
}

#[derive(Clone, Copy, ValueEnum)]
enum StateFilter {
    Unknown,
    InFlight,
    All,
}

#[derive(Args)]
struct List {
    #[command(flatten)]
    admin: AdminClient,
    /// Which records.
    #[arg(long, value_enum, default_value = "unknown")]
    state: StateFilter,
    /// How many at most, up to 1000.
    #[arg(long, default_value_t = 100)]
    limit: usize,
}

#[derive(Args)]
struct Get {
    #[command(flatten)]
    admin: AdminClient,
    /// 64 hexadecimal digits.
    #[arg(required_unless_present = "key", conflicts_with = "key")]
    identity: Option<String>,
    /// The operation of the route.
    #[arg(long, requires = "key")]
    operation: Option<String>,
    /// The value of the route's scope header or cookie; left out where the scope is shared. `-` reads a
    /// line from standard input.
    #[arg(long, requires = "key")]
    scope: Option<String>,
    /// The key, bare or quoted. `-` reads a line from standard input.
    #[arg(long, allow_hyphen_values = true, requires = "operation")]
    key: Option<String>,
}

#[derive(Args)]
struct Forget {
    #[command(flatten)]
    admin: AdminClient,
    /// 64 hexadecimal digits.
    identity: String,
    /// Who wants it gone, for the audit log. Your login name unless given.
    #[arg(long)]
    by: Option<String>,
    /// Why, for the audit log.
    #[arg(long)]
    note: Option<String>,
    /// Only if the record still has this fence.
    #[arg(long)]
    fence: Option<u64>,
}

#[derive(Args)]
struct Tail {
    #[command(flatten)]
    admin: AdminClient,
    /// How many of the latest to begin with, up to 1000.
    #[arg(short = 'n', long, default_value_t = 10)]
    lines: usize,
    /// Stop after these.
    #[arg(long)]
    once: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Outcome {
    NeverHappened,
    Completed,
}

#[derive(Args)]
struct Resolve {
    #[command(flatten)]
    admin: AdminClient,
    /// 64 hexadecimal digits.
    identity: String,
    /// How it ended.
    #[arg(value_enum)]
    outcome: Outcome,
    /// Who says so, for the audit log. Your login name unless given.
    #[arg(long)]
    by: Option<String>,
    /// How it is known, for the audit log.
    #[arg(long)]
    note: Option<String>,
    /// Only if the record still has this fence.
    #[arg(long)]
    fence: Option<u64>,
    /// The status of the answer, with `completed`.
    #[arg(long)]
    status: Option<u16>,
    /// A header line of the answer, as `Name: value`; may be repeated.
    #[arg(long, value_name = "LINE", requires = "status")]
    header: Vec<String>,
    /// The body of the answer; `@FILE` reads it from a file.
    #[arg(long, requires = "status")]
    body: Option<String>,
}

pub(super) async fn run(keys: Keys) -> Result<(), Failure> {
    match keys.command {
        KeysCommand::List(list) => list.run().await,
        KeysCommand::Get(get) => get.run().await,
        KeysCommand::Resolve(resolve) => resolve.run().await,
        KeysCommand::Forget(forget) => forget.run().await,
        KeysCommand::Tail(tail) => tail.run().await,
    }
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        let state = match self.state {
            StateFilter::Unknown => "unknown",
            StateFilter::InFlight => "in-flight",
            StateFilter::All => "all",
        };
        let found = self.find(state).await?;
        self.admin.print(&found, |out| {
            let keys = found["keys"].as_array().map(Vec::as_slice).unwrap_or_default();
            for key in keys {
                writeln!(
                    out,
                    "{}  {:<10}  {:<17}  {}  fence {}  {}",
                    text(&key["identity"]),
                    text(&key["state"]),
                    text(&key["reason"]),
                    text(&key["since"]),
                    text(&key["fence"]),
                    text(&key["operation"]),
                )?;
            }
            let more = if found["more"] == true { ", and there are more" } else { "" };
            writeln!(out, "{} {state}{more}", keys.len())
        })
    }

    /// Fetches pages until `limit` records are found or the scan of the store ends.
    async fn find(&self, state: &str) -> Result<Value, Failure> {
        let (mut keys, mut from) = (Vec::new(), String::new());
        loop {
            let limit = self.limit - keys.len();
            let path = format!("/keys?state={state}&limit={limit}{from}");
            let mut found = self.admin.call(Method::GET, &path, None).await?;
            if let Value::Array(more) = found["keys"].take() {
                keys.extend(more);
            }
            match found["next"].as_str() {
                Some(next) if keys.len() < self.limit => from = format!("&from={next}"),
                Some(_) | None => {
                    found["keys"] = keys.into();
                    found["limit"] = self.limit.into();
                    return Ok(found);
                }
            }
        }
    }
}

impl Get {
    async fn run(self) -> Result<(), Failure> {
        let record = match (&self.identity, &self.key) {
            (Some(identity), _) => {
                check_identity(identity)?;
                self.admin.call(Method::GET, &format!("/keys/{identity}"), None).await?
            }
            (None, key) => {
                let scope = self.scope.as_deref().map(argument_or_stdin).transpose()?;
                let key = argument_or_stdin(key.as_deref().unwrap_or_default())?;
                let request = json!({ "operation": self.operation, "scope": scope, "key": key });
                self.admin.call(Method::POST, "/keys/find", Some(request)).await?["record"].take()
            }
        };
        self.admin.print(&record, |out| print_record(out, &record))
    }
}

impl Forget {
    async fn run(self) -> Result<(), Failure> {
        check_identity(&self.identity)?;
        let mut request = json!({ "by": operator_name(self.by)? });
        set_optional(&mut request, "note", self.note);
        set_optional(&mut request, "fence", self.fence);
        let path = format!("/keys/{}/forget", self.identity);
        let response = self.admin.call(Method::POST, &path, Some(request)).await?;
        self.admin.print(&response, |out| {
            print_before(out, &response)?;
            writeln!(out, "now          forgotten: the next request with this key runs")
        })
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Deserialize)]
struct Latest {
    latest: u64,
    decisions: Vec<DecisionLine<'static>>,
}

impl Tail {
    async fn run(self) -> Result<(), Failure> {
        let mut out = output();
        let mut path = format!("/decisions?limit={}", self.lines);
        loop {
            let answer = self.admin.call(Method::GET, &path, None).await?;
            let found = Latest::deserialize(&answer).map_err(anyhow::Error::from)?;
            self.admin.print_each(&mut out, &found.decisions)?;
            if self.once || !out.has_reader() {
                return Ok(());
            }
            path = format!("/decisions?limit=1000&after={}", found.latest);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn set_optional(request: &mut Value, name: &str, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        request[name] = value.into();
    }
}

impl Resolve {
    async fn run(self) -> Result<(), Failure> {
        check_identity(&self.identity)?;
        let by = operator_name(self.by.clone())?;
        let outcome = match self.outcome {
            Outcome::NeverHappened => "never-happened",
            Outcome::Completed => "completed",
        };
        let mut request = json!({ "outcome": outcome, "by": by });
        set_optional(&mut request, "note", self.note.as_deref());
        set_optional(&mut request, "fence", self.fence);
        set_optional(&mut request, "answer", self.answer()?);
        let path = format!("/keys/{}/resolve", self.identity);
        let response = self.admin.call(Method::POST, &path, Some(request)).await?;
        self.admin.print(&response, |out| {
            print_before(out, &response)?;
            let now = match self.outcome {
                Outcome::NeverHappened => "free: the next request with this key runs",
                Outcome::Completed if self.status.is_some() => {
                    "completed: the next request with this key gets the answer"
                }
                Outcome::Completed => {
                    "completed, the answer not kept: the next request with this key is told so"
                }
            };
            writeln!(out, "now          {now}")
        })
    }

    fn answer(&self) -> Result<Option<Value>, Failure> {
        let Some(status) = self.status else { return Ok(None) };
        let mut lines = Vec::new();
        for line in &self.header {
            let Some((name, value)) = line.split_once(':') else {
                let rule = format!("--header {line}: `Name: value` is needed");
                return Err(Failure::Invalid(rule));
            };
            lines.push(json!([name.trim(), value.trim()]));
        }
        let body = match self.body.as_deref() {
            None => Vec::new(),
            Some(text) => match text.strip_prefix('@') {
                Some(path) => std::fs::read(path)
                    .map_err(|error| Failure::Invalid(format!("--body @{path}: {error}")))?,
                None => text.as_bytes().to_vec(),
            },
        };
        Ok(Some(json!({
            "status": status,
            "headers": lines,
            "body_base64": STANDARD.encode(body),
        })))
    }
}

/// Returns the argument, or a line of standard input for `-`. Other users of the machine can see
/// the arguments of a process.
fn argument_or_stdin(argument: &str) -> Result<String, Failure> {
    if argument != "-" {
        return Ok(argument.to_owned());
    }
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Validates an identity before it becomes part of a URL path.
fn check_identity(text: &str) -> Result<(), Failure> {
    match oncegate_core::unhex(text).is_some_and(|bytes| bytes.len() == 32) {
        true => Ok(()),
        false => Err(Failure::Invalid("IDENTITY: must be 64 hexadecimal digits".to_owned())),
    }
}

fn print_before(out: &mut dyn Write, response: &Value) -> std::io::Result<()> {
    let before = &response["before"];
    writeln!(out, "identity     {}", text(&response["identity"]))?;
    writeln!(out, "by           {}", text(&response["by"]))?;
    writeln!(
        out,
        "was          {} ({}) since {}, fence {}",
        text(&before["state"]),
        text(&before["reason"]),
        text(&before["since"]),
        text(&before["fence"]),
    )
}

fn print_record(out: &mut dyn Write, record: &Value) -> std::io::Result<()> {
    let names = [
        ("identity", "identity"),
        ("operation", "operation"),
        ("state", "state"),
        ("reason", "reason"),
        ("since", "since"),
        ("reserved", "reserved_at"),
        ("lease until", "lease_until"),
        ("expires", "expires_at"),
        ("fence", "fence"),
    ];
    for (label, name) in names.iter().filter(|(_, name)| !record[*name].is_null()) {
        writeln!(out, "{label:<12} {}", text(&record[*name]))?;
    }
    let answer = &record["answer"];
    if answer["kept"] == true {
        let headers = answer["headers"].as_array().map(Vec::as_slice).unwrap_or_default();
        let headers: Vec<String> = headers.iter().map(text).collect();
        writeln!(
            out,
            "answer       status {}, {} bytes, headers: {}",
            text(&answer["status"]),
            text(&answer["body_bytes"]),
            headers.join(", "),
        )?;
    } else if !answer.is_null() {
        match answer["status"].as_u64() {
            Some(status) => writeln!(out, "answer       status {status}, not kept")?,
            None => writeln!(out, "answer       not known")?,
        }
    }
    let can = if record["resolvable"] == true { "yes" } else { "no" };
    writeln!(out, "resolvable   {can}")
}
