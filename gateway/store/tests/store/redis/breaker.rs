//! The circuit breaker opens for a Redis that accepts connections but times out.

use std::time::{Duration, Instant};

use oncegate_core::ReserveVerdict;
use oncegate_store::{Certainty, Error, ErrorKind, RedisConfig, RedisStore, Store};
use oncegate_test_support::redis::RedisServer;

use crate::support::calls::{id, reserve};
use crate::support::{TIMEOUT, redis_config, redis_store};

/// Calls until an error of this kind occurs. Returns it and the earlier errors.
async fn call_until(store: &RedisStore, kind: ErrorKind) -> (Error, Vec<Error>) {
    let deadline = Instant::now() + TIMEOUT;
    let mut before = Vec::new();
    for n in 0.. {
        match store.reserve(&id(n), reserve(1), None).await {
            Err(error) if error.kind() == kind => return (error, before),
            Err(error) => before.push(error),
            Ok(result) => panic!("{result:?}"),
        }
        assert!(Instant::now() < deadline, "{:?}", before.last());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    unreachable!("there is no last number")
}

#[tokio::test]
async fn fault_j10_calls_are_held_back_after_time_outs_in_a_row_and_one_looks_again() {
    let server = RedisServer::start();
    let timeout = Duration::from_millis(200);
    let store = redis_store(RedisConfig { timeout, ..redis_config(&server) }).await;
    // This blocks scripts, but not the commands of a new connection.
    assert_eq!(server.cli(&["CLIENT", "PAUSE", "600000", "WRITE"]), "OK");
    let (held, before) = call_until(&store, ErrorKind::HeldBack).await;
    assert_eq!(held.certainty(), Certainty::NotApplied);
    assert!(held.to_string().contains("5 times in a row"), "{held}");
    let late = before.iter().filter(|error| error.kind() == ErrorKind::TimedOut).count();
    assert_eq!(late, 5, "{before:?}");
    let health = store.health();
    assert!(!health.ready && health.problem.is_some_and(|message| message.contains("held back")));

    // The half-open call times out too, and the breaker opens again.
    let (late, before) = call_until(&store, ErrorKind::TimedOut).await;
    assert_eq!(late.certainty(), Certainty::MaybeApplied);
    assert!(before.iter().all(|error| error.certainty() == Certainty::NotApplied), "{before:?}");
    let (held, _) = call_until(&store, ErrorKind::HeldBack).await;
    assert!(held.to_string().contains("6 times in a row"), "{held}");

    // The first reply closes the breaker.
    assert_eq!(server.cli(&["CLIENT", "UNPAUSE"]), "OK");
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match store.reserve(&id(u64::MAX), reserve(1), None).await {
            Ok(result) => {
                assert!(matches!(result, ReserveVerdict::Proceed { .. }), "{result:?}");
                break;
            }
            Err(error) => assert!(Instant::now() < deadline, "{error:?}"),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(store.health().ready);
}
