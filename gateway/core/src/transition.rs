//! The state machine of the reservation protocol: `(now, record, event) -> (what to write, verdict)`.
//!
//! The crate's documentation has a diagram of the states. The functions are pure, and handle every event in every
//! state. The embedded store calls them directly. The Redis scripts mirror them, and a test drives both with the
//! same random histories.
//!
//! The main rule: **a record that may have been sent upstream is never taken over**, unless the route says that
//! its upstream honours the forwarded key. A lease only decides how soon an abandoned key is noticed.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use crate::event::*;
use crate::record::{Claim, Fence, Record, State, StateName, TombstoneReason, UnknownReason};
use crate::time::Timestamp;

/// What becomes of the stored record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Leave it.
    Keep,
    /// Replace it.
    Write(Record),
    /// Remove it.
    Remove,
}

impl Next {
    /// The record after this step, given the one before.
    pub fn apply(self, before: Option<Record>) -> Option<Record> {
        match self {
            Self::Keep => before,
            Self::Write(record) => Some(record),
            Self::Remove => None,
        }
    }
}

/// One step for any event. An expired record counts as none.
pub fn transition(now: Timestamp, record: Option<&Record>, event: &Event) -> (Next, Verdict) {
    match event {
        Event::Reserve(event) => wrap(reserve(now, record, event), Verdict::Reserve),
        Event::Dispatch(event) => wrap(dispatch(now, record, event), Verdict::Dispatch),
        Event::Renew(event) => wrap(renew(now, record, event), Verdict::Renew),
        Event::Reassert(event) => wrap(reassert(now, record, event), Verdict::Reassert),
        Event::Finish(event) => wrap(finish(now, record, event), Verdict::Finish),
        Event::Release(event) => wrap(release(now, record, event), Verdict::Release),
        Event::Resolve(event) => wrap(resolve(now, record, event), Verdict::Resolve),
    }
}

fn wrap<V>((next, verdict): (Next, V), verdict_of: fn(V) -> Verdict) -> (Next, Verdict) {
    (next, verdict_of(verdict))
}

fn live(now: Timestamp, record: Option<&Record>) -> Option<Cow<'_, Record>> {
    record.and_then(|record| record.as_of(now))
}

/// Requests the right to execute. The fingerprint is compared first, so a reused key never gets
/// `Busy` or another request's response.
pub fn reserve(now: Timestamp, record: Option<&Record>, event: &Reserve) -> (Next, ReserveVerdict) {
    let Some(record) = live(now, record) else {
        // An expired record may still be stored. The new fence must be higher than its fence.
        return grant(now, record.map(|old| old.claim.fence), event);
    };
    let record = &*record;
    // An expired key is refused whatever the fingerprint: the client needs a new key anyway.
    let is_other = record.fingerprint != event.fingerprint;
    if is_other && record.state_name() != StateName::Expired {
        return (Next::Keep, ReserveVerdict::Mismatch);
    }
    match &record.state {
        State::Claimed { lease_until } => {
            if record.claim.owner == event.owner {
                return (Next::Keep, ReserveVerdict::Proceed { fence: record.claim.fence, now });
            }
            if now < *lease_until {
                return (Next::Keep, busy(now, record, *lease_until));
            }
            // `Proof::NotDispatched`: after this takeover, the old owner's dispatch fails.
            grant(now, Some(record.claim.fence), event)
        }
        State::Dispatched { lease_until } => {
            if record.claim.owner == event.owner {
                return (Next::Keep, ReserveVerdict::Proceed { fence: record.claim.fence, now });
            }
            if now < *lease_until {
                return (Next::Keep, busy(now, record, *lease_until));
            }
            match event.on_unknown {
                OnUnknown::Hold => abandon(record, *lease_until, event.retention),
                OnUnknown::Retry => grant(now, Some(record.claim.fence), event),
            }
        }
        State::Completed { at, response } => {
            let verdict = ReserveVerdict::Replay {
                response: response.clone(),
                at: *at,
                ran_for: at.since(record.reserved_at),
                expires_in: record.expires_at.since(now),
            };
            (Next::Keep, verdict)
        }
        State::Tombstone { status, reason, .. } => {
            let expires_in = record.expires_at.since(now);
            let verdict = ReserveVerdict::NotKept { status: *status, reason: *reason, expires_in };
            (Next::Keep, verdict)
        }
        State::Unknown { reason, response, .. } => match event.on_unknown {
            OnUnknown::Hold => {
                let verdict =
                    ReserveVerdict::Unknown { reason: *reason, response: response.clone() };
                (Next::Keep, verdict)
            }
            OnUnknown::Retry => grant(now, Some(record.claim.fence), event),
        },
        State::Expired { at } => {
            let refused_for = record.expires_at.since(now);
            (Next::Keep, ReserveVerdict::Expired { at: *at, refused_for })
        }
    }
}

/// Writes a new reservation. Its fence is above `previous`, and at least the current time, so that it also rises
/// if the store has lost the previous record.
fn grant(now: Timestamp, previous: Option<Fence>, event: &Reserve) -> (Next, ReserveVerdict) {
    let fence = Fence(previous.map_or(0, |fence| fence.0.saturating_add(1)).max(now.0));
    let lease_until = now.after(event.lease);
    let record = Record {
        fingerprint: event.fingerprint,
        claim: Claim { owner: event.owner, fence },
        reserved_at: now,
        expires_at: keep_until(now, event.lease, event.retention),
        refuse_for: event.refuse_for,
        state: match event.phases {
            Phases::One => State::Dispatched { lease_until },
            Phases::Two => State::Claimed { lease_until },
        },
    };
    (Next::Write(record), ReserveVerdict::Proceed { fence, now })
}

fn busy(now: Timestamp, record: &Record, lease_until: Timestamp) -> ReserveVerdict {
    ReserveVerdict::Busy {
        running_for: now.since(record.reserved_at),
        lease_left: lease_until.since(now),
    }
}

/// Marks a record whose lease has ended as unknown. It counts as unknown from the end of the lease, however late a
/// retry notices it. The expiry moves only if the route's retention has grown.
fn abandon(record: &Record, lease_until: Timestamp, retention: Duration) -> (Next, ReserveVerdict) {
    let reason = UnknownReason::LeaseOver;
    let next = Next::Write(Record {
        state: State::Unknown { at: lease_until, reason, response: None },
        expires_at: record.expires_at.max(lease_until.after(retention)),
        ..record.clone()
    });
    (next, ReserveVerdict::Unknown { reason, response: None })
}

/// An unfinished record outlives its lease by the whole retention. So later callers see the expired
/// lease, and not a free key.
fn keep_until(now: Timestamp, lease: Duration, retention: Duration) -> Timestamp {
    now.after(lease).after(retention)
}

/// Marks a reservation as sent, before the first byte is written (two-phase routes).
pub fn dispatch(
    now: Timestamp,
    record: Option<&Record>,
    event: &Dispatch,
) -> (Next, DispatchVerdict) {
    let Some(record) = live(now, record).filter(|record| record.claim == event.claim) else {
        return (Next::Keep, DispatchVerdict::Lost);
    };
    match record.state {
        State::Claimed { .. } => {
            let next = extend(now, &record, event.lease, event.retention);
            (next, DispatchVerdict::Go)
        }
        // A retry after a lost verdict. The record is already dispatched.
        State::Dispatched { .. } => (Next::Keep, DispatchVerdict::Go),
        State::Completed { .. }
        | State::Tombstone { .. }
        | State::Unknown { .. }
        | State::Expired { .. } => (Next::Keep, DispatchVerdict::Lost),
    }
}

/// Extends the lease. The record becomes `dispatched` even if it is `claimed` (the store lost the
/// dispatch) or `unknown` by an ended lease, because only an owner that may have sent renews.
pub fn renew(now: Timestamp, record: Option<&Record>, event: &Renew) -> (Next, RenewVerdict) {
    let Some(record) = live(now, record) else {
        return (Next::Keep, RenewVerdict::Gone);
    };
    match extend_if_running(now, &record, event.claim, event.lease, event.retention) {
        Some(next) => (next, RenewVerdict::Renewed),
        None => (Next::Keep, RenewVerdict::Superseded),
    }
}

fn extend_if_running(
    now: Timestamp,
    record: &Record,
    claim: Claim,
    lease: Duration,
    retention: Duration,
) -> Option<Next> {
    if record.claim != claim {
        return None;
    }
    match record.state {
        State::Claimed { .. }
        | State::Dispatched { .. }
        | State::Unknown { reason: UnknownReason::LeaseOver, .. } => {
            Some(extend(now, record, lease, retention))
        }
        State::Completed { .. }
        | State::Tombstone { .. }
        | State::Unknown { .. }
        | State::Expired { .. } => None,
    }
}

fn extend(now: Timestamp, record: &Record, lease: Duration, retention: Duration) -> Next {
    Next::Write(Record {
        state: State::Dispatched { lease_until: now.after(lease) },
        expires_at: keep_until(now, lease, retention),
        ..record.clone()
    })
}

/// Restores a reservation that the store lost while its request is still running.
pub fn reassert(
    now: Timestamp,
    record: Option<&Record>,
    event: &Reassert,
) -> (Next, ReassertVerdict) {
    if now > event.not_after {
        return (Next::Keep, ReassertVerdict::TooLate);
    }
    if let Some(record) = live(now, record) {
        return match extend_if_running(now, &record, event.claim, event.lease, event.retention) {
            Some(next) => (next, ReassertVerdict::Renewed),
            None => (Next::Keep, ReassertVerdict::Superseded),
        };
    }
    let next = Next::Write(Record {
        fingerprint: event.fingerprint,
        claim: event.claim,
        reserved_at: now,
        expires_at: keep_until(now, event.lease, event.retention),
        refuse_for: event.refuse_for,
        state: State::Dispatched { lease_until: now.after(event.lease) },
    });
    (next, ReassertVerdict::Restored)
}

/// Records how an execution ended. A late ending still replaces an unknown record of the same
/// owner, and a late response replaces a resolution without one. A repeated ending changes nothing. A
/// missing record is written again, with the verdict `Restored`.
pub fn finish(now: Timestamp, record: Option<&Record>, event: &Finish) -> (Next, FinishVerdict) {
    let Some(record) = live(now, record) else {
        return (Next::Write(finished(now, now, event)), FinishVerdict::Restored);
    };
    if record.claim != event.claim {
        return (Next::Keep, FinishVerdict::Superseded);
    }
    let is_news = match record.state {
        State::Claimed { .. }
        | State::Dispatched { .. }
        | State::Unknown { reason: UnknownReason::LeaseOver, .. } => true,
        // Ignore a repeated unknown ending: it would move the record's times, and bring back an erased response.
        State::Unknown { .. } => !matches!(event.ending, Ending::Unknown { .. }),
        State::Tombstone { reason: TombstoneReason::Resolved, .. } => {
            matches!(event.ending, Ending::Completed(_))
        }
        State::Completed { .. } | State::Tombstone { .. } | State::Expired { .. } => false,
    };
    match is_news {
        true => (Next::Write(finished(now, record.reserved_at, event)), FinishVerdict::Stored),
        false => (Next::Keep, FinishVerdict::Stored),
    }
}

fn finished(now: Timestamp, reserved_at: Timestamp, event: &Finish) -> Record {
    Record {
        fingerprint: event.fingerprint,
        claim: event.claim,
        reserved_at,
        expires_at: now.after(event.retention),
        refuse_for: event.refuse_for,
        state: match event.ending.clone() {
            Ending::Completed(response) => {
                State::Completed { at: now, response: Arc::unwrap_or_clone(response) }
            }
            Ending::Tombstone { status, reason } => State::Tombstone { at: now, status, reason },
            Ending::Unknown { reason, response } => State::Unknown { at: now, reason, response },
        },
    }
}

/// Frees a reservation. This includes a record that is unknown because its lease ended: only the
/// owner knows that nothing was executed.
pub fn release(now: Timestamp, record: Option<&Record>, event: &Release) -> (Next, ReleaseVerdict) {
    let Some(record) = live(now, record) else {
        return (Next::Keep, ReleaseVerdict::Released);
    };
    let is_from_owner = record.claim.owner == event.owner
        && event.fence.is_none_or(|fence| fence == record.claim.fence);
    if !is_from_owner {
        return (Next::Keep, ReleaseVerdict::Superseded);
    }
    match record.state {
        State::Claimed { .. }
        | State::Dispatched { .. }
        | State::Unknown { reason: UnknownReason::LeaseOver, .. } => {
            (Next::Remove, ReleaseVerdict::Released)
        }
        State::Completed { .. }
        | State::Tombstone { .. }
        | State::Unknown { .. }
        | State::Expired { .. } => (Next::Keep, ReleaseVerdict::Superseded),
    }
}

/// Resolves a record that is unknown, or dispatched with an ended lease. A finished record can only
/// be forgotten. A record that may still be running is not changed.
pub fn resolve(now: Timestamp, record: Option<&Record>, event: &Resolve) -> (Next, ResolveVerdict) {
    let Some(record) = live(now, record) else {
        return (Next::Keep, ResolveVerdict::NoRecord);
    };
    let resolvable = match record.state {
        State::Unknown { .. } => true,
        State::Dispatched { lease_until } => now >= lease_until,
        State::Claimed { .. } => false,
        State::Completed { .. } | State::Tombstone { .. } | State::Expired { .. } => {
            event.resolution == Resolution::Forgotten
        }
    };
    if !resolvable || event.fence.is_some_and(|fence| fence != record.claim.fence) {
        return (Next::Keep, ResolveVerdict::MovedOn(record.state_name()));
    }
    let state = match &event.resolution {
        Resolution::NeverHappened | Resolution::Forgotten => {
            return (Next::Remove, ResolveVerdict::Resolved);
        }
        Resolution::Done(response) => State::Completed { at: now, response: response.clone() },
        Resolution::DoneNotKept { status } => {
            State::Tombstone { at: now, status: *status, reason: TombstoneReason::Resolved }
        }
    };
    let expires_at = now.after(event.retention);
    let next = Next::Write(Record { state, expires_at, ..record.into_owned() });
    (next, ResolveVerdict::Resolved)
}
