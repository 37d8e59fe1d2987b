//! A store wrapper that encrypts (*seals*) records, and decrypts (*opens*) them. Somebody who reads the store, its disk
//! or its backups learns no response (`Answer`), and no fingerprint to test guesses against.
//!
//! - **Responses** are encrypted and authenticated, and bound to their identity and kind (finished or
//!   ambiguous). A response that is changed or moved to another record does not open. See
//!   [`envelope`].
//! - **Fingerprints** are stored as keyed tags, bound to their identity. See [`Keyring`].
//! - **Messages** between gateways are sealed like responses, and bound to their channel. One that
//!   does not open is dropped. See [`message`].
//! - **Labels** are sealed part by part, and bound to their identity. One that does not open counts
//!   as none. See [`label`].
//!
//! Not sealed: identities (which are digests), owners, fences, times, states, the status of a
//! tombstone, the names of channels, and the length of a response or message. With compression, a
//! response's length depends on its content.
//!
//! # Keys
//!
//! The *current* key seals, and every key of the [`Keyring`] opens. To rotate keys:
//!
//! - Add the new key to every gateway.
//! - Make it current, one gateway at a time.
//! - Remove the old key when its last record has expired. Unknown outcomes outlive the retention.
//!
//! Gateways with different current keys agree if each has both keys. A gateway that finds a record
//! under another of its keys retries with that key's tag. If the record is released meanwhile, the
//! new reservation uses that other key, and its ending uses the current one.
//!
//! # Records that do not open
//!
//! These records are *unknown* with the reason `unreadable`, even on `retry` routes:
//!
//! - a record under a key that is not in the keyring;
//! - a response that does not decrypt;
//! - with [`UnsealedPolicy::Refuse`], a record that is not sealed.
//!
//! They are never "no record" and never a mismatch. Each cause is logged once. Restore the key, or
//! wait until the record expires.
//!
//! Without a current key, the wrapper seals nothing, but still opens sealed records.
//!
//! # Compression
//!
//! Encrypted bytes do not compress, so this wrapper also compresses responses, with or without a key. See
//! [`compression`]. Compressed responses are always read.

mod compression;
mod envelope;
mod keyring;
mod label;
mod message;

use std::collections::HashSet;
use std::sync::Arc;

use oncegate_core::{
    Ending, Fence, Fingerprint, Finish, FinishVerdict, Identity, OwnerToken, Reassert,
    ReassertVerdict, Record, Reserve, ReserveVerdict, Resolution, Resolve, ResolveVerdict, State,
    StoredResponse, UnknownReason,
};
use parking_lot::Mutex;

use self::compression::COMPRESS_ABOVE;
use self::envelope::{CAUSES_MAX, ResponseKind, is_sealed};
use self::keyring::StoredFingerprint;
pub use self::keyring::{Keyring, KeyringError, SealingKey, SealingSwitch};
use crate::record::unreadable_reservation;
use crate::{Error, Label, Listing, ScanFilter, Store, StoreFuture, Subscription, forward};

/// How often a reservation is tried while its record keeps changing.
const ATTEMPTS_MAX: usize = 8;

/// How to treat records and messages that are not sealed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum UnsealedPolicy {
    /// Use them, so that sealing can be switched on under traffic.
    Accept,
    /// Treat them as unreadable, so that a writer without a key cannot forge a record.
    Refuse,
}

/// Settings of a [`SealedStore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealedOptions {
    /// Responses of more than this many bytes are compressed first; `None` for none.
    pub compress_above: Option<usize>,
    /// See [`UnsealedPolicy`].
    pub unsealed: UnsealedPolicy,
}

impl Default for SealedOptions {
    fn default() -> Self {
        Self { compress_above: None, unsealed: UnsealedPolicy::Accept }
    }
}

/// A store wrapper that encrypts responses and fingerprints.
pub struct SealedStore {
    inner: Arc<dyn Store>,
    ring: Arc<Keyring>,
    options: SealedOptions,
    compresses: bool,
    /// The causes that `log_once` has logged.
    logged: Mutex<HashSet<String>>,
}

/// Why a record does not open, as a message for the operator.
struct OpenError(String);

impl SealedStore {
    /// Wraps `inner`.
    pub fn new(inner: Arc<dyn Store>, ring: Keyring, options: SealedOptions) -> Self {
        Self { inner, ring: Arc::new(ring), options, compresses: false, logged: Mutex::default() }
    }

    /// Whether responses of more than 1 KiB are compressed, sealed or not. For sealed ones,
    /// [`SealedOptions::compress_above`] takes precedence.
    #[must_use]
    pub fn with_compression(self, compresses: bool) -> Self {
        Self { compresses, ..self }
    }

    /// Logs each cause once, without the identity. The caller's verdict is counted elsewhere.
    fn log_once(&self, OpenError(cause): OpenError) {
        let mut logged = self.logged.lock();
        if logged.len() < CAUSES_MAX && logged.insert(cause.clone()) {
            tracing::error!(
                cause,
                "a sealed record cannot be decrypted; its key counts as unknown"
            );
        }
    }

    fn seal_fingerprint(&self, id: &Identity, plain: Fingerprint) -> Fingerprint {
        self.ring.seal_fingerprint(id, &plain)
    }

    /// The sealed or compressed form of a response. `None` if it is stored as it is.
    fn stored_form(
        &self,
        id: &Identity,
        kind: ResponseKind,
        response: &StoredResponse,
    ) -> Result<Option<StoredResponse>, Error> {
        let Some(key) = self.ring.current() else {
            return Ok(self.compresses.then(|| compression::compress(response)).flatten());
        };
        let above = self.options.compress_above.or(self.compresses.then_some(COMPRESS_ABOVE));
        envelope::seal(key, id, kind, response, above).map(Some)
    }

    fn seal(
        &self,
        id: &Identity,
        kind: ResponseKind,
        response: StoredResponse,
    ) -> Result<StoredResponse, Error> {
        Ok(self.stored_form(id, kind, &response)?.unwrap_or(response))
    }

    fn open(
        &self,
        id: &Identity,
        kind: ResponseKind,
        response: StoredResponse,
    ) -> Result<StoredResponse, OpenError> {
        let is_compressed = compression::is_compressed(&response);
        match (is_sealed(&response) && !is_compressed, self.options.unsealed) {
            (true, _) => envelope::open(&self.ring, id, kind, &response).map_err(OpenError),
            (false, UnsealedPolicy::Accept) if is_compressed => compression::decompress(&response)
                .ok_or_else(|| OpenError("its compressed response is damaged".to_owned())),
            (false, UnsealedPolicy::Accept) => Ok(response),
            (false, UnsealedPolicy::Refuse) => Err(not_sealed()),
        }
    }

    /// Reserves with the fingerprint's tag under the current key. An existing record may have been written under
    /// another key, which looks like a mismatch. In that case, tries again with the form that the record has.
    async fn reserve_with_any_key(
        &self,
        id: &Identity,
        event: Reserve,
        label: Option<Label>,
    ) -> Result<ReserveVerdict, Error> {
        let label = label.map(|label| label::seal(&self.ring, id, label)).transpose()?;
        let plain = event.fingerprint;
        let mut stored_fingerprint = self.seal_fingerprint(id, plain);
        for _ in 0..ATTEMPTS_MAX {
            let request = Reserve { fingerprint: stored_fingerprint, ..event.clone() };
            let verdict = self.inner.reserve(id, request, label.clone()).await?;
            if verdict != ReserveVerdict::Mismatch {
                return Ok(self.open_verdict(id, verdict));
            }
            // Nothing was written. The record may be under another key of the keyring.
            let Some(record) = self.inner.peek(id).await? else { continue };
            stored_fingerprint = match self.matching_fingerprint(id, &plain, &record) {
                Ok(Some(found)) => found,
                Ok(None) => return Ok(ReserveVerdict::Mismatch),
                Err(why) => {
                    self.log_once(why);
                    return Ok(unreadable_reservation());
                }
            };
        }
        Err(Error::unavailable("the key's record changes faster than it can be asked for"))
    }

    /// The stored form of `plain` that matches this record. `None` if the record is for another
    /// request.
    fn matching_fingerprint(
        &self,
        id: &Identity,
        plain: &Fingerprint,
        record: &Record,
    ) -> Result<Option<Fingerprint>, OpenError> {
        match &record.state {
            // A retry gets `Expired`, whatever its fingerprint.
            State::Expired { .. } => return Ok(Some(self.seal_fingerprint(id, *plain))),
            State::Unknown { reason: UnknownReason::Unreadable, .. } => {
                return Err(OpenError("its bytes cannot be read".to_owned()));
            }
            State::Claimed { .. }
            | State::Dispatched { .. }
            | State::Completed { .. }
            | State::Tombstone { .. }
            | State::Unknown { .. } => {}
        }
        match self.ring.read(&record.fingerprint) {
            StoredFingerprint::Plain => match self.options.unsealed {
                UnsealedPolicy::Accept => Ok((record.fingerprint == *plain).then_some(*plain)),
                UnsealedPolicy::Refuse => Err(not_sealed()),
            },
            StoredFingerprint::Tagged(key) => {
                let tag = key.tag(id, plain);
                Ok((record.fingerprint == tag).then_some(tag))
            }
            StoredFingerprint::Foreign => Err(foreign_fingerprint()),
        }
    }

    fn open_verdict(&self, id: &Identity, verdict: ReserveVerdict) -> ReserveVerdict {
        let opened = match verdict {
            ReserveVerdict::Replay { response, at, ran_for, expires_in } => self
                .open(id, ResponseKind::Finished, response)
                .map(|response| ReserveVerdict::Replay { response, at, ran_for, expires_in }),
            ReserveVerdict::Unknown { reason, response: Some(response) } => self
                .open(id, ResponseKind::Ambiguous, response)
                .map(|response| ReserveVerdict::Unknown { reason, response: Some(response) }),
            verdict @ (ReserveVerdict::Proceed { .. }
            | ReserveVerdict::Mismatch
            | ReserveVerdict::Busy { .. }
            | ReserveVerdict::NotKept { .. }
            | ReserveVerdict::Unknown { response: None, .. }
            | ReserveVerdict::Expired { .. }) => Ok(verdict),
        };
        opened.unwrap_or_else(|why| {
            self.log_once(why);
            unreadable_reservation()
        })
    }

    /// Decrypts the record's response. If that fails, the record is shown as unknown, with its other
    /// fields intact.
    fn open_record(&self, id: &Identity, record: Record) -> Record {
        let (at, opened) = match record.state.clone() {
            State::Completed { at, response } => {
                let response = self.open(id, ResponseKind::Finished, response);
                (at, response.map(|response| State::Completed { at, response }))
            }
            State::Unknown { at, reason, response: Some(response) } => {
                let response = self.open(id, ResponseKind::Ambiguous, response);
                (
                    at,
                    response.map(|response| State::Unknown {
                        at,
                        reason,
                        response: Some(response),
                    }),
                )
            }
            // The fingerprint's key is missing. Retries get *unknown* for that reason, so show the record as unknown.
            State::Tombstone { at, .. }
                if matches!(self.ring.read(&record.fingerprint), StoredFingerprint::Foreign) =>
            {
                (at, Err(foreign_fingerprint()))
            }
            State::Claimed { .. }
            | State::Dispatched { .. }
            | State::Tombstone { .. }
            | State::Unknown { response: None, .. }
            | State::Expired { .. } => return record,
        };
        let state = opened.unwrap_or_else(|why| {
            self.log_once(why);
            State::Unknown { at, reason: UnknownReason::Unreadable, response: None }
        });
        Record { state, ..record }
    }
}

fn foreign_fingerprint() -> OpenError {
    OpenError(
        "its fingerprint was made with a sealing key that this gateway does not have".to_owned(),
    )
}

fn not_sealed() -> OpenError {
    OpenError("it is not sealed, and `sealing.accept_unsealed` is false".to_owned())
}

impl Store for SealedStore {
    fn reserve<'a>(
        &'a self,
        id: &'a Identity,
        event: Reserve,
        label: Option<Label>,
    ) -> StoreFuture<'a, ReserveVerdict> {
        Box::pin(self.reserve_with_any_key(id, event, label))
    }

    fn label<'a>(&'a self, id: &'a Identity, owner: OwnerToken) -> StoreFuture<'a, Option<Label>> {
        Box::pin(async move {
            let Some(sealed) = self.inner.label(id, owner).await? else { return Ok(None) };
            let accepts_unsealed = self.options.unsealed == UnsealedPolicy::Accept;
            Ok(label::open(&self.ring, accepts_unsealed, id, sealed))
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
            let sealed = label::seal(&self.ring, id, Label { digests, secret: Vec::new() })?;
            self.inner.erase(id, fence, status, sealed.digests).await
        })
    }

    fn reassert<'a>(
        &'a self,
        id: &'a Identity,
        event: Reassert,
    ) -> StoreFuture<'a, ReassertVerdict> {
        let fingerprint = self.seal_fingerprint(id, event.fingerprint);
        self.inner.reassert(id, Reassert { fingerprint, ..event })
    }

    fn finish<'a>(&'a self, id: &'a Identity, event: Finish) -> StoreFuture<'a, FinishVerdict> {
        if self.ring.current().is_none() && !self.compresses {
            return self.inner.finish(id, event);
        }
        Box::pin(async move {
            let ending = match event.ending {
                Ending::Completed(response) => {
                    let stored = self.stored_form(id, ResponseKind::Finished, &response)?;
                    Ending::Completed(stored.map_or(response, Arc::new))
                }
                Ending::Unknown { reason, response: Some(response) } => {
                    let response = Some(self.seal(id, ResponseKind::Ambiguous, response)?);
                    Ending::Unknown { reason, response }
                }
                ending @ (Ending::Tombstone { .. } | Ending::Unknown { response: None, .. }) => {
                    ending
                }
            };
            let fingerprint = self.seal_fingerprint(id, event.fingerprint);
            self.inner.finish(id, Finish { ending, fingerprint, ..event }).await
        })
    }

    fn resolve<'a>(&'a self, id: &'a Identity, event: Resolve) -> StoreFuture<'a, ResolveVerdict> {
        Box::pin(async move {
            let resolution = match event.resolution {
                Resolution::Done(response) => {
                    Resolution::Done(self.seal(id, ResponseKind::Finished, response)?)
                }
                other @ (Resolution::DoneNotKept { .. }
                | Resolution::NeverHappened
                | Resolution::Forgotten) => other,
            };
            self.inner.resolve(id, Resolve { resolution, ..event }).await
        })
    }

    fn peek<'a>(&'a self, id: &'a Identity) -> StoreFuture<'a, Option<Record>> {
        Box::pin(async move {
            let found = self.inner.peek(id).await?;
            Ok(found.map(|record| self.open_record(id, record)))
        })
    }

    fn list<'a>(
        &'a self,
        from: Option<&'a str>,
        limit: usize,
        filter: ScanFilter,
    ) -> StoreFuture<'a, Listing> {
        Box::pin(async move {
            let Listing { records, next } = self.inner.list(from, limit, filter).await?;
            let open = |(id, record)| (id, self.open_record(&id, record));
            Ok(Listing { records: records.into_iter().map(open).collect(), next })
        })
    }

    fn publish<'a>(&'a self, channel: &'a str, message: Vec<u8>) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let message = match self.ring.current() {
                Some(key) => message::seal(key, channel, &message)?,
                None => message,
            };
            self.inner.publish(channel, message).await
        })
    }

    fn subscribe<'a>(&'a self, channel: &'a str) -> StoreFuture<'a, Option<Subscription>> {
        Box::pin(async move {
            let Some(sealed) = self.inner.subscribe(channel).await? else { return Ok(None) };
            let accepts_unsealed = self.options.unsealed == UnsealedPolicy::Accept;
            Ok(Some(message::opened(sealed, Arc::clone(&self.ring), accepts_unsealed, channel)))
        })
    }

    forward! { self, &*self.inner =>
        dispatch, renew, release, watch, note, noted, metadata, put_metadata, swap_metadata, heartbeat, reconnects,
        health, close,
    }
}
