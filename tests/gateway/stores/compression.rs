//! Large answers are stored compressed, and every gateway of this release replays them.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::large::document;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Reply, Store, Upstream};

const SEALING: &str = "[sealing]\ncurrent = \"a\"\n[sealing_keys]\n\
                       a = \"0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\"\n";

/// The size of the record, as a share of the answer's. A gateway of edition 1 must replay it.
async fn stored_share(edition: u8, sealing: &str) -> f64 {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let policy = || Policy::payments(&upstream).section(sealing);
    let writer = Launch::new(&store, format!("edition = {edition}\n{}", policy()));
    let (writer, reader) =
        tokio::join!(writer.start(), Launch::new(&store, policy().edition_1()).start());
    let answer = document(50_000);
    upstream.next(Reply::status(201).json(&answer));
    let first = writer.send(payment(KEY)).await;
    assert_eq!(first.is_fresh(201).text(), answer);
    reader.send(payment(KEY)).await.is_replay_of(&first);
    let [record] = &store.records()[..] else { panic!("one record") };
    store.cli(&["STRLEN", record]).trim().parse::<f64>().expect("a length") / answer.len() as f64
}

#[tokio::test]
async fn edition_2_stores_json_in_a_third_of_its_size_sealed_or_not() {
    for sealing in ["", SEALING] {
        let share = stored_share(2, sealing).await;
        assert!(share < 0.35, "{share} {sealing}");
    }
}

#[tokio::test]
async fn edition_1_stores_what_the_release_before_can_read() {
    assert!(stored_share(1, "").await > 1.0);
    assert!(stored_share(1, "[sealing]\ncompress_above = \"1KiB\"\n").await > 1.0);
}
