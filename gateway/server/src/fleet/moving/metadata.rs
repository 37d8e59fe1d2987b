//! Copies everything but the records for `oncegate store copy`: the ledger (hourly counts) and the metadata.
//!
//! All metadata is copied, also values that this release does not know. [`MetadataKind`] lists the exceptions,
//! which describe one store or its gateways, or follow from its records. They would mislead the gateways on the
//! target, which make their own.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use oncegate_rules::stored::RuleSet;
use oncegate_rules::stored::policy_history::PolicyHistory;
use oncegate_store::metadata_names::{NAMESPACE, POLICY_HISTORY, RULES_PREFIX};
use oncegate_store::{BACKUP_METADATA, LEDGER_HOURS, LedgerPage, MetadataKind};
use tokio::try_join;

use super::lock::MoveLock;
use super::side::Side;
use crate::fleet::history::writer::{HISTORY_KEPT, RULES_LONGER, rules_of};
use crate::records::metadata::FOR_GOOD;

const PAGES_AT_ONCE: usize = 64;
const MICROS_PER_SECOND: u64 = 1_000_000;

async fn history(side: &Side) -> Result<Option<PolicyHistory>> {
    Ok(side.metadata(POLICY_HISTORY).await?.and_then(|text| serde_json::from_slice(&text).ok()))
}

/// See [`crate::records::mark::Mark::origin`].
pub(super) async fn origin(side: &Side) -> Result<Option<u64>> {
    Ok(history(side).await?.map(|history| history.made))
}

/// Whether this is a backup that no gateway has been started on.
pub(super) async fn is_backup(side: &Side) -> Result<bool> {
    Ok(side.metadata(BACKUP_METADATA).await?.is_some())
}

/// Whether the last gateway that used the store was one that ignores marks.
pub(super) async fn has_old_writer(side: &Side) -> Result<bool> {
    Ok(history(side).await?.is_some_and(|history| !history.writer_is_listed))
}

/// Copies the policy history and its rule sets. The Redis user may lack the right to read a value's remaining
/// lifetime. So each value gets its full lifetime again, as when a gateway writes it. Keeping one for longer
/// does no harm.
pub(super) async fn copy_history(source: &Side, target: &Side) -> Result<()> {
    let put = async |name: &str, text: Option<Vec<u8>>, kept: Duration| {
        target.change(name, kept, |_| text.clone()).await
    };
    let mut history = history(source).await?;
    for set in history.iter().flat_map(|history| history.sets.keys()) {
        let Some(text) = source.metadata(&rules_of(set)).await? else { continue };
        let rules = serde_json::from_slice::<RuleSet>(&text);
        let kept =
            rules.map_or(HISTORY_KEPT, |rules| rules.known_for().saturating_add(RULES_LONGER));
        put(&rules_of(set), Some(text), kept).await?;
    }
    if let Some(history) = &mut history {
        // No gateway of an earlier release has written it to the target.
        history.writer_is_listed = true;
    }
    put(
        POLICY_HISTORY,
        history.and_then(|history| serde_json::to_vec(&history).ok()),
        HISTORY_KEPT,
    )
    .await?;
    if !target.is_shared {
        put(NAMESPACE, Some(target.namespace.clone().into_bytes()), FOR_GOOD).await?;
    }
    Ok(())
}

/// Gives the target the source's values that belong to the records, and no others. Call it late in a pass:
/// gateways write such values also while their store is being moved.
pub(super) async fn copy_others(source: &Side, target: &Side, lock: &MoveLock<'_>) -> Result<()> {
    let (source_names, target_names) = try_join!(
        source.call(source.store.metadata_names()),
        target.call(target.store.metadata_names())
    )?;
    let is_history = |name: &str| name == POLICY_HISTORY || name.starts_with(RULES_PREFIX);
    let mut names: BTreeSet<String> = source_names.into_iter().chain(target_names).collect();
    names.retain(|name| MetadataKind::of(name) == MetadataKind::OfRecords && !is_history(name));
    for name in names {
        let text = source.metadata(&name).await?;
        lock.keep().await?;
        // Its own lifetime is not known. No record is kept for longer than this.
        target.change(&name, HISTORY_KEPT, |_| text.clone()).await?;
    }
    Ok(())
}

/// Reads the ledger: one page for each hour, also the empty ones.
pub(super) async fn ledger(side: &Side) -> Result<Vec<(u64, LedgerPage)>> {
    let hour = side.time().await?.0 / MICROS_PER_SECOND / 3600;
    // The clock of a gateway may be in the next hour.
    let hours = (hour + 1).saturating_sub(LEDGER_HOURS)..=hour + 1;
    let reads =
        hours.map(|hour| async move { Ok((hour, side.call(side.store.noted(hour)).await?)) });
    stream::iter(reads).buffered(PAGES_AT_ONCE).try_collect().await
}

/// Replaces pages and does not add to them, so a second pass counts nothing twice.
pub(super) async fn copy_ledger(source: &Side, target: &Side, lock: &MoveLock<'_>) -> Result<()> {
    let writes = ledger(source).await?.into_iter().map(|(hour, page)| async move {
        match target.call(target.store.noted(hour)).await? == page {
            true => Ok(()),
            false => {
                let deadline = lock.keep().await?;
                target.call(target.store.replace_page(hour, page, deadline)).await
            }
        }
    });
    stream::iter(writes).buffer_unordered(PAGES_AT_ONCE).try_collect().await
}

#[cfg(test)]
mod tests {
    use oncegate_store::metadata_names::{MEMBER_LIST, MOVE_LOCK, UNKNOWN_HEAD};

    use super::*;
    use crate::records::mark;

    #[test]
    fn what_describes_one_store_or_its_gateways_is_not_copied() {
        let marks = (0..mark::COPIES).map(mark::name);
        for name in marks.chain([MOVE_LOCK, NAMESPACE, BACKUP_METADATA].map(str::to_owned)) {
            assert_eq!(MetadataKind::of(&name), MetadataKind::OfStore, "{name}");
        }
        assert_eq!([MEMBER_LIST, UNKNOWN_HEAD].map(MetadataKind::of), [MetadataKind::Rebuilt; 2]);
    }
}
