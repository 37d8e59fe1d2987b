//! The core's transition, the memory store, the embedded store, PostgreSQL and the Redis scripts must give the
//! same verdicts and keep the same record for any history. Each step is also checked against the
//! invariants R1 to R6.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use oncegate_core::invariants::{Step, check};
use oncegate_core::*;
use oncegate_store::conformance::Subject;
use oncegate_store::{Clock, apply, record};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use tokio::runtime::Runtime;

use crate::support;
use crate::support::calls;

const START: u64 = 1_790_000_000_000_000;

/// An event of some owner. Its fence is chosen when it runs, from the fences granted so far.
#[derive(Clone, Debug)]
struct Action {
    time_step: TimeStep,
    owner: u8,
    digest: u8,
    fence: usize,
    span: Duration,
    refuse_for: Duration,
    kind: Kind,
}

/// How the clock advances before an event.
#[derive(Clone, Copy, Debug)]
enum TimeStep {
    Micros(u64),
    /// To one microsecond before, exactly to, or one after the end of the lease.
    ToLeaseEnd(i64),
    /// The same with the end of the record.
    ToExpiry(i64),
    /// The same with the end of the record's marker.
    ToForgotten(i64),
}

impl TimeStep {
    fn micros(self, now: Timestamp, record: Option<&Record>) -> u64 {
        let until = |edge: Timestamp, off| edge.0.saturating_add_signed(off).saturating_sub(now.0);
        let lease_end = record.and_then(|record| match record.state {
            State::Claimed { lease_until } | State::Dispatched { lease_until } => Some(lease_until),
            State::Completed { .. }
            | State::Tombstone { .. }
            | State::Unknown { .. }
            | State::Expired { .. } => None,
        });
        match self {
            Self::Micros(micros) => micros,
            Self::ToLeaseEnd(off) => lease_end.map_or(1, |edge| until(edge, off)),
            Self::ToExpiry(off) => record.map_or(1, |record| until(record.expires_at, off)),
            Self::ToForgotten(off) => {
                record.map_or(1, |record| until(record.expires_at.after(record.refuse_for), off))
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Kind {
    Reserve(Phases, OnUnknown),
    Dispatch,
    Renew,
    Reassert { not_after_micros: i64 },
    Finish(Ending),
    Release { by_token: bool },
    Resolve { fenced: bool, resolution: Resolution },
}

fn response() -> impl Strategy<Value = StoredResponse> {
    let name = prop::sample::select(vec!["a", "content-type", "x-y"]);
    let header = (name, prop::collection::vec(any::<u8>(), 0..4));
    let headers = prop::collection::vec(header, 0..3);
    let body = prop::collection::vec(any::<u8>(), 0..200);
    (200u16..600, headers, body).prop_map(|(status, headers, body)| {
        let headers = headers.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        StoredResponse { status, headers, body }
    })
}

fn ending() -> impl Strategy<Value = Ending> {
    prop_oneof![
        3 => response().prop_map(|response| Ending::Completed(response.into())),
        1 => (200u16..600, prop::sample::select(TombstoneReason::ALL.to_vec()))
            .prop_map(|(status, reason)| Ending::Tombstone { status, reason }),
        3 => (prop::sample::select(UnknownReason::ALL.to_vec()), prop::option::of(response()))
            .prop_map(|(reason, response)| Ending::Unknown { reason, response }),
    ]
}

fn kind() -> impl Strategy<Value = Kind> {
    let phases = prop::sample::select(vec![Phases::One, Phases::Two]);
    let on_unknown = prop::sample::select(vec![OnUnknown::Hold, OnUnknown::Retry]);
    let resolution = prop_oneof![
        Just(Resolution::NeverHappened),
        Just(Resolution::Forgotten),
        response().prop_map(Resolution::Done),
        (200u16..600).prop_map(|status| Resolution::DoneNotKept { status }),
    ];
    prop_oneof![
        8 => (phases, on_unknown).prop_map(|(p, u)| Kind::Reserve(p, u)),
        2 => Just(Kind::Dispatch),
        2 => Just(Kind::Renew),
        2 => (-30i64..60).prop_map(|not_after_micros| Kind::Reassert { not_after_micros }),
        4 => ending().prop_map(Kind::Finish),
        2 => any::<bool>().prop_map(|by_token| Kind::Release { by_token }),
        2 => (any::<bool>(), resolution)
            .prop_map(|(fenced, resolution)| Kind::Resolve { fenced, resolution }),
    ]
}

fn action() -> impl Strategy<Value = Action> {
    let time_step = prop_oneof![
        3 => Just(TimeStep::Micros(0)),
        6 => (1u64..80).prop_map(TimeStep::Micros),
        1 => (80u64..400).prop_map(TimeStep::Micros),
        3 => (-1i64..2).prop_map(TimeStep::ToLeaseEnd),
        1 => (-1i64..2).prop_map(TimeStep::ToExpiry),
        1 => (-1i64..2).prop_map(TimeStep::ToForgotten),
    ];
    // Mostly the same fingerprint and the latest fence, or nearly every event would be refused.
    let digest = prop_oneof![9 => Just(1u8), 1 => Just(2u8)];
    let fence = prop_oneof![4 => Just(0usize), 1 => 0usize..4];
    let span = prop_oneof![
        1 => Just(Duration::ZERO),
        6 => (10u64..60).prop_map(Duration::from_micros),
        1 => (1u64..100_000).prop_map(Duration::from_secs),
    ];
    let refuse_for = prop_oneof![
        2 => Just(Duration::ZERO),
        1 => (1u64..200).prop_map(Duration::from_micros),
    ];
    (time_step, 1u8..4, digest, fence, span, refuse_for, kind()).prop_map(
        |(time_step, owner, digest, fence, span, refuse_for, kind)| Action {
            time_step,
            owner,
            digest,
            fence,
            span,
            refuse_for,
            kind,
        },
    )
}

/// The fences granted so far, latest first.
#[derive(Default)]
struct Fences(Vec<(u8, Fence)>);

impl Fences {
    fn of(&self, owner: u8, nth: usize) -> Fence {
        let mine = self.0.iter().filter(|(whose, _)| *whose == owner);
        mine.map(|(_, fence)| *fence).nth(nth).unwrap_or(Fence(START))
    }

    fn record(&mut self, owner: u8, verdict: &Verdict) {
        if let Verdict::Reserve(ReserveVerdict::Proceed { fence, .. }) = verdict {
            self.0.insert(0, (owner, *fence));
        }
    }
}

fn event(action: &Action, now: Timestamp, fences: &Fences) -> Event {
    let owner = OwnerToken([action.owner; 16]);
    let claim = Claim { owner, fence: fences.of(action.owner, action.fence) };
    let fingerprint = Fingerprint { version: 1, digest: [action.digest; 32] };
    let (lease, retention) = (action.span, 3 * action.span);
    let refuse_for = action.refuse_for;
    match action.kind.clone() {
        Kind::Reserve(phases, on_unknown) => Event::Reserve(Reserve {
            owner,
            fingerprint,
            phases,
            lease,
            retention,
            refuse_for,
            on_unknown,
        }),
        Kind::Dispatch => Event::Dispatch(Dispatch { claim, lease, retention }),
        Kind::Renew => Event::Renew(Renew { claim, lease, retention }),
        Kind::Reassert { not_after_micros } => {
            let not_after = Timestamp(now.0.saturating_add_signed(not_after_micros));
            Event::Reassert(Reassert {
                claim,
                fingerprint,
                lease,
                retention,
                refuse_for,
                not_after,
            })
        }
        Kind::Finish(ending) => {
            Event::Finish(Finish { claim, fingerprint, ending, retention, refuse_for })
        }
        Kind::Release { by_token } => {
            Event::Release(Release { owner, fence: (!by_token).then_some(claim.fence) })
        }
        Kind::Resolve { fenced, resolution } => {
            let fence = fenced.then_some(claim.fence);
            Event::Resolve(Resolve { fence, resolution, retention })
        }
    }
}

/// The model's step, checked against the invariants.
fn model(now: Timestamp, before: &Option<Record>, event: &Event) -> (Option<Record>, Verdict) {
    let (next, verdict) = transition(now, before.as_ref(), event);
    let after = next.apply(before.clone());
    let step =
        Step { now, before: before.as_ref(), event, after: after.as_ref(), verdict: &verdict };
    check(&step).unwrap_or_else(|broken| panic!("{broken}\n{step:#?}"));
    (after, verdict)
}

struct World {
    runtime: Runtime,
    clock: Clock,
    now: AtomicU64,
    stores: Vec<(&'static str, Box<dyn Subject>)>,
    histories: AtomicU64,
}

impl World {
    fn new(names: &[&'static str]) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let clock = Clock::manual(Timestamp(START));
        let start = async |name: &str| match name {
            "memory" => Box::new(support::Memory::new(clock.clone())) as Box<dyn Subject>,
            "embedded" => Box::new(support::Embedded::new(clock.clone()).await),
            "redis" => Box::new(support::Redis::new(clock.clone()).await),
            "postgres" => Box::new(support::postgres::OnPostgres::new(clock.clone()).await),
            other => panic!("there is no store {other}"),
        };
        let stores = names.iter().map(|name| (*name, runtime.block_on(start(name)))).collect();
        let (now, histories) = (AtomicU64::new(START), AtomicU64::new(0));
        Self { runtime, clock, now, stores, histories }
    }

    /// Each history has its own identity, so that the stores can be reused.
    fn run(&self, actions: &[Action]) {
        let id = calls::id(self.histories.fetch_add(1, Ordering::Relaxed));
        let mut record = None;
        let mut fences = Fences::default();
        for action in actions {
            let before = Timestamp(self.now.load(Ordering::Relaxed));
            let passed = action.time_step.micros(before, record.as_ref());
            self.clock.pass(Duration::from_micros(passed));
            self.now.fetch_add(passed, Ordering::Relaxed);
            let now = Timestamp(before.0 + passed);
            let event = event(action, now, &fences);
            let (after, verdict) = model(now, &record, &event);
            let visible = after.as_ref().and_then(|record| record.as_of(now));
            let visible = visible.map(std::borrow::Cow::into_owned);
            for (name, subject) in &self.stores {
                let store = subject.store();
                let (result, kept) = self.runtime.block_on(async {
                    let result = apply(store, &id, event.clone()).await.expect("an answer");
                    (result, store.peek(&id).await.expect("a look"))
                });
                assert_eq!(result, verdict, "{name} on {event:?} at {now} with {record:?}");
                assert_eq!(kept, visible, "{name} after {event:?} at {now} with {record:?}");
            }
            fences.record(action.owner, &verdict);
            record = after;
        }
    }
}

/// Each kind of record with one corrupt header field, or with an extra or missing response.
fn damaged_heads(whole: impl Fn(State) -> Vec<u8>) -> Vec<(String, Vec<u8>)> {
    let at = Timestamp(START);
    let response = StoredResponse { status: 200, headers: Vec::new(), body: b"done".to_vec() };
    let (too_large, over) = (TombstoneReason::TooLarge, UnknownReason::LeaseOver);
    let states = [
        State::Claimed { lease_until: at },
        State::Dispatched { lease_until: at },
        State::Completed { at, response: response.clone() },
        State::Tombstone { at, status: 200, reason: too_large },
        State::Unknown { at, reason: over, response: None },
        State::Unknown { at, reason: over, response: Some(response.clone()) },
    ];
    let mut encoded = Vec::new();
    record::encode_response(&response, &mut encoded);
    let mut damaged = Vec::new();
    for state in states {
        let good = whole(state);
        // In this order: version, state, status, reason, whether there is a response, its version.
        for (at, value) in [
            (0, 0),
            (0, 3),
            (1, b'x'),
            (1, b'y'),
            (83, 1),
            (84, 1),
            (85, 0),
            (85, 1),
            (85, 5),
            (85, 6),
            (85, 9),
            (85, 255),
            (86, 0),
            (86, 1),
            (86, 2),
            (87, 2),
        ] {
            let mut bytes = good.clone();
            if let Some(byte) = bytes.get_mut(at) {
                *byte = value;
                damaged.push((format!("byte {at} is {value}"), bytes));
            }
        }
        damaged.push(("one byte more".to_owned(), [&good[..], b"x"].concat()));
        damaged.push(("no answer".to_owned(), good[..record::HEAD_LEN].to_vec()));
        let mut answered = [&good[..record::HEAD_LEN], &encoded].concat();
        damaged.push(("a silent answer".to_owned(), answered.clone()));
        answered[86] = 1;
        damaged.push(("an answer".to_owned(), answered));
    }
    // Skip bytes that are still readable, and corrupt responses: the Redis scripts check only the
    // header.
    damaged.retain(|(_, bytes)| {
        let head_only = bytes[86] == 1 && bytes.last() == Some(&b'x');
        record::decode(bytes) == record::StoredRecord::Unreadable && !head_only
    });
    damaged
}

/// Every kind of event for a record of owner 1.
fn all_events(claim: Claim) -> Vec<Event> {
    let owner = claim.owner;
    let fingerprint = Fingerprint { version: 1, digest: [1; 32] };
    let (lease, retention) = (Duration::from_secs(30), Duration::from_secs(3600));
    let reserve = |owner, on_unknown| {
        let phases = Phases::One;
        Event::Reserve(Reserve {
            owner,
            fingerprint,
            phases,
            lease,
            retention,
            refuse_for: Duration::ZERO,
            on_unknown,
        })
    };
    let other = OwnerToken([2; 16]);
    let response = StoredResponse { status: 201, headers: Vec::new(), body: b"mine".to_vec() };
    let ending = Ending::Completed(response.clone().into());
    let not_after = Timestamp(u64::MAX >> 12);
    vec![
        reserve(owner, OnUnknown::Hold),
        reserve(other, OnUnknown::Hold),
        reserve(other, OnUnknown::Retry),
        Event::Dispatch(Dispatch { claim, lease, retention }),
        Event::Renew(Renew { claim, lease, retention }),
        Event::Reassert(Reassert {
            claim,
            fingerprint,
            lease,
            retention,
            refuse_for: Duration::ZERO,
            not_after,
        }),
        Event::Finish(Finish { claim, fingerprint, ending, retention, refuse_for: Duration::ZERO }),
        Event::Release(Release { owner, fence: None }),
        Event::Release(Release { owner, fence: Some(claim.fence) }),
        Event::Resolve(Resolve { fence: None, resolution: Resolution::Done(response), retention }),
    ]
}

#[test]
fn a_corrupt_header_is_unreadable_in_every_store() {
    let world = World::new(&["memory", "embedded", "redis", "postgres"]);
    let claim = Claim { owner: OwnerToken([1; 16]), fence: Fence(START) };
    let whole = |state| {
        record::encode(&Record {
            fingerprint: Fingerprint { version: 1, digest: [1; 32] },
            claim,
            reserved_at: Timestamp(START),
            expires_at: Timestamp(START + 3_600_000_000),
            refuse_for: Duration::ZERO,
            state,
        })
    };
    let damaged = damaged_heads(whole);
    assert!(damaged.len() > 60, "{}", damaged.len());
    for (n, (what, bytes)) in (1_000_000..).zip(damaged) {
        let id = calls::id(n);
        for (name, subject) in &world.stores {
            world.runtime.block_on(async {
                subject.plant(&id, &bytes).await;
                for event in all_events(claim) {
                    let now = Timestamp(START);
                    let (_, expected) =
                        record::step(now, Some(&record::StoredRecord::Unreadable), &event);
                    let result =
                        apply(subject.store(), &id, event.clone()).await.expect("an answer");
                    assert_eq!(result, expected, "{name}, {what} in {bytes:?}, on {event:?}");
                }
                let kept = subject.store().peek(&id).await.expect("a look");
                assert_eq!(kept, Some(record::unreadable()), "{name}, {what}");
            });
        }
    }
}

fn every_store_agrees_with_the_protocol_on_random_histories(store: &'static str) {
    let world = World::new(&[store]);
    let config = Config { cases: 300, failure_persistence: None, ..Config::default() };
    let histories = prop::collection::vec(action(), 1..40);
    let outcome = TestRunner::new(config).run(&histories, |actions| {
        world.run(&actions);
        Ok(())
    });
    if let Err(failure) = outcome {
        panic!("{failure}");
    }
}

/// One test for each store, so that they can run in parallel.
mod every_store_agrees_with_the_protocol_on_random_histories {
    #[test]
    fn memory() {
        super::every_store_agrees_with_the_protocol_on_random_histories("memory");
    }

    #[test]
    fn embedded() {
        super::every_store_agrees_with_the_protocol_on_random_histories("embedded");
    }

    #[test]
    fn redis() {
        super::every_store_agrees_with_the_protocol_on_random_histories("redis");
    }

    #[test]
    fn postgres() {
        super::every_store_agrees_with_the_protocol_on_random_histories("postgres");
    }
}
