//! `oncegate keys erase`.

use std::time::{Duration, SystemTime};

use oncegate_test_support::large;
use oncegate_test_support::operator::{CommandOutput, keys};
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gate, Gateway, Policy, Reply, Route, StoreKind, Upstream, case};

use super::shop::{
    ANA, BOB, REFUNDS, Shop, assert_ends, assert_refused, pay, payments, policy, request,
};
use crate::common::utc;

fn erase(shop: &Shop, arguments: &[&str]) -> CommandOutput {
    keys(&shop.gateway, "erase", &[arguments, &["--apply", "--by", "dpo"]].concat())
}

#[track_caller]
fn assert_incomplete(output: &CommandOutput, line: &str) {
    assert!(output.code == Some(3) && output.out.contains(line), "{line}: {output:#?}");
}

/// The identity of the only record.
fn the_record(shop: &Shop) -> String {
    let listed = keys(&shop.gateway, "list", &["--state", "all", "--json"]).json();
    assert_eq!(listed["keys"].as_array().map(Vec::len), Some(1), "{listed}");
    listed["keys"][0]["identity"].as_str().expect("an identity").to_owned()
}

async fn one_caller_is_erased(kind: StoreKind, is_sealed: bool) {
    let route = payments().set("keep_key", "true");
    let shop = Shop::start_with(kind, is_sealed, |upstream| policy(upstream, route)).await;
    let anas = shop.gateway.send(pay(ANA, "paid")).await;
    let bobs = shop.gateway.send(pay(BOB, "paid")).await;
    let refund = shop.gateway.send(request(REFUNDS, ANA, "refund")).await;
    shop.upstream.next(Reply::status(500).body("half of Ana's order"));
    shop.gateway.send(pay(ANA, "half")).await;
    assert_eq!(shop.gateway.unknown_keys().await[0]["key"], "half");

    let counted = shop.piped(&format!("{ANA}\r\n"), "erase", &["--scope", "-"]);
    assert_ends(&counted, "would erase: 3 answers, 1 kept keys");
    shop.gateway.send(pay(ANA, "paid")).await.is_replay_of(&anas);

    let expires = shop.record(ANA, "paid")["expires_at"].clone();
    let payments = erase(&shop, &["--scope", ANA, "--operation", OPERATION]);
    assert_ends(&payments, "erased: 2 answers, 1 kept keys");
    shop.assert_not_kept(pay(ANA, "paid")).await;
    shop.gateway.send(pay(ANA, "half")).await.is_unknown();
    let (paid, half) = (shop.record(ANA, "paid"), shop.gateway.unknown_keys().await.remove(0));
    assert!(half["key"].is_null() && half["answer"].is_null(), "{half}");
    assert_eq!(paid["expires_at"], expires);
    shop.gateway.send(request(REFUNDS, ANA, "refund")).await.is_replay_of(&refund);

    // An erased record still names its caller.
    let like = ["--like", paid["identity"].as_str().expect("an identity")];
    assert_ends(&erase(&shop, &like), "erased: 1 answers, 0 kept keys");
    shop.assert_not_kept(request(REFUNDS, ANA, "refund")).await;
    assert_ends(&erase(&shop, &["--scope", ANA]), "erased: 0 answers, 0 kept keys");
    shop.gateway.send(pay(BOB, "paid")).await.is_replay_of(&bobs);
    assert_eq!(shop.upstream.runs(), 4);

    let lines = shop.audited("erase");
    assert_eq!((lines.len(), shop.audited("erase-began").len()), (3, 3));
    assert!(lines.iter().any(|line| line["fence"] == paid["fence"] && line["by"] == "dpo"));
    let written = std::fs::read_to_string(shop.audit_path()).expect("text") + &shop.gateway.log();
    assert!(!written.contains("secret-of"), "{written}");
}

case!(on all,
    async fn the_responses_of_one_caller_are_erased_and_stay_done(store) {
        one_caller_is_erased(store, false).await;
    }
);

case!(on all,
    async fn sealed_responses_are_erased(store) {
        one_caller_is_erased(store, true).await;
    }
);

case!(on all,
    async fn a_running_execution_is_reported_and_erased_by_the_next_run(store) {
        let shop = Shop::start(store, payments()).await;
        let gate = Gate::new();
        shop.upstream.next(Reply::counted(1).held_by(&gate));
        let running = shop.gateway.spawn_send(pay(ANA, "slow"));
        shop.upstream.until_runs(1).await;
        let early = erase(&shop, &["--scope", ANA]);
        assert!(early.code == Some(3) && early.out.contains("Still running: 1."), "{early:?}");
        gate.open();
        let response = running.await.expect("the client lives");

        std::fs::remove_file(shop.audit_path()).expect("removed");
        std::fs::create_dir(shop.audit_path()).expect("in the way");
        assert_eq!(erase(&shop, &["--scope", ANA]).code, Some(1));
        shop.gateway.send(pay(ANA, "slow")).await.is_replay_of(&response);
        std::fs::remove_dir(shop.audit_path()).expect("removed");
        assert_ends(&erase(&shop, &["--scope", ANA]), "erased: 1 answers, 0 kept keys");
    }
);

case!(on redis because "it uses commands of Redis",
    async fn the_kept_key_of_an_abandoned_claim_is_erased(store) {
        let route = || payments().set("lease", "\"1s\"").set("keep_key", "true");
        let (shop, gate) = (Shop::start(store, route()).await, Gate::new());
        let dying = Gateway::start(&shop.store, policy(&shop.upstream, route())).await;
        shop.upstream.next(Reply::counted(1).held_by(&gate));
        let client = dying.spawn_send(pay(ANA, "personal-key"));
        shop.upstream.until_runs(1).await;
        client.abort();
        dying.kill();
        let is_over = || shop.record(ANA, "personal-key")["reason"] == "lease-over";
        until("the lease to end", async || is_over().then_some(())).await;
        // The state is the second byte: as if the gateway had died before its dispatch.
        let record = shop.store.records().remove(0);
        shop.store.cli(&["SETRANGE", &record, "1", "c"]);
        let has_key = || shop.store.cli(&["GET", &format!("{record}l")]).contains("personal-key");
        assert!(has_key());
        assert_ends(&erase(&shop, &["--scope", ANA]), "erased: 0 answers, 1 kept keys");
        assert!(!has_key());
    }
);

case!(on all,
    async fn both_records_of_an_overlap_and_those_of_the_old_rule_are_erased(store) {
        let old = payments().scope_header("X-Api-Key");
        let shop = Shop::start(store, old).await;
        let pay = |key| pay(ANA, key).header("X-Api-Key", ANA);
        shop.gateway.send(pay("before")).await.is_fresh(201);
        let until = utc(SystemTime::now() + Duration::from_secs(30 * 86_400));
        let overlap = format!("{{ until = \"{until}\", scope = {{ header = \"X-Api-Key\" }} }}");
        shop.gateway.reload(policy(&shop.upstream, payments().set("overlap", &overlap))).await;
        shop.gateway.send(pay("during")).await.is_fresh(201);
        assert_ends(&erase(&shop, &["--scope", ANA]), "erased: 3 answers, 0 kept keys");
        shop.assert_not_kept(pay("before")).await;
        shop.assert_not_kept(pay("during")).await;
    }
);

case!(on all,
    async fn a_scope_that_a_plugin_narrows_is_erased_by_one_of_its_records(store) {
        let shop = Shop::start_with(store, false, |upstream| {
            let config = "{ header = \"Idempotency-Key\", scope = [\"header:X-User\"] }";
            let policy = Policy::with(upstream).plugin("of-user", "builtin:header-key", config);
            policy.route(payments().set("key", "[\"of-user\"]"))
        })
        .await;
        let pay = |user: &str, key| pay(ANA, key).header("X-User", user);
        shop.gateway.send(pay("1", "a")).await.is_fresh(201);
        let identity = the_record(&shop);
        shop.gateway.send(pay("1", "b")).await.is_fresh(201);
        let other = shop.gateway.send(pay("2", "a")).await;
        let by_scope = erase(&shop, &["--scope", ANA]);
        assert_incomplete(&by_scope, "Not covered: create-payment.");
        assert_ends(&erase(&shop, &["--like", &identity]), "erased: 2 answers, 0 kept keys");
        shop.gateway.send(pay("2", "a")).await.is_replay_of(&other);
    }
);

case!(on all,
    async fn a_misspelled_scope_and_a_second_line_of_input_are_no_success(store) {
        let shop = Shop::start(store, payments()).await;
        let paid = shop.gateway.send(pay(ANA, "paid")).await;
        assert_incomplete(&erase(&shop, &["--scope", "secret-of-ana"]), "No record was found");
        let arguments = ["--scope", "-", "--apply", "--by", "dpo"];
        let both = shop.piped(&format!("{ANA}\n{BOB}\n"), "erase", &arguments);
        assert_refused(&both, "must end after line 1");
        shop.gateway.send(pay(ANA, "paid")).await.is_replay_of(&paid);

        let get = ["--operation", OPERATION, "--scope", "-", "--key", "-"];
        assert_eq!(shop.piped(&format!("{ANA}\npaid\n\n"), "get", &get).code, Some(0));
        let two_keys = shop.piped(&format!("{ANA}\npaid\nother\n"), "get", &get);
        assert_refused(&two_keys, "must end after line 2");
    }
);

case!(on all,
    async fn an_operation_with_another_scope_is_not_covered_while_it_has_responses(store) {
        let shop = Shop::start(store, payments().scope_header("X-Account")).await;
        shop.gateway.send(request(REFUNDS, ANA, "refund")).await.is_fresh(201);
        let identity = the_record(&shop);
        assert_ends(&erase(&shop, &["--like", &identity]), "erased: 1 answers, 0 kept keys");
        shop.gateway.send(pay(ANA, "paid").header("X-Account", "7")).await.is_fresh(201);
        assert_incomplete(&erase(&shop, &["--like", &identity]), "Not covered: create-payment.");
        assert_ends(&erase(&shop, &["--scope", "7"]), "erased: 1 answers, 0 kept keys");
        assert_ends(&erase(&shop, &["--like", &identity]), "erased: 0 answers, 0 kept keys");
    }
);

case!(on all,
    async fn in_a_shared_scope_only_single_records_are_erased(store) {
        let route = Route::guarded(OPERATION, PAYMENTS);
        let shop = Shop::start(store, route).await;
        shop.gateway.send(pay(ANA, "a")).await.is_fresh(201);
        let identity = the_record(&shop);
        let other = shop.gateway.send(pay(BOB, "b")).await;
        assert_refused(&erase(&shop, &["--like", &identity]), "share one scope");
        assert_refused(&erase(&shop, &["--scope", ANA, "--operation", OPERATION]), "share one scope");
        assert_ends(&erase(&shop, &["--record", &identity]), "erased: 1 answers, 0 kept keys");
        shop.assert_not_kept(pay(ANA, "a")).await;
        shop.gateway.send(pay(BOB, "b")).await.is_replay_of(&other);
    }
);

case!(on redis because "it uses commands of Redis",
    async fn answers_without_a_label_are_counted_and_erased_only_on_request(store) {
        let shop = Shop::start(store, payments()).await;
        shop.upstream.next(Reply::status(500).body("canary-of-ana"));
        shop.gateway.send(pay(ANA, "half")).await;
        // Copies under other names have no label beside them.
        large::fill(&shop.store, 300);
        let labelled = shop.gateway.send(pay(BOB, "paid")).await;
        let by_scope = erase(&shop, &["--scope", ANA]);
        assert_incomplete(&by_scope, "erased: 1 answers, 0 kept keys");
        assert_incomplete(&by_scope, "Responses without a label: 300.");
        let copy = format!("{:064x}", 7);
        assert_refused(&erase(&shop, &["--like", &copy]), "must be a record with a label");
        let has_response = || shop.store.cli(&["GET", &format!("test:{{{copy}}}")]).contains("canary");
        assert!(has_response());
        assert_ends(&erase(&shop, &["--unlabelled"]), "erased: 300 answers, 0 kept keys");
        assert!(!has_response());
        shop.gateway.send(pay(BOB, "paid")).await.is_replay_of(&labelled);
    }
);

case!(on all,
    async fn the_responses_of_a_removed_route_are_named_as_not_covered(store) {
        let shop = Shop::start(store, payments().scope_header("X-Account")).await;
        shop.gateway.send(pay(ANA, "paid").header("X-Account", "7")).await.is_fresh(201);
        let identity = the_record(&shop);
        shop.gateway.send(pay(BOB, "paid").header("X-Account", "8")).await.is_fresh(201);
        shop.gateway.send(request(REFUNDS, ANA, "refund")).await.is_fresh(201);
        let refunds = Route::guarded("refund", REFUNDS).scope_header("Authorization");
        shop.gateway.reload(Policy::with(&shop.upstream).route(refunds)).await;

        assert_incomplete(
            &erase(&shop, &["--scope", ANA]),
            "Not covered: records of a route that was removed",
        );
        let one_operation = erase(&shop, &["--scope", ANA, "--operation", "refund"]);
        assert_ends(&one_operation, "erased: 0 answers, 0 kept keys");
        assert_ends(&erase(&shop, &["--like", &identity]), "erased: 1 answers, 0 kept keys");
    }
);

case!(on shared because "it needs two gateways",
    async fn the_records_of_another_service_on_the_store_are_no_gap(store) {
        let (shop, mailer) = (Shop::start(store, payments()).await, Upstream::start().await);
        let mails = Policy::with(&mailer).route(Route::guarded("mail", "/mail"));
        let other = Gateway::start(&shop.store, mails).await;
        shop.gateway.send(pay(ANA, "paid")).await.is_fresh(201);
        let identity = the_record(&shop);
        let mail = other.send(request("/mail", BOB, "mail")).await;
        assert_ends(&erase(&shop, &["--scope", ANA]), "erased: 1 answers, 0 kept keys");
        other.send(request("/mail", BOB, "mail")).await.is_replay_of(mail.is_fresh(201));
        other.terminate().await;
        assert_ends(&erase(&shop, &["--like", &identity]), "erased: 0 answers, 0 kept keys");
    }
);

case!(on all,
    async fn a_removed_route_is_named_after_the_upstream_and_all_operations_have_changed(store) {
        let shop = Shop::start(store, payments().scope_header("X-Account")).await;
        shop.gateway.send(pay(ANA, "paid").header("X-Account", "7")).await.is_fresh(201);
        let moved = Upstream::start().await;
        let ship = || Route::guarded("ship", "/ship").scope_header("Authorization");
        let with_ship = |upstream| Policy::with(upstream).route(ship());
        shop.gateway.terminate().await;
        Gateway::start(&shop.store, with_ship(&shop.upstream)).await.terminate().await;

        let gateway = Gateway::start(&shop.store, with_ship(&moved)).await;
        gateway.send(request("/ship", ANA, "shipped")).await.is_fresh(201);
        let erased = keys(&gateway, "erase", &["--scope", ANA, "--apply", "--by", "dpo"]);
        assert_incomplete(&erased, "Not covered: records of a route that was removed");
    }
);
