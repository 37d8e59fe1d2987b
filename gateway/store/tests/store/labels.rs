//! What the conformance clauses cannot see of labels: their stored bytes, expiry and sealing.

use std::sync::Arc;
use std::time::Duration;

use oncegate_core::{Finish, Renew, Reserve};
use oncegate_store::{
    EmbeddedOptions, EmbeddedStore, Keyring, Label, LedgerPage, MemoryStore, SealedOptions,
    SealedStore, SealingKey, Store, UnsealedPolicy,
};
use oncegate_test_support::redis::RedisServer;

use crate::support::calls::{finish, id, label, labelled, reserve};
use crate::support::{Embedded, clock, redis_config, redis_name, redis_store};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

#[tokio::test]
async fn redis_expires_a_label_with_its_record_and_deletes_it_with_the_response() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let name = redis_name(&id(1));
    let expiries = || [&name, &format!("{name}l")].map(|key| server.cli(&["PEXPIRETIME", key]));
    let claim = labelled(&store, &id(1), reserve(1)).await;
    let reserved = expiries();
    assert_eq!(reserved[0], reserved[1]);
    store.renew(&id(1), Renew { claim, lease: DAY, retention: 9 * DAY }).await.expect("renewed");
    let renewed = expiries();
    assert!(renewed[0] == renewed[1] && renewed != reserved, "{renewed:?}");
    store.finish(&id(1), finish(claim, b"paid")).await.expect("stored");
    assert_eq!(server.cli(&["KEYS", "*"]), name);
}

#[tokio::test]
async fn a_full_redis_swaps_metadata_with_its_lifetime() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    server.cli(&["CONFIG", "SET", "maxmemory", "1"]);
    assert!(store.reserve(&id(1), reserve(1), None).await.is_err());
    assert!(store.swap_metadata("lock", None, Some(vec![1]), 400 * DAY).await.expect("an answer"));
    let seconds: u64 = server.cli(&["TTL", "test:{memo-lock}"]).parse().expect("a number");
    assert_eq!(seconds.div_ceil(DAY.as_secs()), 400);
}

#[tokio::test]
async fn the_sweep_carries_a_label_along_and_a_backup_has_it_and_the_ledger() {
    let subject = Embedded::new(clock()).await;
    let (store, first) = (&*subject.store, reserve(1));
    let claim = labelled(store, &id(1), first.clone()).await;
    store.renew(&id(1), Renew { claim, lease: DAY, retention: 9 * DAY }).await.expect("renewed");
    subject.clock.pass(first.lease + first.retention);
    assert_eq!(store.sweep().await.expect("swept"), 1);
    let page = LedgerPage::from([("pay/fresh".to_owned(), 7)]);
    store.note(5, page.clone()).await.expect("noted");

    let dir = tempfile::tempdir().expect("a directory");
    store.backup(&dir.path().join("backup")).await.expect("a backup");
    let options = EmbeddedOptions { clock: subject.clock.clone(), ..Default::default() };
    let backup = EmbeddedStore::open(&dir.path().join("backup"), options).await.expect("a store");
    assert_eq!(backup.label(&id(1), claim.owner).await.expect("read"), Some(label()));
    assert_eq!(backup.noted(5).await.expect("read"), page);
}

#[tokio::test]
async fn a_response_leaves_the_disk_after_its_own_retention_and_not_that_of_its_reservation() {
    let subject = Embedded::new(clock()).await;
    let store = &*subject.store;
    let claim = labelled(store, &id(1), Reserve { retention: 30 * DAY, ..reserve(1) }).await;
    store
        .finish(&id(1), Finish { retention: DAY, ..finish(claim, b"paid") })
        .await
        .expect("stored");
    subject.clock.pass(DAY);
    assert_eq!(store.sweep().await.expect("swept"), 0);
}

#[tokio::test]
async fn a_sealed_label_opens_only_with_its_key_at_its_identity() {
    let inner: Arc<dyn Store> = Arc::new(MemoryStore::new(clock()));
    let sealed = |byte, unsealed| {
        let key = SealingKey::new("one", &[byte; 32]).expect("a key");
        let ring = Keyring::new(vec![key], Some("one")).expect("a ring");
        SealedStore::new(inner.clone(), ring, SealedOptions { compress_above: None, unsealed })
    };
    let (store, owner) = (sealed(1, UnsealedPolicy::Accept), reserve(1).owner);
    let read = async |store: &dyn Store, n| store.label(&id(n), owner).await.expect("read");
    labelled(&store, &id(1), reserve(1)).await;
    let stored = read(&*inner, 1).await.expect("a label");
    for part in [&stored.digests, &stored.secret] {
        assert!(!String::from_utf8_lossy(part).contains("the-"));
    }
    assert_eq!(read(&store, 1).await, Some(label()));
    assert_eq!(read(&sealed(2, UnsealedPolicy::Accept), 1).await, None, "another key");

    let swapped = Label { digests: stored.secret.clone(), secret: stored.digests.clone() };
    for (n, label) in [(2, stored), (1, swapped), (3, label())] {
        inner.release(&id(n), oncegate_core::Release { owner, fence: None }).await.expect("free");
        inner.reserve(&id(n), reserve(1), Some(label)).await.expect("a verdict");
    }
    assert_eq!((read(&store, 1).await, read(&store, 2).await), (None, None));
    assert_eq!(read(&store, 3).await, Some(label()), "from before sealing");
    assert_eq!(read(&sealed(1, UnsealedPolicy::Refuse), 3).await, None);
}
