//! Maintains the *index* of unknown outcomes: a list in the store's metadata, which gives operators exact
//! totals and ordered lists without a scan of the store.
//!
//! The records are the source of truth, and no decision about a request reads the index. One rule keeps the
//! index correct: **a gateway that may have changed whether a record is unknown reads that record, and sets its
//! entry** ([`write`]). A request that succeeds at once changes no entry.
//!
//! A gateway that dies reports nothing. The member list shows such a gateway, and one gateway then scans the store
//! in the background ([`scan`]). Until it has finished, the index is incomplete. It also scans when the gateways'
//! sealing (encryption) keys have changed ([`sealing`]).

pub(crate) mod executions;
mod scan;
mod sealing;
pub(crate) mod totals;
mod write;

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oncegate_core::{Timestamp, UnknownReason};
use oncegate_store::metadata_names::UNKNOWN_HEAD;
use oncegate_store::{Error, Listing, ScanFilter};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::executions::{ExecutionCache, Executions};
use self::sealing::KeyChange;
use self::write::{BUCKETS_AT_ONCE, bucket_name};
pub(crate) use self::write::{peek, want_scan};
use super::membership::Membership;
use super::receipts::{ReceiptTrust, Resendable};
use crate::base::{clock, periodic};
use crate::records::metered::MeteredStore;
use crate::records::unknown_index::{BUCKETS, Bucket, Entry, Head, Snapshot};

/// How often a gateway looks for changes by others.
const READ_EVERY: Duration = Duration::from_secs(1);
/// The longest time for which the first scan delays the start.
const START_WAIT: Duration = Duration::from_secs(2);
/// Changes are collected for at least this long, and written together.
const WRITE_PAUSE: Duration = Duration::from_millis(50);
/// The pause is this many times as long as the last write took, so the index leaves most of the store's
/// time to requests.
const PAUSE_FACTOR: u32 = 3;

/// The unknown outcomes at one time.
pub(crate) struct Current {
    snapshot: Arc<Snapshot>,
    resendable: Resendable,
    pub(crate) at: Timestamp,
    /// `false` while a scan is due or running, which may find more.
    pub(crate) is_complete: bool,
}

impl Current {
    /// The entries that need an operator or a probe, in the order of their identities.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.with_resendable().filter(|entry| !is_resendable(&self.resendable, entry))
    }

    /// All entries, including those that a retry will send again because their route has receipts.
    pub(crate) fn with_resendable(&self) -> impl Iterator<Item = &Entry> {
        self.snapshot.entries(self.at)
    }
}

fn is_resendable(resendable: &Resendable, entry: &Entry) -> bool {
    entry.reason != UnknownReason::Unreadable && resendable.has(&entry.operation, entry.fence)
}

/// Reads the index, and keeps it true.
pub(crate) struct UnknownOutcomes {
    store: Arc<MeteredStore>,
    membership: Arc<Membership>,
    receipts: Arc<ReceiptTrust>,
    /// Fires when the first scan has ended, or was not needed.
    started: CancellationToken,
    executions: ExecutionCache,
}

impl UnknownOutcomes {
    pub(super) fn new(
        store: Arc<MeteredStore>,
        membership: Arc<Membership>,
        receipts: Arc<ReceiptTrust>,
    ) -> Self {
        let started = CancellationToken::new();
        Self { store, membership, receipts, started, executions: ExecutionCache::default() }
    }

    /// The entries of `current`, grouped by execution.
    pub(crate) async fn executions(&self, current: &Current) -> Result<Executions, Error> {
        self.executions.group(&self.store, current.entries().copied().collect()).await
    }

    /// Reads the index, with all changes that this gateway has made so far.
    pub(crate) async fn current(&self) -> Result<Current, Error> {
        if !self.store.unknown.deferred.is_empty() {
            self.read().await?;
        }
        let is_written =
            write::due(&self.store, &self.membership, Some(Instant::now())).await.is_ok();
        self.read().await?;
        let current = self.cached();
        Ok(Current { is_complete: current.is_complete && is_written, ..current })
    }

    /// The index as it was last read, usually within a second.
    pub(crate) fn cached(&self) -> Current {
        let snapshot = self.store.unknown.copy.load_full();
        // Gateways report nothing while the store is not ready, even if it still stores endings.
        let is_complete = self.store.health().ready
            && !scan::is_needed(&snapshot, &self.membership.view())
            && sealing::change(&snapshot, self.membership.all_keys().as_deref()).is_none();
        Current { snapshot, resendable: self.receipts.resendable(), at: clock::now(), is_complete }
    }

    /// One page of a scan of the store.
    ///
    /// A record whose sealing key is lost is unknown, although the store sees it as finished. If there may be
    /// such records, all records are read and filtered here. Records that a retry will send again are filtered
    /// out too. So a page may have fewer than `limit` records.
    pub(crate) async fn list(
        &self,
        from: Option<&str>,
        limit: usize,
        filter: ScanFilter,
    ) -> Result<Listing, Error> {
        let index = self.store.unknown.copy.load_full();
        let now = clock::now();
        let key_change = sealing::change(&index, self.membership.all_keys().as_deref());
        let reads_all = filter == ScanFilter::Unknown
            && (key_change == Some(KeyChange::Removed) || index.entries(now).any(Entry::is_sealed));
        let mut part =
            self.store.list(from, limit, if reads_all { ScanFilter::All } else { filter }).await?;
        if reads_all {
            part.records.retain(|(_, record)| filter.admits(record, now));
        }
        if filter == ScanFilter::Unknown {
            let resendable = self.receipts.resendable();
            part.records.retain(|(identity, record)| {
                !Entry::of(*identity, record, now)
                    .is_some_and(|entry| is_resendable(&resendable, &entry))
            });
        }
        Ok(part)
    }

    /// Writes what is pending, before a shutdown. Returns whether the index has it all, or will get it by a scan.
    pub(super) async fn flush(&self) -> bool {
        let index = &self.store.unknown;
        if !index.deferred.is_empty() {
            drop(self.read().await);
        }
        let has_news = || index.pending.has_news() || !index.deferred.is_empty();
        write::due(&self.store, &self.membership, None).await.is_ok()
            && (!has_news() || want_scan(&self.store).await.is_ok())
    }

    /// Asks for a scan. The index is not confirmed by replicas, so a failover can keep a record and lose its entry.
    pub(super) async fn may_have_lost_entries(&self) {
        let _counted = want_scan(&self.store).await;
    }

    /// Keeps the index and this gateway's copy up to date, until `stop` fires. Failed store commands are
    /// counted, and repeated in the next round.
    ///
    /// Waits for the first scan, so that a small store has complete totals from the start.
    pub(super) async fn start(self: &Arc<Self>, stop: &CancellationToken) {
        periodic::spawn_waking(
            stop,
            self,
            READ_EVERY,
            |this| &this.store.unknown.pending.due,
            Self::write_round,
        );
        periodic::spawn(stop, self, READ_EVERY, Self::read_round);
        let cancel = stop.clone();
        periodic::spawn(stop, self, Duration::ZERO, move |this| this.scan_round(cancel.clone()));
        drop(tokio::time::timeout(START_WAIT, self.started.cancelled()).await);
    }

    async fn write_round(self: Arc<Self>) -> Duration {
        let began = Instant::now();
        if self.store.health().ready {
            drop(write::due(&self.store, &self.membership, Some(began)).await);
        }
        sleep((began.elapsed() * PAUSE_FACTOR).clamp(WRITE_PAUSE, READ_EVERY * 2)).await;
        READ_EVERY
    }

    async fn read_round(self: Arc<Self>) -> Duration {
        if self.store.health().ready {
            drop(self.read().await);
        }
        READ_EVERY
    }

    /// A scan can take minutes, so `stop` cancels it.
    async fn scan_round(self: Arc<Self>, stop: CancellationToken) -> Duration {
        if self.store.health().ready {
            stop.run_until_cancelled(scan::if_due(&self.store, &self.membership, self.read()))
                .await;
        }
        self.started.cancel();
        READ_EVERY
    }

    /// Updates this gateway's copy of the index. Only the buckets that have changed are fetched.
    async fn read(&self) -> Result<(), Error> {
        let store = &self.store;
        let index = &self.store.unknown;
        let _reading = index.reading.lock().await;
        let before = index.copy.load_full();
        let began = Instant::now();
        let head = Head::parse(store.metadata(UNKNOWN_HEAD).await?.as_deref());
        if head == before.head && !before.buckets.is_empty() {
            index.was_read(began);
            return Ok(());
        }
        let bucket = |index: usize| {
            let version = head.version(index);
            let unchanged = before
                .buckets
                .get(index)
                .filter(|_| version == before.head.version(index))
                .cloned();
            async move {
                Ok::<_, Error>(match unchanged {
                    Some(bucket) => bucket,
                    None if version == 0 => Arc::default(),
                    None => Arc::new(Bucket::parse(
                        store.metadata(&bucket_name(index)).await?.as_deref(),
                    )),
                })
            }
        };
        let reads: Vec<_> = (0..BUCKETS).map(bucket).collect();
        let buckets = stream::iter(reads).buffered(BUCKETS_AT_ONCE).try_collect().await?;
        index.copy.store(Arc::new(Snapshot { head, buckets }));
        index.was_read(began);
        Ok(())
    }
}
