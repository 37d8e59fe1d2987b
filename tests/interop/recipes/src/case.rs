//! A case: one recipe with one real client. The files in `cases/` describe them, so a new case needs no Rust.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde::Deserialize;

/// The folder of this suite.
pub(crate) const SUITE: &str = env!("CARGO_MANIFEST_DIR");

/// The file with what is asked of every recipe. It has a table for each recipe, and [`EVERY`].
const SHARED: &str = "shared.toml";
/// The table with the fields that all shared cases have.
const EVERY: &str = "every-recipe";

/// One table of a file in `cases/`. Its texts may contain `{programs}`, `{installed}` (`target/recipes`),
/// `{dir}` (a new folder for this run), `{recipe}` and `{port}` (the upstream's). Commands may also have `{common}`
/// (`tests/interop/common`) and `{python}`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Case {
    /// The file in `policies/recipes`, without `.toml`.
    pub(crate) recipe: String,
    /// More arguments of `oncegate init`. `--api RECIPE` is added, unless they have an `--api`.
    #[serde(default)]
    pub(crate) init: Vec<String>,
    /// Changes that the recipe's comments ask of its user: a text, and what replaces it.
    #[serde(default)]
    pub(crate) edit: Vec<(String, String)>,
    /// Variables for the gateway and both programs.
    #[serde(default)]
    pub(crate) env: BTreeMap<String, String>,
    /// The command of the upstream. It listens on 127.0.0.1 and `$PORT`.
    pub(crate) upstream: Vec<String>,
    /// Its URL, if that is not `http://127.0.0.1:{port}`.
    pub(crate) upstream_url: Option<String>,
    /// The command of the client.
    pub(crate) client: Vec<String>,
    /// How often a failed action is sent in all, for a client that leaves retries to its user.
    #[serde(default = "once")]
    pub(crate) attempts: usize,
    /// Whether the gateway derives the key from the request's content.
    #[serde(default)]
    pub(crate) derived: bool,
    pub(crate) crash: AfterCrash,
    /// Scenarios that this client cannot run, each with the reason.
    #[serde(default)]
    pub(crate) without: BTreeMap<String, String>,
    /// More scenarios, which the client program runs itself.
    #[serde(default)]
    pub(crate) own: Vec<String>,
    /// Whether `recipes quick` runs it.
    #[serde(default)]
    pub(crate) quick: bool,
    /// Whether it runs only `own`, and not the usual scenarios.
    #[serde(default)]
    pub(crate) only_own: bool,
}

/// What the recipe promises if the upstream dies during a request.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AfterCrash {
    /// Retries get an error and do not run. An operator sees the request among the unknown outcomes.
    Refused,
    /// The retry runs, even if the work was done. The recipe's guide must say so.
    Repeated,
    /// The gateway finds out what happened, and the work is done once.
    Settled,
}

fn once() -> usize {
    1
}

/// All cases, by name.
pub(crate) fn all() -> Result<BTreeMap<String, Case>, String> {
    let folder = Path::new(SUITE).join("cases");
    let mut cases = BTreeMap::new();
    for entry in fs::read_dir(&folder).map_err(|error| format!("{}: {error}", folder.display()))? {
        let file = entry.map_err(|error| error.to_string())?.path();
        let wrong = |error: String| format!("{}: {error}", file.display());
        let text = fs::read_to_string(&file).map_err(|error| wrong(error.to_string()))?;
        let tables = if file.ends_with(SHARED) { shared(&text) } else { toml::from_str(&text) };
        let tables = tables.map_err(|error| wrong(error.to_string()))?;
        for (name, case) in tables {
            if cases.insert(name.clone(), case).is_some() {
                return Err(wrong(format!("another file has a case {name} too")));
            }
        }
    }
    Ok(cases)
}

/// The cases of [`SHARED`], each named `RECIPE-shared`.
fn shared(text: &str) -> Result<BTreeMap<String, Case>, toml::de::Error> {
    let mut tables: BTreeMap<String, toml::Table> = toml::from_str(text)?;
    let every = tables.remove(EVERY).unwrap_or_default();
    let mut cases = BTreeMap::new();
    for (recipe, own) in tables {
        let mut table = every.clone();
        table.extend(own);
        table.insert("recipe".to_owned(), recipe.as_str().into());
        cases.insert(format!("{recipe}-shared"), toml::Value::Table(table).try_into()?);
    }
    Ok(cases)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use oncegate_test_support::sources::repository;

    use super::*;
    use crate::scenario::Scenario;

    #[test]
    fn every_recipe_has_a_case_and_every_case_has_a_recipe() {
        let files = fs::read_dir(repository().join("policies/recipes")).expect("a folder");
        let name = |file: fs::DirEntry| {
            file.file_name().to_str()?.strip_suffix(".toml").map(str::to_owned)
        };
        let recipes: BTreeSet<String> = files.flatten().filter_map(name).collect();
        let cases = all().expect("the cases can be read");
        for recipe in &recipes {
            assert!(cases.contains_key(&format!("{recipe}-shared")), "add {recipe} to {SHARED}");
        }
        let usual = cases.into_values().filter(|case| !case.only_own);
        let tested: BTreeSet<String> = usual.map(|case| case.recipe).collect();
        assert_eq!(recipes, tested, "add a case to tests/interop/recipes/cases");
    }

    #[test]
    fn a_case_leaves_out_only_scenarios_that_exist_and_says_why() {
        for (name, case) in all().expect("the cases can be read") {
            let all = Scenario::all(&case);
            for (left_out, reason) in &case.without {
                let exists = all.iter().any(|scenario| scenario.name() == left_out);
                assert!(exists && !reason.is_empty(), "{name}: without.{left_out}");
            }
        }
    }
}
