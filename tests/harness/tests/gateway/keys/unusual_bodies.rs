//! Bodies that real clients send: forms without a file, empty values, lists and byte order marks.

use oncegate_tests::policy::PAYMENTS;
use oncegate_tests::{Gateway, Request, Store, StoreKind, Upstream};

use super::{derived_by, order};

async fn start(component: &str, config: &str) -> (Upstream, Gateway, Store) {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let gateway = Gateway::start(&store, derived_by(component, config)(&upstream)).await;
    (upstream, gateway, store)
}

fn form(boundary: &str, token: &str, file_name: &str) -> Request {
    let head = format!("--{boundary}\r\nContent-Disposition: form-data;");
    let body = format!(
        "{head} name=\"token\"\r\n\r\n{token}\r\n\
         {head} name=\"scan\"; filename=\"{file_name}\"\r\n\r\n\r\n--{boundary}--\r\n"
    );
    let kind = format!("multipart/form-data; boundary={boundary}");
    Request::post(PAYMENTS).header("Content-Type", &kind).body(body)
}

#[tokio::test]
async fn a_double_click_runs_once_whatever_the_file_name() {
    for parts in [r#"{ parts = ["path", "form"] }"#, r#"{ parts = ["form:token"] }"#] {
        let (upstream, gateway, _store) = start("fingerprint", parts).await;
        for (token, file_name) in [("t1", ""), ("t2", r"C:\scans\a.pdf"), ("t3", r"a\")] {
            let first = gateway.send(form("one", token, file_name)).await;
            first.is_fresh(201);
            for boundary in ["two", "one"] {
                gateway.send(form(boundary, token, file_name)).await.is_replay_of(&first);
            }
        }
        assert_eq!(upstream.runs(), 3, "{parts}");
    }
}

#[tokio::test]
async fn an_empty_value_is_no_key() {
    let json = || order(r#"{"key":"","customer":"c"}"#);
    for (component, config, request) in [
        ("json-fields", r#"{ fields = ["/key"], optional = ["/customer"] }"#, json()),
        ("json-fields", r#"{ fields = ["/customer", "/key"], empty_is_missing = true }"#, json()),
        ("composite", r#"{ key = ["route", "form:token"] }"#, form("b", "", "a")),
        (
            "composite",
            r#"{ key = ["path", "form:token"], empty_is_missing = true }"#,
            form("b", "", "a"),
        ),
        ("fingerprint", r#"{ parts = ["header:X-Id"] }"#, json().header("X-Id", "")),
        ("composite", r#"{ key = ["query:id"] }"#, Request::post(&format!("{PAYMENTS}?id="))),
        ("webhook-id", r#"{ style = "stripe" }"#, order(r#"{"id":""}"#)),
        (
            "graphql",
            r#"{ variables = ["/key"] }"#,
            order(r#"{"query":"mutation Pay { pay }","variables":{"key":""}}"#),
        ),
    ] {
        let (upstream, gateway, _store) = start(component, config).await;
        gateway.send(request).await.has_code(400, "key-missing");
        assert_eq!(upstream.runs(), 0, "{config}");
    }
}

#[tokio::test]
async fn an_empty_value_beside_an_order_number_is_part_of_the_key() {
    let (_upstream, gateway, _store) =
        start("json-fields", r#"{ fields = ["/order", "/coupon"] }"#).await;
    let send = || gateway.send(order(r#"{"order":7,"coupon":""}"#));
    let first = send().await;
    send().await.is_replay_of(first.is_fresh(201));
}

#[tokio::test]
async fn a_body_that_is_a_list_can_be_a_set() {
    let (upstream, gateway, _store) =
        start("composite", r#"{ key = ['json-set:["", "/id"]'] }"#).await;
    let first = gateway.send(order(r#"[{"id":"a"},{"id":"b"}]"#)).await;
    gateway.send(order(r#"[{"id":"b"},{"id":"a"}]"#)).await.is_replay_of(&first);
    gateway.send(order(r#"[{"id":"b"}]"#)).await.is_fresh(201);
    assert_eq!(upstream.runs(), 2);
}

#[tokio::test]
async fn a_refusal_says_why_the_body_gave_no_key() {
    for config in [r#"{ fields = ["/order"] }"#, r#"{ fields = ["/order"], required = true }"#] {
        let (_upstream, gateway, _store) = start("json-fields", config).await;
        for (body, cause) in [
            ("\u{feff}{\"order\":1}", "The body begins with a byte order mark."),
            (r#"{"order":1,"order":2}"#, "An object in the JSON body has a member twice."),
            ("order=1", "The body cannot be read as JSON."),
        ] {
            let problem = gateway.send(order(body)).await.has_code(400, "key-missing");
            let detail = problem["detail"].as_str().expect("a text");
            assert!(detail.starts_with(cause), "{detail}");
        }
    }
}
