//! The embedded store's writer thread, which makes all changes and commits them in groups.
//!
//! It takes the queued calls as one batch, applies them in order, writes the changes with one sync,
//! and then replies. Each event sees the changes of earlier ones. The next batch collects during
//! the sync, so more load gives larger batches and not more syncs.
//!
//! A verdict about a record that this batch has changed waits for the sync. Other verdicts (a
//! replay, busy, a mismatch) are returned at once.

use std::error::Error as _;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use oncegate_core::{Ending, Event, Identity, Resolution, Timestamp, Verdict};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::batch::{Batch, Edit, ReplyTiming};
use super::disk::{Disk, Entry, SharedDisk, WriteBatch, may_be_reopened};
use super::disk_space::SpaceMonitor;
use super::status::{DISPLACED, Status};
use crate::clock::MonotonicClock;
use crate::record::StoredRecord;
use crate::{Certainty, Error, ErrorKind, LedgerPage, RawRecord, label, ledger};

/// How many calls share a sync at most.
const BATCH_MAX: usize = 512;
/// The most bytes of responses that a batch writes, and the most that it reads.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// How many records one slice of the sweep checks.
const SWEEP_MAX: usize = 512;
/// When the sweep checks an unreadable record again. Its expiry is not known.
const UNREADABLE_RECHECK: Duration = Duration::from_secs(24 * 60 * 60);
/// How often expired metadata is removed, which reads all of it.
const METADATA_SWEEP_EVERY: Duration = Duration::from_secs(10 * 60);

pub(super) type Reply<T> = oneshot::Sender<Result<T, Error>>;

/// A call that applies one event of the protocol, such as a reservation, to a record.
pub(super) struct Job {
    pub(super) id: Identity,
    pub(super) event: Event,
    /// The stored form of a reservation's label.
    pub(super) label: Vec<u8>,
    pub(super) reply: Reply<Verdict>,
}

/// A request to the writer.
pub(super) enum Message {
    Job(Job),
    Edit(Edit, Reply<bool>),
    /// Writes raw bytes in place of a record, for tests.
    Plant {
        id: Identity,
        bytes: Vec<u8>,
        reply: Reply<()>,
    },
    /// See [`crate::Store::note`].
    AddToLedger {
        hour: u64,
        added: LedgerPage,
        reply: Reply<()>,
    },
    /// See [`crate::RawStore::replace_page`].
    ReplacePage {
        hour: u64,
        page: LedgerPage,
        reply: Reply<()>,
    },
    /// See [`crate::RawStore::import`].
    Import {
        records: Vec<(Identity, Option<RawRecord>)>,
        reply: Reply<()>,
    },
    /// See [`crate::Store::put_metadata`].
    PutMetadata {
        name: String,
        text: Vec<u8>,
        ttl: Duration,
        reply: Reply<Option<Vec<u8>>>,
    },
    /// Sweeps everything that is due and counts the remaining records, for tests.
    Sweep {
        reply: Reply<usize>,
    },
    /// Makes the writer panic, for tests.
    #[cfg(test)]
    Panic,
}

pub(super) struct Writer {
    pub(super) disk: Disk,
    pub(super) clock: Arc<Mutex<MonotonicClock>>,
    pub(super) inbox: Receiver<Message>,
    pub(super) status_tx: StatusSender,
    pub(super) busy: BusyTimer,
    pub(super) monitor: SpaceMonitor,
    pub(super) sweep_every: Duration,
    /// The same disk, for readers.
    pub(super) shared_disk: SharedDisk,
    /// No index entry is older than this. The sweep starts here, to skip the engine's tombstones
    /// for the entries that it has removed.
    swept_to: Timestamp,
    /// When expired metadata is removed next.
    metadata_due: Timestamp,
}

impl Writer {
    pub(super) fn new(
        disk: Disk,
        clock: Arc<Mutex<MonotonicClock>>,
        inbox: Receiver<Message>,
        status_tx: StatusSender,
        busy: BusyTimer,
        monitor: SpaceMonitor,
        sweep_every: Duration,
    ) -> Self {
        let shared_disk = SharedDisk::of(disk.clone());
        let swept_to = Timestamp(0);
        Self {
            disk,
            clock,
            inbox,
            status_tx,
            busy,
            monitor,
            sweep_every,
            shared_disk,
            swept_to,
            metadata_due: Timestamp(0),
        }
    }

    /// Keeps the handle that readers already have.
    pub(super) fn with_shared_disk(self, shared_disk: SharedDisk) -> Self {
        Self { shared_disk, ..self }
    }

    /// Serves the queued calls, then one slice of the sweep if it is due. Returns when the next
    /// slice is due, or `None` if the queue is closed.
    pub(super) fn run_once(&mut self, sweep_at: Instant) -> Option<Instant> {
        let received = self.inbox.recv_timeout(sweep_at.saturating_duration_since(Instant::now()));
        self.status_tx.set_displaced(self.disk.is_displaced());
        match received {
            Ok(message) => self.work(message),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return None,
        }
        if Instant::now() < sweep_at {
            return Some(sweep_at);
        }
        self.busy.begin();
        let may_have_more = self.sweep_and_report();
        self.maintain();
        self.busy.end();
        Some(Instant::now() + if may_have_more { Duration::ZERO } else { self.sweep_every })
    }

    /// Serves `first` and the messages that are queued behind it, up to the limits of one batch. Jobs and edits are
    /// collected. Any other message is served at once, after the jobs before it.
    fn work(&mut self, first: Message) {
        let mut jobs = Vec::new();
        let mut edits = Vec::new();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(message) = next {
            match message {
                Message::Job(job) => {
                    bytes += response_len(&job.event);
                    jobs.push(job);
                }
                Message::Edit(edit, reply) => {
                    if let Edit::Swap { new: Some(new), .. } = &edit {
                        bytes += new.len();
                    }
                    edits.push((edit, reply));
                }
                Message::Plant { id, bytes, reply } => {
                    self.serve(std::mem::take(&mut jobs));
                    let _ = reply.send(self.plant(&id, &bytes));
                }
                Message::AddToLedger { hour, added, reply } => {
                    self.serve(std::mem::take(&mut jobs));
                    let _ = reply.send(self.add_to_ledger(hour, added));
                }
                Message::ReplacePage { hour, page, reply } => {
                    self.serve(std::mem::take(&mut jobs));
                    let _ = reply.send(self.write(|changes, _| changes.put_page(hour, &page)));
                }
                Message::Import { records, reply } => {
                    self.serve(std::mem::take(&mut jobs));
                    let _ = reply.send(self.import(&records));
                }
                Message::PutMetadata { name, text, ttl, reply } => {
                    self.serve(std::mem::take(&mut jobs));
                    let _ = reply.send(self.put_metadata(&name, &text, ttl));
                }
                Message::Sweep { reply } => {
                    self.serve(std::mem::take(&mut jobs));
                    let _ = reply.send(self.sweep_all());
                }
                #[cfg(test)]
                Message::Panic => panic!("as asked"),
            }
            let full = jobs.len() + edits.len() >= BATCH_MAX || bytes >= BATCH_BYTES_MAX;
            next = if full { None } else { self.inbox.try_recv().ok() };
        }
        self.serve(jobs);
        if !edits.is_empty() {
            self.busy.begin();
            self.serve_edits(edits);
            self.busy.end();
        }
        self.monitor.record_write(bytes as u64);
    }

    /// Serves the jobs in one batch, or in several if they read many bytes.
    fn serve(&mut self, jobs: Vec<Job>) {
        let mut jobs = jobs.into_iter();
        while !jobs.as_slice().is_empty() {
            self.busy.begin();
            self.serve_batch(&mut jobs);
            self.busy.end();
        }
    }

    /// Applies, commits and answers edits in one batch. Low disk space does not refuse them.
    fn serve_edits(&mut self, edits: Vec<(Edit, Reply<bool>)>) {
        if let Some(why) = self.status_tx.broken() {
            return edits.into_iter().for_each(|(_, reply)| send_reply(reply, Err(broken(&why))));
        }
        let mut batch = Batch::new(&self.disk, self.now(), None);
        let mut waiting = Vec::new();
        for (edit, reply) in edits {
            match batch.edit(edit) {
                // The batch has changed nothing yet, so this result depends only on synced data and need not wait.
                Ok(false) if waiting.is_empty() => send_reply(reply, Ok(false)),
                Ok(is_made) => waiting.push((reply, is_made)),
                Err(error) => send_reply(reply, Err(error)),
            }
        }
        self.commit(batch, waiting);
    }

    /// Periodic work between batches: checks disk space, and syncs the commit marker.
    pub(super) fn maintain(&mut self) {
        if self.status_tx.broken().is_some() {
            return;
        }
        let shortage = self.monitor.shortage_with_compaction(&self.disk);
        let removed = match &shortage {
            Some(_) if self.monitor.may_remove() => self.disk.remove_old_tables(),
            Some(_) | None => Ok(()),
        };
        self.status_tx.set_shortage(shortage);
        if let Err(error) = removed.and_then(|()| self.disk.sync()) {
            self.status_tx.fail(&error);
        }
    }

    /// Applies, commits and answers one batch. Jobs that do not fit stay in `jobs`.
    fn serve_batch(&mut self, jobs: &mut std::vec::IntoIter<Job>) {
        if let Some(why) = self.status_tx.broken() {
            return jobs.for_each(|job| send_reply(job.reply, Err(broken(&why))));
        }
        let now = self.now();
        let shortage = self.monitor.shortage_with_compaction(&self.disk);
        self.status_tx.set_shortage(shortage.clone());
        let mut batch = Batch::new(&self.disk, now, shortage);
        let mut waiting = Vec::new();
        while batch.bytes_read < BATCH_BYTES_MAX
            && let Some(job) = jobs.next()
        {
            match batch.apply(&job.id, &job.event, job.label) {
                Ok((verdict, ReplyTiming::Immediately)) => send_reply(job.reply, Ok(verdict)),
                Ok((verdict, ReplyTiming::AfterSync)) => waiting.push((job.reply, verdict)),
                Err(error) => send_reply(job.reply, Err(error)),
            }
        }
        self.commit(batch, waiting);
    }

    /// Syncs the batch, then sends the replies that have waited for it.
    fn commit<T>(&self, batch: Batch<'_>, waiting: Vec<(Reply<T>, T)>) {
        if waiting.is_empty() {
            return;
        }
        match batch.commit() {
            Ok(()) => {
                waiting.into_iter().for_each(|(reply, verdict)| send_reply(reply, Ok(verdict)))
            }
            Err(error) => {
                self.status_tx.fail(&error);
                let kind = error.kind();
                waiting
                    .into_iter()
                    .for_each(|(reply, _)| send_reply(reply, Err(batch_error(kind))));
            }
        }
    }

    fn now(&self) -> Timestamp {
        self.clock.lock().now()
    }

    fn plant(&mut self, id: &Identity, bytes: &[u8]) -> Result<(), Error> {
        let now = self.now();
        let mut changes = self.disk.write_batch(2);
        changes.put_bytes(id, now, bytes);
        changes.index(now, id);
        self.swept_to = self.swept_to.min(now);
        changes.commit(now)
    }

    /// Writes and syncs one batch that `fill` makes.
    fn write<T>(
        &self,
        fill: impl FnOnce(&mut WriteBatch<'_>, Timestamp) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if let Some(why) = self.status_tx.broken() {
            return Err(broken(&why));
        }
        let mut changes = self.disk.write_batch(2);
        let now = self.now();
        let result = fill(&mut changes, now)?;
        self.busy.begin();
        let written = changes.commit(now);
        self.busy.end();
        written.inspect_err(|error| self.status_tx.fail(error))?;
        Ok(result)
    }

    fn add_to_ledger(&self, hour: u64, added: LedgerPage) -> Result<(), Error> {
        self.write(|changes, _| {
            let mut page = self.disk.page(hour)?;
            ledger::add(&mut page, added);
            changes.put_page(hour, &page)
        })
    }

    fn put_metadata(
        &mut self,
        name: &str,
        text: &[u8],
        ttl: Duration,
    ) -> Result<Option<Vec<u8>>, Error> {
        let removes_expired = self.now() >= self.metadata_due;
        if removes_expired {
            self.metadata_due = self.now().after(METADATA_SWEEP_EVERY);
        }
        self.write(|changes, now| {
            if removes_expired {
                changes.remove_expired_metadata(name, now)?;
            }
            changes.put_metadata(name, text, now.after(ttl));
            self.disk.metadata(name, now)
        })
    }

    /// Like a reservation, this is refused while disk space is low.
    fn import(&mut self, records: &[(Identity, Option<RawRecord>)]) -> Result<(), Error> {
        if let Some(shortage) = self.monitor.shortage_with_compaction(&self.disk) {
            return Err(Error::new(ErrorKind::Refused, Certainty::NotApplied, shortage));
        }
        let sizes = records.iter().filter_map(|(_, record)| record.as_ref().map(RawRecord::size));
        self.monitor.record_write(sizes.sum::<usize>() as u64);
        self.write(|changes, now| {
            records.iter().try_for_each(|(id, record)| changes.import(id, record.as_ref(), now))
        })
    }

    fn sweep_all(&mut self) -> Result<usize, Error> {
        while self.sweep()? {}
        self.disk.count()
    }

    /// Runs one slice of the sweep, and reports its errors. Returns whether there may be more to sweep.
    fn sweep_and_report(&mut self) -> bool {
        if self.status_tx.broken().is_some() {
            return false;
        }
        self.sweep().unwrap_or_else(|error| {
            match error.certainty() {
                Certainty::MaybeApplied => self.status_tx.fail(&error),
                Certainty::NotApplied => {
                    tracing::warn!(?error, "expired records could not be removed")
                }
            }
            false
        })
    }

    /// Removes one slice of expired records. Returns whether there may be more.
    fn sweep(&mut self) -> Result<bool, Error> {
        let now = self.now();
        let due = self.disk.due(self.swept_to, now, SWEEP_MAX)?;
        if due.is_empty() {
            return Ok(false);
        }
        let mut changes = self.disk.write_batch(2 * due.len());
        for (at, id) in &due {
            // Skip a failure, so that it does not block the sweep. The next start tries again.
            if let Err(error) = sweep_one(&self.disk, &mut changes, now, *at, id) {
                tracing::warn!(?error, "an expired record cannot be read");
            }
        }
        changes.commit(now)?;
        self.swept_to = due.last().map_or(self.swept_to, |(at, _)| *at);
        Ok(due.len() == SWEEP_MAX)
    }
}

/// Handles the index entry of `id` that was due at `at`. If the record or its marker is still needed, it is indexed
/// again under its expiry. Otherwise it is removed.
fn sweep_one(
    disk: &Disk,
    changes: &mut WriteBatch<'_>,
    now: Timestamp,
    at: Timestamp,
    id: &Identity,
) -> Result<(), Error> {
    match disk.get(id)? {
        None => {}
        Some(Entry { stored: StoredRecord::Unreadable, .. }) => {
            changes.index(now.after(UNREADABLE_RECHECK), id);
        }
        // This may be a leftover index entry of an unreadable record. That only costs one read.
        Some(Entry { stored: StoredRecord::Readable(record), due, .. }) => {
            if let Some(remaining) = record.as_of(now) {
                // Keep the record, or its marker: the remainder without a response that refuses an expired key.
                let label = label::kept(&disk.label(due, id)?, &remaining);
                changes.put(id, remaining.expires_at, &remaining);
                changes.index_labelled(remaining.expires_at, id, &label);
                if due != at && due != remaining.expires_at {
                    changes.unindex(due, id);
                }
            } else {
                changes.remove(id);
            }
        }
    }
    changes.unindex(at, id);
    Ok(())
}

/// When the writer started its current batch or sweep. Used to detect a hanging disk.
#[derive(Clone, Default)]
pub(super) struct BusyTimer(Arc<Mutex<Option<Instant>>>);

impl BusyTimer {
    fn begin(&self) {
        self.set(Some(Instant::now()));
    }

    fn end(&self) {
        self.set(None);
    }

    fn set(&self, since: Option<Instant>) {
        *self.0.lock() = since;
    }

    /// Zero while the writer is idle.
    pub(super) fn running_for(&self) -> Duration {
        let since = *self.0.lock();
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// Publishes the writer's [`Status`]. Dropping it reports that the writer has ended or panicked.
pub(super) struct StatusSender(pub(super) watch::Sender<Status>);

impl StatusSender {
    /// Why writes are refused, if they are.
    pub(super) fn broken(&self) -> Option<String> {
        match &*self.0.borrow() {
            Status::Broken(why) | Status::Stopped(why) => Some(why.clone()),
            Status::Displaced => Some(DISPLACED.to_owned()),
            Status::Open | Status::Full(_) | Status::Closed => None,
        }
    }

    pub(super) fn waits_for_space(&self) -> bool {
        matches!(*self.0.borrow(), Status::Stopped(_))
    }

    pub(super) fn reopened(&self) {
        tracing::info!("the store is open again");
        self.0.send_replace(Status::Open);
    }

    /// Logs each change.
    pub(super) fn set_displaced(&self, is_displaced: bool) {
        self.0.send_if_modified(|status| match (&*status, is_displaced) {
            (Status::Open | Status::Full(_) | Status::Stopped(_), true) => {
                tracing::error!("the store takes no more writes: {DISPLACED}");
                *status = Status::Displaced;
                true
            }
            (Status::Displaced, false) => {
                tracing::info!("the store's directory is back");
                *status = Status::Open;
                true
            }
            (Status::Open | Status::Full(_) | Status::Stopped(_), false)
            | (Status::Displaced, true)
            | (Status::Broken(_) | Status::Closed, _) => false,
        });
    }

    /// Updates the status for low disk space, and logs each change.
    fn set_shortage(&self, shortage: Option<String>) {
        self.0.send_if_modified(|status| match (&*status, shortage) {
            (Status::Open, Some(shortage)) => {
                tracing::error!(lack = shortage, "new reservations are refused");
                *status = Status::Full(shortage);
                true
            }
            (Status::Full(_), None) => {
                tracing::info!("the disk has room again; reservations are taken");
                *status = Status::Open;
                true
            }
            (Status::Full(_), Some(shortage)) => {
                *status = Status::Full(shortage);
                false
            }
            (Status::Open, None)
            | (Status::Broken(_) | Status::Stopped(_) | Status::Displaced | Status::Closed, _) => {
                false
            }
        });
    }

    fn fail(&self, error: &Error) {
        tracing::error!(?error, "the store takes no more writes");
        let why = match error.source() {
            Some(source) => format!("{error}: {source}"),
            None => error.to_string(),
        };
        self.0.send_replace(match may_be_reopened(error) {
            true => Status::Stopped(why),
            false => Status::Broken(why),
        });
    }
}

impl Drop for StatusSender {
    fn drop(&mut self) {
        if std::thread::panicking() {
            tracing::error!("the writer thread of the store has panicked");
            let why = "its writer has panicked, see the log".to_owned();
            self.0.send_replace(Status::Broken(why));
        } else {
            self.0.send_replace(Status::Closed);
        }
    }
}

/// Ignores the error: the caller may have stopped waiting.
fn send_reply<T>(reply: Reply<T>, verdict: Result<T, Error>) {
    let _ = reply.send(verdict);
}

pub(super) fn broken(why: &str) -> Error {
    Error::unavailable(format!("the store takes no more writes: {why}"))
}

fn batch_error(kind: ErrorKind) -> Error {
    let message = if kind == ErrorKind::Refused {
        "the store's disk was full during this call's batch"
    } else {
        "the store's disk failed during this call's batch"
    };
    Error::new(kind, Certainty::MaybeApplied, message)
}

/// The size of the response's body in an event.
fn response_len(event: &Event) -> usize {
    let response = match event {
        Event::Finish(event) => match &event.ending {
            Ending::Completed(response) => Some(&**response),
            Ending::Unknown { response, .. } => response.as_ref(),
            Ending::Tombstone { .. } => None,
        },
        Event::Resolve(event) => match &event.resolution {
            Resolution::Done(response) => Some(response),
            Resolution::DoneNotKept { .. } | Resolution::NeverHappened | Resolution::Forgotten => {
                None
            }
        },
        Event::Reserve(_)
        | Event::Dispatch(_)
        | Event::Renew(_)
        | Event::Reassert(_)
        | Event::Release(_) => None,
    };
    response.map_or(0, |response| response.body.len())
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{SyncSender, sync_channel};

    use oncegate_core::{
        Claim, Fence, Fingerprint, OnUnknown, OwnerToken, Phases, Record, Reserve, ReserveVerdict,
        State, StoredResponse,
    };

    use super::*;
    use crate::Clock;
    use crate::embedded::disk::{self, Sizes};
    use crate::embedded::disk_space::DiskSpace;

    const NOW: Timestamp = Timestamp(1_790_000_000_000_000);
    const HOUR: Duration = Duration::from_secs(3600);

    struct Fixture {
        writer: Writer,
        queue: SyncSender<Message>,
        _dir: tempfile::TempDir,
    }

    fn fixture(sweep_every: Duration) -> Fixture {
        let dir = tempfile::tempdir().expect("a directory");
        let sizes = Sizes { cache_bytes: 1 << 20, memtable_bytes: 16 << 20, verify_bytes_max: 0 };
        let disk = disk::open(dir.path(), sizes).expect("a store").disk;
        let clock = Arc::new(Mutex::new(MonotonicClock::new(Clock::manual(NOW), NOW)));
        let (queue, inbox) = sync_channel(16);
        let (status_tx, _status) = watch::channel(Status::Open);
        let monitor = SpaceMonitor::new(DiskSpace::manual(1), dir.path().into(), 0);
        let status_tx = StatusSender(status_tx);
        let busy = BusyTimer::default();
        let writer = Writer::new(disk, clock, inbox, status_tx, busy, monitor, sweep_every);
        Fixture { writer, queue, _dir: dir }
    }

    fn fingerprint() -> Fingerprint {
        Fingerprint { version: 1, digest: [1; 32] }
    }

    fn completed(body: Vec<u8>, expires_at: Timestamp) -> Record {
        let response = StoredResponse { status: 200, headers: Vec::new(), body };
        Record {
            fingerprint: fingerprint(),
            claim: Claim { owner: OwnerToken([1; 16]), fence: Fence(NOW.0) },
            reserved_at: NOW,
            expires_at,
            refuse_for: Duration::ZERO,
            state: State::Completed { at: NOW, response },
        }
    }

    fn reserve(id: Identity) -> (Job, oneshot::Receiver<Result<Verdict, Error>>) {
        let (reply, response) = oneshot::channel();
        let event = Event::Reserve(Reserve {
            owner: OwnerToken([2; 16]),
            fingerprint: fingerprint(),
            phases: Phases::One,
            lease: HOUR,
            retention: HOUR,
            refuse_for: Duration::ZERO,
            on_unknown: OnUnknown::Hold,
        });
        (Job { id, event, label: Vec::new(), reply }, response)
    }

    #[test]
    fn replays_of_large_responses_are_more_than_one_batch() {
        let mut fixture = fixture(HOUR);
        let record = completed(vec![7; 3 << 20], NOW.after(HOUR));
        let ids: Vec<Identity> = (1..=7).map(|number| Identity([number; 32])).collect();
        let mut changes = fixture.writer.disk.write_batch(ids.len());
        ids.iter().for_each(|id| changes.put(id, record.expires_at, &record));
        changes.commit(NOW).expect("written");

        let (jobs, mut responses): (Vec<_>, Vec<_>) = ids.into_iter().map(reserve).unzip();
        let mut jobs = jobs.into_iter();
        fixture.writer.serve_batch(&mut jobs);
        // The third record brings the batch above 8 MiB.
        assert_eq!(jobs.len(), 4);
        fixture.writer.serve(jobs.collect());
        for response in &mut responses {
            let verdict = response.try_recv().expect("answered").expect("a verdict");
            assert!(
                matches!(verdict, Verdict::Reserve(ReserveVerdict::Replay { .. })),
                "{verdict:?}"
            );
        }
    }

    #[test]
    fn fault_n7_calls_are_answered_between_slices_of_a_long_sweep() {
        const EXPIRED: usize = 20_000;
        let mut fixture = fixture(Duration::ZERO);
        for chunk in (0..EXPIRED).collect::<Vec<_>>().chunks(1000) {
            let mut changes = fixture.writer.disk.write_batch(2 * chunk.len());
            for n in chunk {
                let id = numbered(*n);
                changes.put(&id, NOW, &completed(Vec::new(), NOW));
                changes.index(NOW, &id);
            }
            changes.commit(NOW).expect("written");
        }
        let mut left = EXPIRED;
        let mut answered = 0;
        while left > 0 {
            let (job, mut response) = reserve(numbered(EXPIRED + answered));
            fixture.queue.send(Message::Job(job)).expect("room in the queue");
            fixture.writer.run_once(Instant::now()).expect("it goes on");
            let verdict = response.try_recv().expect("answered in this turn").expect("a verdict");
            assert!(
                matches!(verdict, Verdict::Reserve(ReserveVerdict::Proceed { .. })),
                "{verdict:?}"
            );
            answered += 1;
            let now = fixture.writer.disk.count().expect("counted") - answered;
            assert!(left - now <= SWEEP_MAX, "a slice took {}", left - now);
            assert!(now < left, "a turn without a slice");
            left = now;
        }
        assert!(answered >= EXPIRED / SWEEP_MAX, "{answered}");
    }

    fn numbered(n: usize) -> Identity {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&(n as u64).to_be_bytes());
        Identity(bytes)
    }
}
