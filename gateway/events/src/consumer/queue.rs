//! The in-memory queue of a Kafka consumer. Records with the same key run in order, others concurrently.
//!
//! At most `in_flight` records run at a time. A failing record holds up only its own key:
//!
//! - While it waits for its next attempt, it does not count as running.
//! - If the records behind it fill the queue, they are dropped from memory. A [`Gap`] remembers their range of
//!   offsets, and they are read again from the topic when their turn comes.
//!
//! When `in_flight` records have failed and none has succeeded, the destination may be down. New records then begin
//! only one by one, as *probes*, so that an outage does not touch every record of the queue.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};

use crate::history::History;
use crate::kafka::Record;
use crate::progress::{Progress, Ticket};

/// The most records that are running or queued. Reading stops at this limit.
const RECORDS_MAX: usize = 10_000;
/// The most keys with a gap. Each reads its partition once more.
const GAPS_MAX: usize = 32;

/// A hash of topic, partition, ownership and key. A record without a key uses its offset, and so
/// waits for nothing.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(super) struct OrderingKey(u64);

/// A record with its ticket in [`Progress`], and what has happened to it.
#[derive(Debug)]
pub(super) struct QueuedRecord {
    pub(super) record: Record,
    pub(super) ticket: Ticket,
    pub(super) failures: u32,
    /// What this process knows about its attempts. Use it only through
    /// [`RecordHistory`](super::record_history::RecordHistory).
    pub(super) history: Option<History>,
    /// Why it must become a dead letter.
    pub(super) refusal: Option<String>,
}

/// Dropped records of one key, from the ticket's offset to `last`. The ticket keeps commits from passing them.
#[derive(Debug)]
pub(super) struct Gap {
    pub(super) ticket: Ticket,
    pub(super) last: i64,
    pub(super) key: Option<Vec<u8>>,
}

#[derive(Debug)]
pub(super) enum Entry {
    Record(QueuedRecord),
    Gap(Gap),
}

impl Entry {
    fn new(record: Record, ticket: Ticket) -> Self {
        Self::Record(QueuedRecord { record, ticket, failures: 0, history: None, refusal: None })
    }

    pub(super) fn ticket(&self) -> &Ticket {
        match self {
            Self::Record(QueuedRecord { ticket, .. }) | Self::Gap(Gap { ticket, .. }) => ticket,
        }
    }

    fn size(&self) -> usize {
        match self {
            Self::Record(queued) => queued.record.size(),
            Self::Gap(gap) => gap.key.as_ref().map_or(0, Vec::len),
        }
    }
}

/// The first entry of a key.
pub(super) struct Work {
    pub(super) ordering_key: OrderingKey,
    pub(super) entry: Entry,
}

#[derive(Default)]
struct KeyState {
    /// The entries behind the first one.
    waiting: VecDeque<Entry>,
    /// Their size.
    bytes: usize,
    /// Whether the first one has failed.
    is_failing: bool,
}

#[derive(Default)]
pub(super) struct RecordQueue {
    /// How many may run at a time.
    in_flight: usize,
    /// The size at which the queue is full. A single larger record is still accepted.
    bytes_max: usize,
    keys: HashMap<OrderingKey, KeyState>,
    /// First entries that have not been tried.
    ready: VecDeque<Work>,
    /// First entries whose next attempt is due.
    due: VecDeque<Work>,
    hasher: RandomState,
    pub(super) running: usize,
    /// How many records have failed for the first time since the last delivery.
    failed_in_a_row: usize,
    records: usize,
    bytes: usize,
}

impl RecordQueue {
    pub(super) fn new(in_flight: usize, bytes_max: usize) -> Self {
        Self { in_flight, bytes_max, ..Self::default() }
    }

    /// Whether `in_flight` records are running.
    pub(super) fn is_busy(&self) -> bool {
        self.running >= self.in_flight
    }

    /// Whether no more should be read.
    pub(super) fn is_full(&self) -> bool {
        self.records >= RECORDS_MAX || self.bytes >= self.bytes_max
    }

    /// Whether a full queue has drained enough to resume, or will drain no further.
    pub(super) fn has_room(&self) -> bool {
        self.is_half_empty() || !self.is_full() && self.running == 0 && self.ready.is_empty()
    }

    fn is_half_empty(&self) -> bool {
        self.records < RECORDS_MAX / 2 && self.bytes < self.bytes_max / 2
    }

    /// Adds a record that was read from Kafka.
    pub(super) fn take(&mut self, record: Record, progress: &mut Progress) {
        let ticket =
            progress.take(record.topic.clone(), record.partition, record.offset, record.timestamp);
        let key = record.key.as_ref().ok_or(record.offset);
        let ordering_key = OrderingKey(self.hasher.hash_one((ticket.ownership, key)));
        let entry = Entry::new(record, ticket);
        let size = entry.size();
        match self.keys.get_mut(&ordering_key) {
            Some(state) => {
                // Behind a gap of a failing key, only extend the gap. Its ticket covers this record too.
                if let (true, Some(Entry::Gap(gap))) = (state.is_failing, state.waiting.back_mut())
                {
                    gap.last = entry.ticket().offset;
                    return progress.finish(entry.ticket());
                }
                state.bytes += size;
                state.waiting.push_back(entry);
            }
            None => {
                self.keys.insert(ordering_key, KeyState::default());
                self.ready.push_back(Work { ordering_key, entry });
            }
        }
        self.records += 1;
        self.bytes += size;
    }

    /// Takes the next entry that may run.
    pub(super) fn begin(&mut self) -> Option<Work> {
        if self.is_busy() {
            return None;
        }
        let may_try_more = self.failed_in_a_row < self.in_flight;
        let next =
            self.due.pop_front().or_else(|| may_try_more.then(|| self.ready.pop_front())?)?;
        self.running += 1;
        Some(next)
    }

    /// Takes an entry even if all recent ones have failed. It takes the newest, which is least likely to share
    /// their cause.
    pub(super) fn probe(&mut self) -> Option<Work> {
        let next = if self.is_busy() { None } else { self.ready.pop_back() }?;
        self.running += 1;
        Some(next)
    }

    /// Notes that the destination works.
    pub(super) fn has_delivered(&mut self) {
        self.failed_in_a_row = 0;
    }

    /// Frees the place of a running entry that has failed. It comes back with [`Self::retry`].
    pub(super) fn suspend(&mut self, ordering_key: OrderingKey) {
        self.running -= 1;
        if let Some(state) = self.keys.get_mut(&ordering_key).filter(|state| !state.is_failing) {
            state.is_failing = true;
            self.failed_in_a_row += 1;
        }
    }

    pub(super) fn retry(&mut self, work: Work) {
        self.due.push_back(work);
    }

    /// Finishes a running entry. The next one with its key becomes ready.
    pub(super) fn end(&mut self, Work { ordering_key, entry }: Work) {
        self.running -= 1;
        self.records -= 1;
        self.bytes -= entry.size();
        let Some(state) = self.keys.get_mut(&ordering_key) else { return };
        if std::mem::take(&mut state.is_failing) {
            self.failed_in_a_row = self.failed_in_a_row.saturating_sub(1);
        }
        match state.waiting.pop_front() {
            Some(next) => {
                state.bytes -= next.size();
                self.ready.push_back(Work { ordering_key, entry: next });
            }
            None => drop(self.keys.remove(&ordering_key)),
        }
    }

    /// Drops a running entry and all behind it, because another member has their partition.
    pub(super) fn abandon(&mut self, work: Work) {
        if let Some(state) = self.keys.get_mut(&work.ordering_key) {
            self.records -= std::mem::take(&mut state.waiting).len();
            self.bytes -= std::mem::take(&mut state.bytes);
        }
        self.end(work);
    }

    /// Replaces a running gap by `records`, which were read again up to the offset `next`, and by a gap for the rest.
    pub(super) fn fill(
        &mut self,
        ordering_key: OrderingKey,
        gap: Gap,
        records: Vec<Record>,
        next: i64,
        progress: &mut Progress,
    ) {
        let mut hold = |offset, timestamp| progress.hold(gap.ticket.clone(), offset, timestamp);
        let latest = records.last().and_then(|record| record.timestamp);
        let rest = (next <= gap.last).then(|| Gap {
            ticket: hold(next, latest),
            last: gap.last,
            key: gap.key.clone(),
        });
        let records = records.into_iter().rev().map(|record| {
            let ticket = hold(record.offset, record.timestamp);
            Entry::new(record, ticket)
        });
        let state = self.keys.entry(ordering_key).or_default();
        for entry in rest.map(Entry::Gap).into_iter().chain(records) {
            self.records += 1;
            self.bytes += entry.size();
            state.bytes += entry.size();
            state.waiting.push_front(entry);
        }
        progress.finish(&gap.ticket);
        self.end(Work { ordering_key, entry: Entry::Gap(gap) });
    }

    /// Makes room in a full queue: the longest backlogs behind failing records become gaps.
    pub(super) fn make_gaps(&mut self, progress: &mut Progress) {
        let has_gap =
            |state: &KeyState| state.waiting.iter().any(|entry| matches!(entry, Entry::Gap(_)));
        if !self.is_full() {
            return;
        }
        while !self.is_half_empty() {
            let may_add = self.keys.values().filter(|state| has_gap(state)).count() < GAPS_MAX;
            // A gap is worthwhile only for a backlog that takes 1/64 of the queue, by its records or by its bytes.
            let is_long = |state: &KeyState| {
                let share = (state.waiting.len() * self.bytes_max / RECORDS_MAX).max(state.bytes);
                share >= self.bytes_max / GAPS_MAX / 2
            };
            let has_record = |state: &KeyState| {
                state.waiting.iter().any(|entry| matches!(entry, Entry::Record(_)))
            };
            let failing = self.keys.values_mut().filter(|state| state.is_failing && is_long(state));
            let failing = failing.filter(|state| has_record(state) && (may_add || has_gap(state)));
            let Some(state) = failing.max_by_key(|state| state.bytes) else { return };
            self.records -= state.waiting.len();
            self.bytes -= state.bytes;
            let gaps = std::mem::take(&mut state.waiting).into_iter().map(|entry| match entry {
                Entry::Gap(gap) => gap,
                Entry::Record(QueuedRecord { record, ticket, .. }) => {
                    Gap { last: ticket.offset, ticket, key: record.key }
                }
            });
            let merged = gaps.reduce(|first, later| {
                progress.finish(&later.ticket);
                Gap { last: later.last, ..first }
            });
            state.waiting.extend(merged.map(Entry::Gap));
            state.bytes = state.waiting.iter().map(Entry::size).sum();
            self.records += state.waiting.len();
            self.bytes += state.bytes;
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
