//! The record of the model for receipts, in a form that can be hashed. The real transitions change it.

use std::time::Duration;

use oncegate_core::{
    self as core, Claim, Event, Fence, Fingerprint, Finish, OnUnknown, OwnerToken, Phases, Record,
    Release, Reserve, ReserveVerdict, State, StoredResponse, Timestamp, UnknownReason, Verdict,
    transition,
};

/// The store's clock stands still. A lease has ended if it reaches no further.
const NOW: Timestamp = Timestamp(1);
const LONG: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Running,
    LeaseOver,
    Unknown(UnknownReason),
    Completed,
}

/// The record's owner, whether it is of the other request, and its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Store(Option<(u8, bool, Kind)>);

#[derive(Clone, Copy)]
pub(super) enum Ending {
    Completed,
    Unknown,
    Released,
}

impl Store {
    pub(super) fn unknown_of(owner: u8) -> Self {
        Self(Some((owner, false, Kind::Unknown(UnknownReason::ConnectionLost))))
    }

    pub(super) fn owner(self) -> Option<u8> {
        self.0.map(|(owner, ..)| owner)
    }

    pub(super) fn end_lease(&mut self) {
        if let Some((_, _, kind @ Kind::Running)) = &mut self.0 {
            *kind = Kind::LeaseOver;
        }
    }

    pub(super) fn reserve(
        &mut self,
        owner: u8,
        is_other: bool,
        on_unknown: OnUnknown,
    ) -> ReserveVerdict {
        let event = Reserve {
            owner: claim(owner).owner,
            fingerprint: fingerprint(is_other),
            phases: Phases::One,
            lease: LONG,
            retention: LONG,
            refuse_for: Duration::ZERO,
            on_unknown,
        };
        let Verdict::Reserve(verdict) = self.apply(&Event::Reserve(event)) else {
            unreachable!("a reservation has its own verdict")
        };
        verdict
    }

    pub(super) fn end(&mut self, owner: u8, is_other: bool, ending: Ending) {
        let claim = claim(owner);
        let finish = |ending| {
            let (fingerprint, refuse_for) = (fingerprint(is_other), Duration::ZERO);
            Event::Finish(Finish { claim, fingerprint, ending, retention: LONG, refuse_for })
        };
        self.apply(&match ending {
            Ending::Completed => finish(core::Ending::Completed(response().into())),
            Ending::Unknown => finish(core::Ending::Unknown {
                reason: UnknownReason::ConnectionLost,
                response: None,
            }),
            Ending::Released => Event::Release(Release { owner: claim.owner, fence: None }),
        });
    }

    fn apply(&mut self, event: &Event) -> Verdict {
        let before = self.0.map(|(owner, is_other, kind)| Record {
            fingerprint: fingerprint(is_other),
            claim: claim(owner),
            reserved_at: NOW,
            expires_at: NOW.after(LONG),
            refuse_for: Duration::ZERO,
            state: match kind {
                Kind::Running => State::Dispatched { lease_until: NOW.after(LONG) },
                Kind::LeaseOver => State::Dispatched { lease_until: NOW },
                Kind::Unknown(reason) => State::Unknown { at: NOW, reason, response: None },
                Kind::Completed => State::Completed { at: NOW, response: response() },
            },
        });
        let (next, verdict) = transition(NOW, before.as_ref(), event);
        self.0 = next.apply(before).map(|record| {
            let kind = match record.state {
                State::Dispatched { lease_until } if lease_until > NOW => Kind::Running,
                State::Dispatched { .. } => Kind::LeaseOver,
                State::Unknown { reason, .. } => Kind::Unknown(reason),
                State::Completed { .. } => Kind::Completed,
                State::Claimed { .. } | State::Tombstone { .. } | State::Expired { .. } => {
                    unreachable!("no event of this model leads there")
                }
            };
            (record.claim.owner.0[0], record.fingerprint == fingerprint(true), kind)
        });
        verdict
    }
}

/// Each attempt reserves once, so its token tells the claims apart.
fn claim(owner: u8) -> Claim {
    Claim { owner: OwnerToken([owner; 16]), fence: Fence(1) }
}

fn fingerprint(is_other: bool) -> Fingerprint {
    Fingerprint { version: 1, digest: [u8::from(is_other); 32] }
}

fn response() -> StoredResponse {
    StoredResponse { status: 201, headers: Vec::new(), body: Vec::new() }
}
