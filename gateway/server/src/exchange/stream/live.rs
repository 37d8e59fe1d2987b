//! This gateway's tables of running streamed responses: the streams that retries can join, and the readers that
//! get a stream from or at another gateway.
//!
//! `exchange::stream` is the only user: it fills the buffers, and carries them between gateways.

mod buffer;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use oncegate_core::{Fence, Fingerprint, Identity, StoredResponse};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

pub(crate) use self::buffer::{Buffer, Piece, Reader, Writer};

/// The limit of streams without a reader. Each holds a connection to an upstream, and no client waits for it.
const UNATTENDED_MAX: usize = 10_000;

/// The most bytes of streams that are being stored at a time; further streams wait. Storing copies a stream
/// several times, and thousands may end together.
const STORING_MAX: usize = 8 << 20;
/// A smaller stream counts as this many bytes, which also limits the number of concurrent store commands.
const STORING_MIN: usize = 32 << 10;

/// A running stream that retries may join.
pub(crate) struct Joinable {
    pub(crate) fingerprint: Fingerprint,
    pub(crate) fence: Fence,
    /// The head as it will be stored, without a body.
    pub(crate) head: StoredResponse,
    pub(crate) buffer: Arc<Buffer>,
}

/// How far a reader at another gateway has come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReaderPosition {
    pub(crate) offset: u64,
    /// Whether it has missed what was sent after `offset`.
    pub(crate) wants_resend: bool,
}

/// Identifies a reader among all gateways. It is random.
pub(crate) type ReaderId = u64;

pub(crate) struct LiveStreams {
    /// The name of the channel on which this gateway's readers get their streams.
    pub(crate) channel: String,
    pub(crate) joinable: Table<Identity, Arc<Joinable>>,
    /// Readers at other gateways, with the task that serves each. Removing one ends its task.
    pub(crate) remote_readers: Table<ReaderId, watch::Sender<ReaderPosition>>,
    /// Readers of this gateway in streams of other gateways.
    pub(crate) inboxes: Table<ReaderId, mpsc::Sender<Vec<u8>>>,
    /// Set by the first request that may wait. The value is `None` until the subscription has been tried, and
    /// then says whether the store carries messages between gateways.
    pub(crate) is_subscribed: OnceLock<watch::Receiver<Option<bool>>>,
    unattended: Arc<Semaphore>,
    storing: Arc<Semaphore>,
}

impl Default for LiveStreams {
    fn default() -> Self {
        Self {
            channel: format!("gateway-{:032x}", rand::random::<u128>()),
            joinable: Table::default(),
            remote_readers: Table::default(),
            inboxes: Table::default(),
            is_subscribed: OnceLock::new(),
            unattended: Arc::new(Semaphore::new(UNATTENDED_MAX)),
            storing: Arc::new(Semaphore::new(STORING_MAX)),
        }
    }
}

impl LiveStreams {
    /// The permit for a stream to continue without a reader, if there is one left.
    pub(crate) fn unattended_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.unattended).try_acquire_owned().ok()
    }

    /// Waits until a stream of this size may be stored.
    pub(crate) async fn storing_permit(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = bytes.clamp(STORING_MIN, STORING_MAX) as u32;
        Arc::clone(&self.storing).acquire_many_owned(bytes).await.ok()
    }
}

/// A map behind a lock.
pub(crate) struct Table<K, V>(Mutex<HashMap<K, V>>);

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K, V> Table<K, V> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, HashMap<K, V>> {
        self.0.lock()
    }
}
