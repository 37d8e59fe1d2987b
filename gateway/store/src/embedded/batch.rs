//! One batch of the embedded store's writer thread: calls that are applied in memory and then committed together.
//!
//! The batch caches what it has read and changed, so each call sees the changes of earlier ones. Each record also has
//! an entry in the *expiry index*, under the time at which the sweep is `due` to check it. The value of that entry is
//! the record's *label*, which lets operators trace the request. See the module `disk` for the layout.

use std::collections::HashMap;
use std::collections::hash_map::Entry as MapEntry;
use std::time::Duration;

use oncegate_core::{Event, Identity, Next, Record, ReserveVerdict, State, Timestamp, Verdict};

use super::disk::{Disk, Entry, WriteBatch};
use crate::label::{self, Erase};
use crate::record::{StoredRecord, step};
use crate::{Certainty, Error, ErrorKind};

/// An index entry is moved only if its record now expires more than this much earlier. Finishing a request usually
/// shortens its record's life by less than a lease, which is not worth a write.
const DUE_SLACK: Duration = Duration::from_secs(10 * 60);

/// Whether a verdict may be given before the batch is synced.
pub(super) enum ReplyTiming {
    Immediately,
    AfterSync,
}

/// A conditional write other than the protocol's events (reserve, finish and so on).
pub(super) enum Edit {
    /// See [`crate::Store::erase`].
    Erase(Identity, Erase),
    /// See [`crate::Store::swap_metadata`].
    Swap { name: String, expected: Option<Vec<u8>>, new: Option<Vec<u8>>, ttl: Duration },
}

pub(super) struct Batch<'a> {
    disk: &'a Disk,
    now: Timestamp,
    /// The error message for new reservations, if disk space is too low for them.
    shortage: Option<String>,
    entries: HashMap<Identity, BatchEntry>,
    /// The changed metadata values by name, and when they expire. `None` removes a value.
    metadata: HashMap<String, (Option<Vec<u8>>, Timestamp)>,
    /// The size of the records that calls have used. A record counts again for each call, because each call may copy
    /// its response.
    pub(super) bytes_read: usize,
}

struct BatchEntry {
    stored: Option<StoredRecord>,
    /// The size of the record on disk, in bytes.
    len: usize,
    /// The time under which the record on disk is in the expiry index.
    due: Option<Timestamp>,
    /// The encoded label, if this batch has changed it. Empty bytes remove the label.
    label: Option<Vec<u8>>,
    changed: bool,
}

impl<'a> Batch<'a> {
    pub(super) fn new(disk: &'a Disk, now: Timestamp, shortage: Option<String>) -> Self {
        let entries = HashMap::new();
        let metadata = HashMap::new();
        Self { disk, now, shortage, entries, metadata, bytes_read: 0 }
    }

    fn load(&mut self, id: &Identity) -> Result<&mut BatchEntry, Error> {
        let cached = match self.entries.entry(*id) {
            MapEntry::Occupied(cached) => cached.into_mut(),
            MapEntry::Vacant(empty) => empty.insert(BatchEntry::from(self.disk.get(id)?)),
        };
        self.bytes_read += cached.len;
        Ok(cached)
    }

    /// Applies an event in memory. `label` is the encoded label of a reservation, or empty.
    pub(super) fn apply(
        &mut self,
        id: &Identity,
        event: &Event,
        label: Vec<u8>,
    ) -> Result<(Verdict, ReplyTiming), Error> {
        let disk = self.disk;
        let now = self.now;
        let shortage = self.shortage.clone();
        let cached = self.load(id)?;
        let (next, verdict) = step(now, cached.stored.as_ref(), event);
        if let (Some(shortage), Event::Reserve(_), Next::Write(_)) = (shortage, event, &next) {
            return Err(Error::new(ErrorKind::Refused, Certainty::NotApplied, shortage));
        }
        let is_granted = matches!(verdict, Verdict::Reserve(ReserveVerdict::Proceed { .. }));
        match next {
            // The same owner has repeated its reservation. The record stays, but the label is written again.
            Next::Keep if is_granted && !label.is_empty() => {
                (cached.label, cached.changed) = (Some(label), true);
            }
            Next::Keep => {}
            Next::Write(record) => {
                let label =
                    if is_granted { Some(label) } else { cached.settle(disk, id, &record)? };
                cached.change(Some(record), label);
            }
            Next::Remove => cached.change(None, Some(Vec::new())),
        }
        Ok((
            verdict,
            if cached.changed { ReplyTiming::AfterSync } else { ReplyTiming::Immediately },
        ))
    }

    /// Returns whether the edit was made.
    pub(super) fn edit(&mut self, edit: Edit) -> Result<bool, Error> {
        let disk = self.disk;
        let now = self.now;
        match edit {
            Edit::Erase(id, erase) => {
                let cached = self.load(&id)?;
                let erased = erase.apply(now, cached.stored.as_ref(), &cached.label(disk, &id)?);
                let Some((record, label)) = erased else { return Ok(false) };
                cached.change(Some(record), Some(label));
            }
            Edit::Swap { name, expected, new, ttl } => {
                let is_expected = match self.metadata.get(&name) {
                    Some((changed, _)) => *changed == expected,
                    None => disk.metadata(&name, now)? == expected,
                };
                if !is_expected {
                    return Ok(false);
                }
                self.metadata.insert(name, (new, now.after(ttl)));
            }
        }
        Ok(true)
    }

    pub(super) fn commit(self) -> Result<(), Error> {
        let mut changes = self.disk.write_batch(2 * self.entries.len() + self.metadata.len() + 1);
        for (id, cached) in self.entries.iter().filter(|(_, cached)| cached.changed) {
            cached.write(id, &mut changes);
        }
        for (name, (value, until)) in &self.metadata {
            match value {
                Some(value) => changes.put_metadata(name, value, *until),
                None => changes.remove_metadata(name),
            }
        }
        changes.commit(self.now)
    }
}

impl BatchEntry {
    fn from(entry: Option<Entry>) -> Self {
        match entry {
            Some(Entry { stored, due, len }) => {
                // An unreadable record may be indexed under another time, so its replacement gets a
                // new entry.
                let due = (stored != StoredRecord::Unreadable).then_some(due);
                Self { stored: Some(stored), len, due, label: None, changed: false }
            }
            None => Self { stored: None, len: 0, due: None, label: None, changed: false },
        }
    }

    /// The current encoded label, from this batch or else from the disk.
    fn label(&self, disk: &Disk, id: &Identity) -> Result<Vec<u8>, Error> {
        match (&self.label, self.due) {
            (Some(label), _) => Ok(label.clone()),
            (None, Some(due)) => disk.label(due, id),
            (None, None) => Ok(Vec::new()),
        }
    }

    /// What remains of the label when the record becomes `next`. `None` if it stays as it is.
    fn settle(&self, disk: &Disk, id: &Identity, next: &Record) -> Result<Option<Vec<u8>>, Error> {
        Ok(match next.state {
            State::Completed { .. } | State::Expired { .. } => Some(Vec::new()),
            State::Tombstone { .. } => Some(label::kept(&self.label(disk, id)?, next)),
            State::Claimed { .. } | State::Dispatched { .. } | State::Unknown { .. } => None,
        })
    }

    /// Replaces or removes the record. If `label` is `None`, the label stays as it is.
    fn change(&mut self, record: Option<Record>, label: Option<Vec<u8>>) {
        self.stored = record.map(StoredRecord::Readable);
        self.label = label.or(self.label.take());
        self.changed = true;
    }

    fn write(&self, id: &Identity, changes: &mut WriteBatch<'_>) {
        match (&self.stored, &self.label, self.due) {
            // The label has not changed, so the index entry needs no write.
            (Some(StoredRecord::Readable(record)), None, Some(due)) => changes.put(id, due, record),
            // The record is new or its label has changed. Either way, the index entry is written too.
            (Some(StoredRecord::Readable(record)), label, old_due) => {
                let reused_due = old_due.filter(|due| *due <= record.expires_at.after(DUE_SLACK));
                if let (Some(old_due), None) = (old_due, reused_due) {
                    changes.unindex(old_due, id);
                }
                let due = reused_due.unwrap_or(record.expires_at);
                changes.put(id, due, record);
                changes.index_labelled(due, id, label.as_deref().unwrap_or_default());
            }
            (None, _, due) => {
                changes.remove(id);
                due.into_iter().for_each(|due| changes.unindex(due, id));
            }
            // The protocol never writes an unreadable record.
            (Some(StoredRecord::Unreadable), ..) => {}
        }
    }
}
