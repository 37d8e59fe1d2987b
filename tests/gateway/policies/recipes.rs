//! Recipes beside each other, and after their earlier versions.

use std::fs;

use oncegate_test_support::{Reply, Request, Upstream};

use super::init::{oncegate_in, serve, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_to_the_api_beside_the_forms_counts_as_a_step_between() {
    let upstream = Upstream::start().await;
    let (gateway, _directory) =
        serve(&upstream.url(), "--api forms,json --caller authorization,cookie:id").await;
    let add = Request::post("/cart").header("Cookie", "id=1").body("item=7");
    let add = add.header("Content-Type", "application/x-www-form-urlencoded");
    gateway.send(add.clone()).await.is_fresh(201);
    for (method, path) in [("DELETE", "/cart/7"), ("PUT", "/cart"), ("DELETE", "/api/cart/7")] {
        gateway.send(Request::new(method, path).header("Cookie", "id=1")).await;
        let again = gateway.send(add.clone()).await;
        gateway.send(add.clone()).await.is_replay_of(again.is_fresh(201));
    }
}

#[test]
fn without_the_store_a_delivery_is_refused_only_if_its_sender_retries_for_a_day() {
    let directory = tempfile::tempdir().expect("a directory");
    for (apis, passes) in [
        (
            "pubsub|cloud-tasks|eventbridge|webhooks --sender standard|webhooks --sender stripe",
            false,
        ),
        ("webhooks --sender paypal|webhooks --sender square", false),
        ("webhooks --sender github|webhooks --sender slack|webhooks --sender shopify", true),
        ("sns|qstash|webhook-by-id", true),
    ] {
        for api in apis.split('|') {
            let line = format!("init --upstream 127.0.0.1:9 --api {api} -o -");
            let printed = oncegate_in(directory.path(), &line);
            assert_eq!(printed.code, Some(0), "{api}: {printed:?}");
            assert_eq!(printed.out.contains("on_store_error = \"forward\""), passes, "{api}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_behind_a_proxy_stay_apart_although_they_have_one_request_id() {
    let upstream = Upstream::start().await;
    let (gateway, _directory) = serve(&upstream.url(), "--api proxy-retries").await;
    for header in ["Authorization", "Cookie", "X-Api-Key"] {
        for caller in ["id=ana", "id=ben"] {
            let order =
                Request::post("/orders").header("X-Request-Id", "one").header(header, caller);
            let first = gateway.send(order.clone()).await;
            gateway.send(order).await.is_replay_of(first.is_fresh(201));
        }
    }
    assert_eq!(upstream.runs(), 6);
}

#[test]
fn a_recipe_takes_no_further_requests_from_one_around_it() {
    let directory = tempfile::tempdir().expect("a directory");
    for (api, expected) in [
        ("openai,anthropic", r#"["POST"], path = "/v1/messages","#),
        ("json,openai", r#"["POST"], path = "/v1/{*rest}""#),
        ("json:/,forms:/shop", r#"["POST"], path = "/shop/{*rest}""#),
        ("mcp,anthropic", r#""DELETE"], path = "/v1/{*rest}""#),
    ] {
        let line = format!("init --upstream 127.0.0.1:9 --api {api} --caller authorization -o -");
        let printed = oncegate_in(directory.path(), &line);
        assert!(printed.out.contains(expected), "{api}: {printed:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_record_of_an_account_is_found_after_the_recipe_has_learnt_of_accounts() {
    // Only the second recipe has a `scope_fallback`.
    for (api, account, needs_overlap) in
        [("openai", "OpenAI-Project", false), ("anthropic", "Anthropic-Workspace-Id", true)]
    {
        let (upstream, directory) =
            (Upstream::start().await, tempfile::tempdir().expect("a directory"));
        let (directory, file) = (directory.path(), directory.path().join("oncegate.toml"));
        let line = format!("init --force --upstream {} --api {api}", upstream.url());
        oncegate_in(directory, &line);
        let today = fs::read_to_string(&file).expect("a policy");
        let earlier = today
            .replace("optional_scope", "# optional_scope")
            .replace("/v1/{*rest}", "/v1/messages");
        fs::write(&file, earlier).expect("written");
        let call = Request::post("/v1/messages").header("Authorization", "Bearer t").key("a");
        let call = call.header(account, "one").json("{}");
        let gateway = start(directory).await;
        let first = gateway.send(call.clone()).await;
        gateway.terminate().await;

        assert_eq!(oncegate_in(directory, &line).err, "");
        let written = fs::read_to_string(&file).expect("a policy");
        assert_eq!(written.contains("until = "), needs_overlap, "{written}");
        start(directory).await.send(call).await.is_replay_of(first.is_fresh(201));
    }
}

#[test]
fn check_warns_if_a_key_made_from_content_would_replace_that_of_the_client() {
    for (api, is_warned) in [("graphql", true), ("forms", true), ("mcp", true), ("a2a", false)] {
        let directory = tempfile::tempdir().expect("a directory");
        let (directory, file) = (directory.path(), directory.path().join("oncegate.toml"));
        oncegate_in(
            directory,
            &format!("init --upstream 127.0.0.1:9 --api {api} --caller cookie:id"),
        );
        let policy = fs::read_to_string(&file).expect("a policy");
        fs::write(&file, policy.replace("forward_as", "# forward_as")).expect("written");
        let checked = oncegate_in(directory, "check");
        assert_eq!(
            (checked.code, checked.out.contains("Add forward_as")),
            (Some(0), is_warned),
            "{checked:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_tool_call_runs_once_even_with_a_cut_string_and_the_largest_response() {
    let text = "x".repeat((16 << 20) - 200);
    let api = Upstream::start().await;
    let result = format!(r#"{{"jsonrpc":"2.0","id":1,"result":{{"text":"{text}"}}}}"#);
    api.always(move |_| Reply::status(200).json(&result));
    let (gateway, _directory) = serve(&api.url(), "--api mcp --caller header:X-Api-Key").await;

    // Half a surrogate pair has no canonical form, so the plugin hashes the arguments itself.
    let params = format!(r#"{{"name":"book_room","arguments":{{"note":"{text}\ud83d"}}}}"#);
    let call = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#);
    let send = || gateway.send(Request::post("/mcp").header("X-Api-Key", "ana").json(&call));
    let first = send().await;
    send().await.is_replay_of(first.is_fresh(200));
    assert_eq!(api.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mutation_with_the_longest_text_or_with_many_variables_beside_it_runs_once() {
    let api = Upstream::start().await;
    api.always(|_| Reply::status(200).json(r#"{"data":{"add":1}}"#));
    let (gateway, _directory) = serve(&api.url(), "--api graphql --caller header:X-Api-Key").await;

    let rows = vec![r#"{"n":1}"#; 200_000].join(",");
    for (name, text_bytes, rows) in [("Long", (16 << 20) - 200, ""), ("Wide", 8 << 20, &rows)] {
        let text = format!(r#"mutation {name} {{ add(note: \"{}\") }}"#, "x".repeat(text_bytes));
        let call = format!(r#"{{"query":"{text}","variables":{{"rows":[{rows}]}}}}"#);
        let send =
            || gateway.send(Request::post("/graphql").header("X-Api-Key", "ana").json(&call));
        let first = send().await;
        send().await.is_replay_of(first.is_fresh(200));
    }
    assert_eq!(api.runs(), 2);
}
