//! The review of a start without the start, for `oncegate check --against store`, and the history
//! that `oncegate overlap --against store` needs.

use std::path::Path;
use std::time::SystemTime;

use oncegate_policy::process::Settings;

use super::last_store::find_existing_store;
use crate::fleet::history::writer::{StoredHistory, load};
use crate::records::metered::MeteredStore;
use crate::rules::epoch::carry_over::KeyHistory;
use crate::rules::epoch::{Review, stored};
use crate::rules::generation::Generation;
use crate::telemetry::metrics::Metrics;

/// Compares these policies with those in the store's history, as a start would. `None` if the store
/// has no history. `policy` is their file or directory.
pub async fn review_start(
    after: &Generation,
    settings: &Settings,
    policy: Option<&Path>,
) -> anyhow::Result<Option<Review>> {
    let past = history(settings, policy).await?;
    Ok(past.map(|past| stored::review(past.rules, after, SystemTime::now()).0))
}

/// The key rules that the store of these settings remembers. `None` if it has no history.
pub async fn stored_key_history(
    settings: &Settings,
    policy: Option<&Path>,
) -> anyhow::Result<Option<KeyHistory>> {
    Ok(history(settings, policy).await?.map(|past| KeyHistory::of_store(past.rules)))
}

async fn history(
    settings: &Settings,
    policy: Option<&Path>,
) -> anyhow::Result<Option<StoredHistory>> {
    let Some(opened) = find_existing_store(&settings.store, policy).await? else { return Ok(None) };
    let store = MeteredStore::new(opened.store, &Metrics::new());
    let health = store.health();
    anyhow::ensure!(health.ready, "it is not ready: {}", health.problem.unwrap_or_default());
    let past = load(&store).await;
    store.close().await;
    Ok(past?)
}
