//! Guests behind a placeholder or a machine token, with the policies that `oncegate init` writes.

use std::fs;

use oncegate_test_support::gateway::replace_file;
use oncegate_test_support::issuer::Provider;
use oncegate_test_support::operator::{command, keys};
use oncegate_test_support::receipts::{Shop, introduce};
use oncegate_test_support::{Gateway, Reply, Request, Response, Upstream};
use serde_json::json;
use tempfile::TempDir;

use super::init::{oncegate_in, serve, start};
use crate::common::current_problem;

struct Storefront {
    provider: Provider,
    api: Upstream,
    gateway: Gateway,
    directory: TempDir,
}

impl Storefront {
    async fn start(recipe: &str) -> Self {
        let (provider, api) = (Provider::start().await, Upstream::start().await);
        if recipe == "graphql" {
            api.always(|call| {
                let cart = call.headers.one("Cookie");
                Reply::status(200).json(&json!({ "data": { "cart": cart } }).to_string())
            });
        }
        let options = format!(
            "--api {recipe} --caller jwt,cookie:cart --issuer {} --audience payments",
            provider.url()
        );
        let directory = tempfile::tempdir().expect("a directory");
        let init =
            oncegate_in(directory.path(), &format!("init --upstream {} {options}", api.url()));
        assert_eq!(init.code, Some(0), "{init:?}");
        let gateway = start(directory.path()).await;
        Self { provider, api, gateway, directory }
    }

    /// With a new machine token. An empty cookie counts as none.
    fn for_guest(&self, guest: &str, request: Request) -> Request {
        let token = self.provider.bearer("", json!({ "sub": null, "client_id": "storefront" }));
        request.header("Authorization", token).header("Cookie", format!("cart={guest}"))
    }

    async fn send(&self, guest: &str, request: Request) -> Response {
        self.gateway.send(self.for_guest(guest, request)).await
    }

    fn edit(&self, from: &str, to: &str) {
        let file = self.directory.path().join("oncegate.toml");
        let policy = fs::read_to_string(&file).expect("the policy");
        assert!(policy.contains(from), "{policy}");
        replace_file(&file, policy.replace(from, to).as_bytes());
        let reload = command(&self.gateway, &["reload"], &["--by", "ana"]);
        assert_eq!(reload.code, Some(0), "{reload:?}");
    }
}

fn mutation(text: &str) -> Request {
    Request::post("/graphql").json(&json!({ "query": format!("mutation {text}") }).to_string())
}

fn order(key: &str) -> Request {
    Request::post("/v1/orders").key(key).json("{}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_placeholder_is_no_caller_for_a_key_that_is_made_from_content() {
    let shop = Storefront::start("graphql").await;
    let signed_out = |text| mutation(text).header("Authorization", "Bearer null");
    for _ in 0..2 {
        assert_eq!(
            shop.gateway.send(signed_out("Pay { pay }")).await.outcome(),
            Some("unprotected")
        );
    }
    shop.edit("missing_scope = \"forward\"", "missing_scope = \"reject\"");
    let refused = shop.gateway.send(signed_out("Pay { pay }")).await;
    assert!(refused.status == 401 && refused.text().contains("placeholder"));

    let with_cart = || shop.gateway.send(signed_out("Pay { pay }").header("Cookie", "cart=ana"));
    let first = with_cart().await;
    with_cart().await.is_replay_of(first.is_fresh(200));
    let with_id = || shop.gateway.send(signed_out(r#"Pay { pay @idempotent(key: "a7") }"#));
    with_id().await.is_fresh(200);
    assert!(with_id().await.text().contains("answer-withheld"));
    assert_eq!(shop.api.runs(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_guest_of_a_machine_has_its_own_responses_and_deliberate_repeats() {
    let shop = Storefront::start("graphql").await;
    let mut responses = Vec::new();
    for guest in ["", "ana", "ben"] {
        responses.push((guest, shop.send(guest, mutation("Pay { pay }")).await));
    }
    for (guest, first) in responses {
        shop.send(guest, mutation("Pay { pay }")).await.is_replay_of(first.is_fresh(200));
    }
    for text in ["Undo { undo }", "Pay { pay }"] {
        shop.send("ana", mutation(text)).await.is_fresh(200);
    }
    assert_eq!(shop.api.runs(), 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_with_a_subject_has_guests_only_for_keys_that_are_made_from_content() {
    let shop = Storefront::start("graphql").await;
    let token = shop.provider.bearer("storefront@clients", json!({ "gty": "client-credentials" }));
    let send = |guest: &str, text: &str| {
        let request = mutation(text).header("Authorization", &token);
        shop.gateway.send(request.header("Cookie", format!("cart={guest}")))
    };
    let of_ana = send("ana", "Pay { pay }").await;
    let of_ben = send("ben", "Pay { pay }").await;
    send("ana", "Pay { pay }").await.is_replay_of(of_ana.is_fresh(200));
    send("ben", "Pay { pay }").await.is_replay_of(of_ben.is_fresh(200));

    let with_key = r#"Order { order @idempotent(key: "a7") }"#;
    let first = send("ana", with_key).await;
    send("ben", with_key).await.is_replay_of(first.is_fresh(200));
    assert_eq!(shop.api.runs(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machines_retry_with_another_cookie_is_reported_if_its_key_looks_random() {
    let shop = Storefront::start("json").await;
    let code = "ran-twice-other-caller";
    for guest in ["ana", "ben"] {
        shop.send(guest, order("order-1001")).await.is_fresh(201);
    }
    assert_eq!(shop.gateway.metrics().await.sum("oncegate_problems", &[("code", code)]), 0);
    for guest in ["", "ana"] {
        shop.send(guest, order("8e03978e-40d5-43e8-bc93-6894a57f9324")).await.is_fresh(201);
    }
    let problem = current_problem(&shop.gateway, code).await.to_string();
    assert!(problem.contains("A machine's retry must also repeat"), "{problem}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_refusal_of_a_token_without_an_audience_names_the_setting_for_it() {
    let shop = Storefront::start("json").await;
    let token = shop.provider.bearer("ana", json!({ "aud": null, "azp": "payments" }));
    let send = || shop.gateway.send(order("a").header("Authorization", &token));
    let refused = send().await;
    assert!(refused.status == 401 && refused.text().contains("`audience_claim`"));
    shop.gateway.until_logged("`audience_claim`").await;
    shop.edit("\naudience = ", "\naudience_claim = \"azp\"\naudience = ");
    send().await.is_fresh(201);
}

/// A policy that lists no cookie stores a machine's requests as 0.6.0 does with any policy. This recipe has an
/// `optional_scope`, so it refuses a record with the wrong mark.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guests_retry_finds_the_record_that_all_guests_had_before_and_the_reverse() {
    let shop = Storefront::start("openai").await;
    let after = shop.send("ana", order("after")).await;
    shop.edit(", \"cookie:cart\"]", "]\noverlap = \"none\"");
    shop.send("ana", order("after")).await.is_replay_of(after.is_fresh(201));
    let before = shop.send("ana", order("before")).await;
    shop.edit("[\"Authorization\"]", "[\"Authorization\", \"cookie:cart\"]");
    shop.send("ana", order("before")).await.is_replay_of(before.is_fresh(201));
    assert_eq!(shop.api.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_is_sent_again_only_for_the_guest_who_has_used_its_key() {
    let shop = Storefront::start("receipts").await;
    introduce(&shop.gateway, &shop.api, shop.for_guest("ana", order("first"))).await;
    let books = Shop::behind(&shop.api);
    books.leave_in_doubt(&shop.gateway, shop.for_guest("ana", order("a"))).await;
    shop.send("ben", order("a")).await.is_unknown();
    let first = shop.send("ana", order("a")).await;
    assert_eq!(first.status, 201, "{first:?}");
    shop.send("ben", order("a")).await.is_mismatch();
    shop.send("ana", order("a")).await.is_replay_of(&first);
    assert_eq!((books.orders(), shop.api.runs()), (1, 4));
}

#[test]
fn check_notes_that_an_authenticator_leaves_reads_open() {
    for (caller, is_noted) in [("authorization --userinfo /me", true), ("authorization", false)] {
        let directory = tempfile::tempdir().expect("a directory");
        let init = format!("init --upstream 127.0.0.1:9 --api json --caller {caller}");
        assert_eq!(oncegate_in(directory.path(), &init).code, Some(0));
        let check = oncegate_in(directory.path(), "check --config oncegate.toml");
        assert_eq!(check.out.contains("Reads and unguarded routes"), is_noted, "{check:?}");
    }
}

#[test]
fn init_advises_a_guest_cookie_where_a_public_key_would_merge_visitors() {
    for (options, is_advised) in [
        ("graphql --caller authorization", true),
        ("graphql --caller authorization,cookie:cart", false),
        ("json --caller authorization", false),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let init =
            oncegate_in(directory.path(), &format!("init --upstream 127.0.0.1:9 --api {options}"));
        assert_eq!((init.code, init.out.contains("public key")), (Some(0), is_advised), "{init:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasing_a_cookie_says_that_it_misses_requests_with_a_second_credential() {
    let shop = Storefront::start("json").await;
    let erase = |option: &str, value: &str| {
        keys(&shop.gateway, "erase", &[option, value, "--apply", "--by", "dpo"])
    };
    let alone = order("alone").header("Cookie", "cart=c1");
    shop.gateway.send(alone.clone()).await.is_fresh(201);
    assert_eq!(erase("--scope", "c1").code, Some(0), "no other record exists");
    shop.gateway.send(alone).await.has_code(409, "answer-not-kept");

    let both = order("both").header("Cookie", "cart=c1").header("Authorization", "Bearer null");
    shop.gateway.send(both.clone()).await.is_fresh(201);
    let incomplete = erase("--scope", "c1");
    assert_eq!(incomplete.code, Some(3), "{incomplete:?}");
    assert!(incomplete.out.contains("requests to write that had a second"), "{incomplete:?}");

    // The advice works.
    let listed = keys(&shop.gateway, "list", &["--state", "all", "--json"]).json();
    let records = listed["keys"].as_array().expect("records");
    let left = records.iter().find(|record| record["state"] == "completed").expect("one is left");
    assert_eq!(erase("--like", left["identity"].as_str().expect("an identity")).code, Some(0));
    shop.gateway.send(both).await.has_code(409, "answer-not-kept");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasing_a_signed_in_user_is_complete_beside_guests() {
    let shop = Storefront::start("json").await;
    let token = shop.provider.bearer("ana", json!({}));
    let anas = order("a1").header("Authorization", token).header("Cookie", "cart=c1");
    shop.gateway.send(anas.clone()).await.is_fresh(201);
    let guests = shop.send("c2", order("g1")).await;
    for _ in 0..2 {
        let erased = keys(&shop.gateway, "erase", &["--scope", "ana", "--apply", "--by", "dpo"]);
        assert_eq!(erased.code, Some(0), "{erased:?}");
    }
    shop.gateway.send(anas).await.has_code(409, "answer-not-kept");
    shop.send("c2", order("g1")).await.is_replay_of(&guests);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_that_cannot_find_a_machines_key_does_not_call_it_unused() {
    let shop = Storefront::start("json").await;
    shop.send("c1", order("k1")).await.is_fresh(201);
    let search = ["--operation", "write", "--scope", "storefront", "--key", "k1"];
    let missed = keys(&shop.gateway, "get", &search);
    assert_eq!(missed.code, Some(3), "{missed:?}");
    assert!(
        missed.err.contains("machine token") && !missed.err.contains("never used"),
        "{missed:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_in_a_mutations_directive_runs_once_without_a_caller() {
    for caller in ["header:X-Api-Key", "cookie:session"] {
        let api = Upstream::start().await;
        api.always(|_| Reply::status(200).json(r#"{"data":{"pay":"private"}}"#));
        let (gateway, _directory) =
            serve(&api.url(), &format!("--api graphql --caller {caller}")).await;
        let with_key = |key: &str| mutation(&format!(r#"Pay {{ pay @idempotent(key: "{key}") }}"#));

        gateway.send(with_key("a7")).await.is_fresh(200);
        let retry = gateway.send(with_key("a7")).await;
        assert!(retry.status == 409 && retry.text().contains("answer-withheld"), "{retry:?}");
        gateway.send(with_key("a8")).await.is_fresh(200);
        gateway.send(with_key("a7").header("Cookie", "cart=ben")).await.is_fresh(200);

        for _ in 0..2 {
            assert_eq!(gateway.send(mutation("Pay { pay }")).await.outcome(), Some("unprotected"));
        }
        assert_eq!(api.runs(), 5);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_in_the_arguments_of_a_tool_runs_once_without_a_caller() {
    let api = Upstream::start().await;
    api.always(|_| Reply::status(200).json(r#"{"jsonrpc":"2.0","id":1,"result":{}}"#));
    let (gateway, _directory) = serve(&api.url(), "--api mcp --caller header:X-Api-Key").await;
    let params = json!({ "name": "pay", "arguments": { "idempotency_key": "a7" } });
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
    let send = || gateway.send(Request::post("/mcp").json(&call.to_string()));

    send().await.is_fresh(200);
    assert!(send().await.text().contains("answer-withheld"));
    assert_eq!(api.runs(), 1);
}
