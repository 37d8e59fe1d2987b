//! A full disk: the table is on a small `tmpfs`.

use oncegate_store::{Certainty, ErrorKind, Store};
use oncegate_test_support::postgres::{Postgres, give_away};

use crate::support::calls::{finish, id, proceed, replayed, reserve};
use crate::support::postgres::{config, open};
use crate::support::tmpfs::Tmpfs;

#[tokio::test]
async fn a_full_disk_refuses_new_keys_and_still_replays() {
    let (disk, server) = (Tmpfs::mount("2m"), Postgres::with_settings(&[]));
    let store = open(config(&server)).await;
    give_away(disk.path());
    server.sql(&format!("CREATE TABLESPACE small LOCATION '{}'", disk.path().display()));
    server.sql("ALTER TABLE oncegate_store SET TABLESPACE small");
    let claim = proceed(&store, &id(0), 1).await;
    store.finish(&id(0), finish(claim, b"paid")).await.expect("stored");
    disk.fill(0);
    let mut key = 1;
    let error = loop {
        match store.reserve(&id(key), reserve(1), None).await {
            Ok(_) => key += 1,
            Err(error) => break error,
        }
        assert!(key < 1000, "the disk takes everything");
    };
    assert_eq!((error.kind(), error.certainty()), (ErrorKind::Refused, Certainty::NotApplied));
    assert!(error.to_string().contains("No space left"), "{error}");
    assert_eq!(replayed(&store, &id(0)).await, b"paid");
    disk.free();
    proceed(&store, &id(key), 2).await;
}
