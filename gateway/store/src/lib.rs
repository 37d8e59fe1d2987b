//! The stores that hold reservations and records.
//!
//! A store keeps one [`Record`] per [`Identity`], and changes it only by the protocol of
//! `oncegate-core`. In one atomic step it reads its own clock, loads the record, applies the
//! transition and writes the result. There is no plain get or set for records, so callers cannot
//! race each other.
//!
//! Such a change is called an *event*, and the store's reply is its *verdict*.
//!
//! - [`EmbeddedStore`]: on the local disk, for one gateway. Durable before it answers.
//! - [`RedisStore`]: shared by many gateways.
//! - [`PostgresStore`]: shared by many gateways, on disk.
//! - `MemoryStore` and `FaultyStore`: for tests, with the feature `testing`.
//! - [`SealedStore`]: a wrapper that encrypts what any of them keeps.
//!
//! The first three are also a [`RawStore`], to copy one into another.
//!
//! # The contract
//!
//! Every store keeps these clauses. The module `conformance` has a test for each, and every store
//! and wrapper runs them all.
//!
//! - **S1** Of any number of concurrent reservations for one identity, exactly one proceeds. The
//!   others get the verdict of its record.
//! - **S2** Every event is safe to retry: a repeated reservation gets the same fence, and a
//!   repeated ending is stored once.
//! - **S3** A replay is the stored response, byte for byte, returned by `reserve` itself.
//! - **S4** A different fingerprint is a mismatch, before any other verdict.
//! - **S5** An ended lease never lets a second caller execute what may have been sent; it only
//!   makes the record unknown. A takeover is allowed, with a higher fence, for a claim that was
//!   never sent and on a `retry` route.
//! - **S6** Records expire only by retention, to the microsecond, by the store's clock.
//! - **S7** A stale owner changes nothing.
//! - **S8** The ending of a lost record is still stored, with the verdict `Restored`.
//! - **S9** A lost running reservation can be restored until its deadline.
//! - **S10** A released key is free at once. The owner's token is enough to release it.
//! - **S11** Only the holder of a live claim may send.
//! - **S12** A renewal extends the lease, or reports that the record is gone or superseded.
//! - **S13** Only an unsettled record can be resolved. Afterwards it replays or is free.
//! - **S14** Bytes that cannot be read, or that a newer version wrote, are *unknown* and never "no
//!   record". See [`record`] for the verdict of each call.
//! - **S15** Identities are independent of each other.
//! - **S16** `peek` and `list` see what a reservation would see, and change nothing.
//! - **S17** Fences rise, even after a release.
//! - **S18** After `close`, every call fails as not applied. Closing twice is allowed.
//! - **S19** A cancelled call is applied fully or not at all, and affects no other call.
//! - **S20** A key whose record has expired stays refused for the record's `refuse_for`, and is
//!   free after that.
//! - **S21** Additions to a ledger page add up, and change no other page.
//! - **S22** A metadata value stays until it is replaced or expires. Replacing it returns the old
//!   value. No listing shows it as a record.
//! - **S23** In a store that has channels and does not fail, a message reaches each subscription to
//!   its channel and no other, unchanged and in order. `close` ends all subscriptions.
//! - **S24** A label is written with a granted reservation, is returned only for its owner, and
//!   expires with its record. A known outcome removes its secret, and a response removes all of it.
//! - **S25** Of concurrent swaps of a metadata value that expect the same value, exactly one
//!   succeeds.
//! - **S26** Erasing removes a response and a label's secret, and never frees a key.
//!
//! [`Error::certainty`] says whether a failed call may have taken effect. Durability is not a
//! clause, because it differs between stores: see the module of each.
//!
//! No store retries a call that may have been applied. After [`Certainty::MaybeApplied`], the
//! caller may send the same event again (S2).

mod backoff;
mod clock;
mod confirmation;
#[cfg(feature = "testing")]
pub mod conformance;
mod cursor;
mod embedded;
mod error;
mod event;
#[cfg(feature = "testing")]
mod faulty;
mod heartbeat;
mod label;
mod ledger;
mod listing;
mod macros;
#[cfg(feature = "testing")]
mod memory;
mod metadata;
mod postgres;
mod raw;
pub mod record;
mod redis;
mod sealed;
mod subscription;
mod warning;
mod watch;
mod whole_listing;

use std::time::Duration;

use futures::future::BoxFuture;
use oncegate_core::{
    Dispatch, DispatchVerdict, Fence, Finish, FinishVerdict, Identity, OwnerToken, Reassert,
    ReassertVerdict, Record, Release, ReleaseVerdict, Renew, RenewVerdict, Reserve, ReserveVerdict,
    Resolve, ResolveVerdict, State, Timestamp,
};

pub use crate::clock::Clock;
pub use crate::embedded::{BACKUP_METADATA, Backup, DiskSpace, EmbeddedOptions, EmbeddedStore};
pub use crate::error::{Certainty, Error, ErrorKind};
pub use crate::event::{TypedEvent, apply};
#[cfg(feature = "testing")]
pub use crate::faulty::{Fault, FaultPlan, FaultyStore};
pub use crate::heartbeat::{HEARTBEAT_TTL, Heartbeat};
pub use crate::label::{LABEL_BYTES_MAX, Label};
pub use crate::ledger::{LEDGER_HOURS, LedgerPage};
pub use crate::listing::Listing;
#[cfg(feature = "testing")]
pub use crate::memory::MemoryStore;
pub use crate::metadata::{MetadataKind, names as metadata_names};
pub use crate::postgres::{NO_TABLE, PostgresConfig, PostgresStore, TableCreation};
pub use crate::raw::{Extent, RawRecord, RawStore};
pub use crate::redis::{
    ClientCertificate, REDIS_CLUSTER_RIGHTS, REDIS_CONFIG_RIGHTS, REDIS_RIGHTS,
    REDIS_SENTINEL_RIGHTS, REDIS_VERSION_MIN, RedisConfig, RedisLogin, RedisOptions, RedisStore,
};
pub use crate::sealed::{
    Keyring, KeyringError, SealedOptions, SealedStore, SealingKey, SealingSwitch, UnsealedPolicy,
};
pub use crate::subscription::{SUBSCRIPTION_BYTES_MAX, Subscription};
pub use crate::warning::{StoreWarning, WarningKind};
pub use crate::watch::Watch;
pub use crate::whole_listing::list_all;

/// The future that a [`Store`] call returns.
pub type StoreFuture<'a, V> = BoxFuture<'a, Result<V, Error>>;

/// A store for reservations. The clauses S1… are in the [crate documentation](crate).
///
/// No method has a default, so a wrapper cannot leave one out. [`forward!`] delegates those that it does not change.
pub trait Store: Send + Sync + 'static {
    /// Requests the right to execute. If the verdict is `Proceed`, the label is written in the same
    /// atomic step, and replaces that of an earlier reservation.
    fn reserve<'a>(
        &'a self,
        id: &'a Identity,
        event: Reserve,
        label: Option<Label>,
    ) -> StoreFuture<'a, ReserveVerdict>;

    /// The label of this owner's reservation, and never that of another owner.
    ///
    /// A label expires with its record, also after a renewal or an ending. See [`Label`] for when its
    /// parts are removed earlier.
    fn label<'a>(&'a self, id: &'a Identity, owner: OwnerToken) -> StoreFuture<'a, Option<Label>>;

    /// Removes the response and the label's secret from the record with this fence, unless it is running.
    /// Returns whether there was something to remove.
    ///
    /// A completed record becomes a tombstone with the reason `ToldNotTo` and the status `status`; the
    /// store cannot read that of a sealed response. `digests` become its label. An unknown record stays
    /// unknown. All times stay as they are.
    fn erase<'a>(
        &'a self,
        id: &'a Identity,
        fence: Fence,
        status: u16,
        digests: Vec<u8>,
    ) -> StoreFuture<'a, bool>;

    /// Marks a reservation as sent, before the first byte is written (two-phase routes).
    fn dispatch<'a>(
        &'a self,
        id: &'a Identity,
        event: Dispatch,
    ) -> StoreFuture<'a, DispatchVerdict>;

    /// Extends the lease of a reservation.
    fn renew<'a>(&'a self, id: &'a Identity, event: Renew) -> StoreFuture<'a, RenewVerdict>;

    /// Restores a reservation that the store lost while its request is still running.
    fn reassert<'a>(
        &'a self,
        id: &'a Identity,
        event: Reassert,
    ) -> StoreFuture<'a, ReassertVerdict>;

    /// Records how an execution ended.
    fn finish<'a>(&'a self, id: &'a Identity, event: Finish) -> StoreFuture<'a, FinishVerdict>;

    /// Frees a reservation.
    fn release<'a>(&'a self, id: &'a Identity, event: Release) -> StoreFuture<'a, ReleaseVerdict>;

    /// Resolves a key with an unknown outcome.
    fn resolve<'a>(&'a self, id: &'a Identity, event: Resolve) -> StoreFuture<'a, ResolveVerdict>;

    /// Reads the live record. An unreadable one is returned as [`record::unreadable`].
    fn peek<'a>(&'a self, id: &'a Identity) -> StoreFuture<'a, Option<Record>>;

    /// Up to `limit` live records that match the filter, in no particular order. This is one part
    /// of a listing, which continues from the cursor [`Listing::next`] of an earlier part. It may
    /// read every record, so use it for operators and not for requests.
    ///
    /// A part ends after `limit` records or some seconds. A record that exists throughout the
    /// listing is included; one that is added or removed meanwhile may be missing.
    fn list<'a>(
        &'a self,
        from: Option<&'a str>,
        limit: usize,
        filter: ScanFilter,
    ) -> StoreFuture<'a, Listing>;

    /// Subscribes to the endings and releases of this identity, by any gateway.
    ///
    /// Earlier changes are not reported, so read the record again after this returns. A store with
    /// one process never reports anything.
    fn watch<'a>(&'a self, id: &'a Identity) -> StoreFuture<'a, Watch>;

    /// Sends a message to the subscriptions to `channel` at all gateways, including this one.
    ///
    /// A message may be lost, and is never stored. Await each call before the next to keep their
    /// order. A failure does not affect [`Store::health`]. A store without channels has no
    /// subscriptions, so its messages reach nobody.
    fn publish<'a>(&'a self, channel: &'a str, message: Vec<u8>) -> StoreFuture<'a, ()>;

    /// Subscribes to the messages that are published on `channel` from now on.
    ///
    /// A subscription outlasts outages, and can begin during one; only their messages are lost. The
    /// call fails if the store is closed or denies it. A store without channels returns `None`.
    fn subscribe<'a>(&'a self, channel: &'a str) -> StoreFuture<'a, Option<Subscription>>;

    /// Adds statistics to the ledger page of an hour, counted from 1970. Pages are kept for
    /// [`LEDGER_HOURS`].
    fn note<'a>(&'a self, hour: u64, added: LedgerPage) -> StoreFuture<'a, ()>;

    /// Reads the statistics of an hour. The page is empty if nothing was added.
    fn noted<'a>(&'a self, hour: u64) -> StoreFuture<'a, LedgerPage>;

    /// Reads the metadata value with this name.
    fn metadata<'a>(&'a self, name: &'a str) -> StoreFuture<'a, Option<Vec<u8>>>;

    /// Atomically replaces a metadata value, and returns the old one. The new value expires after
    /// the given time.
    fn put_metadata<'a>(
        &'a self,
        name: &'a str,
        text: Vec<u8>,
        ttl: Duration,
    ) -> StoreFuture<'a, Option<Vec<u8>>>;

    /// Atomically replaces a metadata value if it equals `expected`, and returns whether it did. `None`
    /// stands for no value. The new value expires after `ttl`.
    ///
    /// This also works while a full store refuses new reservations.
    fn swap_metadata<'a>(
        &'a self,
        name: &'a str,
        expected: Option<Vec<u8>>,
        new: Option<Vec<u8>>,
        ttl: Duration,
    ) -> StoreFuture<'a, bool>;

    /// Writes this gateway's heartbeat number to each shard of the store, and returns the numbers
    /// that it replaced. A heartbeat expires after [`HEARTBEAT_TTL`].
    ///
    /// A shard is a part that can lose its data while gateways use it.
    /// In a cluster there is one for each primary; a shard that is new at its position in the
    /// result returns `number` itself.
    fn heartbeat<'a>(&'a self, gateway: &'a str, number: u64) -> StoreFuture<'a, Vec<Heartbeat>>;

    /// How often the store has had to reconnect.
    fn reconnects(&self) -> u64;

    /// The store's health. It does no I/O, so every readiness probe can call it.
    fn health(&self) -> Health;

    /// Closes files and connections. Acknowledged writes stay; running calls may fail.
    fn close<'a>(&'a self) -> BoxFuture<'a, ()>;
}

/// Which records a [`Store::list`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ScanFilter {
    /// Records that are claimed, or dispatched with a valid lease.
    InFlight,
    /// Records that are unknown, or dispatched with an ended lease.
    Unknown,
    /// All records, except the markers of expired ones.
    All,
}

impl ScanFilter {
    /// Whether the record matches this filter at `now`.
    pub fn admits(self, record: &Record, now: Timestamp) -> bool {
        let abandoned = match record.state {
            State::Dispatched { lease_until } => now >= lease_until,
            State::Unknown { .. } => true,
            State::Claimed { .. }
            | State::Completed { .. }
            | State::Tombstone { .. }
            | State::Expired { .. } => false,
        };
        let running = match record.state {
            State::Claimed { .. } | State::Dispatched { .. } => !abandoned,
            State::Completed { .. }
            | State::Tombstone { .. }
            | State::Unknown { .. }
            | State::Expired { .. } => false,
        };
        match self {
            Self::All => !matches!(record.state, State::Expired { .. }),
            Self::Unknown => abandoned,
            Self::InFlight => running,
        }
    }
}

/// The health of a store, with messages for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// Whether the store can serve requests.
    pub ready: bool,
    /// Why the store is not ready.
    pub problem: Option<String>,
    /// Risks that do not stop the store, such as data loss at a restart.
    pub warnings: Vec<StoreWarning>,
}

impl Health {
    /// Ready, without warnings.
    pub fn good() -> Self {
        Self { ready: true, problem: None, warnings: Vec::new() }
    }

    /// Not ready, for this reason.
    pub fn bad(problem: impl Into<String>) -> Self {
        Self { ready: false, problem: Some(problem.into()), warnings: Vec::new() }
    }
}
