//! One *pass* of `oncegate store copy`. Afterwards the target store has what the source had when the pass
//! began, and nothing else.
//!
//! A pass compares the record headers of both stores, and transfers only records that differ. So a second pass
//! is quick, and an interrupted copy needs no saved position.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use oncegate_core::Identity;
use oncegate_store::{Extent, RawRecord};
use tokio::try_join;

use super::lock::MoveLock;
use super::metadata;
use super::side::{Progress, Side};
use crate::fleet::unknown;

/// How many records are compared together.
const BATCH_RECORDS: usize = 500;
/// The most bytes that are transferred together, unless one record has more.
const BATCH_BYTES: usize = 4 << 20;
const BATCHES_AT_ONCE: usize = 4;
/// How often running executions are looked at again.
const POLL_EVERY: Duration = Duration::from_millis(100);

pub(super) struct Pass<'a> {
    pub(super) source: &'a Side,
    pub(super) target: &'a Side,
    pub(super) lock: &'a MoveLock<'a>,
    pub(super) progress: &'a dyn Fn(Progress),
}

/// See [`super::Copied`].
#[derive(Default)]
pub(super) struct MoveTotals {
    pub(super) records: u64,
    pub(super) written: u64,
    pub(super) removed: u64,
    pub(super) running: Vec<Identity>,
}

impl MoveTotals {
    /// Counts a record as the target has it now.
    fn count(&mut self, id: Identity, record: Option<&RawRecord>) {
        self.records += u64::from(record.is_some());
        self.running.extend(record.is_some_and(RawRecord::is_running).then_some(id));
    }
}

impl Pass<'_> {
    /// Makes the pass. Then copies the records of running executions again for up to `wait`, so that their
    /// outcomes reach the target too.
    pub(super) async fn run(&self, totals: &mut MoveTotals, wait: Duration) -> Result<()> {
        let Self { source, target, progress, .. } = *self;
        let reconnects = || [source, target].map(|side| side.store.reconnects());
        let reconnects_before = reconnects();
        progress(Progress::Step("listing records", None));
        // First, so that a gateway that starts on the target compares its policies with the history.
        self.lock.keep().await?;
        metadata::copy_history(source, target).await?;
        let (mut ids, target_ids) = try_join!(source.identities(), target.identities())?;
        ids.extend(target_ids);
        ids.sort_unstable();
        ids.dedup();

        progress(Progress::Step("copying records", Some(ids.len() as u64)));
        (totals.records, totals.running) = (0, Vec::new());
        self.copy_all(&ids, totals, &|done| progress(Progress::Advance(done))).await?;
        if !totals.running.is_empty() && !wait.is_zero() {
            progress(Progress::Step("waiting for running executions", None));
        }
        let began = Instant::now();
        while !totals.running.is_empty() && began.elapsed() < wait {
            tokio::time::sleep(POLL_EVERY).await;
            let running = std::mem::take(&mut totals.running);
            totals.records -= running.len() as u64;
            self.copy_all(&running, totals, &drop).await?;
        }

        progress(Progress::Step("copying the ledger", None));
        metadata::copy_ledger(source, target, self.lock).await?;
        metadata::copy_others(source, target, self.lock).await?;
        // The target's gateways must scan for unknown outcomes, even if they did so before the copy.
        target.call(unknown::want_scan(&target.metered)).await?;
        // After a failover, a listing may lack records, and the target may lack writes.
        ensure!(
            reconnects() == reconnects_before,
            "a connection to a store was lost during the copy"
        );
        Ok(())
    }

    async fn copy_all(
        &self,
        ids: &[Identity],
        totals: &mut MoveTotals,
        advance: &dyn Fn(u64),
    ) -> Result<()> {
        let batches = ids.chunks(BATCH_RECORDS).map(|ids| async move {
            self.copy_batch(ids).await.inspect(|_| advance(ids.len() as u64))
        });
        let mut batches = stream::iter(batches).buffer_unordered(BATCHES_AT_ONCE);
        while let Some(batch) = batches.try_next().await? {
            totals.records += batch.records;
            totals.written += batch.written;
            totals.removed += batch.removed;
            totals.running.extend(batch.running);
        }
        Ok(())
    }

    async fn copy_batch(&self, ids: &[Identity]) -> Result<MoveTotals> {
        let Self { source, target, .. } = *self;
        let (in_source, in_target) = try_join!(
            source.call(source.store.export(ids, Extent::Header)),
            target.call(target.store.export(ids, Extent::Header)),
        )?;
        let mut totals = MoveTotals::default();
        let mut changed = Vec::new();
        let mut bytes = 0;
        for ((id, in_source), in_target) in ids.iter().zip(in_source).zip(in_target) {
            match (in_source, in_target) {
                (None, None) => {}
                (Some(in_source), Some(in_target)) if in_source.is_same_as(&in_target) => {
                    totals.count(*id, Some(&in_source));
                }
                (in_source, _) => {
                    changed.push(*id);
                    bytes += in_source.as_ref().map_or(0, RawRecord::size);
                }
            }
            if bytes >= BATCH_BYTES {
                self.transfer(&std::mem::take(&mut changed), &mut totals).await?;
                bytes = 0;
            }
        }
        if !changed.is_empty() {
            self.transfer(&changed, &mut totals).await?;
        }
        Ok(totals)
    }

    async fn transfer(&self, ids: &[Identity], totals: &mut MoveTotals) -> Result<()> {
        let Self { source, target, .. } = *self;
        let records = source.call(source.store.export(ids, Extent::Whole)).await?;
        let records: Vec<_> = ids.iter().copied().zip(records).collect();
        for (id, record) in &records {
            totals.count(*id, record.as_ref());
            totals.written += u64::from(record.is_some());
            totals.removed += u64::from(record.is_none());
        }
        let deadline = self.lock.keep().await?;
        target.call(target.store.import(records, deadline)).await
    }
}
