//! JSON-RPC batches: no rearrangement runs a guarded call twice, and each id gets its response.

use Meaning::{Release, Store, Unknown};
use serde_json::{Value, json};

use super::*;

async fn with_batches(batches: &str) -> Guest {
    let methods = r#""methods":{"pay":{"param":"/key","header":"X-Key"},"book":{"derive":true}}"#;
    Guest::load("oncegate-json-rpc", &format!(r#"{{{methods},"batches":"{batches}"}}"#)).await
}

fn pay(id: &str, key: &str) -> String {
    call(id, "pay", &format!(r#"{{"key":"{key}"}}"#))
}

fn look(id: &str, at: u8) -> String {
    call(id, "look", &format!("[{at}]"))
}

fn batch<const N: usize>(members: [String; N]) -> String {
    format!("[{}]", members.join(","))
}

/// The id of each response, with its result or the gateway's code.
fn summary(batch: &str) -> Value {
    let responses: Vec<Value> = serde_json::from_str(batch).expect(batch);
    let brief = |one: &Value| {
        json!([one["id"], one.get("result").unwrap_or(&one["error"]["data"]["code"])])
    };
    responses.iter().map(brief).collect()
}

#[tokio::test]
async fn one_guarded_call_has_the_same_record_alone_and_anywhere_in_a_batch() {
    let rpc = with_batches("one-call").await;
    assert_eq!(rpc.file(&batch([look("1", 1), look("2", 2)])).await, Filed::Bypassed);
    for guarded in [pay("7", "k"), call("7", "book", r#"{"seat":3}"#)] {
        let alone = rpc.file(&guarded).await;
        assert!(matches!(alone, Filed::Under(..)));
        assert_eq!(rpc.file(&batch([guarded.clone()])).await, alone);
        assert_eq!(rpc.file(&batch([look("1", 1), guarded.clone()])).await, alone);
        assert_eq!(rpc.file(&batch([guarded, look("1", 2), look("2", 3)])).await, alone);
    }
}

#[tokio::test]
async fn a_batch_that_one_record_cannot_protect_is_refused_for_each_id() {
    let rpc = with_batches("one-call").await;
    let two = batch([pay("1", "a"), look("2", 1), pay("3", "b")]);
    let large = call("1", "book", &format!(r#"["{}"]"#, "x".repeat(70_000)));
    let one_keyless = batch([pay("1", "a"), pay("2", "")]);
    let same_id = batch([pay("1", "a"), look("1.0", 1)]);
    for body in [&two, &one_keyless, &same_id, &batch([pay("null", "a")]), &batch([large])] {
        assert_eq!(rpc.file(body).await, refused("batch-refused"), "{body:.100}");
    }
    let (status, body) = rpc.refusal(&two, 400, "batch-refused").await.expect("written");
    let expected = json!([[1, "batch-refused"], [2, "batch-refused"], [3, "batch-refused"]]);
    assert_eq!((status, summary(&body)), (200, expected));
}

#[tokio::test]
async fn only_the_response_to_the_guarded_call_counts() {
    let rpc = with_batches("one-call").await;
    let request = batch([look("1", 1), pay("2", "k")]);
    for (body, expected) in [
        (batch([error("1", -32602, "x"), result("2", "0")]), Store),
        (batch([error("2", -32602, "x"), error("1", -32603, "x")]), Release),
        (batch([error("null", -32600, "x")]), Unknown),
        (error("null", -32600, "no batches"), Release),
    ] {
        assert_eq!(
            rpc.meaning(&request, &response(200, JSON, &body)).await,
            Some(expected),
            "{body}"
        );
    }
    let notification = batch([r#"{"method":"book"}"#.into(), "{}".into()]);
    let about_the_other = response(200, JSON, &error("null", -32600, "x"));
    assert_eq!(rpc.meaning(&notification, &about_the_other).await, Some(Store));
}

#[tokio::test]
async fn a_replay_answers_each_call_of_the_retry_and_no_other() {
    let rpc = with_batches("one-call").await;
    let first = batch([look("1", 1), pay("2", "k"), look("3", 3)]);
    let stored = batch([result("3", "30"), result("2", "\"paid\""), result("1", "10")]);
    let stored = response(200, JSON, &stored);
    let retry = batch([pay("1", "k"), look("2", 1), look("3", 4)]);
    let replay = rpc.replay(&first, &retry, &stored).await.expect("a body");
    assert_eq!(summary(&replay), json!([[1, "paid"], [2, 10], [3, "not-forwarded"]]));
    assert_eq!(rpc.replay(&first, &pay("9", "k"), &stored).await, Some(result("9", "\"paid\"")));

    let alone = response(200, JSON, &result("5", "\"paid\""));
    let replay = rpc.replay(&pay("5", "k"), &retry, &alone).await.expect("a body");
    assert_eq!(summary(&replay), json!([[1, "paid"], [2, "not-forwarded"], [3, "not-forwarded"]]));

    let event = |id: &str| response(200, EVENTS, &result(id, "0"));
    assert_eq!(rpc.replay(&first, &retry, &event("3")).await, None);
    assert_eq!(rpc.replay(&first, &retry, &event("1")).await, Some(result("2", "0")));
    let leading = rpc.replay(&first, &retry, &event("2")).await.expect("an event");
    assert_eq!(summary(&leading), json!([[1, 0], [3, "not-forwarded"]]));
}

#[tokio::test]
async fn a_whole_batch_is_one_operation_in_any_order() {
    let rpc = with_batches("whole").await;
    let first = batch([pay("1", "a"), pay("2", "b")]);
    let retry = batch([pay("1", "b"), pay("2", "a")]);
    assert_eq!(rpc.file(&retry).await, rpc.file(&first).await);
    let other = batch([pay("1", "a"), pay("2", "c")]);
    assert_ne!(rpc.file(&other).await.key(), rpc.file(&first).await.key());
    assert_eq!(rpc.file(&batch([pay("1", "a"), pay("2", "")])).await, refused("key-missing"));
    let stored = response(200, JSON, &batch([result("1", "\"a\""), result("2", "\"b\"")]));
    let replay = rpc.replay(&first, &retry, &stored).await.expect("a body");
    assert_eq!(summary(&replay), json!([[2, "a"], [1, "b"]]));

    // With the key in a header, a part of the batch is another request under the same key.
    let keyed = |body: String| post(&[("x-key", b"h")], &body);
    let whole = rpc.file_request(&keyed(batch([pay("1", ""), pay("2", "")]))).await;
    assert!(rpc.file_request(&keyed(pay("1", ""))).await.conflicts_with(&whole));

    for (kind, body, expected) in [
        (JSON, batch([error("1", -32602, "x"), error("2", -32602, "x")]), Release),
        (JSON, batch([error("1", -32602, "x"), result("2", "0")]), Store),
        (JSON, batch([result("1", "0")]), Unknown),
        (EVENTS, error("1", -32602, "x"), Unknown),
        (EVENTS, result("1", "0"), Store),
    ] {
        assert_eq!(
            rpc.meaning(&first, &response(200, kind, &body)).await,
            Some(expected),
            "{body}"
        );
    }
}
