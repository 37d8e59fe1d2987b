//! Records as bytes: every kind survives a copy between the embedded store and Redis.

use std::time::Duration;

use oncegate_core::{Ending, Finish, Identity, Reserve, ReserveVerdict, Timestamp, UnknownReason};
use oncegate_store::{Clock, Extent, LedgerPage, RawStore, Store};
use oncegate_test_support::redis::RedisServer;

use crate::support::calls::{finish, id, label, labelled, replayed, reserve};
use crate::support::{Embedded, redis_config, redis_name, redis_store};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const NO_DEADLINE: Timestamp = Timestamp(u64::MAX);

async fn copy(from: &dyn RawStore, to: &dyn RawStore, ids: &[Identity]) {
    let records = from.export(ids, Extent::Whole).await.expect("exported");
    to.import(ids.iter().copied().zip(records).collect(), NO_DEADLINE).await.expect("imported");
}

async fn listed(store: &dyn RawStore) -> Vec<Identity> {
    let mut ids = store.identities().await.expect("listed");
    ids.sort();
    ids.dedup();
    ids
}

#[tokio::test]
async fn every_kind_of_record_goes_to_redis_and_back_with_its_expiry() {
    let (first, last) = (Embedded::new(Clock::wall()).await, Embedded::new(Clock::wall()).await);
    let server = RedisServer::start();
    let (source, redis) = (&*first.store, redis_store(redis_config(&server)).await);
    let unknown = Ending::Unknown { reason: UnknownReason::ConnectionLost, response: None };
    for n in 1..=4 {
        let claim = labelled(source, &id(n), Reserve { refuse_for: DAY, ..reserve(1) }).await;
        let done = Finish { refuse_for: DAY, ..finish(claim, &[7; 300]) };
        let ending = match n {
            1 => done,
            2 => Finish { ending: unknown.clone(), ..done },
            // Only its marker is left.
            3 => Finish { retention: Duration::ZERO, ..done },
            _ => continue,
        };
        source.finish(&id(n), ending).await.expect("stored");
    }
    source.plant(&id(5), b"of a later release").await.expect("planted");
    let ids = listed(source).await;
    assert_eq!(ids, [1, 2, 3, 4, 5].map(id));
    copy(source, &redis, &ids).await;
    assert_eq!(listed(&redis).await, ids);
    copy(&redis, &*last.store, &ids).await;

    let originals = source.export(&ids, Extent::Header).await.expect("exported");
    for store in [&redis as &dyn RawStore, &*last.store] {
        let copies = store.export(&ids, Extent::Header).await.expect("exported");
        let pairs = originals.iter().flatten().zip(copies.iter().flatten());
        let seen: Vec<_> = pairs.map(|(a, b)| (a.is_same_as(b), b.is_running())).collect();
        assert_eq!(
            seen,
            [(true, false), (true, false), (true, false), (true, true), (false, false)]
        );
        for id in &ids {
            assert_eq!(store.peek(id).await.expect("read"), source.peek(id).await.expect("read"));
        }
        assert_eq!(replayed(store, &id(1)).await, [7; 300]);
        assert_eq!(store.label(&id(2), reserve(1).owner).await.expect("read"), Some(label()));
        let verdict = store.reserve(&id(3), reserve(2), None).await;
        assert!(matches!(verdict, Ok(ReserveVerdict::Expired { .. })), "{verdict:?}");
    }
    let expiry = |n, suffix| server.cli(&["PEXPIRETIME", &(redis_name(&id(n)) + suffix)]);
    let expires = source.peek(&id(2)).await.expect("read").expect("a record").expires_at;
    let expected = [expires, expires, expires.after(DAY)].map(|at| at.0.div_ceil(1000).to_string());
    assert_eq!(["", "l", "x"].map(|suffix| expiry(2, suffix)), expected);
    assert_eq!(expiry(5, ""), "-1");

    for store in [&redis as &dyn RawStore, &*last.store] {
        store
            .import(ids.iter().map(|id| (*id, None)).collect(), NO_DEADLINE)
            .await
            .expect("removed");
        assert!(listed(store).await.is_empty());
    }
    assert_eq!(server.cli(&["DBSIZE"]), "0");
}

#[tokio::test]
async fn redis_refuses_an_import_after_its_deadline() {
    let server = RedisServer::start();
    let redis = redis_store(redis_config(&server)).await;
    let deadline = redis.time().await.expect("the time");
    labelled(&redis, &id(1), reserve(1)).await;
    let late = redis.import(vec![(id(1), None)], deadline).await.expect_err("too late");
    assert!(late.to_string().contains("after its deadline"), "{late}");
    assert!(redis.replace_page(1, LedgerPage::default(), deadline).await.is_err());
    assert_eq!(listed(&redis).await, [id(1)]);
    redis.import(vec![(id(1), None)], deadline.after(DAY)).await.expect("in time");
    assert!(listed(&redis).await.is_empty());
}
