//! `oncegate init`: writes a first policy. On a terminal, it asks for what the options do not say.

mod earlier_keys;
mod next_steps;
mod questions;
mod user_check;

use std::collections::HashMap;
use std::fs::{OpenOptions, Permissions};
use std::io::{self, IsTerminal, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use base64::Engine as _;
use clap::Args;
use oncegate_config::bounded;
use oncegate_config::files::FILE_BYTES_MAX;
use oncegate_config::terminal::{output, print_stderr};
use oncegate_openapi::key_headers;
use oncegate_policy::init::{
    Api, Caller, NewSecrets, ReceiptHandler, Setup, Write, first_policy, has_policies,
    needs_caller, parse_key_header, parse_sender, parse_upstream,
};
use oncegate_policy::process::{check_store_url, is_embedded_store};

use self::questions::{API, CALLER, SENDER, UPSTREAM, confirm, recipes};
use self::user_check::UserOptions;
use super::failure::Failure;
use super::load::DEFAULT_FILE;
use super::openapi;

/// The file mode of a policy that contains a secret: only its owner may read it.
const PRIVATE: u32 = 0o600;

/// The directory of the embedded store.
const DATA: &str = "data";

const EXAMPLES: &str = "\
Examples:
  oncegate init
      Answer three questions, and get oncegate.toml.
  oncegate init --upstream http://127.0.0.1:3000 --api json --caller jwt --issuer https://id.example.com/ --audience shop
      Guard an API with signed-in users. A retry is recognized even if its token was refreshed.
  oncegate init --upstream http://127.0.0.1:8000 --api forms --caller cookie:csrftoken
      Guard the forms of a Django site against double clicks.
  oncegate init --upstream http://127.0.0.1:3000 --api forms,json:/api --caller authorization,cookie:session
      Guard the forms that browsers send, and use Idempotency-Key for the API below /api.
  oncegate init --upstream http://127.0.0.1:9001 --openapi openapi.yaml --caller header:X-Api-Key
      Write one route in shadow mode for each write operation of the document.";

/// The end of `--help`.
pub(super) fn recipes_and_examples() -> String {
    format!("Recipes:\n{}\n\n{EXAMPLES}", recipes())
}

#[derive(Args)]
pub(super) struct Init {
    /// Your application, as http://host:port or host:port.
    #[arg(long, value_name = "URL")]
    upstream: Option<String>,
    /// The recipe for your kind of API, such as json, forms, webhooks or mcp; `oncegate init --help` lists
    /// them. Join several with commas. NAME:/PATH moves a recipe to another path.
    #[arg(long, value_name = "KINDS", conflicts_with = "openapi")]
    api: Option<String>,
    /// What identifies a caller. Use `jwt` for the user in a token from an OpenID provider, or
    /// `authorization` for a token that does not change between retries. You can also give
    /// header:NAME, cookie:NAME, or both with a comma between them. Use `anyone` only if all
    /// callers may see each other's responses. Not needed for a recipe that knows its caller, such
    /// as webhooks. With `jwt` or --userinfo, further headers and cookies identify API keys and
    /// guests, as in `jwt,header:X-Api-Key,cookie:cart`.
    #[arg(long, value_name = "CALLER")]
    caller: Option<String>,
    #[command(flatten)]
    user: UserOptions,
    /// The header in which clients send the key, if it is not Idempotency-Key or the one that the OpenAPI
    /// document declares.
    #[arg(long, value_name = "NAME")]
    key_header: Option<String>,
    /// Who sends the webhooks: standard (Standard Webhooks and Svix; the default), github, paypal,
    /// shopify, slack, square or stripe.
    #[arg(long, value_name = "SENDER")]
    sender: Option<String>,
    /// A handler that keeps receipts, and therefore runs exactly once. Give its path if the method
    /// is POST, or else a method and a path, such as 'PUT /orders/{id}'. Repeat it for each
    /// handler. Other write requests under the json recipe run at most once.
    #[arg(long, value_name = "PATH", conflicts_with = "openapi")]
    receipts: Vec<ReceiptHandler>,
    /// An OpenAPI document. Each of its write operations gets a route in shadow mode.
    #[arg(long, value_name = "FILE")]
    openapi: Option<PathBuf>,
    #[arg(long, value_name = "URL", requires = "openapi", help = openapi::SERVER_HELP)]
    server: Option<String>,
    /// The address on which the gateway listens. The default is 127.0.0.1:8080.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// The store for the records, such as redis://HOST:PORT or postgres://USER@HOST/DB. The default is the
    /// embedded store in ./data.
    #[arg(long, value_name = "URL")]
    store: Option<String>,
    /// The policy file to write; `-` is standard output.
    #[arg(short, long, value_name = "FILE", default_value = DEFAULT_FILE)]
    output: PathBuf,
    /// Replace the file if it exists. Its store, secrets and sealing keys are kept, and a route
    /// that now derives keys differently gets an overlap.
    #[arg(long)]
    force: bool,
}

pub(super) fn run(init: &Init) -> Result<(), Failure> {
    let can_ask = io::stdin().is_terminal() && io::stderr().is_terminal();
    let file = &init.output;
    let is_printed = init.output == Path::new("-");
    if !is_printed && file.extension().is_none_or(|ending| ending != "toml") {
        return Err(Failure::Invalid("--output: must end with .toml, or be `-`".to_owned()));
    }
    let exists = !is_printed && file.symlink_metadata().is_ok();
    let replaces =
        init.force || exists && can_ask && confirm(&format!("{file:?} exists. Replace it?"))?;
    if exists && !replaces {
        let rule =
            "exists, and is unchanged: name another file with --output, or replace it with --force";
        return Err(Failure::Invalid(format!("{}: {rule}", file.display())));
    }
    if let Some(url) = &init.store {
        check_store_url(url).map_err(|rule| Failure::Invalid(format!("--store: {rule}")))?;
    }
    let mut setup = answers(init, can_ask)?;
    if !is_printed {
        setup.replaced = read_replaced(file)?;
        setup.store = store_without_policy(file);
    }
    if let Some(url) = &init.store {
        setup.store = Some(url.clone());
    }
    let secrets = NewSecrets { sealing_key: random_secret()?, fingerprint: random_secret()? };
    let mut policy = first_policy(&setup, &secrets).map_err(Failure::Invalid)?;
    if init.store.is_some() && policy.store != init.store {
        return Err(Failure::Invalid(format!(
            "--store: {} names another store, and is unchanged. Its records would be left behind: move them with \
             `oncegate store copy`, and then change `store.url` in the file",
            file.display()
        )));
    }
    let replaced = setup.replaced.as_deref().unwrap_or_default();
    let carried_keys = earlier_keys::carry(file, replaced, &mut policy.text);
    // The new file has no overlap for the old keys. Keep a private copy of the old file, so that
    // `oncegate overlap` can add one later.
    if carried_keys.is_err() {
        let copy = earlier_keys::copy_of(file);
        save(&copy, replaced, true, true)
            .with_context(|| format!("{} cannot be written", copy.display()))?;
    }
    let mut out = output();
    if is_printed {
        return Ok(out.write_all(policy.text.as_bytes())?);
    }
    save(file, &policy.text, replaces, policy.has_secret)
        .with_context(|| format!("{} cannot be written", file.display()))?;
    Ok(next_steps::print(&mut out, file, &setup, &policy, &carried_keys)?)
}

fn random_secret() -> anyhow::Result<String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| anyhow::anyhow!("no random numbers: {error}"))?;
    Ok(base64::engine::general_purpose::STANDARD.encode(bytes))
}

/// The text of the file that is replaced. A file that cannot be read is an error, because it may hold an
/// encryption key that would be lost.
fn read_replaced(file: &Path) -> anyhow::Result<Option<String>> {
    let text = file.is_file().then(|| bounded::read_text(file, FILE_BYTES_MAX)).transpose();
    text.with_context(|| format!("{} cannot be read, and is unchanged", file.display()))
}

/// The URL of an embedded store in the directory of `file`, if no policy is left there that could use it.
/// That is where the records of a policy from release 0.4.0 are.
///
/// Otherwise a new policy names no store: it may be copied to another machine, join other files, or be one of
/// many deployments with the same working directory.
fn store_without_policy(file: &Path) -> Option<String> {
    let directory = std::path::absolute(file).ok()?.parent()?.canonicalize().ok()?;
    let beside = directory.join(DATA);
    let here = std::path::absolute(DATA).ok()?;
    let is_only_store = is_embedded_store(&beside) && (here == beside || !is_embedded_store(&here));
    let url = format!("embedded:{}", beside.to_str()?);
    (is_only_store && !has_policies(&directory)).then_some(url)
}

/// Collects what the policy needs from the options, and asks for the rest if `can_ask`.
fn answers(init: &Init, can_ask: bool) -> Result<Setup, Failure> {
    let api = init.api.as_deref().or(init.openapi.as_ref().map(|_| "json"));
    if !can_ask {
        let kinds = api.map(|api| API.answer(Some(api), str::parse)).transpose()?;
        let needs_caller = kinds.as_ref().is_none_or(needs_caller);
        let options = [
            (&UPSTREAM, init.upstream.is_none()),
            (&API, api.is_none()),
            (&CALLER, init.caller.is_none() && needs_caller),
        ];
        let missing = options.into_iter().filter(|(_, is_missing)| *is_missing);
        let mut lines: Vec<String> = missing.map(|(question, _)| question.missing()).collect();
        if api.is_none() {
            lines.push(format!("\nThe recipes for --api:\n{}", recipes()));
        }
        if !lines.is_empty() {
            return Err(Failure::Invalid(lines.join("\n")));
        }
    }

    let (operations, declared) = init
        .openapi
        .as_deref()
        .map(|file| writes(file, init.server.as_deref()))
        .transpose()?
        .unzip();
    let upstream = UPSTREAM.answer(init.upstream.as_deref(), parse_upstream)?;
    let kinds: Api = API.answer(api, str::parse)?;
    // A user who has given `--api` is not asked questions that have a default.
    let sender = match (kinds.has_webhooks(), init.sender.as_deref()) {
        (false, Some(_)) => {
            return Err(Failure::Invalid("--sender: needs `webhooks` in --api".to_owned()));
        }
        (true, None) if api.is_none() => None,
        (_, given) => given.or(Some("standard")),
    };
    let sender = SENDER.answer(sender, parse_sender)?;

    let is_caller_needed = init.caller.is_some() || needs_caller(&kinds);
    let caller = is_caller_needed
        .then(|| CALLER.answer(init.caller.as_deref(), str::parse::<Caller>))
        .transpose()?;
    let user_check = init.user.answer(&caller.clone().unwrap_or_default(), can_ask)?;
    let tenant = init.user.tenant(user_check.as_ref())?;

    let key_header = init.key_header.as_deref().map(parse_key_header).transpose();
    let key_header =
        key_header.map_err(|rule| Failure::Invalid(format!("--key-header: {rule}")))?;
    let declared_key_headers = declared.filter(|_| key_header.is_none()).unwrap_or_default();

    Ok(Setup {
        upstream,
        listen: init.listen,
        api: kinds,
        caller,
        user_check,
        tenant,
        sender,
        key_header,
        operations,
        declared_key_headers,
        receipts: init.receipts.clone(),
        store: None,
        replaced: None,
    })
}

/// The write operations of an OpenAPI document that can get a route. Also returns, by operation name, the
/// key header of each one that declares another header than `Idempotency-Key`.
fn writes(
    file: &Path,
    server: Option<&str>,
) -> Result<(Vec<Write>, HashMap<String, String>), Failure> {
    let document = openapi::read(file, server)?;
    let file = file.display();
    for warning in &document.warnings {
        print_stderr(format_args!("warning: {file}: {warning}"));
    }
    let mut writes = Vec::new();
    let mut headers = HashMap::new();
    for operation in document.operations.iter().filter(|operation| operation.is_write()) {
        match &operation.pattern {
            Ok(path) => {
                let unnamed = || format!("{} {path}", operation.method.to_ascii_lowercase());
                let name = operation.id.clone().unwrap_or_else(unnamed);
                // Every route reads `Idempotency-Key`, so only another header needs a setting.
                let mut declared = key_headers(&document, operation).into_iter();
                let custom =
                    declared.find(|header| !header.eq_ignore_ascii_case("idempotency-key"));
                headers.extend(custom.map(|header| (name.clone(), header)));
                writes.push(Write { name, method: operation.method.clone(), path: path.clone() });
            }
            Err(rule) => {
                print_stderr(format_args!("warning: {file}: {operation} gets no route: {rule}"))
            }
        }
    }
    match writes.is_empty() {
        true => Err(Failure::Invalid(format!("{file}: has no writing operation to guard"))),
        false => Ok((writes, headers)),
    }
}

fn save(path: &Path, policy: &str, replaces: bool, is_secret: bool) -> io::Result<()> {
    let mut options = OpenOptions::new();
    // `create_new` also protects a file that has appeared during the questions.
    options.write(true).create(true).truncate(true).create_new(!replaces);
    if is_secret {
        options.mode(PRIVATE);
    }
    let mut file = options.open(path)?;
    if is_secret && file.metadata()?.is_file() {
        file.set_permissions(Permissions::from_mode(PRIVATE))?;
    }
    file.write_all(policy.as_bytes())
}
