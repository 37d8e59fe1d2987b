//! The states and steps of the model for probes. Times are whole seconds since the reservation.

use std::time::Duration;

use oncegate_core::evidence::{self, AskedKey, End, Evidence, Execution, Rules, SentKey};
use oncegate_core::{
    Claim, Ending, Event, Fence, Fingerprint, Finish, OnUnknown, OwnerToken, Phases, Record, Renew,
    Reserve, State, Timestamp, UnknownReason, transition,
};

const LEASE: u8 = 1;
const UPSTREAM_TIMEOUT: u8 = 3;
/// `probe.after`. The upstream works for at most this long without its client.
const AFTER: u8 = 2;
/// Late enough for a lease that was renewed until the timeout, and both waits after it.
const LAST_SECOND: u8 = 10;

const CLAIM: Claim = Claim { owner: OwnerToken([1; 16]), fence: Fence(1) };
const FINGERPRINT: Fingerprint = Fingerprint { version: 1, digest: [3; 32] };
const RETENTION: Duration = Duration::from_secs(3600);
/// The key that retries carry, and so the key of every probe.
const KEY: AskedKey = AskedKey { digest: [1; 16], needs_no_label: false };

/// A mistake of the prober.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    LabelNotRead,
    TimeOfArrival,
    FirstUnknownCounts,
    OwnerNotAwaited,
    PolicyOfQuestion,
    GenerationNotCompared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct World {
    pub(super) now: u8,
    sent: Sent,
    record: Stored,
    owner: Owner,
    has_run: bool,
    policy: Policy,
    probe: Probe,
    /// When a probe first saw the key unknown. Kept only for [`Mutant::FirstUnknownCounts`].
    first_unknown: Option<u8>,
}

/// The key that the upstream gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Sent {
    Same,
    /// The key of the old rule, during an overlap.
    Other,
    /// In shadow mode.
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stored {
    Dispatched { lease_until: u8 },
    Unknown { at: u8, by_lease: bool },
    Freed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Owner {
    /// It may send until its lease ends.
    Reserved,
    Waiting {
        until: u8,
    },
    /// It has hung up or died. The request can run until `AFTER` later.
    Gone {
        at: u8,
    },
}

/// The operator reloads once at most. Today's policy is the one that is right about the upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Policy {
    First,
    /// The upstream's queue is stuck, so a request can run at any time. The probe is removed.
    WithoutProbe,
    /// The probe has a new path, and the old one answers 404 to everything.
    OtherPath,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Probe {
    Idle,
    Asked {
        at: u8,
        under: Policy,
    },
    NotFound {
        at: u8,
        under: Policy,
    },
    /// The verdict is on its way to the store.
    Freeing,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Tick,
    Send,
    Renew,
    HangUp,
    Finish,
    Run,
    Retry,
    RemoveProbe,
    ChangePath,
    Ask,
    Look,
    Judge,
    Resolve,
}

impl Step {
    pub(super) const ALL: [Self; 13] = [
        Self::Tick,
        Self::Send,
        Self::Renew,
        Self::HangUp,
        Self::Finish,
        Self::Run,
        Self::Retry,
        Self::RemoveProbe,
        Self::ChangePath,
        Self::Ask,
        Self::Look,
        Self::Judge,
        Self::Resolve,
    ];

    pub(super) fn in_words(self) -> &'static str {
        match self {
            Self::Tick => "a second has passed",
            Self::Send => "the owner sends the request",
            Self::Renew => "the owner renews or regains its lease",
            Self::HangUp => "the owner stops waiting",
            Self::Finish => "the owner's ending `unknown` reaches the store",
            Self::Run => "the upstream EXECUTES the request",
            Self::Retry => "a retry finds the lease over",
            Self::RemoveProbe => "the upstream's queue is stuck, and a reload removes the probe",
            Self::ChangePath => "a reload gives the probe its new path",
            Self::Ask => "a probe is sent",
            Self::Look => "the upstream looks the key up",
            Self::Judge => "the 404 arrives",
            Self::Resolve => "the key is freed",
        }
    }
}

fn seconds(count: u8) -> Duration {
    Duration::from_secs(count.into())
}

fn time(second: u8) -> Timestamp {
    Timestamp(0).after(seconds(second))
}

fn second_of(time: Timestamp) -> u8 {
    u8::try_from(time.since(Timestamp(0)).as_secs()).expect("a time of the model")
}

impl Policy {
    fn rules(self) -> Rules {
        Rules {
            generation: if self == Self::First { 1 } else { 2 },
            upstream_timeout: Some(seconds(UPSTREAM_TIMEOUT)),
            probe_after: (self != Self::WithoutProbe).then_some(seconds(AFTER)),
            forwards_keys: true,
            repeats_unknown: false,
        }
    }
}

impl World {
    pub(super) fn starts() -> impl Iterator<Item = Self> {
        [Sent::Same, Sent::Other, Sent::Nothing].into_iter().map(|sent| Self {
            now: 0,
            sent,
            record: Stored::Dispatched { lease_until: LEASE },
            owner: Owner::Reserved,
            has_run: false,
            policy: Policy::First,
            probe: Probe::Idle,
            first_unknown: None,
        })
    }

    pub(super) fn is_freed(&self) -> bool {
        self.record == Stored::Freed
    }

    pub(super) fn may_have_run(&self) -> bool {
        self.has_run || self.is_under_way()
    }

    fn is_under_way(&self) -> bool {
        match self.owner {
            Owner::Reserved => false,
            Owner::Waiting { .. } => true,
            Owner::Gone { at } => self.now < at + AFTER || self.policy == Policy::WithoutProbe,
        }
    }

    /// The world after `step`, if that can happen. Every step but `Tick` can be delayed for any time.
    pub(super) fn step(self, step: Step, mutant: Option<Mutant>) -> Option<Self> {
        let (now, record) = (self.now, self.stored()?);
        let (claim, fingerprint, retention) = (CLAIM, FINGERPRINT, RETENTION);
        let (lease, refuse_for) = (seconds(LEASE), Duration::ZERO);
        let is_waiting = matches!(self.owner, Owner::Waiting { .. });
        // A reload cannot recall a write that is on its way.
        let may_reload = self.policy == Policy::First && self.probe != Probe::Freeing;
        match step {
            Step::Tick => (now < LAST_SECOND && self.owner != Owner::Waiting { until: now })
                .then_some(Self { now: now + 1, ..self }),
            Step::Send => (self.owner == Owner::Reserved && now < LEASE).then_some(Self {
                owner: Owner::Waiting { until: now + UPSTREAM_TIMEOUT },
                ..self
            }),
            Step::Renew => {
                is_waiting.then(|| self.apply(Event::Renew(Renew { claim, lease, retention })))
            }
            Step::HangUp => is_waiting.then_some(Self { owner: Owner::Gone { at: now }, ..self }),
            Step::Finish => matches!(self.owner, Owner::Gone { .. }).then(|| {
                let ending =
                    Ending::Unknown { reason: UnknownReason::UpstreamTimeout, response: None };
                self.apply(Event::Finish(Finish {
                    claim,
                    fingerprint,
                    ending,
                    retention,
                    refuse_for,
                }))
            }),
            Step::Run => self.is_under_way().then_some(Self { has_run: true, ..self }),
            Step::Retry => Some(self.apply(Event::Reserve(Reserve {
                owner: OwnerToken([2; 16]),
                fingerprint,
                phases: Phases::One,
                lease,
                retention,
                refuse_for,
                on_unknown: OnUnknown::Hold,
            }))),
            Step::RemoveProbe => {
                may_reload.then_some(Self { policy: Policy::WithoutProbe, ..self })
            }
            Step::ChangePath => may_reload.then_some(Self { policy: Policy::OtherPath, ..self }),
            Step::Ask => self.ask(mutant),
            Step::Look => {
                let Probe::Asked { at, under } = self.probe else { return None };
                let is_old_path = under == Policy::First && self.policy == Policy::OtherPath;
                let is_found = self.has_run && self.sent == Sent::Same && !is_old_path;
                Some(Self {
                    probe: if is_found { Probe::Idle } else { Probe::NotFound { at, under } },
                    ..self
                })
            }
            Step::Judge => {
                let Probe::NotFound { at, under } = self.probe else { return None };
                let probe = if self.frees(&record, at, under, mutant) {
                    Probe::Freeing
                } else {
                    Probe::Idle
                };
                Some(Self { probe, ..self })
            }
            Step::Resolve => (self.probe == Probe::Freeing).then(|| {
                // The same event as a probe's.
                let execution = Execution::of(&record, SentKey::NoLabel);
                let freed = evidence::free(
                    &Evidence::Operator,
                    Some(claim.fence),
                    &execution,
                    &Rules::default(),
                );
                let event = freed.expect("an unknown record").into_event();
                Self { probe: Probe::Idle, ..self.apply(Event::Resolve(event)) }
            }),
        }
    }

    fn ask(self, mutant: Option<Mutant>) -> Option<Self> {
        let is_unknown =
            !matches!(self.record, Stored::Dispatched { lease_until } if self.now < lease_until);
        let first_unknown = self.first_unknown.or(Some(self.now));
        (self.probe == Probe::Idle && is_unknown && self.policy != Policy::WithoutProbe).then_some(
            Self {
                probe: Probe::Asked { at: self.now, under: self.policy },
                first_unknown: first_unknown.filter(|_| mutant == Some(Mutant::FirstUnknownCounts)),
                ..self
            },
        )
    }

    /// Gives `evidence::free` what `gateway/server/src/fleet/resolution.rs` gives it.
    fn frees(self, record: &Record, asked_at: u8, under: Policy, mutant: Option<Mutant>) -> bool {
        let sent = match self.sent {
            Sent::Same => SentKey::Forwarded(KEY.digest),
            Sent::Other => SentKey::Forwarded([2; 16]),
            Sent::Nothing => SentKey::NotForwarded(KEY.digest),
        };
        let (mut execution, mut rules) = (Execution::of(record, sent), self.policy.rules());
        let (mut asked_at, mut generation) = (time(asked_at), under.rules().generation);
        match (mutant, execution.end) {
            (Some(Mutant::LabelNotRead), _) => execution.sent = SentKey::Forwarded(KEY.digest),
            (Some(Mutant::TimeOfArrival), _) => asked_at = time(self.now),
            (Some(Mutant::FirstUnknownCounts), End::HungUp(at)) => {
                execution.end = End::HungUp(self.first_unknown.map_or(at, time));
            }
            (Some(Mutant::OwnerNotAwaited), End::LeaseOver(at)) => execution.end = End::HungUp(at),
            (Some(Mutant::PolicyOfQuestion), _) => rules = under.rules(),
            (Some(Mutant::GenerationNotCompared), _) => generation = rules.generation,
            (Some(Mutant::FirstUnknownCounts | Mutant::OwnerNotAwaited) | None, _) => {}
        }
        let evidence = Evidence::Probe { key: KEY, asked_at, generation };
        evidence::free(&evidence, Some(CLAIM.fence), &execution, &rules).is_ok()
    }

    fn stored(self) -> Option<Record> {
        let state = match self.record {
            Stored::Dispatched { lease_until } => {
                State::Dispatched { lease_until: time(lease_until) }
            }
            Stored::Unknown { at, by_lease } => {
                let reason = if by_lease {
                    UnknownReason::LeaseOver
                } else {
                    UnknownReason::UpstreamTimeout
                };
                State::Unknown { at: time(at), reason, response: None }
            }
            Stored::Freed => return None,
        };
        Some(Record {
            fingerprint: FINGERPRINT,
            claim: CLAIM,
            reserved_at: time(0),
            expires_at: time(0).after(RETENTION),
            refuse_for: Duration::ZERO,
            state,
        })
    }

    fn apply(self, event: Event) -> Self {
        let before = self.stored();
        let (next, _) = transition(time(self.now), before.as_ref(), &event);
        let record = match next.apply(before).map(|record| record.state) {
            None => Stored::Freed,
            Some(State::Dispatched { lease_until }) => {
                Stored::Dispatched { lease_until: second_of(lease_until) }
            }
            Some(State::Unknown { at, reason, .. }) => {
                Stored::Unknown { at: second_of(at), by_lease: reason == UnknownReason::LeaseOver }
            }
            Some(other) => unreachable!("no step of this model leads to {other:?}"),
        };
        Self { record, ..self }
    }
}
