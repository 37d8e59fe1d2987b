//! Cuts the connection to Redis within the commands and replies of the request path.
//!
//! Whether or not the call was applied, a retry gets the same verdict, only one owner proceeds, and
//! the key reaches its final state.

use std::mem::{Discriminant, discriminant};
use std::net::SocketAddr;

use futures::StreamExt;
use futures::future::BoxFuture;
use oncegate_core::*;
use oncegate_store::{Certainty, Error, RedisConfig, RedisStore, Store};
use oncegate_test_support::proxy::{Cut, FaultProxy, How, Since, Toward, places};
use oncegate_test_support::redis::RedisServer;

use crate::support;
use crate::support::calls::{LEASE, RETENTION, finish, id, proceed, replayed, reserve};
use crate::support::topologies::reserve_with_retries;
use crate::support::{TIMEOUT, redis_config, redis_store};

/// How many cases run at a time.
const CONCURRENCY: usize = 8;
/// The bytes between two cuts of a command, unless every byte is tried. Replies are always cut at
/// every byte.
const STRIDE: usize = 31;

const OWNER: u8 = 1;
const OTHER: u8 = 2;

/// A call of the request path, with the state in which it is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// A first reservation.
    Reserve,
    /// A reservation of a finished key.
    Replay,
    /// A reservation of a running key.
    Busy,
    /// A reservation of a running key, with a different fingerprint.
    Mismatch,
    Dispatch,
    Renew,
    Finish,
    Release,
}

/// The variant of a verdict, without its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VerdictKind {
    Reserve(Discriminant<ReserveVerdict>),
    Dispatch(Discriminant<DispatchVerdict>),
    Renew(Discriminant<RenewVerdict>),
    Finish(Discriminant<FinishVerdict>),
    Release(Discriminant<ReleaseVerdict>),
}

fn two_phase(owner: u8) -> Reserve {
    Reserve { phases: Phases::Two, ..reserve(owner) }
}

fn other_request(owner: u8) -> Reserve {
    Reserve { fingerprint: Fingerprint { version: 1, digest: [9; 32] }, ..reserve(owner) }
}

impl Step {
    /// Puts the key into the state that the step needs. Returns the claim, if there is one.
    async fn prepare(self, store: &dyn Store, key: &Identity) -> Option<Claim> {
        match self {
            Self::Reserve => None,
            Self::Dispatch => match store.reserve(key, two_phase(OWNER), None).await {
                Ok(ReserveVerdict::Proceed { fence, .. }) => {
                    Some(Claim { owner: OwnerToken([OWNER; 16]), fence })
                }
                other => panic!("expected a claim: {other:?}"),
            },
            Self::Busy | Self::Mismatch | Self::Renew | Self::Finish | Self::Release => {
                Some(proceed(store, key, OWNER).await)
            }
            Self::Replay => {
                let claim = proceed(store, key, OWNER).await;
                store.finish(key, finish(claim, b"done")).await.expect("stored");
                Some(claim)
            }
        }
    }

    /// Makes the call of this step.
    fn call<'a>(
        self,
        store: &'a dyn Store,
        key: &'a Identity,
        claim: Option<Claim>,
    ) -> BoxFuture<'a, Result<VerdictKind, Error>> {
        let mine = move || claim.expect("a claim");
        Box::pin(async move {
            Ok(match self {
                Self::Reserve => VerdictKind::Reserve(discriminant(
                    &store.reserve(key, reserve(OWNER), None).await?,
                )),
                Self::Replay | Self::Busy => VerdictKind::Reserve(discriminant(
                    &store.reserve(key, reserve(OTHER), None).await?,
                )),
                Self::Mismatch => {
                    let result = store.reserve(key, other_request(OTHER), None).await?;
                    VerdictKind::Reserve(discriminant(&result))
                }
                Self::Dispatch => {
                    let event = Dispatch { claim: mine(), lease: LEASE, retention: RETENTION };
                    VerdictKind::Dispatch(discriminant(&store.dispatch(key, event).await?))
                }
                Self::Renew => {
                    let event = Renew { claim: mine(), lease: LEASE, retention: RETENTION };
                    VerdictKind::Renew(discriminant(&store.renew(key, event).await?))
                }
                Self::Finish => {
                    let result = store.finish(key, finish(mine(), b"done")).await?;
                    VerdictKind::Finish(discriminant(&result))
                }
                Self::Release => {
                    let Claim { owner, fence } = mine();
                    let event = Release { owner, fence: Some(fence) };
                    VerdictKind::Release(discriminant(&store.release(key, event).await?))
                }
            })
        })
    }

    /// Checks, after the retry, who may proceed and that the key can be finished.
    async fn assert_outcome(self, store: &dyn Store, key: &Identity, claim: Option<Claim>) {
        let others_verdict = store.reserve(key, reserve(OTHER), None).await.expect("a verdict");
        match self {
            Self::Release => {
                assert!(
                    matches!(others_verdict, ReserveVerdict::Proceed { .. }),
                    "{others_verdict:?}"
                );
                return;
            }
            Self::Finish | Self::Replay => {
                assert!(
                    matches!(others_verdict, ReserveVerdict::Replay { .. }),
                    "{others_verdict:?}"
                );
            }
            Self::Reserve | Self::Busy | Self::Mismatch | Self::Dispatch | Self::Renew => {
                assert!(
                    matches!(others_verdict, ReserveVerdict::Busy { .. }),
                    "{others_verdict:?}"
                );
                let claim = match claim {
                    Some(claim) => claim,
                    // The same owner gets the same reservation.
                    None => proceed(store, key, OWNER).await,
                };
                let result = store.finish(key, finish(claim, b"done")).await.expect("stored");
                assert_eq!(result, FinishVerdict::Stored);
            }
        }
        assert_eq!(replayed(store, key).await, b"done");
    }
}

/// A server, and a store that is connected to it directly.
struct Fixture {
    server: RedisServer,
    direct: RedisStore,
}

impl Fixture {
    async fn new() -> Self {
        let server = RedisServer::start();
        let direct = redis_store(redis_config(&server)).await;
        Self { server, direct }
    }

    /// A store behind a proxy of its own.
    async fn behind(&self, config: &RedisConfig) -> (FaultProxy, RedisStore) {
        let address = SocketAddr::from(([127, 0, 0, 1], self.server.port()));
        let proxy = FaultProxy::start(address);
        let url = format!("redis://{}", proxy.address());
        let store = redis_store(RedisConfig { url, ..config.clone() }).await;
        (proxy, store)
    }

    /// Measures the bytes of the step in this direction, and returns its verdict too.
    async fn measure(
        &self,
        step: Step,
        toward: Toward,
        flush_scripts: bool,
    ) -> (usize, VerdictKind) {
        let config = redis_config(&self.server);
        let (proxy, store) = self.behind(&config).await;
        let key = id(u64::MAX);
        let claim = step.prepare(&self.direct, &key).await;
        if flush_scripts {
            self.server.cli(&["SCRIPT", "FLUSH"]);
        }
        let from = Since::next(key.to_hex());
        proxy.arm(Cut { toward, after: usize::MAX, how: How::Close, from });
        let result = step.call(&store, &key, claim).await.expect("nothing is cut");
        let length = proxy.disarm();
        assert!(length >= 4, "{step:?} {toward:?}: {length}");
        self.server.cli(&["DEL", &support::redis_name(&key)]);
        (length, result)
    }

    /// Makes one cut, and checks the outcome.
    async fn cut(&self, case: Case, config: &RedisConfig) {
        let Case { step, toward, how, after, length, result, number, flush_scripts } = case;
        let context = format!("{step:?}, {how:?} {toward:?} after {after} of {length} bytes");
        let key = id(number);
        let (proxy, store) = self.behind(config).await;
        let claim = step.prepare(&self.direct, &key).await;
        if flush_scripts {
            self.server.cli(&["SCRIPT", "FLUSH"]);
        }
        proxy.arm(Cut { toward, after, how, from: Since::next(key.to_hex()) });
        match step.call(&store, &key, claim).await {
            // The reply may be shorter than the measured one, and so arrive whole.
            Ok(verdict) if step == Step::Busy && verdict == result && after + 4 > length => {
                proxy.disarm();
            }
            Ok(verdict) => panic!("{context}: told {verdict:?} by half an answer"),
            // After `NOSCRIPT` the call is not applied.
            Err(error) if flush_scripts && error.certainty() == Certainty::NotApplied => {
                proxy.until_cuts(1).await;
            }
            Err(error) => {
                assert_eq!(error.certainty(), Certainty::MaybeApplied, "{context}: {error}");
                proxy.until_cuts(1).await;
            }
        }
        assert!(store.ready(TIMEOUT).await.ready, "{context}: not connected again");
        let again = step.call(&store, &key, claim).await.expect("a verdict");
        assert_eq!(again, result, "{context}: the same call sent again");
        step.assert_outcome(&store, &key, claim).await;
    }
}

#[derive(Clone, Copy, Debug)]
struct Case {
    step: Step,
    toward: Toward,
    how: How,
    after: usize,
    length: usize,
    result: VerdictKind,
    number: u64,
    /// Run `SCRIPT FLUSH` before the call.
    flush_scripts: bool,
}

/// Cuts this step at every offset, and prints the result for the fault matrix.
async fn cut_everywhere(ids: &[&str], step: Step, toward: Toward, flush_scripts: bool) {
    let fixture = Fixture::new().await;
    let (length, result) = fixture.measure(step, toward, flush_scripts).await;
    let stride = if toward == Toward::Client { 1 } else { STRIDE };
    let mut cases = Vec::new();
    for how in [How::Close, How::Reset] {
        for after in places(length, stride) {
            let number = cases.len() as u64;
            cases.push(Case { step, toward, how, after, length, result, number, flush_scripts });
        }
    }
    let config = redis_config(&fixture.server);
    let tried = cases.len();
    // `SCRIPT FLUSH` affects the whole server, so these cases run one at a time.
    let concurrency = if flush_scripts { 1 } else { CONCURRENCY };
    futures::stream::iter(cases)
        .map(|case| fixture.cut(case, &config))
        .buffer_unordered(concurrency)
        .collect::<Vec<()>>()
        .await;
    for id in ids {
        println!(
            "observed {id}: executions=1 duplicates=0 stuck=0; {tried} cuts, FIN and RST, in \
             {length} bytes"
        );
    }
}

macro_rules! cuts {
    ($($name:ident: $ids:expr, $step:ident, $toward:ident, $flush_scripts:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            cut_everywhere(&$ids, Step::$step, Toward::$toward, $flush_scripts).await;
        }
    )*};
}

cuts! {
    fault_c3_the_go_is_cut_at_every_byte: ["C3.bytes"], Reserve, Client, false;
    fault_c3_a_replay_is_cut_at_every_byte: ["C3.replay"], Replay, Client, false;
    fault_c3_busy_is_cut_at_every_byte: ["C3.busy"], Busy, Client, false;
    fault_c3_a_mismatch_is_cut_at_every_byte: ["C3.mismatch"], Mismatch, Client, false;
    fault_d3_the_go_of_two_phases_is_cut_at_every_byte: ["D3"], Dispatch, Client, false;
    fault_g1_the_response_to_an_ending_is_cut_at_every_byte: ["G1"], Finish, Client, false;
    fault_g1_the_response_to_a_release_is_cut_at_every_byte: ["G1.release"], Release, Client, false;
    fault_i7_the_response_to_a_renewal_is_cut_at_every_byte: ["I7.cut"], Renew, Client, false;
    fault_c7_forgotten_scripts_and_a_cut_at_every_byte: ["C7.cut"], Reserve, Client, true;
    fault_c2_a_reservation_is_cut_at_every_byte: ["C2.reserve"], Reserve, Server, false;
    fault_c2_a_dispatch_is_cut_at_every_byte: ["C2.dispatch"], Dispatch, Server, false;
    fault_c2_an_ending_is_cut_at_every_byte: ["C2.finish"], Finish, Server, false;
    fault_c2_a_release_is_cut_at_every_byte: ["C2.release"], Release, Server, false;
}

/// The number of concurrent calls on one connection.
const CALLERS: u8 = 4;

/// Repeats or delays the replies from some byte on. No call may get another call's reply.
async fn garbled(how: How, id_of_row: &str) {
    let fixture = Fixture::new().await;
    let config = redis_config(&fixture.server);
    let (proxy, store) = fixture.behind(&config).await;
    let from = Since::next("EVALSHA");
    proxy.arm(Cut { toward: Toward::Client, after: usize::MAX, how, from: from.clone() });
    let keys = |case: usize| (0..CALLERS).map(move |n| id(case as u64 * 100 + u64::from(n)));
    let reserve_all = async |store: &RedisStore, case: usize| {
        let calls = keys(case).zip(1..).map(|(key, owner)| async move {
            (key, owner, store.reserve(&key, reserve(owner), None).await)
        });
        futures::future::join_all(calls).await
    };
    for (_, _, result) in reserve_all(&store, usize::MAX / 1_000).await {
        result.expect("nothing is garbled yet");
    }
    let length = proxy.disarm();
    let cases = places(length, 3);
    let lost: usize = futures::stream::iter(cases.iter().copied().enumerate())
        .map(|(case, after)| {
            let (fixture, config, from, reserve_all, keys) =
                (&fixture, &config, &from, &reserve_all, &keys);
            async move {
                let (proxy, store) = fixture.behind(config).await;
                proxy.arm(Cut { toward: Toward::Client, after, how, from: from.clone() });
                let mut lost = 0;
                for (key, owner, result) in reserve_all(&store, case).await {
                    let record = fixture.direct.peek(&key).await.expect("seen");
                    match result {
                        Ok(ReserveVerdict::Proceed { fence, .. }) => {
                            let claim = Claim { owner: OwnerToken([owner; 16]), fence };
                            let held = record.expect("who proceeds has a record").claim;
                            assert_eq!(held, claim, "after {after}: another call's answer");
                        }
                        Ok(other) => panic!("after {after}: {other:?}"),
                        Err(error) => {
                            assert!(
                                record.is_none() || error.certainty() == Certainty::MaybeApplied,
                                "after {after}: {error:?}"
                            );
                            lost += 1;
                        }
                    }
                }
                // The connection may break now, or later when the extra bytes are read.
                for (key, owner) in keys(case).zip(1..) {
                    let (result, _) = reserve_with_retries(&store, &key, reserve(owner)).await;
                    assert!(
                        matches!(result, ReserveVerdict::Proceed { .. }),
                        "{after}: {result:?}"
                    );
                }
                lost
            }
        })
        .buffer_unordered(CONCURRENCY)
        .fold(0, |sum, lost| std::future::ready(sum + lost))
        .await;
    println!(
        "observed {id_of_row}: executions=1 duplicates=0 stuck=0; {} places in {length} bytes, \
         {lost} answers lost, none taken for another call's",
        cases.len()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_c12_repeated_responses_are_nobody_elses() {
    garbled(How::Repeat, "C12.repeated").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_c3_late_responses_are_still_their_own() {
    garbled(How::Delay, "C3.late").await;
}
