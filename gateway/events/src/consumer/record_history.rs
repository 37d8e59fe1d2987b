//! Stores the *history* of a queued Kafka record: whether an attempt to deliver it may have run, and when.
//!
//! The history is kept in memory, and reaches the broker in the *note* that is committed with each offset. It is
//! available only while this consumer owns the record's partition.

use std::time::SystemTime;

use parking_lot::Mutex;

use super::letter::digest;
use crate::history::{History, HistoryStore};
use crate::kafka::Record;
use crate::progress::{NotOwned, Progress, Ticket};

pub(super) struct RecordHistory<'a> {
    pub(super) progress: &'a Mutex<Progress>,
    pub(super) ticket: &'a Ticket,
    /// What this process has written. Until then, the previous owner's note counts.
    pub(super) written: &'a mut Option<History>,
}

impl RecordHistory<'_> {
    /// Whether a previous owner has written the dead letter of this very record.
    pub(super) fn has_letter(&self, record: &Record) -> Result<bool, NotOwned> {
        let listed = self.progress.lock().attempts(self.ticket)?.letters.get(record.offset);
        Ok(listed.is_some_and(|listed| listed == digest(record)))
    }

    /// Notes that the record has a dead letter. Call this only when the broker has confirmed the whole letter.
    pub(super) fn note_letter(&self, record: &Record) {
        let digest = digest(record);
        // A revoked partition has no further commit.
        if let Ok(attempts) = self.progress.lock().attempts(self.ticket) {
            attempts.letters.add(record.offset, digest);
        }
    }
}

impl HistoryStore for RecordHistory<'_> {
    type Error = NotOwned;

    fn read(&mut self) -> Result<History, NotOwned> {
        let mut progress = self.progress.lock();
        let attempts = progress.attempts(self.ticket)?;
        Ok(self.written.unwrap_or_else(|| attempts.inherited(self.ticket.offset)))
    }

    async fn write_ahead(&mut self, history: History) -> Result<(), NotOwned> {
        let mut progress = self.progress.lock();
        let attempts = progress.attempts(self.ticket)?;
        attempts.begin(self.ticket.offset, SystemTime::now(), history.retention);
        Ok(())
    }

    async fn write(&mut self, history: History) -> Result<(), NotOwned> {
        *self.written = Some(history);
        // The last commit of a revoked partition has noted that the attempt was running.
        if let Ok(attempts) = self.progress.lock().attempts(self.ticket) {
            attempts.end(self.ticket.offset, history);
        }
        Ok(())
    }
}
