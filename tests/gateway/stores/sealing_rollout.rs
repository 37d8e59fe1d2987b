//! Sealing is switched on, and its key replaced, by rolling restarts under traffic.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::payment;
use oncegate_test_support::{Gateway, Policy, Store, Upstream, operator};
use tokio::sync::RwLock;

const MAY: &str = "may-of-the-test";
const JUNE: &str = "june-of-the-test";

/// Starts a gateway with these keys. The first is `sealing.current`.
async fn start(store: &Store, upstream: &Upstream, keys: &[&str]) -> Gateway {
    let mut launch = Launch::new(store, Policy::payments(upstream));
    for name in keys {
        let key = format!("{:02x}", name.as_bytes()[0]).repeat(32);
        launch = launch.env(&format!("ONCEGATE_SEALING_KEYS__{}", name.to_uppercase()), &key);
    }
    launch.env("ONCEGATE_SEALING__CURRENT", keys.first().unwrap_or(&"")).start().await
}

/// Pays at one gateway and retries at the others. Returns the name of the key that seals the record.
async fn pay(store: &Store, gateways: &[Gateway], at: usize, key: usize) -> &'static str {
    let request = || payment(format!("\"key-{key}\""));
    let first = gateways[at].send(request()).await;
    first.is_fresh(201);
    for gateway in gateways {
        gateway.send(request()).await.is_replay_of(&first);
    }
    let find = serde_json::json!({ "operation": "create-payment", "key": format!("key-{key}") });
    let found = gateways[at]
        .admin(&oncegate_test_support::Request::post("/keys/find").json(&find.to_string()))
        .await;
    let found: serde_json::Value = serde_json::from_slice(&found.body).expect("JSON");
    let record = store
        .cli(&["GET", &format!("test:{{{}}}", found["identity"].as_str().expect("an identity"))]);
    assert!(!record.trim().is_empty(), "no record for {found}");
    [MAY, JUNE].into_iter().find(|name| record.contains(name)).unwrap_or("none")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sealing_begins_and_changes_its_key_in_a_running_fleet_without_an_unknown() {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let (one, other) = tokio::join!(start(&store, &upstream, &[]), start(&store, &upstream, &[]));
    let (gateways, paid, is_over) =
        (RwLock::new(vec![one, other]), AtomicUsize::new(0), AtomicBool::new(false));
    let pay_at = async |at: usize| {
        pay(&store, &gateways.read().await, at, paid.fetch_add(1, Ordering::Relaxed)).await
    };
    let traffic = async {
        while !is_over.load(Ordering::Relaxed) {
            pay_at(paid.load(Ordering::Relaxed) % 2).await;
            // This only limits the rate.
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    let replace = async |at: usize, keys: &[&str]| {
        let new = start(&store, &upstream, keys).await;
        let old = std::mem::replace(&mut gateways.write().await[at], new);
        old.terminate().await;
    };
    let operator = async {
        for (keys, meanwhile) in [(&[MAY][..], "none"), (&[JUNE, MAY], MAY)] {
            replace(0, keys).await;
            assert_eq!(pay_at(0).await, meanwhile);
            {
                let waiting = &gateways.read().await[0];
                waiting.until_logged("is not used until every running gateway has that key").await;
                let printed = operator::command(waiting, &["status"], &[]).out;
                assert!(printed.contains("not in use yet at"), "{printed}");
            }
            replace(1, keys).await;
            for at in 0..2 {
                gateways.read().await[at].until_logged("`sealing.current` is in use now").await;
                assert_eq!(pay_at(at).await, keys[0]);
            }
        }
        is_over.store(true, Ordering::Relaxed);
    };
    tokio::join!(traffic, operator);
    assert_eq!(upstream.runs(), paid.load(Ordering::Relaxed));

    // A latecomer without the key is reported, and nobody stops sealing for it.
    let late = start(&store, &upstream, &[]).await;
    let is_reported = async || {
        late.ask("/fleet").await.text().contains("where its records are unknown").then_some(())
    };
    until("the missing key to be reported", is_reported).await;
    assert_eq!(pay_at(0).await, JUNE);
}
