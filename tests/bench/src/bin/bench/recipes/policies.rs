//! Writes the policy of a row. The measured gateway's own `init` writes it, and only what `init` has no option for is
//! added.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use oncegate_test_support::issuer::AUDIENCE;
use oncegate_test_support::redis::Tls;
use sha2::{Digest, Sha256};
use toml::{Table, Value};

use crate::gateway::program;

pub(super) const FILE: &str = "oncegate.toml";

/// All but `Recipe` are variants of the first policy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Policy {
    /// The values of `--api` and `--caller`.
    Recipe {
        name: &'static str,
        caller: Option<&'static str>,
    },
    Jwt,
    ApiKeys,
    ClientCertificate,
    Forward,
    /// The route was renamed, and its scope has changed twice.
    ThreeOverlaps,
    /// Requests for `/open` are passed through.
    WithUnguardedRoute,
}

/// What a policy refers to.
pub(super) struct Surroundings<'a> {
    /// The directory of the policy and its files.
    pub(super) directory: &'a Path,
    pub(super) application: SocketAddr,
    /// The credential of each caller.
    pub(super) callers: &'a [String],
    pub(super) tls: &'a Tls,
}

impl Policy {
    /// Whether it speaks HTTP/2 to its upstream.
    pub(super) fn needs_http2(self) -> bool {
        matches!(self, Self::Recipe { name: "grpc", .. })
    }

    /// Writes [`FILE`].
    pub(super) fn write(self, surroundings: &Surroundings<'_>) -> Result<()> {
        const FIRST: &str = "--api json --caller header:X-Api-Key";
        let Surroundings { directory, application, callers, tls } = *surroundings;
        let options = match self {
            Self::Recipe { name, caller: None } => format!("--api {name}"),
            Self::Recipe { name, caller: Some(caller) } => {
                format!("--api {name} --caller {caller}")
            }
            Self::Jwt => {
                format!(
                    "--api json --caller jwt --issuer http://{application} --audience {AUDIENCE}"
                )
            }
            Self::Forward => format!("{FIRST} --userinfo /me"),
            Self::ApiKeys
            | Self::ClientCertificate
            | Self::ThreeOverlaps
            | Self::WithUnguardedRoute => FIRST.to_owned(),
        };
        run(directory, &format!("init --upstream http://{application} {options}"))?;

        match self {
            Self::Recipe { .. } | Self::Jwt | Self::Forward => Ok(()),
            Self::ApiKeys => {
                let lines: String = callers.iter().map(|key| api_key_line(key)).collect();
                fs::write(directory.join("keys.txt"), lines)?;
                authenticate(directory, "api_key = { header = 'X-Api-Key', file = 'keys.txt' }")
            }
            Self::ClientCertificate => {
                let Tls { cert, key, ca, .. } = tls;
                let files = format!("certificate = {cert:?}\nkey = {key:?}\nclient_ca = {ca:?}");
                append(directory, &format!("[tls]\n{files}\nclient_certificate = 'required'"))?;
                authenticate(directory, "client_certificate = 'subject'")
            }
            Self::ThreeOverlaps => add_three_overlaps(directory),
            Self::WithUnguardedRoute => append(
                directory,
                "[[route]]\noperation = 'open'\nmatch = { path = '/open' }\nupstream = 'app'",
            ),
        }
    }
}

/// A line for the file of an `api_key` authenticator.
fn api_key_line(key: &str) -> String {
    let digest: String = Sha256::digest(key).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{digest} owner-of-{key}\n")
}

/// Makes this authenticator the route's scope.
fn authenticate(directory: &Path, authenticator: &str) -> Result<()> {
    append(directory, &format!("[auth.callers]\n{authenticator}"))?;
    change_route(directory, "scope = { auth = 'callers' }")?;
    edit(directory, |route| {
        route.remove("missing_scope");
    })
}

/// Changes the route three times, as an operator does.
fn add_three_overlaps(directory: &Path) -> Result<()> {
    let changes = [
        "scope = { header = 'X-Customer' }",
        "operation = 'place-order'",
        "scope = { header = 'X-Account' }",
    ];
    for change in changes {
        fs::copy(directory.join(FILE), directory.join("old.toml"))?;
        change_route(directory, change)?;
        run(directory, "overlap --against old.toml")?;
    }

    let mut overlaps = 0;
    edit(directory, |route| {
        overlaps = route.get("overlap").and_then(Value::as_array).map_or(0, Vec::len);
    })?;
    ensure!(overlaps == changes.len(), "the route has {overlaps} overlaps");
    Ok(())
}

/// Sets these fields of the first route.
fn change_route(directory: &Path, fields: &str) -> Result<()> {
    let fields: Table = fields.parse()?;
    edit(directory, |route| route.extend(fields))
}

fn edit(directory: &Path, change: impl FnOnce(&mut Table)) -> Result<()> {
    let file = directory.join(FILE);
    let mut policy: Table = fs::read_to_string(&file)?.parse()?;
    let route = policy.get_mut("route").and_then(|routes| routes.get_mut(0)?.as_table_mut());
    change(route.context("the policy has no route")?);
    Ok(fs::write(file, toml::to_string(&policy)?)?)
}

fn append(directory: &Path, text: &str) -> Result<()> {
    let file = directory.join(FILE);
    Ok(fs::write(&file, format!("{}\n{text}\n", fs::read_to_string(&file)?))?)
}

/// Runs the gateway's binary. `arguments` are separated by spaces.
fn run(directory: &Path, arguments: &str) -> Result<()> {
    let mut command = Command::new(fs::canonicalize(program()?)?);
    let output = command.args(arguments.split(' ')).current_dir(directory).output()?;
    ensure!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
