//! The record that a store holds for one idempotency key, and its states. It is stored under an *identity*, a hash
//! of operation, caller and key.
//!
//! These are domain types. The store crate defines and versions the stored bytes, so each can
//! change without the other.

use std::borrow::Cow;
use std::time::Duration;

use crate::identity::Fingerprint;
use crate::time::Timestamp;

/// 128 bits, at least 56 of them random, that the gateway makes for one reservation. Retries of the
/// reservation and all later writes carry the same token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OwnerToken(pub [u8; 16]);

/// Rises with every reservation of one identity, so that a stale owner is refused. Starts from
/// the store's time in microseconds, so that it rises even when the previous record was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fence(pub u64);

/// Proof of ownership. Every write after the reservation carries it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Claim {
    /// Who reserved.
    pub owner: OwnerToken,
    /// The fence of the reservation.
    pub fence: Fence,
}

/// An upstream's whole response, as it will be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredResponse {
    /// HTTP status, 200 to 599.
    pub status: u16,
    /// Header lines in order, name in lower case, value byte for byte.
    pub headers: Vec<(String, Vec<u8>)>,
    /// The body after transfer decoding.
    pub body: Vec<u8>,
}

/// Why an outcome is unknown. Logs, metrics and responses use the strings of
/// [`UnknownReason::as_str`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum UnknownReason {
    /// The lease ended, and the owner neither renewed nor finished it.
    LeaseOver,
    /// The upstream did not answer in time.
    UpstreamTimeout,
    /// The connection broke after the first byte was sent.
    ConnectionLost,
    /// The upstream's response was cut short or malformed.
    BrokenAnswer,
    /// The upstream answered with a status that the route calls ambiguous.
    AmbiguousStatus,
    /// The gateway stopped before the upstream had answered.
    Drain,
    /// The gateway had an internal error after the request was sent.
    GatewayFailure,
    /// The stored record cannot be read, or was written by a newer version.
    Unreadable,
}

impl UnknownReason {
    /// Every reason, for tables and tests.
    pub const ALL: [Self; 8] = [
        Self::LeaseOver,
        Self::UpstreamTimeout,
        Self::ConnectionLost,
        Self::BrokenAnswer,
        Self::AmbiguousStatus,
        Self::Drain,
        Self::GatewayFailure,
        Self::Unreadable,
    ];

    /// The stable name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::LeaseOver => "lease-over",
            Self::UpstreamTimeout => "upstream-timeout",
            Self::ConnectionLost => "connection-lost",
            Self::BrokenAnswer => "broken-answer",
            Self::AmbiguousStatus => "ambiguous-status",
            Self::Drain => "drain",
            Self::GatewayFailure => "gateway-failure",
            Self::Unreadable => "unreadable",
        }
    }

    /// The reverse of [`UnknownReason::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.as_str() == text)
    }
}

/// Why a finished execution has no stored response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TombstoneReason {
    /// Larger than the route's `max_answer`.
    TooLarge,
    /// An event stream, or another response that has no end of its own.
    Streamed,
    /// The response had trailers.
    Trailers,
    /// The route or the upstream asked not to store the response.
    ToldNotTo,
    /// An operator or a probe resolved the key as executed, without a response.
    Resolved,
}

impl TombstoneReason {
    /// Every reason, for tables and tests.
    pub const ALL: [Self; 5] =
        [Self::TooLarge, Self::Streamed, Self::Trailers, Self::ToldNotTo, Self::Resolved];

    /// The stable name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::TooLarge => "too-large",
            Self::Streamed => "streamed",
            Self::Trailers => "trailers",
            Self::ToldNotTo => "told-not-to",
            Self::Resolved => "resolved",
        }
    }

    /// The reverse of [`TombstoneReason::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.as_str() == text)
    }
}

/// The state of an execution.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// Reserved, nothing sent yet (two-phase routes only).
    Claimed {
        /// From this moment on another caller may take over.
        lease_until: Timestamp,
    },
    /// May have been sent upstream.
    Dispatched {
        /// From this moment on the owner counts as lost; the record itself stays.
        lease_until: Timestamp,
    },
    /// Finished, with a stored response.
    Completed {
        /// When it finished.
        at: Timestamp,
        /// The upstream's response.
        response: StoredResponse,
    },
    /// Finished, but the response is not stored.
    Tombstone {
        /// When it finished.
        at: Timestamp,
        /// The upstream's status.
        status: u16,
        /// Why the response is not stored.
        reason: TombstoneReason,
    },
    /// The request may have been sent, and its outcome is unknown.
    Unknown {
        /// The last moment at which the request is known to have been under way: when its owner
        /// gave up, or else when its last lease ended.
        at: Timestamp,
        /// Why the outcome is unknown.
        reason: UnknownReason,
        /// The ambiguous response, if there was one.
        response: Option<StoredResponse>,
    },
    /// The retention is over. Only the fact that the key was used remains. See [`Record::marker`].
    Expired {
        /// When its retention ended.
        at: Timestamp,
    },
}

/// The name of a [`State`], without its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StateName {
    /// See [`State::Claimed`].
    Claimed,
    /// See [`State::Dispatched`].
    Dispatched,
    /// See [`State::Completed`].
    Completed,
    /// See [`State::Tombstone`].
    Tombstone,
    /// See [`State::Unknown`].
    Unknown,
    /// See [`State::Expired`].
    Expired,
}

impl StateName {
    /// The stable name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Claimed => "claimed",
            Self::Dispatched => "dispatched",
            Self::Completed => "completed",
            Self::Tombstone => "tombstone",
            Self::Unknown => "unknown",
            Self::Expired => "expired",
        }
    }
}

/// One identity's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The fingerprint of the first request. It never changes while the record lives.
    pub fingerprint: Fingerprint,
    /// The current or last reservation.
    pub claim: Claim,
    /// When this reservation was taken.
    pub reserved_at: Timestamp,
    /// When the store forgets the record: always by retention, never by lease.
    pub expires_at: Timestamp,
    /// How long the key stays refused after `expires_at`; zero disables this.
    pub refuse_for: Duration,
    /// The state of an execution.
    pub state: State,
}

impl Record {
    /// The name of the state it is in.
    pub fn state_name(&self) -> StateName {
        match self.state {
            State::Claimed { .. } => StateName::Claimed,
            State::Dispatched { .. } => StateName::Dispatched,
            State::Completed { .. } => StateName::Completed,
            State::Tombstone { .. } => StateName::Tombstone,
            State::Unknown { .. } => StateName::Unknown,
            State::Expired { .. } => StateName::Expired,
        }
    }

    /// Whether its retention is over at `now`.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        now >= self.expires_at
    }

    /// The marker that replaces this record after its retention, on routes that refuse expired
    /// keys.
    ///
    /// It has the last claim and the end of the refusal, but no response. `None` if `refuse_for` is
    /// zero, if nothing was sent, or if this is a marker already.
    pub fn marker(&self) -> Option<Self> {
        let sent = !matches!(self.state, State::Claimed { .. } | State::Expired { .. });
        (sent && !self.refuse_for.is_zero()).then(|| Self {
            fingerprint: self.fingerprint,
            claim: self.claim,
            reserved_at: self.reserved_at,
            expires_at: self.expires_at.after(self.refuse_for),
            refuse_for: Duration::ZERO,
            state: State::Expired { at: self.expires_at },
        })
    }

    /// The record as it is at `now`: itself, its marker once its retention is over, or nothing.
    pub fn as_of(&self, now: Timestamp) -> Option<Cow<'_, Self>> {
        if !self.is_expired(now) {
            return Some(Cow::Borrowed(self));
        }
        self.marker().filter(|marker| !marker.is_expired(now)).map(Cow::Owned)
    }
}
