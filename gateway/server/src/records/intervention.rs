//! Notes that tell a delayed gateway that an operator or a probe has freed or erased its record.
//!
//! The gateway that has reserved a record is its *owner*. An owner that was paused or cut off still writes its
//! *ending*, the outcome of the request. From the record alone, it cannot tell a freed key from one that the
//! store has lost, and it would store a response that was to be erased. So whoever frees or erases a record
//! leaves a note in the store's metadata, named by identity and fence.
//!
//! A missing note proves nothing: without one, an owner restores its record and reports a loss. An execution
//! that keeps its lease and is stored at the first try reads no note.

use std::time::Duration;

use oncegate_core::{Fence, Identity, Record, State, Timestamp, TombstoneReason, UnknownReason};
use oncegate_store::Error;
use oncegate_store::metadata_names::{ERASED_PREFIX, REMOVED_PREFIX};

use super::label;
use super::metered::MeteredStore;

/// How long the note of a removal is kept. This is twice as long as a gateway tries to store an ending.
const NOTE_KEPT: Duration = Duration::from_secs(2 * 3600);
/// How long the note of an erasure is kept. Background probes from memory end earlier: they have at most 100
/// tries, five minutes apart.
const ERASURE_KEPT: Duration = Duration::from_secs(12 * 3600);
/// The stored forms of [`Removal`].
const BEFORE_ENDING: &[u8] = b"before-ending";
const AFTER_ENDING: &[u8] = b"after-ending";

/// When a resolution has removed a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    /// The owner had lost its lease. It may know more than the resolver did.
    BeforeEnding,
    /// The resolver has seen the owner's ending.
    AfterEnding,
}

impl Removal {
    /// Whether the key stays free. `has_run`: the owner has seen that the upstream executes the request.
    pub(crate) fn stands(self, has_run: bool) -> bool {
        self == Self::AfterEnding || !has_run
    }
}

fn name(prefix: &str, identity: &Identity, fence: Fence) -> String {
    format!("{prefix}{}-{}", identity.to_hex(), fence.0)
}

/// Whether the owner of this record may still send a command.
fn is_recent(record: &Record, now: Timestamp) -> bool {
    let (State::Claimed { lease_until: at }
    | State::Dispatched { lease_until: at }
    | State::Completed { at, .. }
    | State::Tombstone { at, .. }
    | State::Unknown { at, .. }
    | State::Expired { at }) = record.state;
    now < at.after(NOTE_KEPT)
}

/// Whether the owner has stored an outcome. An expired lease or an operator's resolution does not count.
fn has_ending(record: &Record) -> bool {
    match record.state {
        State::Claimed { .. }
        | State::Dispatched { .. }
        | State::Unknown { reason: UnknownReason::LeaseOver, .. }
        | State::Tombstone { reason: TombstoneReason::Resolved, .. } => false,
        State::Completed { .. }
        | State::Tombstone { .. }
        | State::Unknown { .. }
        | State::Expired { .. } => true,
    }
}

/// Writes a note, unless there is one already. It uses compare-and-set, which also works in a full store.
async fn write(store: &MeteredStore, name: &str, text: &[u8], kept: Duration) -> Result<(), Error> {
    store.swap_metadata(name, None, Some(text.to_vec()), kept).await.map(drop)
}

/// Call it only after the store has confirmed the removal: the note stops an owner from restoring the
/// record. A failure costs at most a false alert, and a key that is unknown again.
pub(crate) async fn note_removal(
    store: &MeteredStore,
    identity: &Identity,
    record: &Record,
    now: Timestamp,
) {
    if is_recent(record, now) {
        let text = if has_ending(record) { AFTER_ENDING } else { BEFORE_ENDING };
        let _counted =
            write(store, &name(REMOVED_PREFIX, identity, record.claim.fence), text, NOTE_KEPT)
                .await;
    }
}

/// Whether a resolution has removed the record with this fence.
pub(crate) async fn removal(
    store: &MeteredStore,
    identity: &Identity,
    fence: Fence,
) -> Result<Option<Removal>, Error> {
    Ok(match store.metadata(&name(REMOVED_PREFIX, identity, fence)).await?.as_deref() {
        Some(BEFORE_ENDING) => Some(Removal::BeforeEnding),
        Some(AFTER_ENDING) => Some(Removal::AfterEnding),
        Some(_) | None => None,
    })
}

/// Whether an erasure of this record needs a note, because a response may still come: from its owner, or
/// from a background probe.
pub(crate) fn may_get_response(record: &Record, now: Timestamp) -> bool {
    matches!(record.state, State::Unknown { .. } | State::Dispatched { .. })
        || (!has_ending(record) && is_recent(record, now))
}

/// Notes an erasure. The caller must read the record again afterwards. An owner writes its response first and
/// then reads the note, so at least one of the two finds the response and erases it.
pub(crate) async fn note_erasure(
    store: &MeteredStore,
    identity: &Identity,
    fence: Fence,
) -> Result<(), Error> {
    write(store, &name(ERASED_PREFIX, identity, fence), b"erased", ERASURE_KEPT).await
}

/// Whether the record with this fence was erased before its outcome was known.
pub(crate) async fn was_erased(
    store: &MeteredStore,
    identity: &Identity,
    fence: Fence,
) -> Result<bool, Error> {
    Ok(store.metadata(&name(ERASED_PREFIX, identity, fence)).await?.is_some())
}

/// Erases what a late write has stored, if the record has a note of an erasure.
pub(crate) async fn erase_if_noted(
    store: &MeteredStore,
    identity: &Identity,
    fence: Fence,
) -> Result<(), Error> {
    if !was_erased(store, identity, fence).await? {
        return Ok(());
    }
    let Some(record) = store.peek(identity).await? else { return Ok(()) };
    let status = match &record.state {
        State::Completed { response, .. } => response.status,
        // It stays unknown, so no status is stored.
        State::Unknown { .. } => 200,
        State::Claimed { .. }
        | State::Dispatched { .. }
        | State::Tombstone { .. }
        | State::Expired { .. } => return Ok(()),
    };
    let label = label::of(store, identity, &record).await?;
    let digests = label.map(|label| label.digests()).unwrap_or_default();
    store.erase(identity, fence, status, digests).await.map(drop)
}
