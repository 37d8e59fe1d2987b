//! Decides what a call writes to a record's row in PostgreSQL. The state transitions come from `oncegate-core`.
//!
//! A row that is readable on the primary may still be missing on the standby, because its commit was cancelled while
//! it waited, or because the server has restarted. So a call whose result must survive a failover writes the row
//! again, even if it changes nothing. The standby receives writes in order, so this commit confirms the earlier one.

use oncegate_core::{Event, Next, ReserveVerdict, Timestamp, Verdict};

use super::row::{Content, Kind, Row};
use super::table::Decision;
use crate::confirmation::{Confirm, Confirmed};
use crate::label::{self, Erase};
use crate::record::{StoredRecord, step};

/// Applies an event. `new_label` is stored with a reservation that proceeds.
pub(super) fn apply<E: Confirmed>(
    now: Timestamp,
    row: &Row,
    event: &E,
    new_label: Option<&[u8]>,
) -> Decision<E::Verdict> {
    let stored = row.record();
    let wrapped = event.clone().into_event();
    let (next, verdict) = step(now, stored.as_ref(), &wrapped);
    let proceeds = matches!(verdict, Verdict::Reserve(ReserveVerdict::Proceed { .. }));
    let verdict = E::verdict(verdict);
    let new_label = new_label.filter(|_| proceeds);
    // A release always writes, because it may overtake its own reservation on another connection. The write changes
    // the row's version, so that the late reservation fails.
    let must_write = event.confirm(&verdict) != Confirm::Nothing
        || matches!(wrapped, Event::Release(_))
        || new_label.is_some_and(|label| label != row.label);
    let content = match next {
        Next::Write(record) => {
            let label = new_label.map_or_else(|| label::kept(&row.label, &record), <[u8]>::to_vec);
            Some(Content::record(&record, label))
        }
        Next::Remove => Some(Content::removed(Kind::Record)),
        Next::Keep if must_write => unchanged(stored.as_ref(), new_label.unwrap_or(&row.label)),
        Next::Keep => None,
    };
    (content, verdict)
}

/// See [`Store::erase`](crate::Store::erase).
pub(super) fn erase(now: Timestamp, row: &Row, erase: Erase) -> Decision<bool> {
    let stored = row.record();
    match erase.apply(now, stored.as_ref(), &row.label) {
        Some((record, label)) => (Some(Content::record(&record, label)), true),
        None => (unchanged(stored.as_ref(), &row.label), false),
    }
}

/// Removes an expired record and its response. If the route refuses expired keys, a marker takes the record's place.
pub(super) fn expire(now: Timestamp, row: &Row) -> Decision<()> {
    let content = match row.record() {
        Some(StoredRecord::Readable(record)) if !record.is_expired(now) => None,
        Some(StoredRecord::Readable(record)) => Some(match record.as_of(now) {
            Some(marker) => Content::record(&marker, Vec::new()),
            None => Content::removed(Kind::Record),
        }),
        // Its expiry is not known. Write it back as never expiring, so that the sweep does not find it again.
        Some(StoredRecord::Unreadable) => {
            row.value.clone().map(|bytes| Content::encoded(bytes, None, row.label.clone()))
        }
        None => None,
    };
    (content, ())
}

/// Content that writes the row again without changing the record. An unreadable record is not written, because it may
/// belong to a newer version of the gateway.
fn unchanged(stored: Option<&StoredRecord>, label: &[u8]) -> Option<Content> {
    match stored {
        None => Some(Content::removed(Kind::Record)),
        Some(StoredRecord::Readable(record)) => Some(Content::record(record, label.to_vec())),
        Some(StoredRecord::Unreadable) => None,
    }
}
