//! A gateway loses its lease, an operator acts at another one, and the first gateway returns.

use std::time::Duration;

use oncegate_test_support::operator::keys;
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gate, Gateway, Reply, Response, StoreKind, case};
use tokio::task::JoinHandle;

use super::shop::{ANA, Shop, assert_ends, pay, payments, policy};

const KEY: &str = "slow";

/// An execution whose gateway is paused, and whose lease is over.
struct Stalled {
    shop: Shop,
    owner: Gateway,
    gate: Gate,
    client: JoinHandle<Response>,
}

impl Stalled {
    async fn start(kind: StoreKind, reply: Reply) -> Self {
        let route = || payments().set("lease", "\"1s\"");
        let (shop, gate) = (Shop::start(kind, route()).await, Gate::new());
        let owner = Gateway::start(&shop.store, policy(&shop.upstream, route())).await;
        shop.upstream.next(reply.held_by(&gate));
        let client = owner.spawn_send(pay(ANA, KEY));
        shop.upstream.until_runs(1).await;
        owner.pause();
        let is_over = || shop.record(ANA, KEY)["reason"] == "lease-over";
        until("the lease to end", async || is_over().then_some(())).await;
        Self { shop, owner, gate, client }
    }

    async fn resolve(&self, outcome: &str) {
        let gateway = &self.shop.gateway;
        let resolution = format!(r#"{{"outcome":"{outcome}","by":"ana"}}"#);
        let resolved = gateway.resolve(&gateway.the_unknown_key().await, &resolution).await;
        assert_eq!(resolved.status, 200, "{resolved:?}");
    }

    /// Lets the owner renew its lease twice, and then end. Returns its response, and asserts which violation
    /// it has counted.
    async fn end(self, violation: Option<&str>) -> (Shop, Response) {
        self.owner.resume();
        let renewals = async || {
            let name = "oncegate_store_command_duration_seconds_count";
            self.owner.metrics().await.sum(name, &[("command", "renew")])
        };
        let before = renewals().await;
        until("two renewals", async || (renewals().await >= before + 2).then_some(())).await;
        self.gate.open();
        let response = self.client.await.expect("the client lives");
        let metrics = self.owner.metrics().await;
        for reason in ["superseded", "restored", "reasserted"] {
            let count = metrics.sum("oncegate_violations_total", &[("reason", reason)]);
            assert_eq!(count > 0, violation == Some(reason), "{reason}: {}", self.owner.log());
        }
        (self.shop, response)
    }
}

case!(on shared because "it needs two gateways",
    async fn the_real_response_follows_a_resolution_as_completed_without_an_alert(store) {
        let stalled = Stalled::start(store, Reply::counted(1)).await;
        stalled.resolve("completed").await;
        let (shop, response) = stalled.end(None).await;
        shop.gateway.send(pay(ANA, KEY)).await.is_replay_of(response.is_fresh(201));
    }
);

case!(on shared because "it needs two gateways",
    async fn a_rightly_freed_key_stays_free_without_an_alert(store) {
        let stalled = Stalled::start(store, Reply::nothing(End::Reset)).await;
        stalled.resolve("never-happened").await;
        let (shop, _) = stalled.end(None).await;
        shop.gateway.send(pay(ANA, KEY)).await.is_fresh(201);
    }
);

case!(on shared because "it needs two gateways",
    async fn the_retry_of_a_freed_key_raises_an_alert_only_if_the_first_request_ran_too(store) {
        let rows = [(Reply::nothing(End::Reset), None), (Reply::counted(1), Some("superseded"))];
        for (reply, violation) in rows {
            let stalled = Stalled::start(store, reply).await;
            stalled.resolve("never-happened").await;
            let retry = stalled.shop.gateway.send(pay(ANA, KEY)).await;
            let (shop, _) = stalled.end(violation).await;
            shop.gateway.send(pay(ANA, KEY)).await.is_replay_of(retry.is_fresh(201));
        }
    }
);

case!(on shared because "it needs two gateways",
    async fn a_wrongly_freed_key_gets_its_response_and_does_not_run_again(store) {
        let stalled = Stalled::start(store, Reply::counted(1)).await;
        stalled.resolve("never-happened").await;
        let (shop, response) = stalled.end(None).await;
        shop.gateway.send(pay(ANA, KEY)).await.is_replay_of(response.is_fresh(201));
    }
);

case!(on redis because "it uses commands of Redis",
    async fn a_record_that_the_store_has_lost_meanwhile_is_restored_with_an_alert(store) {
        let stalled = Stalled::start(store, Reply::nothing(End::Reset)).await;
        let record = stalled.shop.store.records().remove(0);
        stalled.shop.store.cli(&["DEL", &record]);
        let (shop, _) = stalled.end(Some("reasserted")).await;
        shop.gateway.send(pay(ANA, KEY)).await.is_unknown();
    }
);

case!(on shared because "it needs two gateways",
    async fn a_response_that_comes_after_the_erasure_is_not_stored(store) {
        let erase = ["--scope", ANA, "--apply", "--by", "dpo"];
        let stalled = Stalled::start(store, Reply::counted(1)).await;
        stalled.resolve("completed").await;
        assert_ends(&keys(&stalled.shop.gateway, "erase", &erase), "erased: 0 answers, 0 kept keys");
        stalled.end(None).await.0.assert_not_kept(pay(ANA, KEY)).await;

        // This owner regains its lease.
        let stalled =
            Stalled::start(store, Reply::status(500).body("half of Ana's order")).await;
        let early = keys(&stalled.shop.gateway, "erase", &erase);
        assert!(early.code == Some(3) && early.out.contains("Still running: 1."), "{early:?}");
        let record = stalled.end(None).await.0.record(ANA, KEY);
        assert!(record["reason"] == "ambiguous-status" && record["answer"].is_null(), "{record}");
    }
);

case!(on shared because "it needs two gateways",
    async fn a_response_that_is_stored_after_a_long_pause_leaves_the_totals(store) {
        let Stalled { shop, owner, gate, client } =
            Stalled::start(store, Reply::counted(1)).await;
        let total = || keys(&shop.gateway, "unknown", &["--json"]).json()["total"].clone();
        shop.gateway.send(pay(ANA, KEY)).await.is_unknown();
        assert_eq!(total(), 1);
        gate.open();
        // The other gateway checks a new entry once more after five seconds. Nothing shows that it has.
        tokio::time::sleep(Duration::from_millis(6500)).await;
        owner.resume();
        client.await.expect("the client lives").is_fresh(201);
        until("an empty index", async || (total() == 0).then_some(())).await;
    }
);
