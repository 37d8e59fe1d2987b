//! Large responses are stored compressed, and every gateway of this release replays them.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::large::document;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Reply, Store, Upstream};

const SEALING: &str = "[sealing]\ncurrent = \"a\"\n[sealing_keys]\n\
                       a = \"0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\"\n";

/// The size of the record, as a share of the response's. A gateway that does not compress must replay it.
async fn stored_share(compress: bool, sealing: &str) -> f64 {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let policy = || Policy::payments(&upstream).section(sealing);
    let launch = |compress: bool| {
        Launch::new(&store, policy()).env("ONCEGATE_STORE__COMPRESS", &compress.to_string())
    };
    let (writer, reader) = tokio::join!(launch(compress).start(), launch(false).start());
    let response = document(50_000);
    upstream.next(Reply::status(201).json(&response));
    let first = writer.send(payment(KEY)).await;
    assert_eq!(first.is_fresh(201).text(), response);
    reader.send(payment(KEY)).await.is_replay_of(&first);
    let [record] = &store.records()[..] else { panic!("one record") };
    store.cli(&["STRLEN", record]).trim().parse::<f64>().expect("a length") / response.len() as f64
}

#[tokio::test]
async fn json_is_stored_in_a_third_of_its_size_sealed_or_not() {
    for sealing in ["", SEALING] {
        let share = stored_share(true, sealing).await;
        assert!(share < 0.35, "{share} {sealing}");
    }
}

#[tokio::test]
async fn without_compress_a_response_is_stored_as_it_is() {
    assert!(stored_share(false, "").await > 1.0);
    assert!(stored_share(false, "[sealing]\ncompress_above = \"1KiB\"\n").await > 1.0);
}
