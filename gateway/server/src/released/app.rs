//! Public API that is kept from earlier releases: starts a gateway, or opens its store. Each function converts
//! the exported settings types to the internal ones, and calls `crate::app`.

use oncegate_policy::{LoadedConfig, Settings, settings};
use oncegate_rules::review;

use super::epoch::Review;
use super::generation::Generation;
use crate::app::watch::WatchedFiles;
use crate::app::{self, App};
use crate::base::clock;
use crate::fleet::history::EarlierKeys;
use crate::fleet::moving;

impl App {
    /// Builds the gateway and starts to listen. `watched` are the policy files to reload, if there
    /// are any. SIGTERM or SIGINT ends the start with the error [`Interrupted`](app::Interrupted).
    pub async fn start(
        loaded: LoadedConfig,
        watched: Option<WatchedFiles>,
        earlier: EarlierKeys,
    ) -> anyhow::Result<Self> {
        app::start((&loaded).into(), watched, earlier, || None).await
    }
}

/// Opens a store for `oncegate store`.
pub async fn open_side(settings: &settings::Store) -> anyhow::Result<moving::Side> {
    app::open_side(&settings.into(), true).await
}

/// Compares these policies with those in the store's history, as a start would. `None` if the store
/// has no history.
pub async fn review_start(
    after: &Generation,
    settings: &Settings,
) -> anyhow::Result<Option<Review>> {
    let history = app::stored_key_history(&settings.into(), None).await?;
    Ok(history.map(|history| Review::of(review::review(history, after.own.rules(), clock::wall()))))
}
