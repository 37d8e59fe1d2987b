//! Encrypted records: key rotation, and missing keys.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::operator::keys;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment, payment_of};
use oncegate_test_support::{Gateway, Policy, Reply, Request, Store, Upstream, case};

const JUNE: (&str, &str) = ("june", "CQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQk=");

const MAY: (&str, &str) =
    ("may", "0505050505050505050505050505050505050505050505050505050505050505");

/// Starts a gateway that encrypts with the first key, and decrypts with all of them.
async fn sealing(store: &Store, upstream: &Upstream, keys: &[(&str, &str)]) -> Gateway {
    let mut launch = Launch::new(store, Policy::payments(upstream));
    for (name, key) in keys {
        launch = launch.env(&format!("ONCEGATE_SEALING_KEYS__{}", name.to_uppercase()), key);
    }
    if let Some((name, _)) = keys.first() {
        launch = launch.env("ONCEGATE_SEALING__CURRENT", name);
    }
    launch.start().await
}

fn another() -> Request {
    payment_of(KEY, "{\"amount\":7}")
}

case!(on all,
    async fn a_former_sealing_key_still_decrypts_and_a_missing_one_means_unknown(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let gateway = sealing(&store, &upstream, &[MAY]).await;
        let first = gateway.send(payment(KEY)).await;
        first.is_fresh(201);
        gateway.send(payment(KEY)).await.is_replay_of(&first);
        gateway.send(another()).await.is_mismatch();
        gateway.terminate().await;

        let gateway = sealing(&store, &upstream, &[JUNE, MAY]).await;
        gateway.send(payment(KEY)).await.is_replay_of(&first);
        gateway.send(another()).await.is_mismatch();
        let second = gateway.send(payment("\"second-key-0001\"")).await;
        second.is_fresh(201);
        gateway.terminate().await;

        for keys in [&[JUNE][..], &[(MAY.0, JUNE.1)], &[]] {
            let gateway = sealing(&store, &upstream, keys).await;
            gateway.send(payment(KEY)).await.is_unknown();
            gateway.until_logged("a sealed record cannot be decrypted").await;
            assert!(!gateway.log().contains(JUNE.1), "a key in the log");
            if keys == [JUNE] {
                gateway.send(payment("\"second-key-0001\"")).await.is_replay_of(&second);
            }
            gateway.terminate().await;
        }

        let gateway = sealing(&store, &upstream, &[JUNE, MAY]).await;
        gateway.send(payment(KEY)).await.is_replay_of(&first);
        assert_eq!(upstream.runs(), 2);
    }
);

case!(on redis because "it uses commands of Redis",
    async fn a_sealed_record_does_not_contain_the_response_in_clear(kind) {
        let upstream = Upstream::start().await;
        let store = Store::start(kind);
        for (keys, is_readable) in [(&[][..], true), (&[MAY], false)] {
            let gateway = sealing(&store, &upstream, keys).await;
            upstream.next(Reply::status(201).json("{\"iban\":\"canary-answer-4711\"}"));
            gateway.send(payment(KEY)).await.is_fresh(201);
            let records = store.records();
            let [name] = &records[..] else { panic!("{records:?}") };
            assert_eq!(store.cli(&["GET", name]).contains("canary-answer"), is_readable);
            store.cli(&["FLUSHALL"]);
            gateway.terminate().await;
        }
    }
);

case!(on all,
    /// No retry is needed to find them.
    async fn records_under_a_lost_sealing_key_are_listed_until_the_key_is_back(store) {
        let (upstream, store) = (Upstream::start().await, Store::start(store));
        let assert_unknown = async |gateway: &Gateway, count: usize| {
            let totals = until("complete totals", async || {
                Some(keys(gateway, "unknown", &["--json"]).json()).filter(|all| all["complete"] == true)
            })
            .await;
            let listed = keys(gateway, "list", &["--json"]).json()["keys"].as_array().map(Vec::len);
            assert_eq!((&totals["total"], listed), (&count.into(), Some(count)), "{totals}");
            assert_eq!(gateway.unknown_keys().await.len(), count, "a scan");
        };
        let gateway = sealing(&store, &upstream, &[MAY]).await;
        gateway.send(payment(KEY)).await.is_fresh(201);
        upstream.next(Reply::status(500));
        gateway.send(payment("resolved")).await;
        let identity = gateway.the_unknown_key().await;
        gateway.resolve(&identity, r#"{"outcome":"completed","by":"ana"}"#).await;
        assert_unknown(&gateway, 0).await;
        gateway.terminate().await;

        let gateway = sealing(&store, &upstream, &[JUNE]).await;
        gateway.send(payment("later")).await.is_fresh(201);
        assert_unknown(&gateway, 2).await;
        gateway.send(payment(KEY)).await.is_unknown();
        gateway.send(payment("resolved")).await.is_unknown();
        gateway.terminate().await;

        assert_unknown(&sealing(&store, &upstream, &[JUNE, MAY]).await, 0).await;
    }
);
