//! The row format is a promise. `format-1.sql` is a dump of a store from the first commit that had the format.
//! Never change that file; a new format gets another one.

use std::time::Duration;

use oncegate_core::{Ending, Finish, Release, Reserve, ReserveVerdict, UnknownReason};
use oncegate_store::{Heartbeat, LedgerPage, PostgresConfig, PostgresStore, Store, TableCreation};
use oncegate_test_support::postgres::Postgres;

use crate::support;
use crate::support::calls::{RETENTION, finish, id, label, labelled, proceed, replayed, reserve};
use crate::support::postgres::{OnPostgres, config, open};

/// Relative to the crate, in which tests run.
const DUMP: &str = "tests/store/postgres/format-1.sql";
const HOUR: u64 = 497_222;
/// Everything but the versions, which are random.
const ROWS: &str = "SELECT key, sweep_minute, kind, has_marker, namespace, name, value, label \
                    FROM public.oncegate_store ORDER BY key";

fn page() -> LedgerPage {
    [("pay/fresh".to_owned(), 3)].into()
}

/// Writes a row of each kind.
async fn fill(store: &PostgresStore) {
    for n in 1..=5 {
        let refuse_for = if n == 4 { RETENTION } else { Duration::ZERO };
        let claim = labelled(store, &id(n), Reserve { refuse_for, ..reserve(1) }).await;
        let done = Finish { refuse_for, ..finish(claim, b"paid") };
        let lost = Ending::Unknown { reason: UnknownReason::ConnectionLost, response: None };
        let release = Release { owner: claim.owner, fence: None };
        match n {
            1 | 4 => store.finish(&id(n), done).await.map(drop),
            2 => store.finish(&id(n), Finish { ending: lost, ..done }).await.map(drop),
            3 => Ok(()),
            _ => store.release(&id(n), release).await.map(drop),
        }
        .expect("written");
    }
    store.put_metadata("rules", b"kept".to_vec(), RETENTION).await.expect("put");
    store.note(HOUR, page()).await.expect("noted");
    store.heartbeat("gateway", 7).await.expect("signed");
}

fn restored() -> Postgres {
    let server = Postgres::with_settings(&[]);
    server.sql(&std::fs::read_to_string(DUMP).expect("the dump"));
    server
}

#[tokio::test]
async fn today_s_rows_are_those_of_format_1() {
    let OnPostgres { store, server, .. } = OnPostgres::new(support::clock()).await;
    fill(&store).await;
    if let Some(path) = std::env::var_os("ONCEGATE_WRITE_POSTGRES_DUMP") {
        std::fs::write(path, server.dump()).expect("a file can be written");
    }
    assert_eq!(server.sql(ROWS), restored().sql(ROWS));
}

#[tokio::test]
async fn a_store_in_format_1_keeps_its_meaning() {
    let (server, clock) = (restored(), support::clock());
    let settings =
        PostgresConfig { clock: clock.clone(), creation: TableCreation::Never, ..config(&server) };
    let store = open(settings).await;
    let verdict = async |n| store.reserve(&id(n), reserve(2), None).await.expect("a verdict");
    assert_eq!(replayed(&store, &id(1)).await, b"paid");
    assert!(matches!(verdict(2).await, ReserveVerdict::Unknown { .. }));
    assert_eq!(store.label(&id(2), reserve(1).owner).await.ok(), Some(Some(label())));
    assert!(matches!(verdict(3).await, ReserveVerdict::Busy { .. }));
    proceed(&store, &id(5), 2).await;
    assert_eq!(store.metadata("rules").await.ok(), Some(Some(b"kept".to_vec())));
    assert_eq!(store.noted(HOUR).await.ok(), Some(page()));
    assert_eq!(store.heartbeat("gateway", 8).await.ok(), Some(vec![Heartbeat::Number(7)]));
    clock.pass(RETENTION);
    assert!(matches!(verdict(4).await, ReserveVerdict::Expired { .. }));
}
