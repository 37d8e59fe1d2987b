//! `builtin:json-rpc`, where it differs from `builtin:mcp`.

use Meaning::{Release, Store, Unknown};

use super::*;

async fn json_rpc() -> Guest {
    let config = r#"{"required":true,
        "methods":{"transfer":{"param":"/0"},"message/stream":{"param":"/message/messageId"}},
        "errors":{"store":[4001],"release":[-32005],"unknown":[-32600]},
        "refusal_codes":{"*":-31000,"key-reused":-32000}}"#;
    Guest::load("oncegate-json-rpc", config).await
}

const NOTIFICATION: &str = r#"{"jsonrpc":"2.0","method":"transfer","params":["k",5]}"#;

fn transfer(id: &str) -> String {
    call(id, "transfer", r#"["k",5]"#)
}

#[tokio::test]
async fn a_listed_method_has_its_key_in_named_or_positional_params() {
    let rpc = json_rpc().await;
    assert_eq!(rpc.file(&transfer("1")).await.key(), "k");
    let message = call("1", "message/stream", r#"{"message":{"messageId":"m"}}"#);
    assert_eq!(rpc.file(&message).await.key(), "m");
    assert_eq!(rpc.file(&call("1", "transfer", "[]")).await, refused("key-missing"));
    assert_eq!(rpc.file(&call("1", "balance", "[]")).await, Filed::Bypassed);
}

#[tokio::test]
async fn a_notification_is_guarded_and_is_not_the_request_with_its_key() {
    let rpc = json_rpc().await;
    assert!(rpc.file(NOTIFICATION).await.conflicts_with(&rpc.file(&transfer("1")).await));
    assert_eq!(rpc.meaning(NOTIFICATION, &response(204, JSON, "")).await, Some(Store));
    let (status, _) = rpc.refusal(NOTIFICATION, 409, "in-progress").await.expect("written");
    assert_eq!(status, 409);
}

#[tokio::test]
async fn an_error_counts_by_its_code() {
    let rpc = json_rpc().await;
    for (status, body, expected) in [
        (200, error("1", -32602, "no such account"), Some(Release)),
        (500, error("1", -32601, "x"), Some(Release)),
        (200, error("null", -32700, "x"), Some(Unknown)),
        (200, error("1", -32000, "x"), Some(Unknown)),
        (200, error("1", 4001, "x"), Some(Store)),
        (200, error("1", -32005, "x"), Some(Release)),
        (200, error("1", -32600, "x"), Some(Unknown)),
        (400, error("1", 7, "the method's own"), None),
        (415, String::new(), Some(Release)),
        (200, r#"{"id":1.0,"result":null,"error":null}"#.into(), Some(Store)),
        (200, r#"{"id":1,"result":null,"error":{"code":-32602}}"#.into(), Some(Release)),
        (200, r#"{"id":1,"result":1,"error":{"code":-32602}}"#.into(), Some(Unknown)),
        (200, result("1", r#"{"resultType":"input_required"}"#), Some(Store)),
    ] {
        let meaning = rpc.meaning(&transfer("1"), &response(status, JSON, &body)).await;
        assert_eq!(meaning, expected, "{status} {body}");
    }
}

#[tokio::test]
async fn a_stream_may_have_many_responses_to_one_call() {
    let (request, update) = (post(&[], &transfer("1")), response(200, EVENTS, &result("1", "{}")));
    let said = json_rpc().await.0.interpret(&request, &update).await.expect("no failure");
    assert_eq!(said.map(|said| (said.meaning, said.is_last)), Some((Store, false)));
}

#[tokio::test]
async fn the_policy_sets_the_codes_of_refusals() {
    let rpc = json_rpc().await;
    for (code, number) in [("key-reused", "-32000"), ("in-progress", "-31000")] {
        let (_, body) = rpc.refusal(&transfer("1"), 409, code).await.expect("written");
        assert!(body.contains(&format!(r#""error":{{"code":{number},"#)), "{body}");
    }
}
