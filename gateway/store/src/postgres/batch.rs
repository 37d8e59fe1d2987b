//! Batches calls to PostgreSQL: those that arrive while a statement is running are sent together as the next one.
//!
//! A statement costs PostgreSQL several times as much as one more row in it. A call never waits for others to arrive.
//! Reads have their own queue, so that they do not wait for commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oncegate_core::Timestamp;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::connection::{Access, Failure};
use super::pool::Lease;
use super::row::{Key, Row};
use super::statements::{Statements, WHOLE, Write};
use crate::{Certainty, ErrorKind};

/// The capacity of a queue. Further calls are refused.
const QUEUED_CALLS_MAX: usize = 65_536;
const BATCH_CALLS_MAX: usize = 256;
/// A batch takes no further call once its values have this size.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// After this time the next batch goes to another connection, without waiting for the running one. Slow
/// commits then overlap. With 2 ms, PostgreSQL needs about an eighth more CPU time for the smaller batches.
const OVERTAKE_AFTER: Duration = Duration::from_millis(5);

/// The result of a call: its row afterwards, and the database's time.
#[derive(Debug)]
pub(super) struct Seen {
    pub(super) at: Timestamp,
    pub(super) row: Arc<Row>,
    /// Whether this call's write was applied. If not, `row` is what the database has instead.
    pub(super) is_written: bool,
}

struct Call {
    key: Key,
    write: Option<Write>,
    /// Whether the call must get a statement to itself. That is for a retry after its batch has met a lock.
    is_alone: bool,
    /// Set by whoever comes first: the batch that sends the call, or the caller that gives up. If the caller is
    /// first, the call is never sent, and so is certainly not applied.
    is_taken: Arc<AtomicBool>,
    reply: oneshot::Sender<Result<Seen, Failure>>,
}

pub(super) struct CallQueue {
    access: Access,
    calls: mpsc::Sender<Call>,
}

impl CallQueue {
    /// Returns the queue, and the task that serves it. The caller must spawn that task.
    pub(super) fn new(
        access: Access,
        statements: Arc<Statements>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (calls, queued) = mpsc::channel(QUEUED_CALLS_MAX);
        (Self { access, calls }, serve(access, statements, queued))
    }

    /// Queues a call, and waits for its result until `deadline`. `write` is `None` in the queue for reads.
    pub(super) async fn call(
        &self,
        key: Key,
        write: Option<Write>,
        is_alone: bool,
        deadline: Instant,
    ) -> Result<Seen, Failure> {
        let (reply, replied) = oneshot::channel();
        let is_taken = Arc::new(AtomicBool::new(false));
        let call = Call { key, write, is_alone, is_taken: Arc::clone(&is_taken), reply };
        self.calls.try_send(call).map_err(|error| match error {
            TrySendError::Full(_) => Failure::unavailable("too many calls wait for PostgreSQL"),
            TrySendError::Closed(_) => Failure::unavailable("the store is closed"),
        })?;
        let certainty = || match is_taken.swap(true, Ordering::AcqRel) {
            true => self.access.without_reply(),
            false => Certainty::NotApplied,
        };
        match timeout_at(deadline, replied).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => {
                Err(Failure::new(ErrorKind::Unavailable, certainty(), "the store is closed"))
            }
            Err(_elapsed) => Err(Failure::timed_out(certainty())),
        }
    }
}

/// Forms batches from the queue and sends them, until the queue is closed.
async fn serve(access: Access, statements: Arc<Statements>, mut queued: mpsc::Receiver<Call>) {
    let mut next_call = None;
    loop {
        if next_call.is_none() {
            next_call = queued.recv().await;
        }
        if next_call.is_none() {
            return;
        }
        let lease = statements.pool.lease(access).await;
        let mut batch = Vec::<Call>::new();
        let mut bytes = 0;
        let mut is_full = false;
        while !is_full && let Some(call) = next_call.take().or_else(|| queued.try_recv().ok()) {
            if call.is_alone && !batch.is_empty() {
                next_call = Some(call);
                break;
            }
            if call.reply.is_closed() || call.is_taken.swap(true, Ordering::AcqRel) {
                continue;
            }
            let value = call.write.as_ref().and_then(|write| write.content.value.as_ref());
            bytes += value.map_or(0, Vec::len);
            is_full =
                call.is_alone || batch.len() + 1 == BATCH_CALLS_MAX || bytes >= BATCH_BYTES_MAX;
            batch.push(call);
        }
        match lease {
            _ if batch.is_empty() => {}
            Err(failure) => fail(batch, &failure),
            Ok(lease) => {
                let sending = tokio::spawn(send(access, Arc::clone(&statements), lease, batch));
                if !is_full {
                    drop(timeout(OVERTAKE_AFTER, sending).await);
                }
            }
        }
    }
}

/// Sends one batch, and replies to its calls. Of several writes to one row, only the first is sent. The others see
/// its result, and decide again.
async fn send(access: Access, statements: Arc<Statements>, lease: Lease, mut batch: Vec<Call>) {
    batch.sort_by_key(|call| call.key);
    let mut keys = Vec::with_capacity(batch.len());
    let mut writes = Vec::new();
    for call in &mut batch {
        if keys.last() != Some(&call.key) {
            keys.push(call.key);
            writes.extend(call.write.take());
        }
    }
    let result = match access {
        Access::Read => {
            let reading = statements.read(lease, statements.pool.timeout, &keys, WHOLE);
            reading.await.map(|snapshot| (snapshot, None))
        }
        Access::Write => {
            let writing = statements.write(lease, &keys, writes);
            writing.await.map(|(snapshot, version)| (snapshot, Some(version)))
        }
    };
    let (snapshot, version) = match result {
        Ok(found) => found,
        Err(failure) => {
            // Contention makes each call retry alone. With only one key, that retry would meet the same lock.
            let is_contention = failure.is_contention && keys.len() > 1;
            return fail(batch, &Failure { is_contention, ..failure });
        }
    };
    for call in batch {
        let row = snapshot.rows.get(&call.key).map(|(row, _)| Arc::clone(row)).unwrap_or_default();
        // `write` was taken from the calls that were sent. A call that still has it was not sent.
        let is_written = call.write.is_none() && Some(row.version) == version;
        drop(call.reply.send(Ok(Seen { at: snapshot.at, row, is_written })));
    }
}

fn fail(batch: Vec<Call>, failure: &Failure) {
    for call in batch {
        drop(call.reply.send(Err(failure.clone())));
    }
}
