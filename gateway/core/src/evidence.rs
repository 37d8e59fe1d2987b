//! Decides whether there is enough evidence to free a key, so that its request can run again. This is for anyone
//! but the holder of the reservation: an operator, a probe, or a later request.
//!
//! A *probe* asks the upstream whether a key ran. An *export* is an operator's list of the keys that the upstream
//! has executed. A probe's 404, or a key that an export lacks, proves that a request never ran only if:
//!
//! - it is about the key that the upstream got;
//! - it was observed after the last moment at which the request could still be running;
//! - the current policy still trusts that source.
//!
//! [`free`] checks this for every source. The gateway's store accepts only a [`CheckedResolve`], and only [`free`]
//! makes one that removes a record.

use std::time::Duration;

use crate::event::{Resolution, Resolve};
use crate::proof::Proof;
use crate::record::{Fence, Record, State, StoredResponse, UnknownReason};
use crate::time::Timestamp;

/// A digest of a key without its caller.
pub type KeyDigest = [u8; 16];

/// What the store knows about the execution that holds a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Execution {
    /// `None` if the record cannot be read.
    pub fence: Option<Fence>,
    /// When it began.
    pub reserved_at: Timestamp,
    /// How it ended.
    pub end: End,
    /// The key that the upstream got.
    pub sent: SentKey,
}

/// How an execution ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Its owner had stopped waiting for the upstream by this time.
    HungUp(Timestamp),
    /// Its owner's lease ends at this time. The owner may be alive, and wait until its timeout.
    LeaseOver(Timestamp),
    /// Its outcome is not unknown: it is finished, or nothing was sent yet.
    Known,
}

/// What a record's *label* says about the key. The label is stored with the record, and has a digest of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SentKey {
    /// The gateway sent this key upstream.
    Forwarded(KeyDigest),
    /// The execution has this key, but the gateway did not send it.
    NotForwarded(KeyDigest),
    /// The record has no label.
    NoLabel,
}

/// Why somebody wants a key freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// The upstream has answered a probe with "never happened". In the same round it has found a key that is known
    /// to have succeeded, which shows that the probe works.
    Probe {
        /// The key in the question.
        key: AskedKey,
        /// When the question was sent, by the store's clock, or an earlier time.
        asked_at: Timestamp,
        /// The generation (the number of the loaded policy) under which the probe was sent.
        generation: u64,
    },
    /// An export of the upstream's executions lacks the key.
    Export {
        /// The key that was searched.
        key: KeyDigest,
        /// The export has every execution from this time on.
        since: Timestamp,
        /// The export has every execution up to this time.
        until: Timestamp,
        /// The operator's statement of how long the upstream may have worked after the outcome became unknown.
        /// It replaces the times of the policy.
        after: Option<Duration>,
    },
    /// An operator says that this record's request never ran.
    Operator,
    /// An operator removes this record, whatever became of its request.
    OperatorForgets,
    /// See [`Proof::UnsettledWebhook`].
    UnsettledWebhook,
    /// See [`Proof::RefusedSignature`].
    RefusedSignature,
    /// See [`Proof::LaterWrite`]. It comes from [`super::deliveries`].
    LaterWrite,
    /// See [`Proof::RetentionOver`]. It comes from [`super::deliveries`].
    RetentionOver,
}

/// The key of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AskedKey {
    /// Its digest.
    pub digest: KeyDigest,
    /// Whether the asker knows without a label that the upstream has this key: a client has sent it, or
    /// the asker has forwarded it.
    pub needs_no_label: bool,
}

/// What the current policy says about the operation. The default is for an operation without a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The generation of the policy.
    pub generation: u64,
    /// How long an owner waits for the upstream. `None` if no guarded route has the operation.
    pub upstream_timeout: Option<Duration>,
    /// `probe.after`. `None` if there is no probe.
    pub probe_after: Option<Duration>,
    /// Whether the upstream gets keys from the gateway. If not, it finds them in the request itself.
    pub forwards_keys: bool,
    /// Whether a request is sent again while its outcome is unknown (`on_unknown = "retry"`).
    pub repeats_unknown: bool,
}

/// Why the evidence does not free the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The record is not the one that the evidence is about, or not in the state that it needs.
    MovedOn,
    /// Without a label it is not known which key the upstream got.
    NoLabel,
    /// The upstream did not get the key that was asked about.
    NotSent,
    /// The evidence was obtained under another policy, or the current policy does not use this source.
    PolicyChanged,
    /// The record shows only the latest attempt, and an earlier one may have run.
    MayBeRepeated,
    /// The request began outside the time of the export.
    OutsideRange,
    /// The request may have been under way when the upstream was asked.
    TooEarly,
}

/// A [`Resolve`] that frees no key without evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedResolve {
    event: Resolve,
    proof: Option<Proof>,
}

/// Returns the event that frees the key of the reservation `fence`, if the evidence holds against its record and
/// the current policy. The caller must read `execution` and `rules` after it has obtained the evidence.
pub fn free(
    evidence: &Evidence,
    fence: Option<Fence>,
    execution: &Execution,
    rules: &Rules,
) -> Result<CheckedResolve, Doubt> {
    require(fence == execution.fence, Doubt::MovedOn)?;
    let is_unknown = execution.end != End::Known;
    let (resolution, proof) = match *evidence {
        Evidence::Probe { key, asked_at, generation } => {
            require(is_unknown && fence.is_some(), Doubt::MovedOn)?;
            require(generation == rules.generation, Doubt::PolicyChanged)?;
            may_ask(key, execution, rules)?;
            let from = probes_count_from(execution, rules).ok_or(Doubt::PolicyChanged)?;
            require(asked_at >= from, Doubt::TooEarly)?;
            (Resolution::NeverHappened, Proof::Probe)
        }
        Evidence::Export { key, since, until, after } => {
            require(is_unknown && fence.is_some(), Doubt::MovedOn)?;
            require(execution.sent != SentKey::NoLabel, Doubt::NoLabel)?;
            require(execution.sent == SentKey::Forwarded(key), Doubt::NotSent)?;
            require(!rules.repeats_unknown, Doubt::MayBeRepeated)?;
            require((since..=until).contains(&execution.reserved_at), Doubt::OutsideRange)?;
            let timeout = rules.upstream_timeout.ok_or(Doubt::PolicyChanged)?;
            let quiet = match after {
                Some(after) => execution.quiet_from(Duration::ZERO, after),
                None => execution.quiet_from(timeout, rules.export_after()),
            };
            require(quiet.is_some_and(|quiet| until >= quiet), Doubt::TooEarly)?;
            (Resolution::NeverHappened, Proof::Operator)
        }
        Evidence::Operator => {
            require(is_unknown, Doubt::MovedOn)?;
            (Resolution::NeverHappened, Proof::Operator)
        }
        Evidence::OperatorForgets => (Resolution::Forgotten, Proof::Operator),
        Evidence::UnsettledWebhook => {
            require(is_unknown && fence.is_some(), Doubt::MovedOn)?;
            require(rules.repeats_unknown, Doubt::PolicyChanged)?;
            (Resolution::NeverHappened, Proof::UnsettledWebhook)
        }
        Evidence::RefusedSignature => {
            require(!is_unknown, Doubt::MovedOn)?;
            (Resolution::Forgotten, Proof::RefusedSignature)
        }
        Evidence::LaterWrite => {
            require(!is_unknown && fence.is_some(), Doubt::MovedOn)?;
            (Resolution::Forgotten, Proof::LaterWrite)
        }
        Evidence::RetentionOver => {
            require(!is_unknown && fence.is_some(), Doubt::MovedOn)?;
            (Resolution::Forgotten, Proof::RetentionOver)
        }
    };
    let event = Resolve { fence, resolution, retention: Duration::ZERO };
    Ok(CheckedResolve { event, proof: Some(proof) })
}

/// Checks that a probe for `key` asks about this execution. For any other key, the upstream would say "never
/// happened" even if the request ran.
pub fn may_ask(key: AskedKey, execution: &Execution, rules: &Rules) -> Result<(), Doubt> {
    match execution.sent {
        SentKey::Forwarded(sent) => require(sent == key.digest, Doubt::NotSent),
        SentKey::NotForwarded(stored) => {
            require(stored == key.digest && !rules.forwards_keys, Doubt::NotSent)
        }
        SentKey::NoLabel => require(key.needs_no_label, Doubt::NoLabel),
    }
}

/// The first moment at which a probe can be sent whose "never happened" counts. `None` if none ever does.
pub fn probes_count_from(execution: &Execution, rules: &Rules) -> Option<Timestamp> {
    execution.quiet_from(rules.upstream_timeout?, rules.probe_after?)
}

fn require(holds: bool, doubt: Doubt) -> Result<(), Doubt> {
    if holds { Ok(()) } else { Err(doubt) }
}

impl Execution {
    /// The execution of `record`. A dispatched record counts as unknown even while its lease runs. That is safe,
    /// because the store resolves such a record only after the lease has ended.
    pub fn of(record: &Record, sent: SentKey) -> Self {
        let end = match record.state {
            State::Dispatched { lease_until: at }
            | State::Unknown { at, reason: UnknownReason::LeaseOver, .. } => End::LeaseOver(at),
            State::Unknown { at, .. } => End::HungUp(at),
            State::Claimed { .. }
            | State::Completed { .. }
            | State::Tombstone { .. }
            | State::Expired { .. } => End::Known,
        };
        let is_unreadable =
            matches!(record.state, State::Unknown { reason: UnknownReason::Unreadable, .. });
        let fence = (!is_unreadable).then_some(record.claim.fence);
        Self { fence, reserved_at: record.reserved_at, end, sent }
    }

    /// The time from which the request can no longer be running. Its owner waits for at most `timeout`, and the
    /// upstream works for at most `after` without its client. An owner sends only while it has its lease.
    fn quiet_from(&self, timeout: Duration, after: Duration) -> Option<Timestamp> {
        match self.end {
            End::HungUp(at) => Some(at.after(after)),
            End::LeaseOver(at) => Some(at.after(timeout).after(after)),
            End::Known => None,
        }
    }
}

impl Rules {
    /// How long the upstream may work without its client, if the operator of an export does not say.
    pub fn export_after(&self) -> Duration {
        self.upstream_timeout.max(self.probe_after).unwrap_or_default()
    }
}

impl CheckedResolve {
    /// Completes the reservation `fence`. That needs no evidence, because nothing runs again. Without a
    /// response, the record keeps only the status.
    pub fn completed(
        fence: Option<Fence>,
        status: u16,
        response: Option<StoredResponse>,
        retention: Duration,
    ) -> Self {
        let resolution = response.map_or(Resolution::DoneNotKept { status }, Resolution::Done);
        Self { event: Resolve { fence, resolution, retention }, proof: None }
    }

    /// The proof by which the key is freed. `None` if it is completed.
    pub fn proof(&self) -> Option<Proof> {
        self.proof
    }

    /// What becomes of the record.
    pub fn resolution(&self) -> &Resolution {
        &self.event.resolution
    }

    /// The event for the store.
    pub fn into_event(self) -> Resolve {
        self.event
    }
}

#[cfg(test)]
mod tests;
