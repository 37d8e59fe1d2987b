//! The gateway as its users run it: the release binary, with the settings that `init` writes.

use std::env;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::defaults;
use crate::process::{Process, free_address};

/// A third-party plugin.
const THIRD_PARTY: &str = "third-party.wasm";

/// An empty custom section. It changes the digest of a built-in plugin, so that the gateway does
/// not recognise it.
const SECTION: &[u8] = b"\0\x06\x05bench";

#[derive(Default)]
pub(crate) struct Setup<'a> {
    /// The name of its process and its files.
    pub(crate) name: &'a str,
    pub(crate) store: &'a str,
    /// More sections, such as `[tls]`.
    pub(crate) sections: &'a str,
    /// More routes and plugins.
    pub(crate) more: &'a str,
    /// More lines about the upstream.
    pub(crate) upstream_fields: &'a str,
    /// Settings that the measurement itself needs, such as room for its connections.
    pub(crate) environment: &'a [(&'a str, &'a str)],
    /// A program that runs the gateway, and its arguments.
    pub(crate) under: &'a [&'a str],
    /// Whether a route has the plugin from a file; making that takes a moment.
    pub(crate) third_party: bool,
    /// Whether to run [`baseline`], under the policy of its own `init`.
    pub(crate) is_baseline: bool,
}

pub(crate) fn start(setup: &Setup<'_>, upstream: SocketAddr, scratch: &Path) -> Result<Process> {
    let address = free_address()?;
    let directory = scratch.join(setup.name);
    fs::create_dir_all(&directory)?;
    let file = directory.join("oncegate.toml");
    fs::write(&file, policy(setup, address, upstream, &directory)?)?;
    // An earlier measurement may have used this name with another store, and the gateway would refuse the new one.
    let _ = fs::remove_file(directory.join(".oncegate.last-store"));
    let program = if setup.is_baseline { baseline()? } else { program()? };
    let mut words = setup.under.iter().map(PathBuf::from).chain([program]);
    let mut command = Command::new(words.next().context("a program")?);
    command.args(words);
    command.args(["serve", "--config"]).arg(&file).envs(setup.environment.iter().copied());
    Process::start(setup.name, &command, address, scratch)
}

/// The gateway binary. As in the tests, `ONCEGATE_BIN` selects another build.
pub(crate) fn program() -> Result<PathBuf> {
    env::var_os("ONCEGATE_BIN").map_or_else(|| sibling_program("oncegate"), |path| Ok(path.into()))
}

/// The binary of the previous release: its package for P26, or the installed one for I4.
pub(crate) fn baseline() -> Result<PathBuf> {
    let path = env::var_os("ONCEGATE_BASELINE_BIN");
    Ok(path.context("set ONCEGATE_BASELINE_BIN to the binary of an earlier release")?.into())
}

/// A program of the same build.
pub(crate) fn sibling_program(program: &str) -> Result<PathBuf> {
    let path = env::current_exe()?.with_file_name(program);
    path.canonicalize().with_context(|| format!("{} is not built", path.display()))
}

fn policy(
    setup: &Setup<'_>,
    address: SocketAddr,
    upstream: SocketAddr,
    directory: &Path,
) -> Result<String> {
    let Setup { store, sections, more, upstream_fields, third_party, .. } = setup;
    let admin = free_address()?;
    let mut text = format!(
        "{sections}\n\
         [listener]\naddress = \"{address}\"\n\n\
         [admin]\naddress = \"{admin}\"\n\n\
         [store]\nurl = {store:?}\nallow_volatile = true\n\n\
         [upstream.service]\nendpoints = [\"http://{upstream}\"]\n{upstream_fields}\n\
         [plugin.client-key]\ncomponent = \"builtin:header-key\"\n\n\
         [[route]]\noperation = \"open\"\nmatch = {{ path = \"/open\" }}\nupstream = \"service\"\n"
    );
    text.push_str(more);
    text.push_str(&guarded("create-order", "/v1/orders", "client-key"));
    text.push_str(&guarded("create-order-slowly", "/slow", "client-key"));
    // The repeats of P12 get 409, as they do from `gwfloor`.
    text.push_str("in_flight = \"conflict\"\n");
    text.push_str(&guarded("create-order-briefly", "/brief", "client-key"));
    text.push_str("retention = \"1s\"\n");
    // With this setting the plugin returns more than the key, so it is called for each request.
    const SAYS_MORE: &str = "config = { retention_ms = 3600000 }";
    text.push_str(&format!("\n[plugin.asked]\ncomponent = \"builtin:header-key\"\n{SAYS_MORE}\n"));
    text.push_str(&guarded("create-order-by-plugin", "/by-plugin", "asked"));
    if *third_party {
        let built_in = oncegate_built_in::component("header-key").map_err(anyhow::Error::msg)?;
        let component = [built_in, SECTION].concat();
        fs::write(directory.join(THIRD_PARTY), component)?;
        text.push_str(&guarded("create-order-elsewhere", "/third-party", "third-party"));
        text.push_str(&format!(
            "\n[plugin.third-party]\ncomponent = {THIRD_PARTY:?}\n{SAYS_MORE}\n"
        ));
    }
    match setup.is_baseline {
        true => defaults::added_to(&text, &defaults::written_by(&baseline()?)?),
        false => defaults::added_to(&text, defaults::of_init()?),
    }
}

/// A route whose operations run once, by the key that this plugin makes.
pub(crate) fn guarded(operation: &str, path: &str, plugin: &str) -> String {
    format!(
        "\n[[route]]\noperation = {operation:?}\nmatch = {{ methods = [\"POST\"], path = {path:?} }}\n\
         upstream = \"service\"\nkey = [{plugin:?}]\n"
    )
}
