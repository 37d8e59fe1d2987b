//! Changes one row in PostgreSQL atomically, by compare-and-swap: decide in Rust, then write if the row's version is
//! still the same.
//!
//! The first attempt guesses the row, to save a round trip: it is what this gateway wrote last, or else there
//! is none. If the guess is wrong, the write returns the real row, and the decision is made again. So a first
//! execution takes two round trips, and a replay takes one and writes nothing. No lock is held between them.

use std::collections::HashMap;
use std::sync::Arc;

use oncegate_core::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::batch::{CallQueue, Seen};
use super::connection::{Access, Failure};
use super::row::{Content, Key, Kind, Row, RowAddress, WRITE_DELAY_MAX};
use super::statements::{Statements, Write};
use crate::{Certainty, Error, ErrorKind};

/// The memory for guesses. When it is full, all are forgotten.
const GUESSES_BYTES_MAX: usize = 16 << 20;
/// The memory that a guess needs in addition to its value and label.
const GUESS_OVERHEAD_BYTES: usize = 160;
pub(super) const NO_DEADLINE: Timestamp = Timestamp(u64::MAX);

/// What to write, if anything, and the result of the call.
pub(super) type Decision<T> = (Option<Content>, T);

pub(super) struct Table {
    pub(super) statements: Arc<Statements>,
    reads: CallQueue,
    writes: CallQueue,
    guesses: Mutex<Guesses>,
}

/// A cache of rows that will probably be written again: records with an open outcome, and rows other than records.
#[derive(Default)]
struct Guesses {
    rows: HashMap<Key, Arc<Row>>,
    bytes: usize,
}

impl Table {
    pub(super) fn start(statements: Arc<Statements>, tasks: &mut JoinSet<()>) -> Self {
        let [reads, writes] = [Access::Read, Access::Write].map(|access| {
            let (queue, task) = CallQueue::new(access, Arc::clone(&statements));
            tasks.spawn(task);
            queue
        });
        Self { statements, reads, writes, guesses: Mutex::default() }
    }

    pub(super) fn namespace(&self) -> &str {
        &self.statements.namespace
    }

    pub(super) async fn read(&self, address: RowAddress<'_>) -> Result<Seen, Error> {
        let deadline = Instant::now() + self.statements.pool.timeout;
        let seen = self.reads.call(address.key, None, false, deadline).await?;
        if address.family != Kind::Record {
            self.guesses().set(address.key, Some(&seen.row));
        }
        Ok(seen)
    }

    /// Applies `decide` to the row. It may be called several times, and only its last decision counts. Nothing
    /// is written after `not_after`.
    pub(super) async fn change<T>(
        &self,
        address: RowAddress<'_>,
        not_after: Timestamp,
        decide: impl Fn(Timestamp, &Row) -> Decision<T>,
    ) -> Result<T, Error> {
        let key = address.key;
        let timeout = self.statements.pool.timeout;
        let deadline = Instant::now() + timeout;
        let delay_max = WRITE_DELAY_MAX.min(2 * timeout);
        let mut row = self.guesses().rows.get(&key).cloned().unwrap_or_default();
        let mut now = self.statements.clock.estimate();
        // True until `row` has come from the database.
        let mut is_guess = true;
        // Whether the write must be sent without other calls.
        let mut is_alone = false;
        // Set if the database has refused a write that was based on a guess.
        let mut refusal = None::<Failure>;
        loop {
            if now > not_after {
                let why = "a write reached PostgreSQL after its deadline: the command was paused, or the \
                           network is slow";
                return Err(Error::new(ErrorKind::TimedOut, Certainty::MaybeApplied, why));
            }
            let seen = match (decide(now, &row), refusal.take()) {
                // The real row needs no write.
                ((None, result), _) if !is_guess => return Ok(result),
                // The real row needs a write too, so the earlier refusal stands.
                ((Some(_), _), Some(refusal)) => return Err(refusal.into()),
                // The guess needs no write, but a result must not rest on a guess. Read the row.
                ((None, _), _) => self.reads.call(key, None, false, deadline).await?,
                ((Some(content), result), None) => {
                    // `Kind::Record` is a finished or removed record, which is not worth caching.
                    let will_change = content.kind != Kind::Record;
                    let write = Write {
                        name: address.name.to_vec(),
                        old_version: row.version,
                        content,
                        now,
                        not_after: not_after.min(now.after(delay_max)),
                    };
                    let written = match self.statements.pool.admit(Access::Write) {
                        Ok(_) => self.writes.call(key, Some(write), is_alone, deadline).await,
                        Err(failure) => Err(failure),
                    };
                    match written {
                        Ok(seen) if seen.is_written => {
                            self.guesses().set(key, will_change.then_some(&seen.row));
                            return Ok(result);
                        }
                        Ok(seen) => seen,
                        // The lock may be on the row of another call in the same batch. Try again alone.
                        Err(failure) if failure.is_contention && !is_alone => {
                            is_alone = true;
                            continue;
                        }
                        // The real row may need no write, so read it. Finished requests are then still replayed.
                        Err(failure) if is_guess && refuses_only_writes(&failure) => {
                            let read = self.reads.call(key, None, false, deadline).await;
                            let seen = read.map_err(|_| failure.clone())?;
                            refusal = Some(failure);
                            seen
                        }
                        Err(failure) => return Err(failure.into()),
                    }
                }
            };
            if is_guess && row.version != 0 && row.version != seen.row.version {
                self.guesses().set(key, None);
            }
            (now, row, is_guess) = (seen.at, seen.row, false);
        }
    }

    fn guesses(&self) -> MutexGuard<'_, Guesses> {
        self.guesses.lock()
    }
}

fn refuses_only_writes(failure: &Failure) -> bool {
    let kinds = [ErrorKind::Refused, ErrorKind::NotReplicated, ErrorKind::HeldBack];
    failure.certainty == Certainty::NotApplied && kinds.contains(&failure.kind)
}

impl Guesses {
    /// Replaces the guess for `key`, or removes it. A row above 1/64 of the limit is not cached.
    fn set(&mut self, key: Key, row: Option<&Arc<Row>>) {
        let size = |row: &Row| {
            GUESS_OVERHEAD_BYTES + row.value.as_ref().map_or(0, Vec::len) + row.label.len()
        };
        self.bytes -= self.rows.remove(&key).map_or(0, |old| size(&old));
        let Some(row) = row.filter(|row| row.version != 0 && size(row) <= GUESSES_BYTES_MAX / 64)
        else {
            return;
        };
        if self.bytes + size(row) > GUESSES_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += size(row);
        self.rows.insert(key, Arc::clone(row));
    }
}
