//! Damages the traffic of a sound set-up after a healthy start, as a change to a load balancer does.

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use oncegate_test_support::Request;

use super::api::WRITE;
use super::recipes::{Client, Recipe};
use super::site::{Effects, Site, uuid};
use super::trial::Verdict;
use super::warnings::Warning;
use super::{Misconfigure, Way};

/// How many writes are retried until `status` must warn. A route is named after 20 requests.
const RETRIES_MAX: usize = 10;
/// The quick form tries these: a key in a header, and an id in the body.
const QUICK_RECIPES: [&str; 2] = ["json", "webhook-by-id"];
/// The codes that lead an operator to the traffic, or their beginnings.
const FITTING: [&str; 6] =
    ["no-key", "no-caller", "no-form", "other-path", "unused-key-", "ran-twice-"];

#[derive(Clone, Copy, Debug)]
enum Change {
    Strip(&'static str),
    /// The header gets `X-Original-` before its name.
    Rename(&'static str),
    /// The path gets `/api` before it.
    Prefix,
}

struct Case {
    name: String,
    /// The position of the client whose requests are changed.
    client: usize,
    change: Change,
    /// Whether the gateway restarts at the time of the change, and so has seen no healthy request.
    restarts: bool,
}

impl Misconfigure {
    /// The result of each chosen case of a recipe. Prints the silent ones.
    pub(super) async fn damage_traffic(
        &self,
        recipe: &'static Recipe,
        at_once: usize,
    ) -> Result<Vec<Verdict>> {
        let mut cases = cases(recipe, self.seed);
        cases.retain(|case| {
            let is_named =
                |wanted: &String| format!("{}-", case.name).starts_with(&format!("{wanted}-"));
            self.case.as_ref().is_none_or(is_named)
                && self.way.is_none_or(|way| way == Way::Restart && case.restarts)
                && (!self.is_quick || QUICK_RECIPES.contains(&recipe.name))
        });
        let trial = async |case: &Case| {
            let command = format!(
                "make misconfigure SEED={} RECIPE={} CASE={}",
                self.seed, recipe.name, case.name
            );
            let verdict = run(recipe, case).await.with_context(|| command.clone())?;
            if verdict.is_silent() || self.case.is_some() {
                let Case { client, change, restarts, .. } = case;
                let restart = if *restarts { ", with a restart" } else { "" };
                println!("{command}\n    client {client}: {change:?}{restart}\n    {verdict}");
            }
            anyhow::Ok(verdict)
        };
        stream::iter(&cases).map(trial).buffer_unordered(at_once).try_collect().await
    }
}

fn cases(recipe: &Recipe, seed: u64) -> Vec<Case> {
    let changes = recipe.clients.iter().enumerate().flat_map(|(at, client)| {
        let headers =
            client.headers.iter().flat_map(|(name, _)| [Change::Strip(name), Change::Rename(name)]);
        headers.chain([Change::Prefix]).map(move |change| (at, change))
    });
    let case = |((client, change), number): ((usize, Change), u64)| Case {
        name: format!("traffic-{number}"),
        client,
        change,
        restarts: seed.wrapping_add(number).is_multiple_of(3),
    };
    changes.zip(1..).map(case).collect()
}

async fn run(recipe: &'static Recipe, case: &Case) -> Result<Verdict> {
    let site = Site::before(recipe, None).await?;
    let start = async || site.start().await.map_err(|refusal| anyhow!("no start: {}", refusal.log));
    let (mut gateway, mut effects) = (start().await?, Effects::default());
    site.write_and_retry(&gateway, &mut effects).await;
    ensure!(effects == Effects::default(), "the sound set-up fails: {effects:?}");
    if case.restarts {
        gateway.terminate().await;
        gateway = start().await?;
    }
    let mut warnings = Vec::new();
    for _ in 0..RETRIES_MAX {
        let write = changed(&recipe.clients[case.client], case.client, case.change);
        site.send(&gateway, &[write.clone(), write], &mut effects).await;
        if !effects.is_harmful() {
            return Ok(if effects.rejected == 0 { Verdict::Protects } else { Verdict::Rejects });
        }
        warnings = Warning::all_in(&gateway.status().await);
        let fits = |warning: &Warning| FITTING.iter().any(|code| warning.code.starts_with(code));
        if let Some(at) = warnings.iter().position(fits) {
            return Ok(Verdict::Named(warnings.swap_remove(at)));
        }
    }
    Ok(Verdict::Silent { earlier: Effects::default(), new: effects, warnings })
}

/// A new write of the client, as it leaves the load balancer.
fn changed(client: &Client, caller: usize, change: Change) -> Request {
    let (id, prefix) = (uuid(), if matches!(change, Change::Prefix) { "/api" } else { "" });
    let mut request = Request::post(&format!("{prefix}{}", client.path));
    for (name, value) in client.headers {
        let value = value.replace("{id}", &id).replace("{caller}", &caller.to_string());
        request = match change {
            Change::Strip(lost) if lost == *name => request,
            Change::Rename(old) if old == *name => {
                request.header(&format!("X-Original-{name}"), value)
            }
            Change::Strip(_) | Change::Rename(_) | Change::Prefix => request.header(name, value),
        };
    }
    request.header(WRITE, &id).body(client.content(&id, "none"))
}
