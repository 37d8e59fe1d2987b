//! The embedded store: the default, on this machine's disk, for one gateway.
//!
//! **Every verdict is durable.** A write is synced before any caller gets a verdict that depends on
//! it, so no caller sees a record that a power loss could undo. Concurrent writes share one sync;
//! see [`writer`].
//!
//! # Guarantees
//!
//! - **One process at a time.** The directory is locked. A second gateway gets an error with the
//!   path and the process id of the first.
//! - **`kill -9`** loses no acknowledged write and leaves no partial write.
//! - **A power loss** loses no acknowledged write, if the disk honours syncs. The next start
//!   removes the interrupted write as a whole.
//! - **A full disk.** The store needs [`EmbeddedOptions::free_bytes_min`] free, plus space for
//!   compaction (the size of the tables, at most 1 GiB). Below that it refuses new reservations
//!   (`Refused`, not applied) and is not ready, but running executions can finish. It resumes by
//!   itself. If a write still fails for lack of space, that call is *maybe applied*. All later
//!   calls are refused and not applied until the store has reopened itself; see [`reopen`].
//! - **A broken disk.** Any other write error stops the store until the process restarts. The store
//!   cannot check whether that write is durable: the page cache may show data that the disk does
//!   not have.
//! - **Only its owner can read it,** and its backups; see [`privacy`].
//! - **A directory that is deleted or replaced** stops the running store; see [`placement`].
//! - **Corruption is detected.** A store with corrupt files does not open, and the error names the
//!   directory and the remedy; see [`journal`], [`tables`] and [`commit_marker`]. If a table
//!   becomes corrupt later, the calls that read it fail as `Corrupt`. A record that cannot be
//!   decoded is *unknown*. Unreadable data never counts as absent.
//! - **The sweep does not stall calls.** It removes at most 512 records between two batches.
//! - **[A backup](EmbeddedStore::backup)** can be made under traffic.
//!
//! # What is not detected
//!
//! - A corrupt last batch, if the disk lost power within a second of writing it. It looks like an
//!   interrupted write. (It is detected after `kill -9`, or if a later batch was written.)
//! - Stale files: a directory that was restored to an earlier state, or an old journal file that
//!   was deleted while newer ones remain.
//! - At the start, corruption in tables beyond [`EmbeddedOptions::verify_bytes_max`]. A warning
//!   says so, and their blocks are checked when they are read.
//! - Corruption of memory while the store runs.
//!
//! # Sizes
//!
//! The journal takes up to 128 MiB (and 64 MiB more while a new file is started), a memtable 16
//! MiB, the block cache 32 MiB. Measured: a single reservation takes 319 bytes of the journal, and
//! a response 283 bytes more than its body. Calls in one batch share about 110 of these bytes.
//!
//! Opening reads the journal and the tables once, and replays the journal. Measured after `kill -9`
//! on an unoptimised build: 0.68 s with a journal file of 64 MiB and 42 MB of tables; 0.45 s with a
//! less full journal file and 117 MB of tables.

mod backup;
mod batch;
mod commit_marker;
mod disk;
mod disk_space;
mod journal;
mod placement;
mod privacy;
mod raw;
mod readers;
mod reopen;
mod status;
mod tables;
mod writer;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::thread;
use std::time::Duration;

use futures::future::BoxFuture;
use oncegate_core::{
    Fence, Identity, OwnerToken, Record, Reserve, ReserveVerdict, Timestamp, unhex,
};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinError;

pub use self::backup::{BACKUP_METADATA, Backup};
use self::batch::Edit;
use self::disk::{Disk, OpenedDisk, SharedDisk, Sizes};
pub use self::disk_space::DiskSpace;
use self::disk_space::SpaceMonitor;
use self::readers::Readers;
use self::status::{DISPLACED, Status};
use self::writer::{BusyTimer, Job, Message, Reply, StatusSender, Writer};
use crate::clock::MonotonicClock;
use crate::label::{self, Erase};
use crate::listing::Bounds;
use crate::record::StoredRecord;
use crate::warning::StoreWarning;
use crate::{
    Certainty, Clock, Error, ErrorKind, Health, Heartbeat, Label, LedgerPage, Listing, ScanFilter,
    Store, StoreFuture, Subscription, TypedEvent, Watch, event_methods,
};

/// Settings of an [`EmbeddedStore`].
#[derive(Clone, Debug)]
pub struct EmbeddedOptions {
    /// The source of time.
    pub clock: Clock,
    /// How long a call may take, queue and sync included.
    pub timeout: Duration,
    /// How many calls may wait for the writer. Further calls are refused at once.
    pub queue_max: usize,
    /// Memory for blocks read from disk, in bytes.
    pub cache_bytes: u64,
    /// The interval between sweeps for expired records. A sweep works in slices, so that no call
    /// waits long for it.
    pub sweep_every: Duration,
    /// The size of a memtable in bytes. It is fixed when the store is created.
    pub memtable_bytes: u64,
    /// How many bytes of tables are read and checked when the store is opened, newest first.
    pub verify_bytes_max: u64,
    /// The free disk space in bytes that new reservations need, in addition to space for
    /// compaction. Zero disables the check.
    pub free_bytes_min: u64,
    /// The source of the free disk space.
    pub space: DiskSpace,
}

impl Default for EmbeddedOptions {
    fn default() -> Self {
        Self {
            clock: Clock::wall(),
            timeout: Duration::from_secs(5),
            queue_max: 4096,
            cache_bytes: 32 << 20,
            sweep_every: Duration::from_secs(1),
            memtable_bytes: 16 << 20,
            verify_bytes_max: 4 << 30,
            free_bytes_min: 64 << 20,
            space: DiskSpace::file_system(),
        }
    }
}

/// A store on the local disk, for one gateway. Every verdict is durable before it is returned.
pub struct EmbeddedStore {
    path: PathBuf,
    timeout: Duration,
    warnings: Vec<StoreWarning>,
    clock: Arc<Mutex<MonotonicClock>>,
    space: DiskSpace,
    free_bytes_min: u64,
    /// Published by the writer thread.
    status: watch::Receiver<Status>,
    busy: BusyTimer,
    readers: Readers,
    /// `None` after `close`. The lock is never held across an await.
    open: RwLock<Option<Handles>>,
}

struct Handles {
    queue: SyncSender<Message>,
    shared_disk: SharedDisk,
}

impl EmbeddedStore {
    /// Opens the store in this directory, or creates one.
    pub async fn open(path: &Path, options: EmbeddedOptions) -> Result<Self, Error> {
        let path = path.to_owned();
        let opening = move || Self::open_blocking(path, options);
        tokio::task::spawn_blocking(opening).await.map_err(|panic| {
            Error::unavailable("opening the store failed: internal error").because(panic)
        })?
    }

    fn open_blocking(path: PathBuf, options: EmbeddedOptions) -> Result<Self, Error> {
        let sizes = Sizes {
            cache_bytes: options.cache_bytes,
            memtable_bytes: options.memtable_bytes,
            verify_bytes_max: options.verify_bytes_max,
        };
        let OpenedDisk { disk, latest, warnings } = disk::open(&path, sizes)?;
        let clock = Arc::new(Mutex::new(MonotonicClock::new(options.clock, latest)));
        let (queue, inbox) = sync_channel(options.queue_max);
        let (status_tx, status) = watch::channel(Status::Open);
        let busy = BusyTimer::default();
        let readers = Readers::new()?;
        let sweep_every = options.sweep_every;
        let space = options.space;
        let free_bytes_min = options.free_bytes_min;
        let monitor = SpaceMonitor::new(space.clone(), path.clone(), free_bytes_min);
        let status_tx = StatusSender(status_tx);
        let writer =
            Writer::new(disk, clock.clone(), inbox, status_tx, busy.clone(), monitor, sweep_every);
        let shared_disk = writer.shared_disk.clone();
        thread::Builder::new().name("oncegate-store".into()).spawn(move || writer.run()).map_err(
            |error| Error::unavailable("cannot start the store's thread").because(error),
        )?;
        let open = RwLock::new(Some(Handles { queue, shared_disk }));
        let timeout = options.timeout;
        Ok(Self {
            path,
            timeout,
            warnings,
            clock,
            space,
            free_bytes_min,
            status,
            busy,
            readers,
            open,
        })
    }

    /// The store's directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Copies the running store to a directory that is missing or empty. The copy is an independent
    /// store, with every write that was acknowledged before this call.
    ///
    /// It is written to `<name>.unfinished` and renamed when it is complete. If less than
    /// [`EmbeddedOptions::free_bytes_min`] is free on the target disk, the backup fails and leaves
    /// nothing.
    pub async fn backup(&self, to: &Path) -> Result<Backup, Error> {
        let to = to.to_owned();
        let parent = to.parent().unwrap_or(&to).to_owned();
        let monitor = SpaceMonitor::new(self.space.clone(), parent, self.free_bytes_min);
        self.read(move |disk, _| backup::copy(disk, &to, monitor)).await
    }

    async fn handle<E: TypedEvent>(&self, id: &Identity, event: E) -> Result<E::Verdict, Error> {
        self.handle_labelled(id, event, Vec::new()).await
    }

    async fn handle_labelled<E: TypedEvent>(
        &self,
        id: &Identity,
        event: E,
        label: Vec<u8>,
    ) -> Result<E::Verdict, Error> {
        let id = *id;
        let event = event.into_event();
        self.call(|reply| Message::Job(Job { id, event, label, reply })).await.map(E::verdict)
    }

    /// Sends a message to the writer, and waits for its reply until the timeout.
    async fn call<T>(&self, message: impl FnOnce(Reply<T>) -> Message) -> Result<T, Error> {
        let (reply, response) = oneshot::channel();
        self.send(message(reply))?;
        match tokio::time::timeout(self.timeout, response).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(self.writer_gone()),
            Err(_) => Err(Error::new(
                ErrorKind::TimedOut,
                Certainty::MaybeApplied,
                format!("no response from the store's disk within {:?}", self.timeout),
            )),
        }
    }

    /// Like [`Self::call`], without a timeout: no client waits, and the engine slows down writes
    /// while it compacts.
    async fn call_untimed<T>(&self, message: impl FnOnce(Reply<T>) -> Message) -> Result<T, Error> {
        let (reply, response) = oneshot::channel();
        self.send(message(reply))?;
        response.await.map_err(|_| self.writer_gone())?
    }

    fn send(&self, message: Message) -> Result<(), Error> {
        let open = self.open.read();
        let queue = &open.as_ref().ok_or_else(Error::closed)?.queue;
        queue.try_send(message).map_err(|refused| match refused {
            TrySendError::Full(_) => Error::unavailable("the store's queue is full"),
            TrySendError::Disconnected(_) => Error::unavailable("the store's writer has ended"),
        })
    }

    /// The error for a call that the writer dropped, because it ended or panicked.
    fn writer_gone(&self) -> Error {
        let message = "the store's writer ended before it responded";
        Error::new(ErrorKind::Unavailable, Certainty::MaybeApplied, message)
    }

    fn disk(&self) -> Result<Disk, Error> {
        let open = self.open.read();
        let shared_disk = &open.as_ref().ok_or_else(Error::closed)?.shared_disk;
        shared_disk
            .disk()
            .ok_or_else(|| Error::unavailable("the store is waiting for room on its disk"))
    }

    fn now(&self) -> Timestamp {
        self.clock.lock().now()
    }

    /// Runs a short read, such as that of one record. It sees only synced data.
    async fn read_one<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Disk, Timestamp) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let disk = self.disk()?;
        let now = self.now();
        self.readers.spawn(move || work(&disk, now))?.await.map_err(read_panicked)?
    }

    /// Like [`Self::read_one`], for a read that may take long. It gets a thread of the blocking pool.
    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Disk, Timestamp) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let disk = self.disk()?;
        let now = self.now();
        tokio::task::spawn_blocking(move || work(&disk, now)).await.map_err(read_panicked)?
    }

    /// Writes raw bytes in place of a record, for tests of corrupt records.
    pub async fn plant(&self, id: &Identity, bytes: &[u8]) -> Result<(), Error> {
        self.call_untimed(|reply| Message::Plant { id: *id, bytes: bytes.to_vec(), reply }).await
    }

    /// For tests: sweeps all expired records, and returns how many records remain.
    pub async fn sweep(&self) -> Result<usize, Error> {
        self.call_untimed(|reply| Message::Sweep { reply }).await
    }
}

fn read_panicked(panic: JoinError) -> Error {
    Error::unavailable("reading the store failed: internal error").because(panic)
}

impl Store for EmbeddedStore {
    event_methods!();

    fn reserve<'a>(
        &'a self,
        id: &'a Identity,
        event: Reserve,
        label: Option<Label>,
    ) -> StoreFuture<'a, ReserveVerdict> {
        let label = label.unwrap_or_default().encode(event.owner);
        Box::pin(self.handle_labelled(id, event, label))
    }

    fn label<'a>(&'a self, id: &'a Identity, owner: OwnerToken) -> StoreFuture<'a, Option<Label>> {
        let id = *id;
        Box::pin(self.read_one(move |disk, now| {
            let found = disk.labelled(&id)?;
            Ok(found.and_then(|(record, stored)| label::read(now, Some(&record), &stored, owner)))
        }))
    }

    fn erase<'a>(
        &'a self,
        id: &'a Identity,
        fence: Fence,
        status: u16,
        digests: Vec<u8>,
    ) -> StoreFuture<'a, bool> {
        let edit = Edit::Erase(*id, Erase { fence, status, digests });
        Box::pin(self.call(|reply| Message::Edit(edit, reply)))
    }

    fn peek<'a>(&'a self, id: &'a Identity) -> StoreFuture<'a, Option<Record>> {
        let id = *id;
        Box::pin(self.read_one(move |disk, now| {
            let found = disk.get(&id)?.map(|entry| entry.stored);
            Ok(found.and_then(|stored| stored.as_of(now)).map(StoredRecord::into_record))
        }))
    }

    fn list<'a>(
        &'a self,
        from: Option<&'a str>,
        limit: usize,
        filter: ScanFilter,
    ) -> StoreFuture<'a, Listing> {
        let from = from.map(|text| {
            let id = unhex(text).and_then(|bytes| bytes.try_into().ok()).map(Identity);
            id.ok_or_else(Error::invalid_cursor)
        });
        Box::pin(async move {
            let from = from.transpose()?;
            self.read(move |disk, now| disk.list(from, Bounds::part(limit), filter, now)).await
        })
    }

    /// No other process uses this store, so it has no channels.
    fn publish<'a>(&'a self, _channel: &'a str, _message: Vec<u8>) -> StoreFuture<'a, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn subscribe<'a>(&'a self, _channel: &'a str) -> StoreFuture<'a, Option<Subscription>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn note<'a>(&'a self, hour: u64, added: LedgerPage) -> StoreFuture<'a, ()> {
        Box::pin(self.call_untimed(move |reply| Message::AddToLedger { hour, added, reply }))
    }

    fn noted<'a>(&'a self, hour: u64) -> StoreFuture<'a, LedgerPage> {
        Box::pin(self.read_one(move |disk, _| disk.page(hour)))
    }

    fn metadata<'a>(&'a self, name: &'a str) -> StoreFuture<'a, Option<Vec<u8>>> {
        let name = name.to_owned();
        Box::pin(self.read_one(move |disk, now| disk.metadata(&name, now)))
    }

    fn put_metadata<'a>(
        &'a self,
        name: &'a str,
        text: Vec<u8>,
        ttl: Duration,
    ) -> StoreFuture<'a, Option<Vec<u8>>> {
        let name = name.to_owned();
        Box::pin(self.call_untimed(move |reply| Message::PutMetadata { name, text, ttl, reply }))
    }

    fn swap_metadata<'a>(
        &'a self,
        name: &'a str,
        expected: Option<Vec<u8>>,
        new: Option<Vec<u8>>,
        ttl: Duration,
    ) -> StoreFuture<'a, bool> {
        let edit = Edit::Swap { name: name.to_owned(), expected, new, ttl };
        Box::pin(self.call(|reply| Message::Edit(edit, reply)))
    }

    /// No other process writes to this store, so there is nothing to report.
    fn watch<'a>(&'a self, _id: &'a Identity) -> StoreFuture<'a, Watch> {
        Box::pin(std::future::ready(Ok(Watch::quiet())))
    }

    /// This store checks its own files before each batch, so it keeps no heartbeats.
    fn heartbeat<'a>(&'a self, _gateway: &'a str, _number: u64) -> StoreFuture<'a, Vec<Heartbeat>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn reconnects(&self) -> u64 {
        0
    }

    fn health(&self) -> Health {
        match &*self.status.borrow() {
            Status::Open if self.busy.running_for() > self.timeout => Health::bad(format!(
                "the store at {} hangs: one write to its disk has been running for more than {:?}",
                self.path.display(),
                self.timeout
            )),
            Status::Open => Health { warnings: self.warnings.clone(), ..Health::good() },
            Status::Full(why) => Health::bad(why.clone()),
            Status::Broken(why) => Health::bad(format!(
                "the store at {} takes no more writes: {why}. Free space or repair the disk, then start \
                 the gateway again.",
                self.path.display()
            )),
            Status::Stopped(why) => Health::bad(format!(
                "the store at {} takes no more writes: {why}. It opens itself again as soon as there \
                 is room.",
                self.path.display()
            )),
            Status::Displaced => Health::bad(format!(
                "the store at {} takes no more writes: {DISPLACED}. A restart would forget records, and their \
                 retries would run again. First see \"If the directory is gone\" in docs/operations/backup.md",
                self.path.display()
            )),
            Status::Closed => Health::bad("the store is closed"),
        }
    }

    /// Serves the queued calls, then closes the files.
    fn close<'a>(&'a self) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            // The writer ends when its queue is dropped.
            let open = self.open.write().take();
            // Cleared here too, in case the writer has panicked.
            if let Some(open) = open {
                open.shared_disk.clear();
            }
            let mut status = self.status.clone();
            // An error means that the writer is already gone.
            let _ = status.wait_for(|current| matches!(current, Status::Closed)).await;
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use oncegate_core::{Fingerprint, OnUnknown, OwnerToken, Phases, Reserve, ReserveVerdict};

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(50);
    const LONG: Duration = Duration::from_secs(20);

    #[tokio::test]
    async fn a_writer_panic_makes_the_store_unhealthy_and_calls_report_their_certainty() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = EmbeddedStore::open(dir.path(), EmbeddedOptions::default()).await;
        let store = store.expect("a store");
        let id = Identity([1; 32]);
        store.reserve(&id, reserve(), None).await.expect("it works");
        // Holding the clock blocks the writer, so that a call is queued behind the panic.
        let clock = store.clock.clone();
        let (sent, died);
        {
            let held = clock.lock();
            let (reply, response) = oneshot::channel();
            let event = oncegate_core::Event::Reserve(reserve());
            store.send(Message::Sweep { reply: oneshot::channel().0 }).expect("queued");
            store.send(Message::Panic).expect("queued");
            store.send(Message::Job(Job { id, event, label: Vec::new(), reply })).expect("queued");
            drop(held);
            sent = response.await;
            died =
                store.status.clone().wait_for(|now| matches!(now, Status::Broken(_))).await.is_ok();
        }
        assert!(sent.is_err() && died);
        assert_eq!(store.writer_gone().certainty(), Certainty::MaybeApplied);
        let later = store.reserve(&id, reserve(), None).await.expect_err("nobody is there");
        assert_eq!(
            (later.kind(), later.certainty()),
            (ErrorKind::Unavailable, Certainty::NotApplied)
        );
        let health = store.health();
        assert!(!health.ready && health.problem.expect("said").contains("its writer has panicked"));
        // `close` must not wait for a writer that is gone.
        store.close().await;
        let store = EmbeddedStore::open(dir.path(), EmbeddedOptions::default()).await;
        let verdict =
            store.expect("it is there").reserve(&id, reserve(), None).await.expect("a verdict");
        assert!(
            matches!(verdict, ReserveVerdict::Proceed { .. }),
            "the same owner again: {verdict:?}"
        );
    }

    fn reserve() -> Reserve {
        Reserve {
            owner: OwnerToken([1; 16]),
            fingerprint: Fingerprint { version: 1, digest: [1; 32] },
            phases: Phases::One,
            lease: LONG,
            retention: LONG,
            refuse_for: Duration::ZERO,
            on_unknown: OnUnknown::Hold,
        }
    }

    /// Simulates a hanging disk by locking the clock, which each batch reads.
    #[tokio::test]
    async fn a_hanging_batch_makes_the_store_unhealthy_until_it_ends() {
        let dir = tempfile::tempdir().expect("a directory");
        let sweep_every = LONG;
        let options = EmbeddedOptions { timeout: TIMEOUT, sweep_every, ..Default::default() };
        let store = EmbeddedStore::open(dir.path(), options).await.expect("a store");
        let (held, is_held) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let clock = store.clock.clone();
        let holder = thread::spawn(move || {
            let _held = clock.lock();
            held.send(()).expect("waited for");
            let _ = released.recv_timeout(LONG);
        });
        is_held.recv_timeout(LONG).expect("held");
        assert!(store.health().ready, "nothing was asked yet");
        let id = Identity([1; 32]);
        let late = store.reserve(&id, reserve(), None).await.expect_err("it hangs");
        assert_eq!(late.kind(), ErrorKind::TimedOut);
        let hangs = async {
            loop {
                if let Some(problem) = store.health().problem {
                    return problem;
                }
                tokio::time::sleep(TIMEOUT).await;
            }
        };
        let problem = tokio::time::timeout(LONG, hangs).await.expect("it hangs");
        assert!(problem.contains("hangs"), "{problem}");
        release.send(()).expect("waited for");
        holder.join().expect("ended");
        // The call that timed out is served first.
        let verdict = loop {
            match store.reserve(&id, reserve(), None).await {
                Ok(verdict) => break verdict,
                Err(error) => assert_eq!(error.kind(), ErrorKind::TimedOut, "{error:?}"),
            }
        };
        assert!(matches!(verdict, ReserveVerdict::Proceed { .. }), "{verdict:?}");
        let ended = async {
            while !store.health().ready {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(LONG, ended).await.expect("well again");
    }
}
