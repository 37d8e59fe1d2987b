//! The model's store. Converts the compact records to real ones, runs the real transition of
//! `oncegate-core`, and checks core's invariants on every step.

use std::time::Duration;

use oncegate_core::invariants::{self, Step};
use oncegate_core::{
    Claim, Event, Fence, Fingerprint, FinishVerdict, Next, OnUnknown, OwnerToken, Record,
    ReserveVerdict, State, StoredResponse, Timestamp, TombstoneReason, UnknownReason, Verdict,
    transition,
};

use crate::mutants::Mutant;
use crate::world::{AttemptId, ModelRecord, RecordState};

/// The store's time in every step. Only remaining durations matter.
const NOW: Timestamp = Timestamp(1_000);
/// One tick of the model.
pub(crate) const TICK: Duration = Duration::from_micros(100);
/// Longer than everything else: nothing is forgotten.
pub(crate) const RETENTION: Duration = Duration::from_secs(1_000);

/// The result of an event.
pub(crate) struct StoreResult {
    pub(crate) record: Option<ModelRecord>,
    pub(crate) verdict: Verdict,
}

/// Applies one event to the store.
///
/// Fails with the invariant of core that the step violated. This is not checked for a mutant, which
/// must be found by its visible harm.
pub(crate) fn serve(
    mutant: Option<Mutant>,
    kept: Option<ModelRecord>,
    event: &Event,
) -> Result<StoreResult, String> {
    let before = kept.map(record_of);
    let (next, verdict) = decide(mutant, before.as_ref(), event);
    let after = next.apply(before.clone());
    if mutant.is_none() {
        let step = Step {
            now: NOW,
            before: before.as_ref(),
            event,
            after: after.as_ref(),
            verdict: &verdict,
        };
        invariants::check(&step).map_err(|broken| broken.to_string())?;
        let (next, again) = transition(NOW, after.as_ref(), event);
        let after_again = next.apply(after.clone());
        let twice =
            Step { before: after.as_ref(), after: after_again.as_ref(), verdict: &again, ..step };
        if !invariants::is_safe_to_send_again(&step, &twice) {
            return Err("R7: an event is safe to send again".to_owned());
        }
    }
    Ok(StoreResult { record: after.as_ref().map(kept_of), verdict })
}

/// The real transition; a mutant is the real transition with one thing wrong around it.
fn decide(mutant: Option<Mutant>, record: Option<&Record>, event: &Event) -> (Next, Verdict) {
    let (Some(mutant), Some(record)) = (mutant, record) else {
        return match (mutant, event) {
            (Some(Mutant::ReassertWithoutDeadline), Event::Reassert(event)) => {
                let endless =
                    oncegate_core::Reassert { not_after: Timestamp(u64::MAX), ..event.clone() };
                transition(NOW, record, &Event::Reassert(endless))
            }
            _ => transition(NOW, record, event),
        };
    };
    let mut seen = record.clone();
    let mut asked = event.clone();
    let lease_over = is_lease_over(record);
    match (mutant, &mut asked) {
        (Mutant::SentIsTakenOver, Event::Reserve(reserve)) => {
            if matches!(record.state, State::Dispatched { .. }) && lease_over {
                reserve.on_unknown = OnUnknown::Retry;
            }
        }
        (Mutant::UnknownCountsAsFree, Event::Reserve(reserve)) => {
            if matches!(record.state, State::Unknown { .. }) {
                reserve.on_unknown = OnUnknown::Retry;
            }
        }
        (Mutant::ResendIsANewReservation, Event::Reserve(reserve)) => {
            let unfinished =
                matches!(record.state, State::Claimed { .. } | State::Dispatched { .. });
            if unfinished && record.claim.owner == reserve.owner {
                return transition(NOW, None, event);
            }
        }
        (Mutant::ResendIsBusy, Event::Reserve(reserve)) => {
            if record.claim.owner == reserve.owner && !lease_over {
                reserve.owner = token(AttemptId::MAX);
            }
        }
        (Mutant::MismatchNotChecked, Event::Reserve(reserve)) => {
            seen.fingerprint = reserve.fingerprint;
        }
        (Mutant::MismatchAfterBusy, Event::Reserve(reserve)) => {
            let unfinished =
                matches!(record.state, State::Claimed { .. } | State::Dispatched { .. });
            if unfinished && !lease_over {
                seen.fingerprint = reserve.fingerprint;
            }
        }
        (Mutant::ClaimNeverEnds, Event::Reserve(_)) => {
            if let State::Claimed { lease_until } = &mut seen.state {
                *lease_until = NOW.after(TICK);
            }
        }
        (Mutant::DispatchWithoutClaim, Event::Dispatch(dispatch)) => seen.claim = dispatch.claim,
        (Mutant::FinishWithoutClaim, Event::Finish(finish)) => seen.claim = finish.claim,
        (Mutant::ReleaseWithoutOwner, Event::Release(release)) => {
            release.owner = record.claim.owner;
            release.fence = None;
        }
        (Mutant::ReleaseRefusesUnknown, Event::Release(release)) => {
            if matches!(record.state, State::Unknown { .. }) {
                release.owner = token(AttemptId::MAX);
            }
        }
        (Mutant::LateResponseRefused, Event::Finish(_)) => {
            if matches!(record.state, State::Unknown { .. }) {
                return (Next::Keep, Verdict::Finish(FinishVerdict::Superseded));
            }
        }
        (Mutant::ReassertWithoutDeadline, Event::Reassert(reassert)) => {
            reassert.not_after = Timestamp(u64::MAX);
        }
        (Mutant::ResolveWithoutFence, Event::Resolve(resolve)) => resolve.fence = None,
        (Mutant::FenceStays, Event::Reserve(_)) => {
            return keep_fence(record, transition(NOW, Some(record), event));
        }
        _ => return transition(NOW, Some(record), event),
    }
    transition(NOW, Some(&seen), &asked)
}

fn keep_fence(before: &Record, (next, verdict): (Next, Verdict)) -> (Next, Verdict) {
    let fence = before.claim.fence;
    match (next, verdict) {
        (Next::Write(mut record), Verdict::Reserve(ReserveVerdict::Proceed { now, .. })) => {
            record.claim.fence = fence;
            (Next::Write(record), Verdict::Reserve(ReserveVerdict::Proceed { fence, now }))
        }
        other => other,
    }
}

fn is_lease_over(record: &Record) -> bool {
    match record.state {
        State::Claimed { lease_until } | State::Dispatched { lease_until } => NOW >= lease_until,
        State::Completed { .. }
        | State::Tombstone { .. }
        | State::Unknown { .. }
        | State::Expired { .. } => false,
    }
}

pub(crate) fn token(who: AttemptId) -> OwnerToken {
    OwnerToken([who; 16])
}

pub(crate) fn claim(who: AttemptId, fence: u16) -> Claim {
    Claim { owner: token(who), fence: Fence(u64::from(fence)) }
}

/// The one request, or the other under the same key.
pub(crate) fn fingerprint(other: bool) -> Fingerprint {
    Fingerprint { version: 1, digest: [u8::from(other); 32] }
}

/// The response of one execution: no two are alike.
pub(crate) fn respond_by(who: AttemptId) -> StoredResponse {
    StoredResponse { status: 201, headers: Vec::new(), body: vec![who] }
}

/// Whose execution a response is of.
pub(crate) fn executor_of(response: &StoredResponse) -> AttemptId {
    response.body.first().copied().unwrap_or(AttemptId::MAX)
}

pub(crate) fn small(fence: Fence) -> u16 {
    u16::try_from(fence.0).unwrap_or(u16::MAX)
}

/// The moment at which a span of ticks ends; a span that is over ended before now.
pub(crate) fn moment(ticks_left: u8) -> Timestamp {
    match ticks_left {
        0 => Timestamp(NOW.0 - 1),
        left => NOW.after(TICK * u32::from(left)),
    }
}

fn ticks_left(until: Timestamp) -> u8 {
    let ticks = until.since(NOW).as_micros() / TICK.as_micros();
    u8::try_from(ticks).unwrap_or(u8::MAX)
}

fn record_of(kept: ModelRecord) -> Record {
    Record {
        fingerprint: fingerprint(kept.other),
        claim: claim(kept.owner, kept.fence),
        reserved_at: Timestamp(0),
        expires_at: NOW.after(RETENTION),
        refuse_for: Duration::ZERO,
        state: match kept.state {
            RecordState::Claimed(left) => State::Claimed { lease_until: moment(left) },
            RecordState::Dispatched(left) => State::Dispatched { lease_until: moment(left) },
            RecordState::Completed(by) => State::Completed { at: NOW, response: respond_by(by) },
            RecordState::Tombstone => {
                State::Tombstone { at: NOW, status: 201, reason: TombstoneReason::TooLarge }
            }
            RecordState::Unknown { by_lease } => State::Unknown {
                at: NOW,
                reason: if by_lease {
                    UnknownReason::LeaseOver
                } else {
                    UnknownReason::UpstreamTimeout
                },
                response: None,
            },
        },
    }
}

fn kept_of(record: &Record) -> ModelRecord {
    ModelRecord {
        owner: record.claim.owner.0[0],
        fence: small(record.claim.fence),
        other: record.fingerprint == fingerprint(true),
        state: match &record.state {
            State::Claimed { lease_until } => RecordState::Claimed(ticks_left(*lease_until)),
            State::Dispatched { lease_until } => RecordState::Dispatched(ticks_left(*lease_until)),
            State::Completed { response, .. } => RecordState::Completed(executor_of(response)),
            // Nothing expires here, and nothing is remembered.
            State::Tombstone { .. } | State::Expired { .. } => RecordState::Tombstone,
            State::Unknown { reason, .. } => {
                RecordState::Unknown { by_lease: *reason == UnknownReason::LeaseOver }
            }
        },
    }
}
