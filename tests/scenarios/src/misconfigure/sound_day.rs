//! Sends a day of sound traffic through a recipe, with restarts, and counts the warnings. There must be none.
//!
//! The traffic comes in bursts of one kind, because a detector is misled by a night in which only a scanner calls.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, anyhow, ensure};
use oncegate_test_support::{Gateway, Request};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::api::{REFUSE, WRITE};
use super::recipes::{Client, KEY_HEADER, Recipe};
use super::site::{Effects, Site, succeeds, uuid};
use super::{Misconfigure, alerts};

/// More than the 20 unprotected writes after which a route can be reported.
const LONG_BURST: usize = 24;
/// For traffic with protected writes, each of which begins a new count.
const SHORT_BURST: usize = 4;
/// The day has so many parts, with a restart between them. Each has one burst of each kind.
const PARTS: usize = 3;
const QUICK_RECIPES: [&str; 3] = ["forms", "json", "webhooks"];

#[derive(Clone, Copy, Debug)]
enum Traffic {
    /// Protected writes and their retries, with another trace in each attempt.
    Writes,
    Scanner,
    FailedSignIns,
    /// Searches by POST, and PUTs that a service mesh repeats.
    WithoutKeys,
    /// Deliveries that fail once: the recipe's own, and webhooks that the API handles by itself.
    Redeliveries,
    /// A declined request, and then the same with a new key.
    Corrections,
}

impl Traffic {
    const ALL: [Self; 6] = [
        Self::Writes,
        Self::Scanner,
        Self::FailedSignIns,
        Self::WithoutKeys,
        Self::Redeliveries,
        Self::Corrections,
    ];

    fn burst(self) -> usize {
        match self {
            Self::Scanner | Self::FailedSignIns | Self::WithoutKeys => LONG_BURST,
            Self::Writes | Self::Redeliveries | Self::Corrections => SHORT_BURST,
        }
    }
}

impl Misconfigure {
    /// How many different warnings the day has raised, or `None` if it is not chosen. Prints each.
    pub(super) async fn sound_day(
        &self,
        recipe: &'static Recipe,
        number: u64,
    ) -> Result<Option<usize>> {
        let is_chosen = self.case.as_ref().is_none_or(|case| case == "sound")
            && self.way.is_none()
            && (!self.is_quick || QUICK_RECIPES.contains(&recipe.name));
        if !is_chosen {
            return Ok(None);
        }
        let command =
            format!("make misconfigure SEED={} RECIPE={} CASE=sound", self.seed, recipe.name);
        let parts = if self.is_quick { PARTS - 1 } else { PARTS };
        let warnings = run(recipe, self.seed.wrapping_add(number), parts)
            .await
            .with_context(|| command.clone())?;
        for warning in &warnings {
            println!("{command}\n    {warning}");
        }
        Ok(Some(warnings.len()))
    }
}

async fn run(recipe: &'static Recipe, seed: u64, parts: usize) -> Result<BTreeSet<String>> {
    let (site, mut random) = (Site::before(recipe, None).await?, StdRng::seed_from_u64(seed));
    let (mut warnings, mut logged) = (BTreeSet::new(), BTreeSet::new());
    for part in 0..parts {
        let gateway = site.start().await.map_err(|refusal| anyhow!("no start: {}", refusal.log))?;
        if part == 0 {
            // A route that has never protected a write is rightly reported.
            site.write_and_retry(&gateway, &mut Effects::default()).await;
        }
        let mut bursts = Traffic::ALL;
        bursts.shuffle(&mut random);
        for traffic in bursts {
            for _ in 0..traffic.burst() {
                let caller = random.random_range(0..recipe.clients.len());
                send(&site, &gateway, traffic, &recipe.clients[caller], caller).await?;
            }
            let status = gateway.status().await;
            let problems = status["problems"].as_array().context("`status` has no problems")?;
            let loud = problems.iter().filter(|problem| problem["severity"] != "notice");
            warnings.extend(loud.map(|it| format!("status after {traffic:?}: {}", it["code"])));
        }
        let firing = alerts::firing(&gateway.ask("/metrics").await.text())?;
        warnings.extend(firing.into_iter().map(|alert| format!("alert {alert}")));
        for line in gateway.log().lines() {
            let Some((_, text)) = line.split_once("WARN").or(line.split_once("ERROR")) else {
                continue;
            };
            let text = text.replace(|letter: char| letter.is_ascii_digit(), "");
            if !logged.insert(text.clone()) {
                warnings.insert(format!("the log repeats: {text}"));
            }
        }
        gateway.terminate().await;
    }
    Ok(warnings)
}

async fn send(
    site: &Site,
    gateway: &Gateway,
    traffic: Traffic,
    client: &Client,
    caller: usize,
) -> Result<()> {
    let id = uuid();
    let write = client.request(&id, caller, KEY_HEADER);
    // Beside the client's own path, so that a route with a wildcard takes it.
    let beside =
        |name: &str| format!("{}/{name}", client.path.rsplit_once('/').unwrap_or_default().0);
    let other =
        |method: &str, path: &str| Request::new(method, path).header(WRITE, uuid()).json("{}");
    let signed_in = |request: Request| {
        let names_caller = client.headers.iter().filter(|(_, value)| value.contains("{caller}"));
        names_caller.fold(request, |request, (name, value)| {
            request.header(name, value.replace("{caller}", "0"))
        })
    };
    let (others, protected) = match traffic {
        Traffic::Writes => {
            let traced = || {
                write.clone().header("X-Cloud-Trace-Context", uuid()).header("Sentry-Trace", uuid())
            };
            (vec![], vec![traced(), traced()])
        }
        Traffic::Scanner => {
            let guess =
                other("POST", &format!("/wp-admin{}", client.path)).key(&id).header(REFUSE, "404");
            let forged =
                other("POST", client.path).header("Stripe-Signature", "t=1").header(REFUSE, "401");
            (vec![guess.clone(), guess, forged], vec![])
        }
        Traffic::FailedSignIns => {
            (vec![other("POST", &beside("login")).key(&id).header(REFUSE, "401")], vec![])
        }
        Traffic::WithoutKeys => {
            let put = signed_in(other("PUT", &beside("profile"))).header("X-Request-Id", &id);
            (vec![signed_in(other("POST", &beside("search"))), put.clone(), put], vec![])
        }
        Traffic::Redeliveries => {
            let event = other("POST", "/hooks/github").header("X-GitHub-Delivery", &id);
            let failed =
                [event.clone().header(REFUSE, "502"), event, write.clone().header(REFUSE, "429")];
            (failed.into(), vec![write])
        }
        Traffic::Corrections => {
            let again = client.request(&uuid(), caller, KEY_HEADER);
            let has_key = client.headers.iter().any(|(_, value)| *value == "{id}");
            let again = if has_key { again.body(client.content(&id, "none")) } else { again };
            (vec![write.header(REFUSE, "402")], vec![again])
        }
    };
    for request in others {
        succeeds(gateway, &request).await;
    }
    let mut effects = Effects::default();
    site.send(gateway, &protected, &mut effects).await;
    ensure!(effects == Effects::default(), "{traffic:?} are not protected: {effects:?}");
    Ok(())
}
