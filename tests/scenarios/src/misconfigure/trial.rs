//! One trial: a sound set-up serves, is damaged, and gets retries.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use oncegate_test_support::gateway::Refusal;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gateway, Request};
use serde_json::Value;

use super::damage::{Damage, Way};
use super::recipes::Recipe;
use super::site::{Effects, Site};
use super::warnings::Warning;

/// How many writes of each client are retried until `status` must warn. A route that protects nothing
/// is named after 20 requests.
const RETRIES_MAX: usize = 10;
/// The shortest `retention` of a recipe. A later retry may run again, so a trial that is slower is repeated.
const RETENTION_MIN: Duration = Duration::from_secs(10);
const ATTEMPTS_MAX: usize = 3;

pub(super) enum Verdict {
    /// The gateway does not start, or keeps its policies, for this reason.
    Refused(String),
    Protects,
    /// Nothing runs twice, and clients get errors.
    Rejects,
    Named(Warning),
    Silent {
        earlier: Effects,
        new: Effects,
        warnings: Vec<Warning>,
    },
}

impl Verdict {
    pub(super) fn is_silent(&self) -> bool {
        matches!(self, Self::Silent { .. })
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Refused(_) => "refused",
            Self::Protects => "protecting",
            Self::Rejects => "rejecting",
            Self::Named(_) => "named",
            Self::Silent { .. } => "silent",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            Self::Protects | Self::Rejects => Ok(()),
            Self::Refused(reason) => write!(f, ": {}", reason.trim().replace('\n', " ")),
            Self::Named(Warning { code, text }) => {
                write!(f, ": {}", format!("{code} {text}").trim())
            }
            Self::Silent { earlier, new, warnings } => write!(
                f,
                ": {} earlier and {} new writes ran twice, {} requests were swallowed; other warnings: {warnings:?}",
                earlier.twice, new.twice, new.swallowed
            ),
        }
    }
}

/// What `init` writes. Fails unless that protects without a warning, also after a reload and a restart
/// and under as much traffic as a trial sends. Otherwise a gateway that always refuses or warns would pass.
pub(super) async fn sound_policy(recipe: &'static Recipe) -> Result<String> {
    let site = Site::before(recipe, None).await?;
    let gateway = start_sound(&site).await?;
    if let Some(refused) = reload(&gateway).await? {
        bail!("the sound set-up is {refused}");
    }
    let mut earlier = Vec::new();
    for _ in 0..=RETRIES_MAX {
        earlier = check_sound(&site, &gateway, &[]).await?;
    }
    gateway.terminate().await;
    check_sound(&site, &start_sound(&site).await?, &earlier).await?;
    Ok(site.policy)
}

pub(super) async fn run(recipe: &'static Recipe, damage: &Damage, way: Way) -> Result<Verdict> {
    for _ in 0..ATTEMPTS_MAX {
        if let Some(verdict) = attempt(recipe, damage, way).await? {
            return Ok(verdict);
        }
    }
    bail!("the machine is too busy to retry a write within {RETENTION_MIN:?}")
}

/// `None` if a record may have expired before its retry.
async fn attempt(recipe: &'static Recipe, damage: &Damage, way: Way) -> Result<Option<Verdict>> {
    let mut site = Site::before(recipe, Some(damage)).await?;
    let (mut serving, mut writes, mut before, mut written_at) =
        (None, Vec::new(), Value::Null, Instant::now());
    if way != Way::FirstStart {
        let gateway = start_sound(&site).await?;
        written_at = Instant::now();
        writes = check_sound(&site, &gateway, &[]).await?;
        before = gateway.status().await;
        if way == Way::Restart {
            gateway.terminate().await;
        } else {
            serving = Some(gateway);
        }
    }

    site.damage(damage)?;
    let (not_applied, gateway) = match serving {
        Some(gateway) if way == Way::Watcher => (watch(&gateway, &before).await, gateway),
        Some(gateway) => (reload(&gateway).await?, gateway),
        None => match site.start().await {
            Ok(gateway) => (None, gateway),
            Err(Refusal { code: Some(1 | 2), log }) if !log.is_empty() => {
                return Ok(Some(Verdict::Refused(log)));
            }
            Err(Refusal { code, log }) => bail!("the gateway crashed (exit code {code:?}): {log}"),
        },
    };

    let (mut earlier, mut new) = (Effects::default(), Effects::default());
    site.send(&gateway, &writes, &mut earlier).await;
    if earlier.is_harmful() && written_at.elapsed() >= RETENTION_MIN {
        return Ok(None);
    }
    site.write_and_retry(&gateway, &mut new).await;
    if !earlier.is_harmful() && !new.is_harmful() {
        let applied =
            if earlier.rejected + new.rejected == 0 { Verdict::Protects } else { Verdict::Rejects };
        return Ok(Some(not_applied.unwrap_or(applied)));
    }
    if let Some(verdict) = not_applied {
        bail!("protection was lost, although the change was {verdict}");
    }
    Ok(Some(match find_warning(&site, &gateway, damage, &before, &mut new).await {
        Ok(warning) => Verdict::Named(warning),
        Err(warnings) => Verdict::Silent { earlier, new, warnings },
    }))
}

/// Retries new writes until a warning fits the damage. The error has the warnings that do not.
async fn find_warning(
    site: &Site,
    gateway: &Gateway,
    damage: &Damage,
    before: &Value,
    effects: &mut Effects,
) -> Result<Warning, Vec<Warning>> {
    let former_store =
        before["store"]["url"].as_str().map(|url| url.trim_start_matches("embedded:"));
    let mut generation = Some(gateway.generation().await);
    let mut retries = 0;
    loop {
        let status = gateway.status().await;
        let mut warnings = Warning::all_in(&status);
        if let Some(at) = warnings.iter().position(|warning| warning.fits(damage, former_store)) {
            return Ok(warnings.swap_remove(at));
        }
        // After a reload, the watcher may apply the same file once more. The gateway then counts anew.
        if generation.take_if(|first| status["generation"] != *first).is_some() {
            retries = 0;
        }
        if retries == RETRIES_MAX {
            return Err(warnings);
        }
        site.write_and_retry(gateway, effects).await;
        retries += 1;
    }
}

async fn start_sound(site: &Site) -> Result<Gateway> {
    site.start()
        .await
        .map_err(|refusal| anyhow!("the sound set-up does not start: {}", refusal.log))
}

/// Retries earlier and new writes, and returns the new ones.
async fn check_sound(site: &Site, gateway: &Gateway, earlier: &[Request]) -> Result<Vec<Request>> {
    let mut effects = Effects::default();
    site.send(gateway, earlier, &mut effects).await;
    let writes = site.write_and_retry(gateway, &mut effects).await;
    ensure!(
        effects == Effects::default(),
        "the sound set-up fails: {effects:?}\n{}",
        gateway.log()
    );
    let mut warnings = Warning::all_in(&gateway.status().await);
    if earlier.is_empty() {
        warnings.retain(|warning| !warning.is_of_new_store());
    }
    ensure!(warnings.is_empty(), "the sound set-up has warnings: {warnings:?}");
    Ok(writes)
}

/// `None` if the policy is applied.
async fn reload(gateway: &Gateway) -> Result<Option<Verdict>> {
    let response = gateway.admin(&Request::post("/reload").json(r#"{"by":"operator"}"#)).await;
    match response.status {
        200 => Ok(None),
        422 => Ok(Some(Verdict::Refused(response.text()))),
        _ => bail!("the reload failed: {}", response.text()),
    }
}

/// Waits until the watcher has seen the change. `None` if the policy is applied.
async fn watch(gateway: &Gateway, before: &Value) -> Option<Verdict> {
    until("the watcher to see the change", async || {
        let status = gateway.status().await;
        let report = &status["last_reload"];
        if let Some(error) = report["error"].as_str() {
            Some(Some(Verdict::Refused(error.to_owned())))
        } else {
            (status["generation"] != before["generation"]).then_some(None)
        }
    })
    .await
}
