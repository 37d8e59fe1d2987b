//! The changes that an operator makes to a policy.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use oncegate_test_support::guests;
use rand::RngExt as _;
use rand::rngs::StdRng;
use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, value};

use super::clients::Clients;
use super::member::{COMPONENT, Member};
use crate::misconfigure::api::Api;
use crate::misconfigure::recipes::{RECIPES, Recipe};

/// The recipes that guard every path, and so can replace any other.
const WIDE_RECIPES: [&str; 4] = ["json", "outbound", "proxy-retries", "forms"];
const OWN_PLUGIN: &str = "own-key";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Caller,
    KeyHeader,
    PluginBuild,
    Retention,
    Path,
    Recipe,
    Receipts,
    /// In the header of a new caller.
    TypingError,
    /// Follows [`Self::TypingError`].
    Correction,
}

pub(super) const CHANGES: [Change; 8] = [
    Change::Caller,
    Change::KeyHeader,
    Change::PluginBuild,
    Change::Recipe,
    Change::TypingError,
    Change::Receipts,
    Change::Path,
    Change::Retention,
];

impl Change {
    /// Edits the files of `member`, and returns the clients for the time after the roll-out.
    pub(super) async fn make(
        self,
        member: &Member,
        api: &Api,
        clients: &Clients,
        step: usize,
        random: &mut StdRng,
    ) -> Result<Clients> {
        let (mut next, mut policy) = (clients.clone(), member.policy()?.parse::<DocumentMut>()?);
        let key_header = format!("X-Key-{step}");
        match self {
            Self::TypingError => set_caller(&mut policy, &format!("X-Acount-{step}")),
            Self::Caller | Self::Correction => {
                set_caller(&mut policy, next.caller_header.insert(format!("X-Account-{step}")));
            }
            Self::KeyHeader => {
                set_key(&mut policy, "client-key", "builtin:header-key", &key_header);
                next.key_header = Some(key_header);
            }
            Self::PluginBuild => {
                let build = guests::relabelled(guests::header_key(), &format!("build-{step}"));
                // Some builds overwrite the one that serves.
                let file =
                    if random.random() { COMPONENT.to_owned() } else { format!("key-{step}.wasm") };
                member.write_build(&file, &build)?;
                set_key(&mut policy, OWN_PLUGIN, &file, next.key_header.get_or_insert(key_header));
            }
            Self::Retention => set_retention(&mut policy, step)?,
            Self::Path => {
                let path = clients.recipe.clients.first().context("no client")?.path;
                let route = guarded(&mut policy).last().context("no guarded route")?;
                // Earlier clients may have used other paths, which must stay guarded.
                let is_wide =
                    route["match"]["path"].as_str().is_some_and(|it| it.starts_with("/{*"));
                let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
                let pattern = match is_wide {
                    true => format!("/{{*all{step}}}"),
                    false => format!("{parent}/{{item{step}}}"),
                };
                route["match"]["path"] = value(pattern);
            }
            Self::Recipe | Self::Receipts => {
                let (name, options) = match (clients.is_grpc(), self == Self::Receipts) {
                    // Only this recipe has the listener and the upstream for these clients.
                    (true, _) => ("grpc", &[][..]),
                    (false, true) => ("json", &["--receipts", "/shop/orders"][..]),
                    (false, false) => {
                        (WIDE_RECIPES[random.random_range(..WIDE_RECIPES.len())], &[][..])
                    }
                };
                let recipe = RECIPES.iter().find(|it| it.name == name).context("no such recipe")?;
                init(member, api, recipe, options).await?;
                return Ok(Clients::of(recipe));
            }
        }
        member.write_policy(&policy.to_string());
        Ok(next)
    }
}

/// Runs `oncegate init --force`.
pub(super) async fn init(
    member: &Member,
    api: &Api,
    recipe: &Recipe,
    options: &[&str],
) -> Result<()> {
    let upstream = api.address.to_string();
    let mut arguments = vec!["init", "--force", "--api", recipe.name, "--upstream", &upstream];
    arguments.extend(recipe.caller.iter().flat_map(|caller| ["--caller", caller]));
    let output = member.run(&[&arguments, options].concat()).await?;
    ensure!(output.code == Some(0), "`init` failed: {}", output.err);
    if output.err.contains("run: oncegate ") {
        member.follow(&output.err).await?;
    }
    // The records must outlive the sequence, also on a busy machine.
    let policy = fs::read_to_string(member.file())?;
    let longer = ["10s", "1m"].iter().fold(policy, |policy, short| {
        policy.replace(&format!("\nretention = \"{short}\""), "\nretention = \"9m\"")
    });
    member.write_policy(&longer.replace("retention_ms = 60000", "retention_ms = 540000"));
    Ok(())
}

fn guarded(policy: &mut DocumentMut) -> impl Iterator<Item = &mut Table> {
    let routes = policy["route"].as_array_of_tables_mut().into_iter().flat_map(|it| it.iter_mut());
    routes.filter(|route| route.contains_key("key"))
}

fn set_caller(policy: &mut DocumentMut, header: &str) {
    for route in guarded(policy) {
        route["scope"] = value(InlineTable::from_iter([("header", header)]));
        route.remove("stable_scope");
    }
}

/// Makes this plugin the only one of each route. One with that name is changed in place.
fn set_key(policy: &mut DocumentMut, name: &str, component: &str, header: &str) {
    let mut plugin = Table::new();
    plugin["component"] = value(component);
    plugin["config"] = value(InlineTable::from_iter([("header", header)]));
    policy["plugin"][name] = Item::Table(plugin);
    guarded(policy).for_each(|route| route["key"] = value(Array::from_iter([name])));
}

/// Sets it in each route, and in the first plugin of each if that is built in.
fn set_retention(policy: &mut DocumentMut, step: usize) -> Result<()> {
    let minutes = 6 + i64::try_from(step)?;
    let mut plugins = Vec::new();
    for route in guarded(policy) {
        route["retention"] = value(format!("{minutes}m"));
        route.remove("client_retries_for");
        plugins.push(route["key"][0].as_str().context("no plugin")?.to_owned());
    }
    for name in plugins {
        let plugin = &mut policy["plugin"][&name];
        if plugin["component"].as_str().is_some_and(|it| it.starts_with("builtin:")) {
            plugin["config"]["retention_ms"] = value(minutes * 60_000);
        }
    }
    Ok(())
}
