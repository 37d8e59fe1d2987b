//! The events of the reservation protocol, and their verdicts.
//!
//! An *event* is a command that a gateway sends to the store about one key, such as "reserve" or "finish". Its
//! *verdict* is the store's reply. `transition.rs` computes it.
//!
//! Each event has its own struct and its own verdict enum, so a caller of `reserve` cannot get a
//! verdict of `renew`. [`Event`] and [`Verdict`] wrap them for code that handles any event: the
//! stores, and the tests that check the protocol with a model or with random histories.

use std::sync::Arc;
use std::time::Duration;

use crate::identity::Fingerprint;
use crate::record::{
    Claim, Fence, OwnerToken, StateName, StoredResponse, TombstoneReason, UnknownReason,
};
use crate::time::Timestamp;

/// What a later caller may do with a key whose outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OnUnknown {
    /// Do not execute. Callers get `Unknown` until the key is resolved.
    Hold,
    /// Execute again: the route's upstream honours the forwarded key.
    Retry,
}

/// Whether the reservation starts out as *nothing sent* or as *may have been sent*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Phases {
    /// `dispatched` at once: two store commands for a first execution.
    One,
    /// `claimed` first; [`Dispatch`] must succeed before the first byte leaves.
    Two,
}

/// Requests the right to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reserve {
    /// The caller's token. It is the same in every retry of this reservation.
    pub owner: OwnerToken,
    /// The fingerprint of the request.
    pub fingerprint: Fingerprint,
    /// See [`Phases`].
    pub phases: Phases,
    /// How long the reservation lives without renewal.
    pub lease: Duration,
    /// How long the record is kept after its lease, if no further event arrives.
    pub retention: Duration,
    /// How long the key stays refused after its retention; zero disables this. See
    /// [`Record::marker`](crate::Record::marker).
    pub refuse_for: Duration,
    /// What to do if the earlier outcome is unknown.
    pub on_unknown: OnUnknown,
}

/// The verdict of [`Reserve`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReserveVerdict {
    /// The caller may execute.
    Proceed {
        /// The fence of this reservation. Every later write must carry it.
        fence: Fence,
        /// The store's time.
        now: Timestamp,
    },
    /// The key was used for a different request.
    Mismatch,
    /// Another owner is executing the request.
    Busy {
        /// The time since that reservation.
        running_for: Duration,
        /// The time left of its lease.
        lease_left: Duration,
    },
    /// The request is finished, and its response is stored.
    Replay {
        /// The stored response.
        response: StoredResponse,
        /// When it finished.
        at: Timestamp,
        /// The time from reservation to finish.
        ran_for: Duration,
        /// How much retention is left.
        expires_in: Duration,
    },
    /// The request is finished, but its response was not stored.
    NotKept {
        /// The upstream's status.
        status: u16,
        /// Why the response was not stored.
        reason: TombstoneReason,
        /// How much retention is left.
        expires_in: Duration,
    },
    /// The request may have been sent, and its outcome is unknown.
    Unknown {
        /// Why the outcome is unknown.
        reason: UnknownReason,
        /// The ambiguous response, if there was one.
        response: Option<StoredResponse>,
    },
    /// The key was used and its record has expired. The fingerprint is not compared, and the key
    /// stays refused.
    Expired {
        /// When its retention ended.
        at: Timestamp,
        /// For how much longer the key is refused.
        refused_for: Duration,
    },
}

/// Marks a reservation as sent, before the first byte is written (two-phase routes).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dispatch {
    /// Proof of ownership.
    pub claim: Claim,
    /// The lease from now on.
    pub lease: Duration,
    /// How long the record is kept after its lease, if no further event arrives.
    pub retention: Duration,
}

/// The verdict of [`Dispatch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DispatchVerdict {
    /// The caller may send the request.
    Go,
    /// The reservation has another owner, is finished, or is gone. Nothing may be sent.
    Lost,
}

/// Extends the lease while the upstream works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Renew {
    /// Proof of ownership.
    pub claim: Claim,
    /// The lease from now on.
    pub lease: Duration,
    /// How long the record is kept after its lease, if no further event arrives.
    pub retention: Duration,
}

/// The verdict of [`Renew`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenewVerdict {
    /// The lease was extended.
    Renewed,
    /// The key has another owner, or is finished or resolved.
    Superseded,
    /// There is no record: the store lost it, or a resolution freed the key. See [`Reassert`].
    Gone,
}

/// Restores a reservation that the store lost while its request is still running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassert {
    /// Proof of ownership.
    pub claim: Claim,
    /// The fingerprint of the request.
    pub fingerprint: Fingerprint,
    /// The lease from now on.
    pub lease: Duration,
    /// How long the record is kept after its lease, if no further event arrives.
    pub retention: Duration,
    /// As in [`Reserve::refuse_for`].
    pub refuse_for: Duration,
    /// The event has no effect after this time. So a delayed or duplicated event cannot restore a
    /// reservation whose request has ended.
    pub not_after: Timestamp,
}

/// The verdict of [`Reassert`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReassertVerdict {
    /// The record was missing and is restored. This means that the store lost an acknowledged
    /// write.
    Restored,
    /// The record existed, and its lease was extended.
    Renewed,
    /// The key has another owner, or is finished.
    Superseded,
    /// The event arrived after [`Reassert::not_after`].
    TooLate,
}

/// How an execution ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Store the response and replay it. It is shared because the write may need a retry.
    Completed(Arc<StoredResponse>),
    /// Finished, but the response is not stored.
    Tombstone {
        /// The upstream's status.
        status: u16,
        /// Why the response is not stored.
        reason: TombstoneReason,
    },
    /// The request may have been sent, and its outcome is unknown.
    Unknown {
        /// Why the outcome is unknown.
        reason: UnknownReason,
        /// The ambiguous response, if there was one.
        response: Option<StoredResponse>,
    },
}

/// Records how an execution ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finish {
    /// Proof of ownership.
    pub claim: Claim,
    /// The fingerprint of the request. It is needed if the store has lost the record.
    pub fingerprint: Fingerprint,
    /// How it ended.
    pub ending: Ending,
    /// How long the record is kept, from now.
    pub retention: Duration,
    /// As in [`Reserve::refuse_for`].
    pub refuse_for: Duration,
}

/// The verdict of [`Finish`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FinishVerdict {
    /// The ending is stored, or the record of this owner already says as much.
    Stored,
    /// The ending is stored, but the store had lost the reservation.
    Restored,
    /// The key has another owner, so nothing was stored. The gateway counts a duplicate execution.
    Superseded,
}

/// Frees a reservation. The caller must have a proof that the request was not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// The owner of the reservation.
    pub owner: OwnerToken,
    /// Its fence, or `None` if the verdict of the reservation never arrived. The token is enough,
    /// because each reservation has its own.
    pub fence: Option<Fence>,
}

/// The verdict of [`Release`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseVerdict {
    /// The key has no record now.
    Released,
    /// The record has another owner or is finished. It was not changed.
    Superseded,
}

/// What an operator or a probe decides about a key, usually one with an unknown outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// The request was executed, with this response.
    Done(StoredResponse),
    /// The request was executed, and its response is not available.
    DoneNotKept {
        /// The upstream's status, as far as it is known.
        status: u16,
    },
    /// The request was not executed. The key is free again.
    NeverHappened,
    /// An operator removes the record, even a finished one. The key is free again.
    Forgotten,
}

/// Resolves a key with an unknown outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolve {
    /// The fence of the record that the resolver saw. `None` matches any record.
    pub fence: Option<Fence>,
    /// The decision.
    pub resolution: Resolution,
    /// How long the record is kept, from now.
    pub retention: Duration,
}

/// The verdict of [`Resolve`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResolveVerdict {
    /// The resolution was applied.
    Resolved,
    /// The record has another fence, or cannot be resolved in its current state, which is given.
    MovedOn(StateName),
    /// There is no record.
    NoRecord,
}

/// Any event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// See [`Reserve`].
    Reserve(Reserve),
    /// See [`Dispatch`].
    Dispatch(Dispatch),
    /// See [`Renew`].
    Renew(Renew),
    /// See [`Reassert`].
    Reassert(Reassert),
    /// See [`Finish`].
    Finish(Finish),
    /// See [`Release`].
    Release(Release),
    /// See [`Resolve`].
    Resolve(Resolve),
}

/// Any verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// See [`ReserveVerdict`].
    Reserve(ReserveVerdict),
    /// See [`DispatchVerdict`].
    Dispatch(DispatchVerdict),
    /// See [`RenewVerdict`].
    Renew(RenewVerdict),
    /// See [`ReassertVerdict`].
    Reassert(ReassertVerdict),
    /// See [`FinishVerdict`].
    Finish(FinishVerdict),
    /// See [`ReleaseVerdict`].
    Release(ReleaseVerdict),
    /// See [`ResolveVerdict`].
    Resolve(ResolveVerdict),
}
