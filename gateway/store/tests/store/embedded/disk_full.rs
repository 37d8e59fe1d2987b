//! A disk that fills up, with simulated free space. `needs_mount` repeats this on a real one.

use std::path::Path;
use std::time::Duration;

use oncegate_core::ReserveVerdict;
use oncegate_store::{Certainty, DiskSpace, EmbeddedOptions, EmbeddedStore, Store};

use crate::support::calls::{finish, id, proceed, reserve};

/// Checks that the store refuses reservations after `fill`, which must leave 1 MiB free, and
/// accepts them again after `free`. Leaves a finished record under `id(0)`.
pub(super) async fn assert_refuses_and_recovers(
    path: &Path,
    space: DiskSpace,
    fill: impl FnOnce(),
    free: impl FnOnce(),
) {
    let options = EmbeddedOptions { space, free_bytes_min: 4 << 20, ..EmbeddedOptions::default() };
    let store = EmbeddedStore::open(path, options).await.expect("a store");
    let running = proceed(&store, &id(0), 1).await;
    fill();
    // The free space is cached, so a few reservations may still succeed.
    let mut keys = 1000..2000;
    let refused = loop {
        let key = id(keys.next().expect("it is refused long before"));
        if let Err(error) = store.reserve(&key, reserve(1), None).await {
            break error;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert_eq!(refused.certainty(), Certainty::NotApplied, "{refused:?}");
    assert!(refused.to_string().contains("disk is full"), "{refused}");
    assert!(!store.health().ready);
    store.finish(&id(0), finish(running, b"with what is left")).await.expect("stored");
    free();
    for key in keys {
        match store.reserve(&id(key), reserve(1), None).await {
            Ok(result) => {
                assert!(matches!(result, ReserveVerdict::Proceed { .. }), "{result:?}");
                break;
            }
            Err(error) => assert_eq!(error.certainty(), Certainty::NotApplied, "{error:?}"),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(store.health().ready, "no restart was needed");
    store.close().await;
}

/// Checks that the store has stopped after a failed write, and waits for free space.
pub(super) fn assert_stopped(store: &EmbeddedStore) {
    let health = store.health();
    let problem = health.problem.expect("not ready");
    assert!(!health.ready && problem.contains("no more writes"), "{problem}");
    assert!(problem.contains("opens itself again"), "{problem}");
}

#[tokio::test]
async fn a_nearly_full_disk_refuses_reservations_and_recovers_without_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let space = DiskSpace::manual(1 << 30);
    let (fill, free) = (|| space.set(1 << 20), || space.set(1 << 30));
    assert_refuses_and_recovers(dir.path(), space.clone(), fill, free).await;
}
