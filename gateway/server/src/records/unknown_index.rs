//! The index of unknown outcomes, which lets operators list them without a scan of the store. This file has its
//! stored form and this gateway's copy of it. [`crate::fleet::unknown`] explains how it is kept correct.
//!
//! The entries are in [`BUCKETS`] metadata values, by the first byte of the identity. One more value, the
//! [`Head`], has a version for each, so that a reader fetches only those that have changed.

mod bucket;
mod deferred;
mod pending;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use arc_swap::ArcSwap;
use oncegate_core::{Identity, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

pub(crate) use self::bucket::{Bucket, Entry};
use self::deferred::Deferred;
pub(crate) use self::pending::{Check, Pending};

pub(crate) const BUCKETS: usize = 256;

/// The state of the index in one gateway.
#[derive(Default)]
pub(crate) struct UnknownIndex {
    /// The index as it was last read.
    pub(crate) copy: ArcSwap<Snapshot>,
    /// The records whose entries this gateway has to check.
    pub(crate) pending: Pending,
    /// The records that this gateway has changed while its copy was too old.
    pub(crate) deferred: Deferred,
    /// Held while entries are written, so that a reader can wait for this gateway's own changes.
    pub(crate) writing: tokio::sync::Mutex<()>,
    /// Held while the copy is replaced.
    pub(crate) reading: tokio::sync::Mutex<()>,
}

impl UnknownIndex {
    /// Reports a store command that may have made a record unknown.
    pub(crate) fn may_be_unknown(&self, identity: &Identity) {
        self.pending.add(*identity, Check::NOW);
    }

    /// Reports a record that a retry has found unknown.
    pub(crate) fn found_unknown(&self, identity: &Identity) {
        if !self.copy.load().contains(identity) {
            self.may_be_unknown(identity);
        }
    }

    /// Reports any other change of a record. This is on the path of every request, and takes no lock
    /// while the copy is current and no record is pending.
    pub(crate) fn changed(&self, identity: &Identity) {
        // Read this before the copy. Otherwise an old copy could be searched, then replaced, and count as current.
        let is_current = self.deferred.is_copy_current();
        if self.copy.load().contains(identity) || self.pending.contains(identity) {
            self.may_be_unknown(identity);
        } else if !is_current && !self.deferred.add(*identity) {
            self.pending.has_overflowed.store(true, Ordering::Relaxed);
        }
    }

    /// Call this after a read of the index that began at `began`. Reports the deferred changes, which have
    /// waited for a current copy.
    pub(crate) fn was_read(&self, began: Instant) {
        let changed = self.deferred.take_after_read(began);
        let copy = self.copy.load();
        changed.iter().filter(|id| copy.contains(id)).for_each(|id| self.may_be_unknown(id));
    }
}

/// The versions of the buckets, and the state of the scans.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Head {
    /// A random number for each write of a bucket. 0 or missing: never written.
    pub(crate) versions: Vec<u32>,
    /// Rises when a gateway has changes that it cannot report one by one.
    pub(crate) scans_wanted: u64,
    /// The latest scan that was finished.
    pub(crate) scan: Option<Scan>,
}

/// A finished scan, with the reasons that were known when it began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Scan {
    /// In seconds since 1970.
    pub(crate) ended: u64,
    /// How long the scan took.
    pub(crate) seconds: u64,
    /// The value of `Head::scans_wanted` that this scan has satisfied.
    pub(crate) wanted: u64,
    /// The tokens of the gateways that had gone silent.
    pub(crate) silent: Vec<String>,
    pub(crate) had_unlisted: bool,
    /// The ids of the fleet's sealing keys. Release 0.3.0 drops them when it writes the head.
    pub(crate) sealing_keys: Option<Vec<String>>,
}

impl Head {
    /// A value that cannot be read counts as an empty index, which is then scanned.
    pub(crate) fn parse(text: Option<&[u8]>) -> Self {
        text.and_then(|text| serde_json::from_slice(text).ok()).unwrap_or_default()
    }

    pub(crate) fn version(&self, bucket: usize) -> u32 {
        self.versions.get(bucket).copied().unwrap_or_default()
    }
}

/// The whole index at one time.
#[derive(Default)]
pub(crate) struct Snapshot {
    pub(crate) head: Head,
    /// Empty until the index was read.
    pub(crate) buckets: Vec<Arc<Bucket>>,
}

impl Snapshot {
    fn contains(&self, identity: &Identity) -> bool {
        self.buckets.get(usize::from(identity.0[0])).is_some_and(|bucket| bucket.contains(identity))
    }

    /// The entries that have not expired, in the order of their identities.
    pub(crate) fn entries(&self, now: Timestamp) -> impl Iterator<Item = &Entry> {
        let all = self.buckets.iter().flat_map(|bucket| &bucket.entries);
        all.filter(move |entry| now < entry.expires_at)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use oncegate_core::{Fence, UnknownReason};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_that_an_old_copy_cannot_judge_is_reported_after_the_next_read() {
        let index = UnknownIndex::default();
        let listed = Identity([0; 32]);
        let other = Identity([1; 32]);
        let before_pause = Instant::now();
        index.was_read(before_pause);
        index.changed(&other);
        assert!(index.deferred.is_empty());

        tokio::time::advance(Duration::from_secs(8)).await;
        index.changed(&listed);
        index.changed(&other);
        index.was_read(before_pause);
        assert!(!index.deferred.is_empty(), "a read that began before the pause shows nothing");

        let entry = Entry {
            identity: listed,
            fence: Fence(1),
            operation: [0; 4],
            reason: UnknownReason::LeaseOver,
            since: Timestamp(1),
            expires_at: Timestamp(2),
        };
        let buckets = vec![Arc::new(Bucket { entries: vec![entry], has_gaps: false })];
        index.copy.store(Arc::new(Snapshot { head: Head::default(), buckets }));
        index.was_read(Instant::now());
        assert!(index.pending.contains(&listed) && !index.pending.contains(&other));
    }
}
