//! Random concurrent histories of calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use oncegate_core::*;
use oncegate_store::{Certainty, Clock, Fault, FaultPlan, FaultyStore, Store, apply};
use parking_lot::Mutex;

use super::checker::{self, CALLS_MAX, Call, Request, Response};
use crate::support::calls::{self, LEASE, RETENTION};

const KEYS: u64 = 2;
const CALLERS: u64 = 4;
const PHASES: u64 = 4;
const CALLS: u64 = 6;

/// A seeded random generator (SplitMix64).
pub(crate) struct Rng(u64);

impl Rng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    fn pick<T: Clone>(&mut self, from: &[T]) -> Option<T> {
        let at = self.below(from.len().max(1) as u64) as usize;
        from.get(at).cloned()
    }
}

/// A history to run, defined by its seed.
pub(crate) struct Scenario {
    seed: u64,
}

/// What happened, by key.
pub(crate) struct Run(BTreeMap<u64, Vec<Call>>);

impl Run {
    pub(crate) fn operations(&self) -> u64 {
        self.0.values().map(|calls| calls.len() as u64).sum()
    }

    pub(crate) fn unanswered(&self) -> u64 {
        let lost = |call: &&Call| call.result == Response::Nothing;
        self.0.values().flatten().filter(lost).count() as u64
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        // Keys are independent (clause S15), so each is checked separately.
        self.0.values().try_for_each(|calls| checker::check(calls))
    }
}

/// What all callers of a history share.
struct World {
    /// The first key of this history. Histories share a store, so they need different keys.
    base: u64,
    count: AtomicU64,
    calls: Mutex<Vec<(u64, Call)>>,
    /// The claims granted so far. Any caller may use any of them.
    claims: Mutex<Vec<Claim>>,
    now: Timestamp,
}

impl Scenario {
    pub(crate) fn of(seed: u64) -> Self {
        Self { seed }
    }

    /// Runs the history on `stores`, which must share their records. Calls `disturb` before each
    /// call.
    pub(crate) async fn run(
        self,
        stores: &[Arc<dyn Store>],
        clock: &Clock,
        disturb: impl AsyncFn(),
    ) -> Run {
        let mut rng = Rng::new(self.seed);
        let mut world = World {
            base: self.seed * KEYS,
            count: AtomicU64::new(0),
            calls: Mutex::default(),
            claims: Mutex::default(),
            now: now_of(clock),
        };
        for phase in 0..PHASES {
            let callers = (0..CALLERS).map(|n| {
                let store = stores[(n as usize) % stores.len()].clone();
                let rng = Rng::new(rng.next());
                Caller::new(n + CALLERS * phase, store, rng).run(&world, &disturb)
            });
            join_all(callers).await;
            // No call is running now, so the clock may advance.
            clock.pass(span(&mut rng));
            world.now = now_of(clock);
        }
        let mut by_key: BTreeMap<u64, Vec<Call>> = BTreeMap::new();
        for (key, call) in world.calls.into_inner() {
            by_key.entry(key).or_default().push(call);
        }
        Run(by_key)
    }
}

/// A time step: tiny, within the lease, around its end, or beyond the retention.
fn span(rng: &mut Rng) -> Duration {
    let micro = Duration::from_micros(1);
    let spans =
        [micro, LEASE / 2, LEASE - micro, LEASE, LEASE + micro, RETENTION, LEASE + RETENTION];
    rng.pick(&spans).unwrap_or(micro)
}

fn now_of(clock: &Clock) -> Timestamp {
    clock.manual_now().expect("a clock that the test moves")
}

struct Caller {
    number: u64,
    store: Arc<FaultyStore>,
    faults: FaultPlan,
    rng: Rng,
    sent: Vec<(u64, Request)>,
}

impl Caller {
    fn new(number: u64, store: Arc<dyn Store>, rng: Rng) -> Self {
        let faults = FaultPlan::default();
        let store = Arc::new(FaultyStore::new(store, faults.clone()));
        Self { number, store, faults, rng, sent: Vec::new() }
    }

    async fn run(mut self, world: &World, disturb: &impl AsyncFn()) {
        for n in 0..CALLS {
            let (key, request) = self.next(world, n);
            self.pause().await;
            disturb().await;
            self.call(world, key, request).await;
        }
    }

    /// A new request, or a retry of an earlier one.
    fn next(&mut self, world: &World, n: u64) -> (u64, Request) {
        if self.rng.below(5) == 0
            && let Some(again) = self.rng.pick(&self.sent)
        {
            return again;
        }
        let key = world.base + self.rng.below(KEYS);
        let request = self.random_request(world, n);
        self.sent.push((key, request.clone()));
        (key, request)
    }

    fn random_request(&mut self, world: &World, n: u64) -> Request {
        let claims = world.claims.lock().clone();
        let claim = self.rng.pick(&claims);
        let number = self.number * CALLS + n;
        let (lease, retention) = (LEASE, RETENTION);
        let event = match (self.rng.below(16), claim) {
            (0..=5, _) | (_, None) => Event::Reserve(self.reserve(number)),
            (6, Some(claim)) => Event::Dispatch(Dispatch { claim, lease, retention }),
            (7, Some(claim)) => Event::Renew(Renew { claim, lease, retention }),
            (8, Some(claim)) => Event::Reassert(Reassert {
                claim,
                fingerprint: calls::reserve(0).fingerprint,
                lease,
                retention,
                refuse_for: Duration::ZERO,
                not_after: world.now.after(LEASE),
            }),
            (9..=11, Some(claim)) => Event::Finish(self.finish(claim, number)),
            (12, Some(claim)) => {
                let fence = (self.rng.below(2) == 0).then_some(claim.fence);
                Event::Release(Release { owner: claim.owner, fence })
            }
            (13, Some(claim)) => Event::Resolve(Resolve {
                fence: (self.rng.below(2) == 0).then_some(claim.fence),
                resolution: match self.rng.below(3) {
                    0 => Resolution::NeverHappened,
                    1 => Resolution::DoneNotKept { status: 204 },
                    _ => Resolution::Done(response(number)),
                },
                retention,
            }),
            (_, Some(_)) => return Request::Peek,
        };
        Request::Event(event)
    }

    fn reserve(&mut self, number: u64) -> Reserve {
        let mut owner = [0xaa; 16];
        owner[..8].copy_from_slice(&number.to_be_bytes());
        let mut event = Reserve { owner: OwnerToken(owner), ..calls::reserve(0) };
        if self.rng.below(8) == 0 {
            event.fingerprint.digest = [0x55; 32];
        }
        if self.rng.below(3) == 0 {
            event.phases = Phases::Two;
        }
        if self.rng.below(4) == 0 {
            event.on_unknown = OnUnknown::Retry;
        }
        if self.rng.below(4) == 0 {
            event.refuse_for = RETENTION;
        }
        event
    }

    fn finish(&mut self, claim: Claim, number: u64) -> Finish {
        let mut event = calls::finish(claim, &number.to_be_bytes());
        match self.rng.below(6) {
            0 => {
                let reason = UnknownReason::ConnectionLost;
                event.ending = Ending::Unknown { reason, response: None };
            }
            1 => {
                let reason = TombstoneReason::TooLarge;
                event.ending = Ending::Tombstone { status: 200, reason };
            }
            _ => {}
        }
        event
    }

    async fn call(&mut self, world: &World, key: u64, request: Request) {
        self.faults.then([match self.rng.below(12) {
            0 => Fault::LostAfter,
            1 => Fault::LostBefore,
            2 => Fault::Refused,
            _ => Fault::None,
        }]);
        let tick = || world.count.fetch_add(1, Ordering::SeqCst);
        let identity = calls::id(key);
        let begin = tick();
        self.pause().await;
        let result = match &request {
            Request::Peek => self.store.peek(&identity).await.map(Response::Record),
            Request::Event(event) => {
                apply(&*self.store, &identity, event.clone()).await.map(Response::Verdict)
            }
        };
        self.pause().await;
        let end = tick();
        let result = match result {
            Ok(result) => result,
            Err(error) if error.certainty() == Certainty::NotApplied => return,
            Err(_) => Response::Nothing,
        };
        if let (Request::Event(Event::Reserve(event)), Response::Verdict(Verdict::Reserve(verdict))) =
            (&request, &result)
            && let ReserveVerdict::Proceed { fence, .. } = verdict
        {
            let claim = Claim { owner: event.owner, fence: *fence };
            world.claims.lock().push(claim);
        }
        let mut calls = world.calls.lock();
        calls.push((key, Call { begin, end, now: world.now, request, result }));
        assert!(calls.len() <= CALLS_MAX * KEYS as usize);
    }

    /// Yields to other callers.
    async fn pause(&mut self) {
        for _ in 0..self.rng.below(3) {
            tokio::task::yield_now().await;
        }
    }
}

fn response(number: u64) -> StoredResponse {
    StoredResponse { status: 200, headers: Vec::new(), body: number.to_be_bytes().to_vec() }
}
