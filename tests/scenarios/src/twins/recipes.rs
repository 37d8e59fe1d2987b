//! The twins of every recipe, as `oncegate init` writes it: with its usual caller, and with `--caller jwt`.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, anyhow, ensure};
use oncegate_test_support::gateway::{Launch, beside_us, binary};
use oncegate_test_support::issuer::{AUDIENCE, Provider};
use oncegate_test_support::operator;
use toml_edit::{Array, DocumentMut, InlineTable, value};

use super::change::{Call, Change, TENANT_CLAIMS};
use super::stage::{Stage, Tally};
use crate::misconfigure::api::Api;
use crate::misconfigure::recipes::{RECIPES, Recipe, TOKEN, check_complete};

/// Begins the comment in which a recipe lists what it ignores.
const DECLARATION: &str = "# Two requests with one key count as one if they differ only in:";
/// Is in the comment of a recipe whose user must name the header of an account.
const ACCOUNT_IS_LEFT_TO_USER: &str = "See \"Accounts\"";
/// The header in that section of the guide.
const ACCOUNT: &str = "X-Account";

/// The headers by which a recipe itself tells accounts apart.
const ACCOUNT_HEADERS: [(&str, &[&str]); 4] = [
    ("anthropic", &["Anthropic-Workspace-Id", "Anthropic-User-Profile-Id"]),
    ("forms", &["Host"]),
    ("openai", &["OpenAI-Organization", "OpenAI-Project"]),
    ("outbound", &["Stripe-Account", "Stripe-Context"]),
];

/// Tries the recipes with these names, or all.
pub async fn run(names: &[String]) -> Result<Tally> {
    check_complete()?;
    let (provider, mut tally) = (Provider::start().await, Tally::default());
    for name in names {
        ensure!(RECIPES.iter().any(|recipe| recipe.name == name), "there is no recipe {name}");
    }
    for recipe in
        RECIPES.iter().filter(|it| names.is_empty() || names.iter().any(|name| name == it.name))
    {
        try_out(recipe, None, &mut tally).await?;
        if recipe.clients[0].headers.contains(&TOKEN) {
            try_out(recipe, Some(&provider), &mut tally).await?;
        }
    }
    Ok(tally)
}

/// With a provider, the policy also gets the guide's line for accounts, if the recipe leaves those to its user.
async fn try_out(recipe: &Recipe, provider: Option<&Provider>, tally: &mut Tally) -> Result<()> {
    let (api, directory) = (Api::start().await?, tempfile::tempdir()?);
    let mut policy = init(recipe, provider, &api).await?;
    let (mut changes, mut headers) = (Change::usual(), Vec::new());
    let own = ACCOUNT_HEADERS.iter().filter(|(name, _)| *name == recipe.name);
    changes
        .extend(own.flat_map(|(_, headers)| headers.iter().map(|header| Change::Account(header))));
    if provider.is_some() {
        changes.extend(TENANT_CLAIMS.map(Change::Tenant));
        if policy.contains(ACCOUNT_IS_LEFT_TO_USER) {
            policy = with_account(&policy)?;
            changes.push(Change::Account(ACCOUNT));
            headers.push((ACCOUNT, "main"));
        }
    }
    let file = directory.path().join("oncegate.toml");
    fs::write(&file, &policy)?;
    let launch = Launch::on_url("", "")
        .config_directory(&file)
        .working_directory(directory.path())
        .env("ONCEGATE_LISTENER__ADDRESS", "127.0.0.1:0")
        .env("ONCEGATE_ADMIN__ADDRESS", "127.0.0.1:0")
        .env(
            "ONCEGATE_PLUGIN_CACHE__DIRECTORY",
            &beside_us().join("compiled-plugins").to_string_lossy(),
        )
        .env("ONCEGATE_PLUGIN_CACHE__SECRET", "of the tests on this machine")
        // For a busy machine: after a timeout, some recipes forward a request on purpose.
        .env("ONCEGATE_PLUGIN_LIMITS__WALL_TIME", "10s")
        .env("ONCEGATE_STORE__TIMEOUT", "10s");
    let name =
        format!("{}{}", recipe.name, if provider.is_some() { " with --caller jwt" } else { "" });
    let gateway = launch.try_start().await.map_err(|refusal| anyhow!("{name}: {}", refusal.log))?;

    let declared = declared(&policy);
    let stage = Stage { name: &name, gateway: &gateway, api: &api, declared: &declared };
    let mut ignored = BTreeSet::new();
    for client in recipe.clients {
        ignored.extend(stage.send(&Call::new(client, provider, &headers), &changes, tally).await?);
    }
    ensure!(
        ignored == declared,
        "{name} declares that it ignores {declared:?}, and ignores {ignored:?}"
    );
    Ok(())
}

async fn init(recipe: &Recipe, provider: Option<&Provider>, api: &Api) -> Result<String> {
    let mut init = Command::new(binary());
    init.args([
        "init",
        "--output",
        "-",
        "--api",
        recipe.name,
        "--upstream",
        &api.address.to_string(),
    ]);
    match provider {
        Some(provider) => {
            init.args(["--caller", "jwt", "--issuer", &provider.url(), "--audience", AUDIENCE])
        }
        None => init.args(recipe.caller.iter().flat_map(|caller| ["--caller", caller])),
    };
    let output = tokio::task::spawn_blocking(move || operator::run(&mut init)).await?;
    ensure!(output.code == Some(0), "`init` of {} failed: {}", recipe.name, output.err);
    Ok(output.out)
}

fn declared(policy: &str) -> BTreeSet<&str> {
    let lists = policy.lines().filter_map(|line| line.strip_prefix(DECLARATION));
    lists
        .flat_map(|list| list.split(','))
        .map(|subject| subject.trim().trim_end_matches('.'))
        .collect()
}

/// Adds the header to the `config` of each plugin, as the guide says.
fn with_account(policy: &str) -> Result<String> {
    let mut document: DocumentMut = policy.parse()?;
    for (_, plugin) in document["plugin"].as_table_mut().context("the plugins")?.iter_mut() {
        let plugin = plugin.as_table_mut().context("a plugin")?;
        let config = plugin.entry("config").or_insert(value(InlineTable::new()));
        config["scope"] = value(Array::from_iter([format!("header:{ACCOUNT}")]));
    }
    Ok(document.to_string())
}
