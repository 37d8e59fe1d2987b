//! Reads and writes which kinds of record a rule set has made. That is one metadata value for each rule set, which
//! all its gateways add to. It changes only when a route makes its first record of a kind.

use std::sync::atomic::Ordering;
use std::time::Duration;

use oncegate_rules::stored::records_made::RecordsMade;
use oncegate_store::Error;
use oncegate_store::metadata_names::RECORDS_MADE_PREFIX;

use crate::generation::record_watch::RecordWatch;
use crate::records::metadata::update;
use crate::records::metered::MeteredStore;

/// A missing or unreadable value counts as incomplete.
pub(super) async fn load(store: &MeteredStore, set: &str) -> Result<RecordsMade, Error> {
    let text = store.metadata(&name_of(set)).await?;
    Ok(parse(text.as_deref()).unwrap_or_default())
}

/// Adds what this gateway has made with the rule set `set`. `is_new_set` says that no gateway has used it before.
/// Otherwise, if the value is missing, a gateway may have made records without noting them.
pub(super) async fn save(
    store: &MeteredStore,
    watch: &RecordWatch,
    (set, kept): (&str, Duration),
    is_new_set: bool,
) -> Result<(), Error> {
    watch.has_news.store(false, Ordering::SeqCst);
    let own = watch.made();

    let saved = update(store, &name_of(set), kept, |stored| {
        let mut made = parse(stored)
            .unwrap_or_else(|| RecordsMade { is_complete: is_new_set, ..RecordsMade::default() });
        made.add(&own);
        serde_json::to_vec(&made).ok()
    })
    .await;
    saved.inspect_err(|_| watch.has_news.store(true, Ordering::SeqCst))
}

/// Saves the kinds that the store lacks, if there are any. After a failure, the next heartbeat tries again.
pub(super) async fn save_news(store: &MeteredStore, watch: &RecordWatch) {
    if let Some((set, kept)) = watch.rule_set.get()
        && watch.has_news.load(Ordering::SeqCst)
        && let Err(error) = save(store, watch, (set, *kept), false).await
    {
        tracing::debug!(%error, "the kinds of record were not written; it is tried again");
    }
}

fn name_of(set: &str) -> String {
    format!("{RECORDS_MADE_PREFIX}{set}")
}

fn parse(text: Option<&[u8]>) -> Option<RecordsMade> {
    serde_json::from_slice(text?).ok()
}
