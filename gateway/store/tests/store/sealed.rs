//! Sealed records: the conformance clauses on every store, key rotation, and records that do not
//! open.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use oncegate_core::*;
use oncegate_store::conformance::Subject;
use oncegate_store::{
    Clock, EmbeddedOptions, EmbeddedStore, Keyring, MemoryStore, RedisStore, ScanFilter,
    SealedOptions, SealedStore, SealingKey, Store, UnsealedPolicy, list_all,
};
use oncegate_test_support::redis::RedisServer;

use crate::support;
use crate::support::calls::{finish, id, proceed, reserve};
use crate::support::files::without_trailing_zeros;
use crate::support::{clock, redis_config, redis_name, redis_store};

const OPTIONS: SealedOptions =
    SealedOptions { compress_above: Some(64), unsealed: UnsealedPolicy::Refuse };
const ACCEPTING: SealedOptions = SealedOptions { unsealed: UnsealedPolicy::Accept, ..OPTIONS };

fn key(name: &str) -> SealingKey {
    let mut secret = [0; 32];
    secret[..name.len()].copy_from_slice(name.as_bytes());
    SealingKey::new(name, &secret).expect("a key")
}

/// A keyring whose first key is current.
fn ring(names: &[&str]) -> Keyring {
    let keys = names.iter().map(|name| key(name)).collect();
    Keyring::new(keys, names.first().copied()).expect("a ring")
}

fn sealed(inner: &Arc<dyn Store>, names: &[&str]) -> SealedStore {
    SealedStore::new(inner.clone(), ring(names), OPTIONS)
}

fn memory() -> (Arc<MemoryStore>, Arc<dyn Store>, Clock) {
    let clock = clock();
    let store = Arc::new(MemoryStore::new(clock.clone()));
    (store.clone(), store, clock)
}

/// A sealed store as a subject of the clauses.
struct Sealed<S> {
    inner: S,
    store: SealedStore,
}

impl<S: Subject> Subject for Sealed<S> {
    fn store(&self) -> &dyn Store {
        &self.store
    }

    fn pass(&self, span: Duration) {
        self.inner.pass(span);
    }

    fn plant<'a>(&'a self, id: &'a Identity, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
        self.inner.plant(id, bytes)
    }
}

/// A second store on the server of the subject `rest`.
struct Shared<S> {
    store: Arc<dyn Store>,
    rest: S,
}

mod on_memory {
    use super::*;

    struct Memory(Arc<MemoryStore>, Clock);

    impl Subject for Memory {
        fn store(&self) -> &dyn Store {
            &*self.0
        }

        fn pass(&self, span: Duration) {
            self.1.pass(span);
        }

        fn plant<'a>(&'a self, id: &'a Identity, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
            self.0.plant(id, bytes);
            Box::pin(std::future::ready(()))
        }
    }

    async fn subject() -> impl Subject {
        let (memory, store, clock) = memory();
        Sealed { inner: Memory(memory, clock), store: sealed(&store, &["a", "b"]) }
    }

    oncegate_store::conformance!(subject);
}

mod on_redis {
    use super::*;

    impl Subject for Shared<support::Redis> {
        fn store(&self) -> &dyn Store {
            &*self.store
        }

        fn pass(&self, span: Duration) {
            self.rest.pass(span);
        }

        fn plant<'a>(&'a self, id: &'a Identity, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
            self.rest.plant(id, bytes)
        }
    }

    async fn subject() -> impl Subject {
        let rest = support::Redis::new(clock()).await;
        let config = redis_config(&rest.server);
        let store = RedisStore::with_test_clock(config, rest.clock.clone()).expect("settings");
        assert!(store.ready(support::TIMEOUT).await.ready);
        let store: Arc<dyn Store> = Arc::new(store);
        let sealing = sealed(&store, &["a", "b"]);
        Sealed { inner: Shared { store, rest }, store: sealing }
    }

    oncegate_store::conformance!(subject);
}

mod on_disk {
    use super::*;

    async fn subject() -> impl Subject {
        let inner = support::Embedded::new(clock()).await;
        let store: Arc<dyn Store> = inner.store.clone();
        Sealed { store: sealed(&store, &["a", "b"]), inner }
    }

    oncegate_store::conformance!(subject);
}

async fn verdict_of(store: &dyn Store, n: u64, owner: u8) -> ReserveVerdict {
    store.reserve(&id(n), reserve(owner), None).await.expect("a verdict")
}

fn is_unreadable(result: &ReserveVerdict) -> bool {
    matches!(result, ReserveVerdict::Unknown { reason: UnknownReason::Unreadable, response: None })
}

async fn done(store: &dyn Store, n: u64, body: &[u8]) {
    let claim = proceed(store, &id(n), 1).await;
    let stored = store.finish(&id(n), finish(claim, body)).await.expect("stored");
    assert_eq!(stored, FinishVerdict::Stored);
}

fn replays(result: &ReserveVerdict, body: &[u8]) -> bool {
    matches!(result, ReserveVerdict::Replay { response, .. } if response.body == body)
}

#[tokio::test]
async fn old_records_open_after_a_rotation_and_not_without_their_key() {
    let (_, store, _) = memory();
    let before = sealed(&store, &["a"]);
    done(&before, 1, b"under a").await;
    let held = proceed(&before, &id(2), 1).await;

    let rotated = sealed(&store, &["b", "a"]);
    assert!(replays(&verdict_of(&rotated, 1, 2).await, b"under a"));
    // An execution that began under the old key finishes under the new one.
    assert!(matches!(verdict_of(&rotated, 2, 2).await, ReserveVerdict::Busy { .. }));
    rotated.finish(&id(2), finish(held, b"under b")).await.expect("stored");
    done(&rotated, 3, b"under b").await;

    let dropped = sealed(&store, &["b"]);
    let unknown = verdict_of(&dropped, 1, 2).await;
    assert!(is_unreadable(&unknown), "{unknown:?}");
    let retry = Reserve { on_unknown: OnUnknown::Retry, ..reserve(2) };
    let unknown = dropped.reserve(&id(1), retry, None).await.expect("a verdict");
    assert!(is_unreadable(&unknown), "never a run, also where retries may run: {unknown:?}");
    assert!(replays(&verdict_of(&dropped, 2, 2).await, b"under b"));
    assert!(replays(&verdict_of(&dropped, 3, 2).await, b"under b"));
    // The record opens again when its key is back.
    assert!(replays(&verdict_of(&rotated, 1, 2).await, b"under a"));
}

#[tokio::test]
async fn another_key_of_the_same_name_is_another_key() {
    let (_, store, _) = memory();
    done(&sealed(&store, &["a"]), 1, b"done").await;
    let secret = [9; 32];
    let imposter = Keyring::new(vec![SealingKey::new("a", &secret).expect("a key")], Some("a"));
    let imposter = SealedStore::new(store, imposter.expect("a ring"), OPTIONS);
    let unknown = verdict_of(&imposter, 1, 2).await;
    assert!(is_unreadable(&unknown), "{unknown:?}");
}

#[tokio::test]
async fn a_running_call_under_a_key_that_is_not_here_is_unknown_and_not_a_mismatch() {
    let (_, store, _) = memory();
    proceed(&sealed(&store, &["a"]), &id(1), 1).await;
    let unknown = verdict_of(&sealed(&store, &["b"]), 1, 2).await;
    assert!(is_unreadable(&unknown), "{unknown:?}");
    let unknown = verdict_of(&SealedStore::new(store, Keyring::default(), ACCEPTING), 1, 2).await;
    assert!(is_unreadable(&unknown), "{unknown:?}");
}

#[tokio::test]
async fn another_request_is_a_mismatch_under_every_key() {
    let (_, store, _) = memory();
    done(&sealed(&store, &["a"]), 1, b"done").await;
    let other = Fingerprint { version: 1, digest: [0x77; 32] };
    for names in [&["a"][..], &["b", "a"]] {
        let event = Reserve { fingerprint: other, ..reserve(2) };
        let result = sealed(&store, names).reserve(&id(1), event, None).await.expect("a verdict");
        assert_eq!(result, ReserveVerdict::Mismatch);
    }
}

#[tokio::test]
async fn sealing_is_switched_on_under_traffic_and_off_again() {
    let (_, store, _) = memory();
    done(&*store, 1, b"plain").await;
    proceed(&*store, &id(2), 1).await;
    let accepting = SealedStore::new(store.clone(), ring(&["a"]), ACCEPTING);
    assert!(replays(&verdict_of(&accepting, 1, 2).await, b"plain"));
    assert!(matches!(verdict_of(&accepting, 2, 2).await, ReserveVerdict::Busy { .. }));
    assert!(
        matches!(verdict_of(&accepting, 2, 1).await, ReserveVerdict::Proceed { .. }),
        "its owner"
    );
    done(&accepting, 3, b"sealed").await;
    // With `Refuse`, a writer without a key cannot forge a response.
    let refusing = sealed(&store, &["a"]);
    assert!(is_unreadable(&verdict_of(&refusing, 1, 2).await));
    assert!(is_unreadable(&verdict_of(&refusing, 2, 2).await));
    assert!(replays(&verdict_of(&refusing, 3, 2).await, b"sealed"));
    // Without a current key, the keys only open.
    let off = Keyring::new(vec![key("a")], None).expect("a ring");
    let off = SealedStore::new(store.clone(), off, ACCEPTING);
    assert!(replays(&verdict_of(&off, 3, 2).await, b"sealed"));
    done(&off, 4, b"plain again").await;
    assert!(replays(&verdict_of(&*store, 4, 2).await, b"plain again"));
}

#[tokio::test]
async fn a_compressed_response_is_read_by_every_wrapper_that_accepts_unsealed_records() {
    let (_, store, _) = memory();
    let (body, keyless) = ([b'x'; 5000], Keyring::default());
    let compressing = SealedStore::new(store.clone(), keyless, ACCEPTING).with_compression(true);
    done(&compressing, 1, &body).await;
    assert!(!replays(&verdict_of(&*store, 1, 2).await, &body), "it is stored as it came");
    for ring in [Keyring::default(), ring(&["a"])] {
        let reader = SealedStore::new(store.clone(), ring, ACCEPTING);
        assert!(replays(&verdict_of(&reader, 1, 2).await, &body));
    }
    assert!(is_unreadable(&verdict_of(&sealed(&store, &["a"]), 1, 2).await));
}

/// Two gateways in the middle of a rotation: the new key is current for one of them only.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_gateways_in_mid_rotation_let_one_caller_proceed() {
    let server = RedisServer::start();
    let mut stores: Vec<Arc<SealedStore>> = Vec::new();
    for names in [["a", "b"], ["b", "a"]] {
        let store: Arc<dyn Store> = Arc::new(redis_store(redis_config(&server)).await);
        stores.push(Arc::new(sealed(&store, &names)));
    }
    for n in 0..40 {
        let callers = (0..8u8).map(|owner| {
            let store = stores[usize::from(owner % 2)].clone();
            tokio::spawn(async move { (owner, verdict_of(&*store, n, owner).await) })
        });
        let mut winners = Vec::new();
        for caller in join_all(callers).await {
            let (owner, result) = caller.expect("no panic");
            if let ReserveVerdict::Proceed { fence, .. } = result {
                winners.push((owner, fence));
            } else {
                assert!(matches!(result, ReserveVerdict::Busy { .. }), "key {n}: {result:?}");
            }
        }
        let [(owner, fence)] = winners[..] else { panic!("key {n}: {winners:?}") };
        // Both gateways replay the response, whichever wrote it.
        let claim = Claim { owner: OwnerToken([owner; 16]), fence };
        let winner = &stores[usize::from(owner % 2)];
        winner.finish(&id(n), finish(claim, &n.to_be_bytes())).await.expect("stored");
        for store in &stores {
            assert!(replays(&verdict_of(&**store, n, 99).await, &n.to_be_bytes()));
        }
    }
}

#[tokio::test]
async fn responses_that_were_swapped_are_unknown() {
    let server = RedisServer::start();
    let store: Arc<dyn Store> = Arc::new(redis_store(redis_config(&server)).await);
    let store = sealed(&store, &["a"]);
    done(&store, 1, b"one").await;
    done(&store, 2, b"two").await;
    let [one, two] = [1, 2].map(|n| redis_name(&id(n)));
    assert_eq!(server.cli(&["COPY", &one, "spare"]), "1");
    assert_eq!(server.cli(&["COPY", &two, &one, "REPLACE"]), "1");
    assert_eq!(server.cli(&["COPY", "spare", &two, "REPLACE"]), "1");
    for n in [1, 2] {
        let swapped = verdict_of(&store, n, 9).await;
        // The stored tag is bound to the other identity, so it does not match.
        assert_eq!(swapped, ReserveVerdict::Mismatch, "never the other's answer");
        let seen = store.peek(&id(n)).await.expect("seen").expect("there");
        let unreadable = UnknownReason::Unreadable;
        assert!(matches!(seen.state, State::Unknown { reason, .. } if reason == unreadable));
    }
}

/// Flips every bit of a stored record. The verdict is the true response or unknown, except for a
/// changed fingerprint (a mismatch) or expiry time.
#[tokio::test]
async fn a_flipped_bit_never_replays_a_different_response() {
    let (memory, store, _) = memory();
    let sealing = sealed(&store, &["a"]);
    done(&sealing, 1, b"the answer").await;
    let kept = store.peek(&id(1)).await.expect("seen").expect("there");
    let whole = oncegate_store::record::encode(&kept);
    let fingerprint_and_state = 0..35;
    for at in 0..whole.len() {
        for bit in 0..8 {
            let mut changed = whole.clone();
            changed[at] ^= 1 << bit;
            memory.plant(&id(1), &changed);
            let result = verdict_of(&sealing, 1, 2).await;
            let is_true = is_unreadable(&result)
                || replays(&result, b"the answer")
                // The expiry time (bytes 67 to 74) is not sealed, so a flip can make the record
                // expire.
                || matches!(result, ReserveVerdict::Proceed { .. }) && (67..75).contains(&at)
                || result == ReserveVerdict::Mismatch && fingerprint_and_state.contains(&at);
            assert!(is_true, "byte {at}, bit {bit}: {result:?}");
        }
    }
}

#[tokio::test]
async fn nothing_of_a_response_or_a_fingerprint_is_in_redis_or_on_disk() {
    const CANARY: &[u8] = b"canary-in-a-body-that-compresses-well";
    let server = RedisServer::start();
    let dir = tempfile::tempdir().expect("a directory");
    let redis: Arc<dyn Store> = Arc::new(redis_store(redis_config(&server)).await);
    let disk = EmbeddedStore::open(dir.path(), EmbeddedOptions::default()).await.expect("a store");
    let disk: Arc<dyn Store> = Arc::new(disk);
    let digest = reserve(1).fingerprint.digest;
    for (place, inner) in [("redis", &redis), ("disk", &disk)] {
        for (sealing, expected) in [(true, false), (false, true)] {
            let n = u64::from(sealing);
            let body = [CANARY.repeat(3), vec![n as u8]].concat();
            let store: Arc<dyn Store> = match sealing {
                true => Arc::new(sealed(inner, &["a"])),
                false => inner.clone(),
            };
            done(&*store, n, &body).await;
            let stored = match place {
                "redis" => server.cli(&["GET", &redis_name(&id(n))]).into_bytes(),
                _ => Vec::new(),
            };
            if place == "redis" {
                assert_eq!(contains(&stored, &CANARY[..16]), expected, "{place}, {sealing}");
                assert_eq!(contains(&stored, &digest), expected, "{place}, {sealing}");
            } else if sealing {
                let all = everything_in(dir.path());
                assert!(!contains(&all, &CANARY[..16]) && !contains(&all, &digest));
            } else {
                let all = everything_in(dir.path());
                assert!(contains(&all, &CANARY[..16]) && contains(&all, &digest), "can be found");
            }
        }
    }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

fn everything_in(path: &Path) -> Vec<u8> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(path).expect("a directory").flatten() {
        match entry.path().is_dir() {
            true => all.extend(everything_in(&entry.path())),
            false => {
                let bytes = std::fs::read(entry.path()).unwrap_or_default();
                all.extend(without_trailing_zeros(&bytes));
            }
        }
    }
    all
}

#[tokio::test]
async fn operators_see_opened_records_and_can_settle_them() {
    let (_, store, _) = memory();
    let sealing = sealed(&store, &["a"]);
    let claim = proceed(&sealing, &id(1), 1).await;
    let ambiguous = StoredResponse { status: 502, headers: Vec::new(), body: b"perhaps".to_vec() };
    let ending = Ending::Unknown {
        reason: UnknownReason::AmbiguousStatus,
        response: Some(ambiguous.clone()),
    };
    let event = Finish { ending, ..finish(claim, b"") };
    sealing.finish(&id(1), event).await.expect("stored");
    let result = verdict_of(&sealing, 1, 2).await;
    let ReserveVerdict::Unknown { response: Some(response), .. } = result else {
        panic!("{result:?}")
    };
    assert_eq!(response, ambiguous);
    let listed = list_all(&sealing, 10, ScanFilter::Unknown).await.expect("a list");
    let [(_, record)] = &listed[..] else { panic!("{listed:?}") };
    assert!(matches!(&record.state, State::Unknown { response: Some(a), .. } if *a == ambiguous));
    let blind = sealed(&store, &["b"]).peek(&id(1)).await.expect("seen").expect("there");
    assert_eq!(blind.claim, record.claim, "all but its answer");
    assert!(matches!(
        blind.state,
        State::Unknown { reason: UnknownReason::Unreadable, response: None, .. }
    ));
    let found = StoredResponse { status: 201, headers: Vec::new(), body: b"it was done".to_vec() };
    let event = Resolve {
        fence: Some(claim.fence),
        resolution: Resolution::Done(found),
        retention: Duration::from_secs(60),
    };
    let resolved = sealing.resolve(&id(1), event).await.expect("a verdict");
    assert_eq!(resolved, ResolveVerdict::Resolved);
    let kept = store.peek(&id(1)).await.expect("seen").expect("there");
    assert!(matches!(&kept.state, State::Completed { response, .. } if response.status == 0));
    assert!(replays(&self::verdict_of(&sealing, 1, 3).await, b"it was done"));
}

/// What `store` receives of the messages that `send` publishes on the channel `joins`.
async fn received(store: &dyn Store, send: impl Future<Output = ()>) -> Vec<Vec<u8>> {
    let mut subscription = store.subscribe("joins").await.expect("subscribed").expect("channels");
    send.await;
    // The memory store has delivered when `publish` returns.
    let ready = || futures::FutureExt::now_or_never(subscription.recv()).flatten();
    let received = async { std::iter::from_fn(ready).collect() };
    tokio::task::coop::unconstrained(received).await
}

async fn publish(store: &dyn Store, message: &[u8]) {
    store.publish("joins", message.to_vec()).await.expect("published");
}

#[tokio::test]
async fn a_message_opens_with_every_key_of_the_ring_and_with_no_other() {
    let (_, inner, _) = memory();
    let send = async {
        for name in ["old", "foreign", "new"] {
            publish(&sealed(&inner, &[name]), name.as_bytes()).await;
        }
    };
    assert_eq!(received(&sealed(&inner, &["new", "old"]), send).await, [b"old", b"new"]);
}

#[tokio::test]
async fn a_message_that_is_not_sealed_follows_the_policy() {
    let (_, inner, _) = memory();
    let without_key = SealedStore::new(inner.clone(), Keyring::default(), ACCEPTING);
    let accepting = SealedStore::new(inner.clone(), ring(&["a"]), ACCEPTING);
    assert_eq!(received(&accepting, publish(&without_key, b"plain")).await, [b"plain"]);
    assert!(received(&sealed(&inner, &["a"]), publish(&without_key, b"plain")).await.is_empty());
}

#[tokio::test]
async fn a_message_that_is_changed_cut_or_moved_to_another_channel_is_dropped() {
    let (_, inner, _) = memory();
    let store = sealed(&inner, &["a"]);
    let mut other = inner.subscribe("other").await.expect("subscribed").expect("channels");
    store.publish("other", b"moved".to_vec()).await.expect("published");
    let moved = other.recv().await.expect("a message");
    let intact = received(&*inner, publish(&store, b"intact")).await.remove(0);
    let send = async {
        publish(&*inner, &moved).await;
        for at in 0..intact.len() {
            let mut changed = intact.clone();
            changed[at] ^= 1;
            publish(&*inner, &changed).await;
            publish(&*inner, &intact[..at]).await;
        }
        publish(&*inner, &intact).await;
    };
    assert_eq!(received(&store, send).await, [b"intact"]);
}
