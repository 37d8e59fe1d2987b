//! Assembles and validates the policy file that `oncegate init` writes.
//!
//! `routes` provides the routes, from ready-made policies (*recipes*). This module adds what belongs to one
//! installation: the listener, the store, and the secrets that protect stored forms and cookies.

use std::path::Path;

use oncegate_config::files::{FILE_BYTES_MAX, parse, read_consistently};
use oncegate_config::format::quoted;
use oncegate_config::layers::Environment;
use toml_edit::{DocumentMut, Item};

use super::answers::{Api, Part};
use super::edit;
use super::receipts::parts_for;
use super::routes::{self, Joined};
use super::setup::Setup;
use crate::loading::loader::{LoadedConfig, load_generated};

/// The sections that are copied from a policy file that `init` replaces. They are needed to find or decrypt stored
/// records. With other values, finished requests would run again or get an unknown outcome.
const KEPT_SECTIONS: [&str; 4] = ["store", "secrets", "sealing", "sealing_keys"];

/// A policy that is ready to be written.
pub struct FirstPolicy {
    /// In TOML.
    pub text: String,
    /// The policy as a gateway reads it, without the sections in `kept`.
    pub loaded: LoadedConfig,
    /// The names of the sections that were copied from the replaced file.
    pub kept: Vec<&'static str>,
    /// The URL of the store that it names.
    pub store: Option<String>,
    /// Whether the text may hold a key or a password.
    pub has_secret: bool,
}

/// Whether the operator must say what identifies a caller, because a chosen recipe has no good default.
pub fn needs_caller(api: &Api) -> bool {
    api.parts.iter().any(|part| part.recipe.asks_for_caller())
}

/// Whether a file in this directory has routes or a store.
pub fn has_policies(directory: &Path) -> bool {
    let files = read_consistently(directory).into_iter();
    let mut parsed = files.filter_map(|(path, text)| parse(&path, &text.ok()?).ok());
    parsed.any(|dict| dict.contains_key("route") || dict.contains_key("store"))
}

/// The secrets of a new installation. Each is 32 random bytes in base64. They are used only if a route stores cookies,
/// because such a route guards sign-in forms too.
pub struct NewSecrets {
    /// It is not used if the replaced file has sealing.
    pub sealing_key: String,
    /// It is not used if a file is replaced, because the records of that file would no longer be found.
    pub fingerprint: String,
}

/// Generates and validates the policy.
pub fn first_policy(setup: &Setup, new: &NewSecrets) -> Result<FirstPolicy, String> {
    let Joined { mut listener, text: routes, stores_cookies } =
        routes::join(&parts(setup)?, setup)?;
    let mut text =
        "# `oncegate check` tests this policy, and `oncegate schema` explains every field.\n"
            .to_owned();
    if let Some(address) = setup.listen {
        edit::set(&mut listener, "address", address.to_string());
    }
    if !listener.is_empty() {
        text += &format!("\n{}", edit::text_of("listener", listener.into()));
    }
    text += &routes;

    let mut store = match &setup.store {
        Some(url) => format!(
            "\n# The store records which requests have run. With another store, retries of earlier \
             requests run again.\n\
             [store]\n\
             url = {}\n",
            quoted(url)
        ),
        None => "\n# The records are stored in ./data, in the directory from which the gateway is \
                 started.\n\
                 # store.url names another store. With an empty one, retries of earlier requests \
                 run again.\n"
            .to_owned(),
    };
    let mut sealing = match stores_cookies {
        true => format!(
            "\n# Stored responses hold cookies, so they are encrypted. Before you share this file, \
             move the key\n\
             # to the environment variable ONCEGATE_SEALING_KEYS__FIRST.\n\
             [sealing]\n\
             current = \"first\"\n\n\
             [sealing_keys]\n\
             first = {}\n",
            quoted(&new.sealing_key)
        ),
        false => String::new(),
    };
    let secrets = match stores_cookies && setup.replaced.is_none() {
        true => format!(
            "\n# This secret keeps a reader of the store from testing guessed passwords against the hash of a form.\n\
             # Before you share this file, move it to the environment variable ONCEGATE_SECRETS__FINGERPRINT.\n\
             [secrets]\n\
             fingerprint = {}\n",
            quoted(&new.fingerprint)
        ),
        false => String::new(),
    };

    // Validate without the sections of the replaced file: they may need environment variables that only the gateway
    // has.
    let loaded = validate(&[text.as_str(), &store, &secrets, &sealing].concat())?;

    let mut sections = kept_sections(setup.replaced.as_deref().unwrap_or_default())?;
    let kept: Vec<&str> = sections.iter().map(|(name, _)| *name).collect();
    let mut store_url = setup.store.clone();
    // The `[store]` of the replaced file takes precedence. The new URL is used only if that section has none.
    if let Some((_, Item::Table(old))) = sections.iter_mut().find(|(name, _)| *name == "store") {
        store.clear();
        match (old.get("url").and_then(Item::as_str), &setup.store) {
            (Some(url), _) => store_url = Some(url.to_owned()),
            (None, Some(url)) => edit::set(old, "url", url),
            (None, None) => {}
        }
    }
    if kept.iter().any(|name| name.starts_with("sealing")) {
        sealing.clear();
    }

    let has_secret = !sealing.is_empty() || sections.iter().any(may_hold_secret);
    text += &store;
    for (name, section) in sections {
        text += &format!("\n{}", edit::text_of(name, section).trim_start());
    }
    Ok(FirstPolicy { text: text + &secrets + &sealing, loaded, kept, store: store_url, has_secret })
}

/// The recipes that the policy is made of.
fn parts(setup: &Setup) -> Result<Vec<Part>, String> {
    match setup.operations {
        Some(_) => Ok("json".parse::<Api>()?.parts),
        None => parts_for(&setup.api.parts, &setup.receipts),
    }
}

fn validate(text: &str) -> Result<LoadedConfig, String> {
    if u64::try_from(text.len()).unwrap_or(u64::MAX) > FILE_BYTES_MAX {
        return Err(format!(
            "the policy would be over the limit of {}MiB for one file",
            FILE_BYTES_MAX >> 20
        ));
    }
    let dict = parse(Path::new("oncegate.toml"), text)
        .map_err(|error| format!("the policy would not be valid: {error}"))?;
    let loaded = load_generated(dict, &Environment::default())
        .map_err(|problems| format!("the policy would not be valid: {problems}"))?;
    match loaded.policy.warnings.first() {
        Some(warning) => Err(format!("the policy would not be safe: {warning}")),
        None => Ok(loaded),
    }
}

/// Extracts the sections in `KEPT_SECTIONS` from the text of the replaced file.
fn kept_sections(replaced: &str) -> Result<Vec<(&'static str, Item)>, String> {
    let Ok(mut document) = replaced.parse::<DocumentMut>() else {
        // The parser's error is not shown, because it quotes the line, which may be the key.
        return match KEPT_SECTIONS.iter().find(|name| replaced.contains(**name)) {
            Some(name) => Err(format!(
                "the file to replace is not valid TOML, so its `{name}` cannot be kept. It is unchanged: \
                 correct the error that `oncegate check` shows, and try again"
            )),
            None => Ok(Vec::new()),
        };
    };
    let section = |name| {
        // The section is written after the routes. There it needs a `[header]`, because dotted keys or an inline
        // table would become part of the preceding table.
        let mut table = document.remove(name)?.into_table().ok()?;
        table.set_dotted(false);
        table.set_implicit(false);
        Some((name, table.into()))
    };
    Ok(KEPT_SECTIONS.into_iter().filter_map(section).collect())
}

fn may_hold_secret((name, section): &(&str, Item)) -> bool {
    let mut fields = section.as_table().into_iter().flatten();
    match *name {
        "store" => fields.any(|(field, _)| field != "url"),
        name => name != "sealing",
    }
}
