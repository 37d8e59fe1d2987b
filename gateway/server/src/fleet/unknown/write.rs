//! Writes the index of unknown outcomes. To *check* a record means to read it, and then to add, update or
//! remove its entry. The entries are spread over *buckets*, each of which is one metadata value.
//!
//! A writer reads the bucket, then the records, and then replaces the bucket if it is unchanged. So of two
//! gateways that report one record, the one that read it last wins.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::try_join_all;
use futures::{StreamExt as _, stream};
use oncegate_core::{Identity, Record, State, Timestamp, UnknownReason};
use oncegate_store::metadata_names::{UNKNOWN_BUCKET_PREFIX, UNKNOWN_HEAD};
use oncegate_store::{Error, ErrorKind};
use tokio::time::Instant;

use crate::base::clock;
use crate::fleet::membership::Membership;
use crate::records::metadata::{self, Update};
use crate::records::metered::MeteredStore;
use crate::records::unknown_index::{BUCKETS, Bucket, Check, Entry, Head};

pub(super) const BUCKETS_AT_ONCE: usize = 16;
/// How many records of one bucket are read at a time. Each may have a large response.
const READS_AT_ONCE: usize = 8;
/// The longest lifetime of the index's values. No record is kept longer.
const KEPT_MAX: Duration = Duration::from_secs(400 * 24 * 3600);
/// A bucket outlives its last entry by this time.
const KEPT_EMPTY: Duration = Duration::from_secs(600);
/// A new entry is checked once more after this time. By then all gateways have it in their copies, and so
/// report a retry that takes the record over.
const REPEAT_AFTER: Duration = Duration::from_secs(5);
/// A record that cannot be read has no known expiry, so it is checked again and again.
const UNREADABLE_EVERY: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_secs(1);

pub(super) fn bucket_name(bucket: usize) -> String {
    format!("{UNKNOWN_BUCKET_PREFIX}{bucket:02x}")
}

/// Makes the pending checks that are due at `now`, or all of them if `now` is `None`.
pub(super) async fn due(
    store: &MeteredStore,
    membership: &Membership,
    now: Option<Instant>,
) -> Result<(), Error> {
    let index = &store.unknown;
    let _writing = index.writing.lock().await;
    if index.pending.has_overflowed.swap(false, Ordering::Relaxed) {
        let wanted = want_scan(store).await;
        wanted.inspect_err(|_| index.pending.has_overflowed.store(true, Ordering::Relaxed))?;
    }
    check(store, membership, index.pending.start(now, Instant::now() + RETRY_AFTER), &[]).await
}

/// Sets the entries of these records. `repaired` are buckets that no longer have gaps after that.
pub(super) async fn check(
    store: &MeteredStore,
    membership: &Membership,
    checks: Vec<(Identity, Check)>,
    repaired: &[usize],
) -> Result<(), Error> {
    let mut by_bucket: BTreeMap<usize, Vec<_>> =
        repaired.iter().map(|index| (*index, Vec::new())).collect();
    for (identity, check) in checks {
        by_bucket.entry(identity.0[0].into()).or_default().push((identity, check));
    }
    let writes: Vec<_> = by_bucket
        .iter()
        .map(|(index, checks)| {
            write_bucket(store, membership, *index, checks, repaired.contains(index))
        })
        .collect();
    let results: Vec<_> = stream::iter(writes).buffer_unordered(BUCKETS_AT_ONCE).collect().await;
    let written = || results.iter().flatten();
    if written().any(|written| written.version.is_some()) {
        change_head(store, |head| {
            head.versions.resize(BUCKETS, 0);
            for WrittenBucket { bucket, version, .. } in written() {
                head.versions[*bucket] = version.unwrap_or(head.versions[*bucket]);
            }
        })
        .await?;
    }
    for (identity, next) in written().flat_map(|written| &written.next) {
        store.unknown.pending.finish(*identity, *next);
    }
    results.into_iter().try_for_each(|result| result.map(drop))
}

struct WrittenBucket {
    bucket: usize,
    /// `None` if there was nothing to write.
    version: Option<u32>,
    /// The next check of each record.
    next: Vec<(Identity, Option<Check>)>,
}

async fn write_bucket(
    store: &MeteredStore,
    membership: &Membership,
    bucket: usize,
    checks: &[(Identity, Check)],
    is_repaired: bool,
) -> Result<WrittenBucket, Error> {
    let name = bucket_name(bucket);
    let mut update = Update::new(store, &name);
    loop {
        let before = Bucket::parse(update.read().await?);
        let mut changes = Vec::new();
        let mut next = Vec::new();
        for checks in checks.chunks(READS_AT_ONCE) {
            let reads: Vec<_> = checks.iter().map(|(identity, _)| peek(store, identity)).collect();
            let records = try_join_all(reads).await?;
            let now = clock::now();
            for ((identity, check), record) in checks.iter().zip(&records) {
                let entry = record.as_ref().and_then(|record| Entry::of(*identity, record, now));
                // Another gateway may have the sealing key.
                if entry.as_ref().is_some_and(Entry::is_sealed) && membership.all_keys().is_none() {
                    next.push((*identity, None));
                    continue;
                }
                changes.push((*identity, entry));
                next.push((*identity, next_check(*check, record.as_ref(), entry.as_ref(), now)));
            }
        }
        let now = clock::now();
        let mut after = Bucket { has_gaps: before.has_gaps && !is_repaired, ..before.clone() };
        after.apply(&changes, now);
        // Only repeated checks may skip the write. Any other check writes a new version even if no entry
        // changes, so that a concurrent writer who has read an older state of the record has to start again.
        if after == before && checks.iter().all(|(_, check)| check.is_repeat) {
            return Ok(WrittenBucket { bucket, version: None, next });
        }
        let version = rand::random_range(1..=u32::MAX);
        let left = after.entries.iter().map(|entry| entry.expires_at.since(now)).max();
        let kept = left.unwrap_or_default().min(KEPT_MAX) + KEPT_EMPTY;
        if update.write(Some(after.to_bytes(version)), kept).await? {
            return Ok(WrittenBucket { bucket, version: Some(version), next });
        }
    }
}

/// Reads a record. If the store has a value of another type under its name, returns an unreadable record
/// instead of an error.
pub(crate) async fn peek(
    store: &MeteredStore,
    identity: &Identity,
) -> Result<Option<Record>, Error> {
    match store.peek(identity).await {
        Err(error) if error.kind() == ErrorKind::Corrupt => {
            Ok(Some(oncegate_store::record::unreadable()))
        }
        other => other,
    }
}

/// When to check the record again after the check `made`. `None` if there is no need.
fn next_check(
    made: Check,
    record: Option<&Record>,
    entry: Option<&Entry>,
    now: Timestamp,
) -> Option<Check> {
    let after = |time, is_repeat| Some(Check { at: Some(Instant::now() + time), is_repeat });
    match (entry, &record?.state) {
        (Some(entry), _) if entry.reason == UnknownReason::Unreadable && !entry.is_sealed() => {
            after(UNREADABLE_EVERY, true)
        }
        (Some(_), _) if made.is_repeat => None,
        (Some(_), _) => after(REPEAT_AFTER, true),
        // Its owner may be gone, and the end of a lease writes nothing.
        (None, State::Dispatched { lease_until }) => after(lease_until.since(now), false),
        (None, _) => None,
    }
}

/// Asks any gateway to scan the store.
pub(crate) async fn want_scan(store: &MeteredStore) -> Result<(), Error> {
    change_head(store, |head| head.scans_wanted += 1).await
}

pub(super) async fn change_head(
    store: &MeteredStore,
    change: impl Fn(&mut Head),
) -> Result<(), Error> {
    metadata::update(store, UNKNOWN_HEAD, KEPT_MAX, |stored| {
        let mut head = Head::parse(stored);
        change(&mut head);
        Some(serde_json::to_vec(&head).unwrap_or_default())
    })
    .await
}
