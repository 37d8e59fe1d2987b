//! The safety rules R1 to R7 of the reservation protocol, as predicates for tests. The crate's documentation lists
//! the rules. A *step* applies one event to one record.
//!
//! Property tests, the model and the store tests check the rules after every step. R1 also needs a count over a
//! whole history, which [`Executions`] keeps.

use std::borrow::Cow;
use std::fmt;

use crate::event::{
    Ending, Event, Finish, FinishVerdict, OnUnknown, ReserveVerdict, Resolution, Resolve, Verdict,
};
use crate::record::{Claim, Record, State, TombstoneReason};
use crate::time::Timestamp;

/// One step of the protocol, with the record before and after it.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// The store's time.
    pub now: Timestamp,
    /// The record before.
    pub before: Option<&'a Record>,
    /// The event.
    pub event: &'a Event,
    /// The record after.
    pub after: Option<&'a Record>,
    /// The verdict.
    pub verdict: &'a Verdict,
}

/// A rule that a step broke.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// `R1` to `R7`.
    pub rule: &'static str,
    /// The rule in words.
    pub promise: &'static str,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.promise)
    }
}

/// A rule: its number, the promise in words, and whether a step keeps it.
pub type Rule = (&'static str, &'static str, fn(&Step<'_>) -> bool);

/// Every rule that can be seen in a single step.
pub const RULES: [Rule; 6] = [
    ("R1", "what may have been sent is never taken over", sent_is_never_taken_over),
    ("R2", "a replay is the recorded answer for the same request", replay_is_the_record),
    ("R3", "fences rise with every new reservation", fences_rise),
    ("R4", "a stale owner changes nothing", stale_owner_changes_nothing),
    ("R5", "a finished record is never rewritten", finished_is_never_rewritten),
    ("R6", "a record outlives its lease", record_outlives_lease),
];

/// Checks every rule of [`RULES`].
pub fn check(step: &Step<'_>) -> Result<(), Violation> {
    match RULES.iter().find(|(_, _, holds)| !holds(step)) {
        Some((rule, promise, _)) => Err(Violation { rule, promise }),
        None => Ok(()),
    }
}

impl Step<'_> {
    fn live_before(&self) -> Option<Cow<'_, Record>> {
        self.before.and_then(|record| record.as_of(self.now))
    }

    fn proceeds(&self) -> bool {
        matches!(self.verdict, Verdict::Reserve(ReserveVerdict::Proceed { .. }))
    }
}

/// Checks R1 for one step: a live record that may have been sent lets no other request proceed,
/// unless the route has `on_unknown = "retry"`.
pub fn sent_is_never_taken_over(step: &Step<'_>) -> bool {
    let (Event::Reserve(reserve), Some(record)) = (step.event, step.live_before()) else {
        return true;
    };
    let opted_in = reserve.on_unknown == OnUnknown::Retry;
    match &record.state {
        State::Claimed { .. } => true,
        State::Dispatched { lease_until } => {
            let is_same_owner = record.claim.owner == reserve.owner;
            !step.proceeds() || is_same_owner || (opted_in && step.now >= *lease_until)
        }
        State::Unknown { .. } => !step.proceeds() || opted_in,
        State::Completed { .. } | State::Tombstone { .. } | State::Expired { .. } => {
            !step.proceeds()
        }
    }
}

/// R2: a replay returns the stored response, and only for the same fingerprint.
pub fn replay_is_the_record(step: &Step<'_>) -> bool {
    let Verdict::Reserve(verdict) = step.verdict else { return true };
    let Event::Reserve(reserve) = step.event else { return false };
    let same_request =
        step.live_before().is_none_or(|record| record.fingerprint == reserve.fingerprint);
    match verdict {
        ReserveVerdict::Mismatch => !same_request,
        ReserveVerdict::Replay { response, .. } => {
            same_request
                && step.live_before().is_some_and(|record| {
                    matches!(&record.state, State::Completed { response: stored, .. } if stored == response)
                })
        }
        ReserveVerdict::Proceed { .. }
        | ReserveVerdict::Busy { .. }
        | ReserveVerdict::NotKept { .. }
        | ReserveVerdict::Unknown { .. } => same_request,
        ReserveVerdict::Expired { .. } => step
            .live_before()
            .is_some_and(|record| matches!(record.state, State::Expired { .. })),
    }
}

/// R3: the fence rises when the claim changes, even if the old record has expired.
pub fn fences_rise(step: &Step<'_>) -> bool {
    match (step.before, step.after) {
        (Some(before), Some(after)) if before.claim != after.claim => match step.event {
            Event::Reserve(_) => after.claim.fence > before.claim.fence,
            // A late finish or a reassertion after expiry writes its own, older claim back.
            Event::Finish(_) | Event::Reassert(_) => before.as_of(step.now).is_none(),
            Event::Dispatch(_) | Event::Renew(_) | Event::Release(_) | Event::Resolve(_) => false,
        },
        _ => true,
    }
}

/// R4: a write with a different claim does not change a live record.
pub fn stale_owner_changes_nothing(step: &Step<'_>) -> bool {
    let Some(record) = step.live_before() else { return true };
    let is_from_owner = match step.event {
        Event::Reserve(_) | Event::Resolve(_) => return true,
        Event::Dispatch(event) => event.claim == record.claim,
        Event::Renew(event) => event.claim == record.claim,
        Event::Reassert(event) => event.claim == record.claim,
        Event::Finish(event) => event.claim == record.claim,
        Event::Release(event) => {
            event.owner == record.claim.owner
                && event.fence.is_none_or(|fence| fence == record.claim.fence)
        }
    };
    is_from_owner || step.after == step.before
}

/// R5: a completed record or a tombstone does not change until its retention ends or an operator
/// forgets it. Only a resolution without a response gives way to the response of its execution.
pub fn finished_is_never_rewritten(step: &Step<'_>) -> bool {
    let Some(record) = step.live_before() else { return true };
    if let Event::Resolve(Resolve { resolution: Resolution::Forgotten, .. }) = step.event {
        return step.after.is_none() || step.after == step.before;
    }
    if let State::Tombstone { reason: TombstoneReason::Resolved, .. } = record.state
        && let Event::Finish(Finish { claim, ending: Ending::Completed(_), .. }) = step.event
        && *claim == record.claim
    {
        return step.after.is_some_and(|after| matches!(after.state, State::Completed { .. }));
    }
    match record.state {
        State::Completed { .. } | State::Tombstone { .. } | State::Expired { .. } => {
            step.after == step.before
        }
        State::Claimed { .. } | State::Dispatched { .. } | State::Unknown { .. } => true,
    }
}

/// R6: expiry is by retention, never by lease.
pub fn record_outlives_lease(step: &Step<'_>) -> bool {
    step.after.is_none_or(|record| match record.state {
        State::Claimed { lease_until } | State::Dispatched { lease_until } => {
            record.expires_at >= lease_until
        }
        State::Completed { at, .. }
        | State::Tombstone { at, .. }
        | State::Unknown { at, .. }
        | State::Expired { at } => record.expires_at >= at,
    })
}

/// R7: sending an event again changes nothing more. `again` is the second delivery, at the
/// same time as the first.
pub fn is_safe_to_send_again(first: &Step<'_>, again: &Step<'_>) -> bool {
    let same_right = match (first.verdict, again.verdict) {
        (
            Verdict::Reserve(ReserveVerdict::Proceed { fence: one, .. }),
            Verdict::Reserve(ReserveVerdict::Proceed { fence: two, .. }),
        ) => one == two,
        (
            Verdict::Finish(FinishVerdict::Stored | FinishVerdict::Restored),
            Verdict::Finish(verdict),
        ) => *verdict == FinishVerdict::Stored,
        _ => true,
    };
    same_right && again.after == first.after
}

/// Counts executions for R1: the claims that were executed since the key last became free, by
/// expiry or by a resolution.
#[derive(Clone, Debug, Default)]
pub struct Executions {
    claims: Vec<Claim>,
}

impl Executions {
    /// Records that an owner sent the request upstream. Each claim counts once, because one claim
    /// is one upstream call.
    pub fn executed(&mut self, claim: Claim) {
        if !self.claims.contains(&claim) {
            self.claims.push(claim);
        }
    }

    /// How many different reservations have executed.
    pub fn count(&self) -> usize {
        self.claims.len()
    }

    /// Resets the count: the record expired, or was resolved as not executed.
    pub fn forget(&mut self) {
        self.claims.clear();
    }
}
