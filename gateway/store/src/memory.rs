//! The in-memory store: hash maps behind a mutex, changed by the state machine of `oncegate-core`.
//!
//! It is for tests. It loses everything when the process ends, so the gateway does not offer it.

use std::collections::HashMap;
use std::time::Duration;

use futures::future::BoxFuture;
use oncegate_core::{
    Fence, Identity, Next, OwnerToken, Record, Reserve, ReserveVerdict, Timestamp,
};
use parking_lot::{Mutex, MutexGuard};

use crate::clock::MonotonicClock;
use crate::label::{self, Erase};
use crate::record::{StoredRecord, decode, step};
use crate::subscription::Queue;
use crate::{
    Clock, Error, Health, Heartbeat, Label, LedgerPage, Listing, ScanFilter, Store, StoreFuture,
    Subscription, TypedEvent, Watch, event_methods, ledger,
};

/// A store in memory, for tests.
pub struct MemoryStore {
    inner: Mutex<Inner>,
}

struct Inner {
    clock: MonotonicClock,
    records: HashMap<Identity, StoredRecord>,
    labels: HashMap<Identity, Vec<u8>>,
    ledger: HashMap<u64, LedgerPage>,
    /// Metadata. It never expires, because this store is short-lived.
    metadata: HashMap<String, Vec<u8>>,
    channels: HashMap<String, Vec<Queue>>,
    closed: bool,
}

impl Inner {
    fn apply<E: TypedEvent>(&mut self, id: &Identity, event: E) -> E::Verdict {
        let now = self.clock.now();
        let (next, verdict) = step(now, self.records.get(id), &event.into_event());
        match next {
            Next::Keep => {}
            Next::Write(record) => {
                if let Some(stored) = self.labels.get_mut(id) {
                    *stored = label::kept(stored, &record);
                }
                self.records.insert(*id, StoredRecord::Readable(record));
            }
            Next::Remove => {
                self.labels.remove(id);
                self.records.remove(id);
            }
        }
        E::verdict(verdict)
    }

    fn label(&self, id: &Identity) -> &[u8] {
        self.labels.get(id).map_or(&[], Vec::as_slice)
    }
}

impl MemoryStore {
    /// An empty store.
    pub fn new(clock: Clock) -> Self {
        let clock = MonotonicClock::new(clock, Timestamp(0));
        let records = HashMap::new();
        let labels = HashMap::new();
        let ledger = HashMap::new();
        let metadata = HashMap::new();
        let channels = HashMap::new();
        let inner = Inner { clock, records, labels, ledger, metadata, channels, closed: false };
        Self { inner: Mutex::new(inner) }
    }

    /// Writes raw bytes in place of a record, for tests of corrupt records.
    pub fn plant(&self, id: &Identity, bytes: &[u8]) {
        self.lock().records.insert(*id, decode(bytes));
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    fn open(&self) -> Result<MutexGuard<'_, Inner>, Error> {
        let inner = self.lock();
        if inner.closed { Err(Error::closed()) } else { Ok(inner) }
    }

    async fn handle<E: TypedEvent>(&self, id: &Identity, event: E) -> Result<E::Verdict, Error> {
        Ok(self.open()?.apply(id, event))
    }

    fn matching(&self, limit: usize, filter: ScanFilter) -> Result<Vec<(Identity, Record)>, Error> {
        let mut inner = self.open()?;
        let now = inner.clock.now();
        let records = inner
            .records
            .iter()
            .filter_map(|(id, stored)| Some((*id, stored.as_of(now)?.into_record())));
        Ok(records.filter(|(_, record)| filter.admits(record, now)).take(limit).collect())
    }
}

impl Store for MemoryStore {
    event_methods!();

    fn reserve<'a>(
        &'a self,
        id: &'a Identity,
        event: Reserve,
        label: Option<Label>,
    ) -> StoreFuture<'a, ReserveVerdict> {
        Box::pin(async move {
            let mut inner = self.open()?;
            let owner = event.owner;
            let verdict = inner.apply(id, event);
            if let (ReserveVerdict::Proceed { .. }, Some(label)) = (&verdict, label) {
                inner.labels.insert(*id, label.encode(owner));
            }
            Ok(verdict)
        })
    }

    fn label<'a>(&'a self, id: &'a Identity, owner: OwnerToken) -> StoreFuture<'a, Option<Label>> {
        Box::pin(async move {
            let mut inner = self.open()?;
            let now = inner.clock.now();
            Ok(label::read(now, inner.records.get(id), inner.label(id), owner))
        })
    }

    fn erase<'a>(
        &'a self,
        id: &'a Identity,
        fence: Fence,
        status: u16,
        digests: Vec<u8>,
    ) -> StoreFuture<'a, bool> {
        Box::pin(async move {
            let mut inner = self.open()?;
            let now = inner.clock.now();
            let erased =
                Erase { fence, status, digests }.apply(now, inner.records.get(id), inner.label(id));
            let Some((record, label)) = erased else { return Ok(false) };
            inner.records.insert(*id, StoredRecord::Readable(record));
            inner.labels.insert(*id, label);
            Ok(true)
        })
    }

    fn peek<'a>(&'a self, id: &'a Identity) -> StoreFuture<'a, Option<Record>> {
        Box::pin(async move {
            let mut inner = self.open()?;
            let now = inner.clock.now();
            let live = inner.records.get(id).and_then(|stored| stored.as_of(now));
            Ok(live.map(StoredRecord::into_record))
        })
    }

    /// Returns a single part, without a cursor.
    fn list<'a>(
        &'a self,
        _from: Option<&'a str>,
        limit: usize,
        filter: ScanFilter,
    ) -> StoreFuture<'a, Listing> {
        Box::pin(async move { Ok(Listing { records: self.matching(limit, filter)?, next: None }) })
    }

    /// Delivers within the process, so that simulated gateways can share this store.
    fn publish<'a>(&'a self, channel: &'a str, message: Vec<u8>) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            for queue in self.open()?.channels.get_mut(channel).into_iter().flatten() {
                queue.push(&message);
            }
            Ok(())
        })
    }

    fn subscribe<'a>(&'a self, channel: &'a str) -> StoreFuture<'a, Option<Subscription>> {
        Box::pin(async move {
            let (subscription, queue) = Subscription::new(());
            let mut inner = self.open()?;
            let queues = inner.channels.entry(channel.to_owned()).or_default();
            queues.retain(Queue::is_open);
            queues.push(queue);
            Ok(Some(subscription))
        })
    }

    fn note<'a>(&'a self, hour: u64, added: LedgerPage) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            ledger::add(self.open()?.ledger.entry(hour).or_default(), added);
            Ok(())
        })
    }

    fn noted<'a>(&'a self, hour: u64) -> StoreFuture<'a, LedgerPage> {
        Box::pin(async move { Ok(self.open()?.ledger.get(&hour).cloned().unwrap_or_default()) })
    }

    fn metadata<'a>(&'a self, name: &'a str) -> StoreFuture<'a, Option<Vec<u8>>> {
        Box::pin(async move { Ok(self.open()?.metadata.get(name).cloned()) })
    }

    fn put_metadata<'a>(
        &'a self,
        name: &'a str,
        text: Vec<u8>,
        _ttl: Duration,
    ) -> StoreFuture<'a, Option<Vec<u8>>> {
        Box::pin(async move { Ok(self.open()?.metadata.insert(name.to_owned(), text)) })
    }

    fn swap_metadata<'a>(
        &'a self,
        name: &'a str,
        expected: Option<Vec<u8>>,
        new: Option<Vec<u8>>,
        _ttl: Duration,
    ) -> StoreFuture<'a, bool> {
        Box::pin(async move {
            let metadata = &mut self.open()?.metadata;
            if metadata.get(name) != expected.as_ref() {
                return Ok(false);
            }
            match new {
                Some(new) => metadata.insert(name.to_owned(), new),
                None => metadata.remove(name),
            };
            Ok(true)
        })
    }

    /// No other process writes to this store, so there is nothing to report.
    fn watch<'a>(&'a self, _id: &'a Identity) -> StoreFuture<'a, Watch> {
        Box::pin(std::future::ready(Ok(Watch::quiet())))
    }

    /// This store cannot lose its data while the gateway runs, so it keeps no heartbeats.
    fn heartbeat<'a>(&'a self, _gateway: &'a str, _number: u64) -> StoreFuture<'a, Vec<Heartbeat>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn reconnects(&self) -> u64 {
        0
    }

    fn health(&self) -> Health {
        match self.open() {
            Ok(_) => Health::good(),
            Err(closed) => Health::bad(closed.to_string()),
        }
    }

    fn close<'a>(&'a self) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut inner = self.lock();
            inner.closed = true;
            inner.records.clear();
            inner.labels.clear();
            inner.channels.clear();
        })
    }
}
