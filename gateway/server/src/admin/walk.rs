//! Scans one page of the store, for the admin calls that need the *labels* of records: the digests of key and
//! caller that are stored with each record. A page is read in several batches, called *parts*.
//!
//! A page ends after a short time, so that no call times out however large the store is. The client
//! continues with the page's cursor.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oncegate_core::{Identity, Record, State};
use oncegate_policy::routes::PolicySet;
use oncegate_store::{Error, Listing, ScanFilter};

use super::rejection::{Rejection, failed, list_failed};
use crate::base::owner::{self, OperationMark};
use crate::exchange::gateway::Gateway;
use crate::fleet::resolution::is_unreadable;
use crate::records::label::{self, Label};

/// After this time, a page begins no further part.
const PAGE_TIME: Duration = Duration::from_secs(1);
/// After this many records, a page begins no further part. This bounds the size of a response.
const PAGE_RECORDS: usize = 10_000;
/// How many records are in memory at a time. Each may have a large response.
const PART_RECORDS: usize = 250;
/// How many store commands of one admin call run at a time.
pub(super) const COMMANDS_AT_ONCE: usize = 64;

pub(super) struct Walk<'a> {
    gateway: &'a Gateway,
    filter: ScanFilter,
    began: Instant,
    has_begun: bool,
    /// The cursor of the next part. `None` at the start and at the end of the store.
    pub(super) next: Option<String>,
    /// How many records this page has read.
    pub(super) scanned: usize,
}

impl<'a> Walk<'a> {
    pub(super) fn new(gateway: &'a Gateway, filter: ScanFilter, from: Option<String>) -> Self {
        Self { gateway, filter, began: Instant::now(), has_begun: false, next: from, scanned: 0 }
    }

    /// The next records of the page, or `None` at its end.
    pub(super) async fn part(&mut self) -> Result<Option<Vec<(Identity, Record)>>, Rejection> {
        let is_full = self.scanned >= PAGE_RECORDS || self.began.elapsed() >= PAGE_TIME;
        if self.has_begun && (is_full || self.next.is_none()) {
            return Ok(None);
        }
        let listed = self.gateway.store.list(self.next.as_deref(), PART_RECORDS, self.filter).await;
        let is_clients_cursor = !self.has_begun && self.next.is_some();
        let Listing { records, next } =
            listed.map_err(|error| list_failed(error, is_clients_cursor))?;
        (self.has_begun, self.next) = (true, next);
        self.scanned += records.len();
        Ok(Some(records))
    }
}

type LabelledRecord = (Identity, Record, Option<Label>);

/// Each record with its label. One that has gone meanwhile is left out.
pub(super) async fn with_labels(
    gateway: &Gateway,
    records: Vec<(Identity, Record)>,
) -> Result<Vec<LabelledRecord>, Rejection> {
    let reads = records.into_iter().map(|(identity, record)| with_label(gateway, identity, record));
    let reads = stream::iter(reads.collect::<Vec<_>>()).buffered(COMMANDS_AT_ONCE);
    let found: Vec<Option<LabelledRecord>> = reads.try_collect().await.map_err(failed)?;
    Ok(found.into_iter().flatten().collect())
}

/// Reads the label of a record. When an execution ends, its label moves into the stored response or is removed.
/// So if an unfinished record has no label, it may have ended since the scan, and is read again.
async fn with_label(
    gateway: &Gateway,
    identity: Identity,
    mut record: Record,
) -> Result<Option<LabelledRecord>, Error> {
    const READS_MAX: usize = 4;
    for _ in 0..READS_MAX {
        let label = label::of(&gateway.store, &identity, &record).await?;
        let has_ended = matches!(
            record.state,
            State::Completed { .. } | State::Tombstone { .. } | State::Expired { .. }
        );
        if label.is_some() || has_ended || is_unreadable(&record) {
            return Ok(Some((identity, record, label)));
        }
        match gateway.store.peek(&identity).await? {
            None => return Ok(None),
            Some(current) if current == record => break,
            Some(current) => record = current,
        }
    }
    Ok(Some((identity, record, None)))
}

/// Finds the operation of a record, from the digest of the operation with which its owner token begins. A
/// record from before a rename gets the route's present name, as long as the route has its `overlap`.
pub(super) struct OperationNames<'a>(HashMap<OperationMark, &'a str>);

impl<'a> OperationNames<'a> {
    pub(super) fn of(policy: &'a PolicySet) -> Self {
        let mut names = HashMap::new();
        for route in &policy.routes {
            let Some(guard) = &route.guard else { continue };
            names.extend(
                owner::marks_of(&route.operation).map(|mark| (mark, route.operation.as_str())),
            );
            for old in guard.overlap.rules() {
                for mark in owner::marks_of(&old.operation) {
                    names.entry(mark).or_insert(route.operation.as_str());
                }
            }
        }
        Self(names)
    }

    pub(super) fn name(&self, record: &Record) -> Option<&'a str> {
        self.0.get(&owner::prefix_of(&record.claim.owner)).copied()
    }

    /// Refuses a misspelled operation, which would otherwise just select nothing.
    pub(super) fn check(&self, operation: Option<&str>) -> Result<(), Rejection> {
        match operation.is_none_or(|name| self.0.values().any(|known| *known == name)) {
            true => Ok(()),
            false => Err(Rejection::field("operation", "must be one of a guarded route")),
        }
    }
}
