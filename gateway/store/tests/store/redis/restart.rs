//! Redis stops, restarts, hangs, and loses its scripts.

use std::time::Duration;

use oncegate_core::{FinishVerdict, ReserveVerdict};
use oncegate_store::{Certainty, ErrorKind, RedisConfig, RedisStore, Store};
use oncegate_test_support::proxy::{FaultProxy, Network};
use oncegate_test_support::redis::RedisServer;

use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::topologies::reserve_with_retries;
use crate::support::{TIMEOUT, redis_config, redis_store};

/// Waits until the store has noticed that its connection is gone.
async fn until_disconnected(store: &RedisStore) {
    let gone = async {
        while store.health().ready {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, gone).await.expect("the loss was noticed");
}

#[tokio::test]
async fn a_killed_redis_is_noticed_and_used_again_after_its_restart() {
    let mut server =
        RedisServer::builder().config("appendonly", "yes").config("appendfsync", "always").start();
    let store = redis_store(redis_config(&server)).await;
    let claim = proceed(&store, &id(1), 1).await;

    server.kill();
    until_disconnected(&store).await;
    let refused = store.reserve(&id(2), reserve(1), None).await.expect_err("Redis is down");
    assert_eq!(refused.kind(), ErrorKind::Unavailable);
    assert_eq!(refused.certainty(), Certainty::NotApplied);
    assert!(store.health().problem.is_some());

    // Its scripts are gone, its records are not.
    server.restart();
    assert!(store.ready(TIMEOUT).await.ready);
    let result = store.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_eq!(result, FinishVerdict::Stored);
    assert_eq!(replayed(&store, &id(1)).await, b"done");
}

#[tokio::test]
async fn a_redis_that_forgot_everything_restores_what_is_finished() {
    let mut server = RedisServer::builder().config("appendonly", "no").start();
    let config = RedisConfig { allow_volatile: true, ..redis_config(&server) };
    let store = redis_store(config).await;
    let claim = proceed(&store, &id(1), 1).await;
    server.restart();
    until_disconnected(&store).await;
    assert!(store.ready(TIMEOUT).await.ready);
    let result = store.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    assert_eq!(result, FinishVerdict::Restored);
}

#[tokio::test]
async fn forgotten_scripts_are_not_noticed_by_callers() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let claim = proceed(&store, &id(1), 1).await;
    server.cli(&["SCRIPT", "FLUSH"]);
    store.finish(&id(1), finish(claim, b"done")).await.expect("stored");
    server.cli(&["SCRIPT", "FLUSH"]);
    assert_eq!(replayed(&store, &id(1)).await, b"done");
}

#[tokio::test]
async fn a_hanging_redis_times_out_and_its_late_responses_reach_nobody() {
    let server = RedisServer::start();
    let timeout = Duration::from_secs(1);
    let store = redis_store(RedisConfig { timeout, ..redis_config(&server) }).await;
    let claim = proceed(&store, &id(1), 1).await;
    store.finish(&id(1), finish(claim, b"of one")).await.expect("stored");

    server.pause();
    let late = store.reserve(&id(1), reserve(2), None).await.expect_err("it hangs");
    assert_eq!((late.kind(), late.certainty()), (ErrorKind::TimedOut, Certainty::MaybeApplied));
    let refused =
        store.reserve(&id(2), reserve(2), None).await.expect_err("its connection is gone");
    assert_eq!(refused.certainty(), Certainty::NotApplied);

    server.resume();
    assert!(store.ready(TIMEOUT).await.ready);
    // On the old connection, the next reply would belong to the call that timed out.
    let result = store.reserve(&id(3), reserve(1), None).await.expect("a verdict");
    assert!(matches!(result, ReserveVerdict::Proceed { .. }), "{result:?}");
    assert_eq!(replayed(&store, &id(1)).await, b"of one");
}

#[tokio::test]
async fn a_caller_that_leaves_does_not_shift_the_responses() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    for n in 0..20 {
        let claim = proceed(&store, &id(n), 1).await;
        store.finish(&id(n), finish(claim, &n.to_be_bytes())).await.expect("stored");
    }
    for n in 0..20u64 {
        let left =
            tokio::time::timeout(Duration::ZERO, store.reserve(&id(n), reserve(9), None)).await;
        drop(left);
        let next = (n + 7) % 20;
        assert_eq!(replayed(&store, &id(next)).await, next.to_be_bytes());
    }
}

#[tokio::test]
async fn a_slow_reply_does_not_close_the_shared_connection() {
    let server = RedisServer::start();
    let direct = redis_store(redis_config(&server)).await;
    for n in 0..4u64 {
        let claim = proceed(&direct, &id(n), 1).await;
        let body = [n as u8; 400 << 10];
        direct.finish(&id(n), finish(claim, &body)).await.expect("stored");
    }
    let claim = proceed(&direct, &id(4), 1).await;
    direct.finish(&id(4), finish(claim, b"small")).await.expect("stored");
    // Some 400 ms for each large response.
    let throttle = Some((32 << 10, Duration::from_millis(30)));
    let proxy =
        FaultProxy::start_with(server.address(), Network { throttle, ..Network::default() });
    let url = format!("redis://{}/0", proxy.address());
    let timeout = Duration::from_millis(600);
    let store = redis_store(RedisConfig { url, timeout, ..redis_config(&server) }).await;
    let ids: Vec<_> = (0..4).map(id).collect();
    let result =
        futures::future::join_all(ids.iter().map(|id| store.reserve(id, reserve(9), None))).await;
    let late: Vec<_> = result.into_iter().filter_map(Result::err).collect();
    assert!(!late.is_empty(), "none of them had to wait for others");
    for error in late {
        let actual = (error.kind(), error.certainty());
        assert_eq!(actual, (ErrorKind::TimedOut, Certainty::MaybeApplied), "{error:?}");
        assert!(store.health().ready, "{:?}", store.health());
    }
    // Late replies are discarded. On a busy machine that may take long enough to open the breaker.
    let (result, errors) = reserve_with_retries(&store, &id(9), reserve(1)).await;
    for error in errors {
        let passing = [ErrorKind::TimedOut, ErrorKind::HeldBack];
        assert!(passing.contains(&error.kind()), "{error:?}");
    }
    assert!(matches!(result, ReserveVerdict::Proceed { .. }), "{result:?}");
    assert_eq!(replayed(&store, &id(4)).await, b"small");
    assert_eq!(proxy.connections(), 1);
}

/// The runtime has one thread, so to block that thread is to stall the whole store.
#[tokio::test]
async fn a_timeout_during_a_stall_of_this_process_does_not_close_the_connection() {
    let server = RedisServer::start();
    let timeout = Duration::from_millis(600);
    let store = redis_store(RedisConfig { timeout, ..redis_config(&server) }).await;
    let key = id(1);

    server.pause();
    let stall = async { std::thread::sleep(timeout + Duration::from_secs(1)) };
    let (result, ()) = tokio::join!(biased; store.reserve(&key, reserve(1), None), stall);
    let health = store.health();
    server.resume();

    assert_eq!(result.expect_err("Redis is paused").kind(), ErrorKind::TimedOut);
    assert!(health.ready, "{health:?}");
}

#[tokio::test]
async fn many_concurrent_reservations_all_proceed() {
    let server = RedisServer::start();
    let store = redis_store(redis_config(&server)).await;
    let calls = (0..200).map(|n| {
        let store = &store;
        async move { proceed(store, &id(n), 1).await }
    });
    assert_eq!(futures::future::join_all(calls).await.len(), 200);
}
