//! Keeps the former names of renamed public items at the crate's root, so that dependent code still compiles. The
//! modules `epoch` and `explain` keep their own former names.

#![allow(missing_docs, reason = "each note names the documented item")]

use oncegate_policy::Settings;

use crate::app::watch;
use crate::fleet::history;
use crate::released::app;
use crate::released::epoch::Review;
use crate::released::generation::Generation;
use crate::telemetry::decision;

#[deprecated(since = "0.3.0", note = "renamed to `EarlierKeys`")]
pub type Earlier = history::EarlierKeys;

#[deprecated(since = "0.3.0", note = "renamed to `WatchedFiles`")]
pub type Watched = watch::WatchedFiles;

#[deprecated(since = "0.3.0", note = "renamed to `DecisionLine`")]
pub type Line<'a> = decision::DecisionLine<'a>;

#[deprecated(since = "0.3.0", note = "renamed to `review_start`")]
pub async fn rehearse_start(
    after: &Generation,
    settings: &Settings,
) -> anyhow::Result<Option<Review>> {
    app::review_start(after, settings).await
}
