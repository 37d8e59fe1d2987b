//! `builtin:mcp`.

use Meaning::{Release, Store, Unknown};
use serde_json::{Value, json};

use super::*;

const TOOLS: &str = r#"{"tools":{
    "pay":{"argument":"/meta/idempotency-key","meta":"example.com/key","header":"Idempotency-Key"},
    "book":{"argument":"/key","derive":true}}}"#;

async fn mcp() -> Guest {
    Guest::load("oncegate-mcp", TOOLS).await
}

/// `more` has further members of `params`, each after a comma.
fn tool(id: &str, name: &str, arguments: &str, more: &str) -> String {
    call(id, "tools/call", &format!(r#"{{"name":"{name}","arguments":{arguments}{more}}}"#))
}

fn book(id: &str) -> String {
    tool(id, "book", "{}", "")
}

#[tokio::test]
async fn only_listed_tools_are_guarded_whatever_the_headers_say() {
    let mcp = mcp().await;
    let others = [call("1", "initialize", "{}"), call("1", "book", "{}"), result("1", "{}")];
    for body in others.iter().chain([&tool("1", "search", "{}", "")]) {
        let request = post(&[("mcp-method", b"tools/call"), ("mcp-name", b"book")], body);
        assert_eq!(mcp.file_request(&request).await, Filed::Bypassed, "{body}");
    }
    let disguised = post(&[("mcp-method", b"tools/list"), ("mcp-name", b"search")], &book("1"));
    assert!(mcp.file_request(&disguised).await.key().starts_with("derived:"));
    let escaped = book("1").replace("book", r"b\u006fok").replace("tools/", r"tools\/");
    assert_eq!(mcp.file(&escaped).await, mcp.file(&book("1")).await);

    let all =
        Guest::load("oncegate-mcp", r#"{"tools":{"*":{"derive":true},"search":false}}"#).await;
    assert_ne!(all.file(&tool("1", "any", "{}", "")).await.key(), all.file(&book("1")).await.key());
    assert_eq!(all.file(&tool("1", "search", "{}", "")).await, Filed::Bypassed);
}

#[tokio::test]
async fn the_key_comes_from_the_argument_then_meta_then_the_header() {
    let mcp = mcp().await;
    for (argument, meta, header, expected) in [
        (r#""a""#, r#""m""#, "h", "a"),
        ("17", r#""m""#, "h", "17"),
        (r#""""#, r#""m""#, "h", "m"),
        ("null", r#""""#, "\"h\"", "h"),
    ] {
        let arguments = format!(r#"{{"meta":{{"idempotency-key":{argument}}}}}"#);
        let body =
            tool("1", "pay", &arguments, &format!(r#","_meta":{{"example.com/key":{meta}}}"#));
        let request = post(&[("idempotency-key", header.as_bytes())], &body);
        assert_eq!(mcp.file_request(&request).await.key(), expected);
    }
    let keyless = post(&[("idempotency-key", b"")], &tool("1", "pay", "{}", ""));
    assert_eq!(mcp.file_request(&keyless).await, Filed::NoKey);
    assert_eq!(mcp.file(&tool("1", "book", r#"{"key":"k"}"#, "")).await.key(), "k");
    assert_eq!(mcp.file(&tool("1", "book", r#"{"key":[1]}"#, "")).await, refused("key-invalid"));
}

#[tokio::test]
async fn the_fingerprint_is_the_name_and_the_arguments_of_any_size() {
    let mcp = mcp().await;
    for size in [1, 1 << 20] {
        let text = "x".repeat(size);
        let first = tool("1", "book", &format!(r#"{{"key":"k","n":1,"text":"{text}"}}"#), "");
        let continued = r#","_meta":{"progressToken":2},"inputResponses":{},"requestState":"s""#;
        let arguments = format!(r#"{{ "text":"{text}", "n":1.0, "key":"k" }}"#);
        let filed = mcp.file(&first).await;
        assert_eq!(mcp.file(&tool("2", "book", &arguments, continued)).await, filed);
        assert!(mcp.file(&first.replace(r#""n":1"#, r#""n":2"#)).await.conflicts_with(&filed));
    }
    let arguments = r#"{"key":"k","meta":{"idempotency-key":"k"}}"#;
    let paid = mcp.file(&tool("1", "pay", arguments, "")).await;
    assert!(mcp.file(&tool("1", "book", arguments, "")).await.conflicts_with(&paid));
}

#[tokio::test]
async fn arguments_without_a_canonical_form_count_as_they_are_written() {
    let mcp = mcp().await;
    let deep = "[".repeat(200) + &"]".repeat(200);
    for value in [r#""cut \ud83d""#, r#"{"a":1,"a":2}"#, &deep] {
        let arguments = format!(r#"{{"key":"k","n":1,"note":{value}}}"#);
        let filed = mcp.file(&tool("1", "book", &arguments, "")).await;
        assert_eq!(filed.key(), "k");
        assert_eq!(mcp.file(&tool("2", "book", &arguments, "")).await, filed);
        assert!(
            mcp.file(&tool("1", "book", &arguments.replace("1,", "7,"), ""))
                .await
                .conflicts_with(&filed)
        );
        assert_eq!(mcp.file(&tool("1", "search", &arguments, "")).await, Filed::Bypassed);
    }
}

#[tokio::test]
async fn a_body_that_a_server_might_read_otherwise_is_refused() {
    let mcp = mcp().await;
    let good = book("1");
    for (body, code) in [
        (String::new(), "malformed-json"),
        (format!("\u{feff}{good}"), "malformed-json"),
        (format!("{} {good}", call("1", "ping", "{}")), "malformed-json"),
        (good.replace(r#""name""#, r#""name":"search","name""#), "malformed-json"),
        (tool("1", "book", r#"{"key":"a","key":"b"}"#, ""), "malformed-json"),
        (tool("1", "search", r#"{"n":NaN}"#, ""), "malformed-json"),
        (good.replace("method", "Method"), "malformed-call"),
        (good.replace(r#""name""#, r#""name":"search","NAME""#), "malformed-call"),
        (good.replace("params", "paramſ"), "malformed-call"),
        (good.replace(r#""book""#, r#"["book"]"#), "malformed-call"),
        (tool("1", "book", r#"{"Key":"k"}"#, ""), "malformed-call"),
        (book("{}"), "malformed-call"),
        (format!("[[{good}]]"), "malformed-call"),
    ] {
        assert_eq!(mcp.file(&body).await, refused(code), "{body}");
    }
    let typed = |content_type: &str| post(&[("content-type", content_type.as_bytes())], &good);
    let utf_7 = typed("application/json; charset=utf-7");
    assert_eq!(mcp.file_request(&utf_7).await, refused("malformed-json"));
    let utf_8 = typed("application/json; Charset=\"UTF-8\"");
    assert_eq!(mcp.file_request(&utf_8).await, mcp.file(&good).await);
}

#[tokio::test]
async fn only_a_response_that_proves_that_the_tool_did_not_run_frees_the_key() {
    let mcp = mcp().await;
    for (status, body, expected) in [
        (200, result("1", r#"{"isError":true}"#), Some(Store)),
        (200, result("1", r#"{"content":[{"resultType":"input_required"}]}"#), Some(Store)),
        (200, result("1", r#"{"resultType":"input_required"}"#), Some(Release)),
        (200, error("1", -32042, "URL elicitation required"), Some(Release)),
        (200, error("1", -32602, "Unknown tool: book"), Some(Release)),
        (200, error("1", -32602, "MCP error -32602: Tool book not found"), Some(Release)),
        (200, error("1", -32601, "Method not found"), Some(Release)),
        // The SDKs send these three after the tool has started.
        (200, error("1", -32602, "MCP error -32602: Invalid tools/call result: x"), Some(Unknown)),
        (200, error("1", -32602, "Invalid request parameters"), Some(Unknown)),
        (200, error("1", -32600, "Elicitation not supported"), Some(Unknown)),
        (200, error("1", -32603, "Internal error"), Some(Unknown)),
        (200, error("1", 0, "Request cancelled"), Some(Unknown)),
        (200, result("2", "{}"), Some(Unknown)),
        (200, "<html>".into(), Some(Unknown)),
        (202, String::new(), Some(Unknown)),
        (404, error("null", -32001, "Session not found"), Some(Release)),
        (400, error(r#""server-error""#, -32600, "Bad Request: Missing session ID"), Some(Release)),
        (400, error("1", -32022, "Unsupported protocol version"), Some(Release)),
        (400, error("null", -32700, "Parse error: Invalid JSON-RPC message"), Some(Release)),
        (200, error("1", -32700, "Parse error"), Some(Unknown)),
        (406, "Not Acceptable".into(), Some(Release)),
        (400, error("1", -32603, "Internal error"), Some(Unknown)),
        (500, error("1", -32603, "Internal error"), None),
        (429, String::new(), None),
    ] {
        let meaning = mcp.meaning(&book("1"), &response(status, JSON, &body)).await;
        assert_eq!(meaning, expected, "{status} {body}");
    }
    let too_large = Arc::new(Response { status: 200, ..Response::default() });
    assert_eq!(mcp.meaning(&book("1"), &too_large).await, Some(Store));
}

fn progress(token: &str) -> String {
    format!(
        r#"{{"method":"notifications/progress","params":{{"progressToken":{token},"progress":1}}}}"#
    )
}

#[tokio::test]
async fn a_stream_ends_with_the_response_and_is_unknown_without_it() {
    let (mcp, request) = (mcp().await, post(&[], &book("1")));
    for (message, expected) in [
        (progress("1"), None),
        (call("1", "elicitation/create", "{}"), None),
        (result("1", "{}"), Some((Store, true))),
        (error("1", -32602, "Unknown tool: nested"), Some((Unknown, true))),
        (error("1", -32042, "URL elicitation required"), Some((Release, true))),
        ("{\"id\":1,\"result\":{".into(), Some((Unknown, false))),
        (String::new(), Some((Unknown, true))),
    ] {
        let said = mcp.0.interpret(&request, &response(200, EVENTS, &message)).await.expect("said");
        assert_eq!(said.map(|said| (said.meaning, said.is_last)), expected, "{message}");
    }
}

#[tokio::test]
async fn a_replay_has_the_id_and_the_progress_token_of_the_retry() {
    let mcp = mcp().await;
    let first = tool("1", "book", "{}", r#","_meta":{"progressToken":1}"#);
    // Larger than a plugin may return, and with half of a surrogate pair.
    let value = format!(r#"{{ "id": 1, "n": 1.50, "text": "\ud83d{}" }}"#, "x".repeat(2 << 20));
    for id in ["123456789012345678901234567890", r#""\u00e9\"""#, "1.0"] {
        for kind in [JSON, EVENTS] {
            let replay =
                mcp.replay(&first, &book(id), &response(200, kind, &result("1", &value))).await;
            assert!(replay == Some(result(id, &value)), "{id} {kind}");
        }
    }
    let event = |message: &str| response(200, EVENTS, message);
    let retry = tool("2", "book", "{}", r#","_meta":{"progressToken":"t"}"#);
    assert_eq!(mcp.replay(&first, &retry, &event(&progress("1"))).await, Some(progress(r#""t""#)));
    assert_eq!(mcp.replay(&first, &book("2"), &event(&progress("1"))).await, None);
    let log = r#"{"method":"notifications/message","params":{"id":1}}"#;
    assert_eq!(mcp.replay(&first, &retry, &event(log)).await.as_deref(), Some(log));

    let question = event(&call("1", "elicitation/create", "{}"));
    assert_eq!(mcp.replay(&first, &retry, &question).await, None);
    let live = Replay { remembered: Bytes::new(), is_live: true };
    let joined = mcp.0.adapt(&post(&[], &retry), &question, &live).await.expect("adapted");
    assert!(matches!(joined.message, AdaptedMessage::Unchanged));
}

#[tokio::test]
async fn a_replay_never_has_the_session_of_the_first_caller() {
    let mcp = mcp().await;
    let about = Replay { remembered: Bytes::new(), is_live: false };
    for (kind, body) in [(JSON, result("1", "{}")), (EVENTS, String::new())] {
        let mut stored = Arc::into_inner(response(200, kind, &body)).expect("one owner");
        stored.headers.insert("mcp-session-id", http::HeaderValue::from_static("first"));
        let stored = Arc::new(stored);
        for session in [Some(&b"second"[..]), None] {
            let headers = Vec::from_iter(session.map(|session| ("mcp-session-id", session)));
            let adapted = mcp.0.adapt(&post(&headers, &book("2")), &stored, &about).await;
            let headers = adapted.expect("adapted").headers.expect("edited");
            assert_eq!(headers.get("mcp-session-id").map(|value| value.as_bytes()), session);
        }
    }
}

#[tokio::test]
async fn a_refusal_is_an_error_with_the_id_of_the_request() {
    let mcp = mcp().await;
    let (status, body) = mcp.refusal(&book(r#""a""#), 409, "in-progress").await.expect("written");
    let data =
        json!({"code": "in-progress", "retry": "same-key", "retry_after_ms": 2000, "status": 409});
    let error = json!({"code": -32000, "message": "Title. A \"detail\" <&>.", "data": data});
    let expected = json!({"jsonrpc": "2.0", "id": "a", "error": error});
    assert_eq!((status, serde_json::from_str::<Value>(&body).expect("JSON")), (200, expected));

    let keyless = tool("1", "pay", "{}", "");
    let (_, body) = mcp.refusal(&keyless, 400, "key-missing").await.expect("written");
    let places =
        "the argument /meta/idempotency-key or the field example.com/key of _meta or the header";
    assert!(body.contains(places), "{body}");
    for unreadable in ["{", &book("1x")] {
        let (status, body) = mcp.refusal(unreadable, 400, "malformed-json").await.expect("written");
        assert!(status == 400 && body.contains(r#""id":null,"error":{"code":-32700"#), "{body}");
    }
    assert_eq!(mcp.refusal(&book("1"), 401, "scope-missing").await, None);
}
