//! Counting, listing and resolving many unknown outcomes from the command line.

use std::process::Command;

use oncegate_test_support::gateway::binary;
use oncegate_test_support::large;
use oncegate_test_support::operator::{keys, run};
use oncegate_test_support::policy::OPERATION;
use oncegate_test_support::wait::until;
use oncegate_test_support::{Reply, Request, Upstream, case};
use serde_json::{Value, json};

use super::shop::{
    ANA, REFUNDS, Shop, assert_ends, assert_refused, pay, payments, policy, request,
};

async fn post(shop: &Shop, keys: &Value) -> oncegate_test_support::Response {
    let body = json!({ "keys": keys, "outcome": "never-happened", "by": "ana" });
    shop.gateway.admin(&Request::post("/keys/resolve").json(&body.to_string())).await
}

fn named(record: &Value) -> Value {
    json!({ "identity": record["identity"], "fence": record["fence"] })
}

case!(on all,
    async fn unknown_outcomes_are_counted_and_listed_in_order_with_their_kept_keys(store) {
        let shop = Shop::start(store, payments().set("keep_key", "true")).await;
        for key in ["first", "second"] {
            shop.lose(pay(ANA, key)).await;
        }
        shop.upstream.next(Reply::status(500));
        shop.gateway.send(request(REFUNDS, ANA, "third")).await;
        let totals = until("the index to be complete", async || {
            Some(keys(&shop.gateway, "unknown", &[])).filter(|it| it.out.ends_with("\n3 unknown\n"))
        })
        .await;
        assert!(totals.out.contains("      2  create-payment  connection-lost"), "{totals:?}");
        let first = shop.record(ANA, "first");
        let oldest = totals.out.lines().find(|line| line.starts_with("oldest")).expect("a line");
        assert!(oldest.ends_with(first["identity"].as_str().expect("text")), "{totals:?}");

        let last_words = |arguments: &[&str]| -> Vec<String> {
            let listed = keys(&shop.gateway, "list", arguments).out;
            listed.lines().filter_map(|line| Some(line.rsplit_once("  ")?.1.to_owned())).collect()
        };
        assert_eq!(last_words(&[]), ["key \"first\"", "key \"second\"", "refund"]);
        let newest = ["--operation", OPERATION, "--order", "newest", "--since", "1h"];
        assert_eq!(last_words(&newest), ["key \"second\"", "key \"first\""]);
        assert_eq!(last_words(&["--reason", "ambiguous-status"]), ["refund"]);
        assert_ends(&keys(&shop.gateway, "list", &["--until", "1h"]), "0 unknown");
        let cut = keys(&shop.gateway, "list", &["--limit", "1"]);
        assert_ends(&cut, "1 unknown, and there are more: 3 in all");
        assert_refused(&keys(&shop.gateway, "list", &["--since", "2027-01-31 04:00"]), "with its zone");
    }
);

case!(on all,
    async fn each_of_many_resolutions_names_its_fence(store) {
        let shop = Shop::start(store, payments().set("on_unknown", "\"retry\"")).await;
        for key in ["lost", "taken-over"] {
            shop.lose(pay(ANA, key)).await;
        }
        shop.gateway.send(pay(ANA, "paid")).await.is_fresh(201);
        let mut seen = ["taken-over", "lost", "paid"].map(|key| named(&shop.record(ANA, key))).to_vec();
        seen.push(json!({ "identity": "ab".repeat(32), "fence": 1 }));
        shop.lose(pay(ANA, "taken-over")).await;

        for invalid in [
            json!([seen[1], seen[1]]),
            json!([{ "identity": seen[1]["identity"] }]),
            json!(vec![&seen[1]; 1001]),
        ] {
            post(&shop, &invalid).await.has_code(400, "invalid");
        }
        std::fs::remove_file(shop.audit_path()).expect("removed");
        std::fs::create_dir(shop.audit_path()).expect("in the way");
        post(&shop, &json!(seen)).await.has_code(503, "audit-unavailable");
        std::fs::remove_dir(shop.audit_path()).expect("removed");
        assert_eq!(shop.gateway.unknown_keys().await.len(), 2);

        let response: Value = serde_json::from_slice(&post(&shop, &json!(seen)).await.body).expect("JSON");
        let results: Vec<&Value> = (0..4).map(|n| &response["results"][n]["result"]).collect();
        assert_eq!(results, ["moved-on", "resolved", "moved-on", "no-record"], "{response}");
        assert_eq!(shop.audited("resolve").iter().map(named).collect::<Vec<_>>(), [seen[1].clone()]);
        assert_eq!(shop.gateway.the_unknown_key().await, seen[0]["identity"]);
    }
);

case!(on all,
    async fn the_gateway_holds_an_export_against_the_record_and_todays_policy(store) {
        const END_OF_TIME: &str = "2999-01-01T00:00:00Z";
        let shop = Shop::start(store, payments()).await;
        shop.lose(pay(ANA, "lost")).await;
        let post = async |path: &str, body: Value| {
            let response = shop.gateway.admin(&Request::post(path).json(&body.to_string())).await;
            serde_json::from_slice::<Value>(&response.body).expect("JSON")
        };
        let record = post("/keys/labels", json!({ "state": "unknown" })).await["records"][0].take();
        let result = async |key_digest: &Value, since: &str, after_ms: Option<u64>| {
            let mut key = named(&record);
            key["key_digest"] = key_digest.clone();
            let export = json!({ "since": since, "until": END_OF_TIME, "after_ms": after_ms });
            let body =
                json!({ "keys": [key], "outcome": "never-happened", "by": "ana", "export": export });
            post("/keys/resolve", body).await["results"][0]["result"].take()
        };
        let (sent, long_ago) = (&record["key_digest"], "2000-01-01T00:00:00Z");
        assert_eq!(result(&json!("ab".repeat(16)), long_ago, Some(0)).await, "moved-on", "another key");
        assert_eq!(result(sent, END_OF_TIME, Some(0)).await, "moved-on", "another time");
        assert_eq!(result(sent, long_ago, None).await, "moved-on", "the timeout is not over");
        shop.gateway.reload(policy(&shop.upstream, payments().set("on_unknown", "\"retry\""))).await;
        assert_eq!(result(sent, long_ago, Some(0)).await, "moved-on", "it may have been repeated");
        assert_eq!(shop.audited("resolve").len(), 0);

        shop.gateway.reload(policy(&shop.upstream, payments())).await;
        assert_eq!(result(sent, long_ago, Some(0)).await, "resolved");
        shop.gateway.send(pay(ANA, "lost")).await.is_fresh(201);
    }
);

case!(on redis because "it copies a record with commands of Redis",
    async fn a_list_of_more_than_one_page_is_resolved_through_a_pipe(store) {
        let shop = Shop::start(store, payments()).await;
        shop.lose(pay(ANA, "lost")).await;
        large::fill(&shop.store, 1100);
        let listed = keys(&shop.gateway, "list", &["--state", "all", "--all"]);
        assert_ends(&listed, "1101 all");
        let resolve = |input: &str| shop.piped(input, "resolve", &["-", "completed", "--by", "ana"]);
        assert_refused(&resolve(&listed.out), "line 1102: must be");

        let lines = listed.out.replace("1101 all", "1101 unknown");
        assert_ends(&resolve(&lines), "1101 of 1101 resolved");
        assert_eq!(shop.audited("resolve").len(), 1101);
        shop.assert_not_kept(pay(ANA, "lost")).await;
        let again = resolve(lines.lines().next().expect("a line"));
        assert!(
            again.code == Some(3) && again.out.ends_with("has changed\n0 of 1 resolved\n"),
            "{again:?}"
        );
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_has_the_fields_of_a_newer_gateway_in_a_list_of_two_pages_and_in_a_record() {
    let record =
        json!({ "identity": "ab", "state": "parked", "resolvable": false, "colour": "red" });
    let page = |keys: Value, next: Option<&str>| {
        json!({
            "state": "all", "limit": 100, "more": next.is_some(), "next": next, "keys": keys,
            "colour": "blue",
        })
    };
    let [first, last] = [Some("2"), None].map(|next| page(json!([record]), next).to_string());
    let found = json!({ "identity": "ab", "operation": "pay", "record": record }).to_string();
    let newer = Upstream::start().await;
    newer.always(move |call| match call.path() {
        "/keys" if call.target.contains("from=2") => Reply::status(200).json(&last),
        "/keys" => Reply::status(200).json(&first),
        _ => Reply::status(200).json(&found),
    });
    let admin = newer.address().to_string();
    let printed = |arguments: &[&str]| -> Value {
        let mut command = Command::new(binary());
        let output = run(command.arg("keys").args(arguments).args(["--json", "--admin", &admin]));
        serde_json::from_str(&output.out).unwrap_or_else(|_| panic!("{output:?}"))
    };
    assert_eq!(printed(&["list", "--state", "all"]), page(json!([record, record]), None));
    assert_eq!(printed(&["get", "--operation", "pay", "--key", "k1"]), record);
}

/// A page of `/keys` whose identities repeat these digits.
fn page_of(digits: &[&str], next: Option<&str>, complete: Option<bool>) -> Reply {
    let record = |digit: &&str| json!({ "identity": digit.repeat(64), "state": "unknown", "resolvable": true });
    let page = json!({
        "state": "unknown", "limit": 100, "more": next.is_some(), "next": next, "complete": complete,
        "keys": Vec::from_iter(digits.iter().map(record)),
    });
    Reply::status(200).json(&page.to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_prints_each_page_before_it_asks_for_the_next() {
    let gateway = Upstream::start().await;
    gateway.always(|call| match call.target.contains("from=2") {
        true => Reply::status(503),
        false => page_of(&["a"], Some("2"), None),
    });
    let admin = gateway.address().to_string();
    for format in [&[][..], &["--json"]] {
        let mut command = Command::new(binary());
        let listed = run(command.args(["keys", "list", "--all", "--admin", &admin]).args(format));
        assert!(listed.code == Some(1) && listed.out.contains(&"a".repeat(64)), "{listed:?}");
        // The output does not look like a whole list.
        assert!(!listed.out.ends_with("1 unknown\n"), "{listed:?}");
        assert!(serde_json::from_str::<Value>(&listed.out).is_err(), "{listed:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_completes_a_list_whose_index_becomes_incomplete() {
    let gateway = Upstream::start().await;
    gateway.always(|call| match (call.target.contains("order="), call.target.contains("from=2")) {
        (true, false) => page_of(&["b"], Some("2"), Some(true)),
        (true, true) => page_of(&[], None, Some(false)),
        (false, _) => page_of(&["a", "b", "c"], None, None),
    });
    let admin = gateway.address().to_string();
    let listed = run(Command::new(binary()).args(["keys", "list", "--all", "--admin", &admin]));
    let first_digits: String = listed.out.lines().map(|line| &line[..1]).collect();
    assert_eq!(first_digits, "bac3", "{listed:?}");
}
