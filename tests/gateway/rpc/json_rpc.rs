//! `builtin:json-rpc`: keys, ids, errors under 200, and batches.

use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::live::{LiveWorld, Reader};
use oncegate_test_support::{Request, StoreKind, case};
use serde_json::{Value, json};

use super::{JSON, answered, assert_refusal, error, json_of, message, post, result};
use crate::common::{RUNS, retry_outcome};

const METHODS: &str = "methods = { transfer = { param = \"/request_id\" }, \
                       send = { header = \"Idempotency-Key\" }, book = { derive = true } }";

async fn start(store: StoreKind) -> LiveWorld {
    let config = format!("{{ {METHODS}, errors = {{ store = [4001] }} }}");
    super::start(store, "builtin:json-rpc", &config).await
}

fn transfer(id: impl Into<Value>, key: &str) -> Value {
    message(id, "transfer", json!({ "request_id": key, "amount": 5 }))
}

case!(on all,
    /// Only the id changes: not the `id` inside the result, and no other byte.
    async fn a_replay_and_a_waiting_retry_carry_their_own_id(store) {
        let world = start(store).await;
        let key = world.new_key();
        let body = |id: &str| format!("{{ \"result\": {{\"id\":1,\"n\":1.50}}, \"id\": {id}, \"jsonrpc\":\"2.0\" }}");
        let request = |id: &str| {
            Request::post("/rpc").json(&transfer("ID", &key).to_string().replace("\"ID\"", id))
        };
        let (reader, call) = world.execute(Http1, &request("1")).await;
        let last = world.gateways.last().expect("a gateway runs");
        let mut waiting = Reader::open(Http2, last.address(), &request("\"waits\"")).await;
        waiting.stays_silent().await;
        call.respond(200, &[JSON], body("1")).await;
        assert_eq!(reader.finish().await.is_fresh(200).text(), body("1"));
        assert_eq!(waiting.finish().await.text(), body("\"waits\""));
        for id in ["1", "22", "\"a \\\" b\"", "9007199254740993", "\"1\""] {
            let replay = world.retry_over(Http1, &request(id)).await;
            assert_eq!((replay.outcome(), replay.text()), (Some("replayed"), body(id)));
        }
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_method_has_its_own_source_of_keys_and_other_methods_pass() {
    let world = start(StoreKind::Embedded).await;
    let key = world.new_key();
    let send = |id, to| post("rpc", &message(id, "send", json!([to]))).key(&key);
    let book = |id, seat| post("rpc", &message(id, "book", json!({ "seat": seat })));
    for (first, retry) in
        [(send(1, "ana"), send(2, "ana")), (book(1, 7), book(2, 7)), (book(1, 8), book(2, 8))]
    {
        answered(&world, &first, &result(1, json!("done"))).await.is_fresh(200);
        assert_eq!(json_of(&world.retry(&retry).await), result(2, json!("done")));
    }
    assert_refusal(&world.retry(&send(3, "ben")).await, 3, &["mismatch"]);

    let read = post("rpc", &message(1, "balance", json!({ "request_id": key }))).key(&key);
    for balance in [1, 2] {
        answered(&world, &read, &result(1, json!(balance))).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_are_json_rpc_errors_with_the_id_of_the_refused_call() {
    let world = start(StoreKind::Embedded).await;
    let key = world.new_key();
    let call = |id: &str| post("conflict", &transfer(id, &key));
    let (reader, running) = world.execute(Http1, &call("first")).await;
    assert_refusal(&world.retry(&call("<\"second\">")).await, "<\"second\">", &["in-progress"]);
    drop(running);
    assert_refusal(&reader.finish().await, "first", &["unknown"]);
    assert_refusal(&world.retry(&call("third")).await, "third", &["unknown"]);
    let keyless = post("rpc", &message(4, "transfer", json!({ "amount": 5 })));
    assert_refusal(&world.retry(&keyless).await, 4, &["invalid", "refused"]);

    // A server may read each of these as a transfer, so none may pass unprotected.
    let params = format!("\"params\":{{\"request_id\":\"{key}\"}}");
    for body in [
        format!("{{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"transfer\",{params}"),
        format!(
            "{{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"balance\",\"method\":\"transfer\",{params}}}"
        ),
        format!(
            "{{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"transfer\",\"method\":\"balance\",{params}}}"
        ),
        format!("{{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"tr\\u0061nsfer\",{params}}}"),
    ] {
        let response = world.retry(&Request::post("/conflict").json(&body)).await;
        assert!(json_of(&response)["error"]["code"].is_i64(), "{body}: {response:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_under_200_counts_by_its_code() {
    let world = start(StoreKind::Embedded).await;
    for (code, expected) in [
        (-32700, "unknown"),
        (-32600, RUNS),
        (-32601, RUNS),
        (-32603, "unknown"),
        (4001, "replayed"),
        (4002, "unknown"),
    ] {
        let key = world.new_key();
        answered(&world, &post("rpc", &transfer(1, &key)), &error(1, code)).await;
        let retry = post("rpc", &transfer(2, &key));
        assert_eq!(retry_outcome(&world, &retry).await, expected, "{code}");
        if expected != RUNS {
            assert_eq!(json_of(&world.retry(&retry).await)["id"], 2, "{code}");
        }
    }
    for garbage in ["<html>", "{\"jsonrpc\":\"2.0\",\"id\":1,\"error\":{\"code\":-32601"] {
        let request = post("rpc", &transfer(1, &world.new_key()));
        let (reader, call) = world.execute(Http1, &request).await;
        call.respond(200, &[JSON], garbage).await;
        reader.finish().await;
        assert_ne!(retry_outcome(&world, &request).await, RUNS, "{garbage}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_notification_with_effects_runs_once() {
    let world = start(StoreKind::Embedded).await;
    let mut notification = transfer(1, &world.new_key());
    notification.as_object_mut().expect("an object").remove("id");
    let (reader, call) = world.execute(Http1, &post("rpc", &notification)).await;
    call.respond(202, &[], "").await;
    let first = reader.finish().await;
    world.retry(&post("rpc", &notification)).await.is_replay_of(&first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_runs_once_in_any_batch_and_a_batch_of_reads_passes() {
    let world = start(StoreKind::Embedded).await;
    let reads =
        post("rpc", &json!([message(1, "balance", json!([])), message(2, "rate", json!([]))]));
    for number in [1, 2] {
        answered(&world, &reads, &json!([result(1, json!(number)), result(2, json!(0))])).await;
    }

    let (key, read) = (world.new_key(), |id: u64, method| message(id, method, json!([])));
    let first = json!([result(1, json!(100)), result(2, json!("done"))]);
    answered(&world, &post("rpc", &json!([read(1, "balance"), transfer(2, &key)])), &first).await;
    let alone = world.retry(&post("rpc", &transfer(1, &key))).await;
    assert_eq!(json_of(&alone), result(1, json!("done")));

    // The new call was never sent, so it must not get the result of the call that had its id.
    let other = world.retry(&post("rpc", &json!([transfer(7, &key), read(1, "rate")]))).await;
    let other = json_of(&other);
    assert_eq!((&other[0], &other[1]["id"]), (&result(7, json!("done")), &json!(1)), "{other}");
    assert_eq!(other[1]["error"]["data"]["code"], "not-forwarded");

    let several = post("rpc", &json!([transfer(1, &key), transfer(2, &world.new_key())]));
    let refused = json_of(&world.retry(&several).await);
    for (index, id) in [(0, 1), (1, 2)] {
        assert_eq!(refused[index]["id"], id, "{refused}");
        assert_eq!(refused[index]["error"]["data"]["code"], "batch-refused");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_whole_batch_can_be_one_operation() {
    let config = format!("{{ {METHODS}, batches = \"whole\" }}");
    let world = super::start(StoreKind::Embedded, "builtin:json-rpc", &config).await;

    // The retry swaps the ids, and the server answers in another order than it was asked.
    let keys = [world.new_key(), world.new_key()];
    let batch =
        |a: u64, b: u64| post("rpc", &json!([transfer(a, &keys[0]), transfer(b, &keys[1])]));
    let results = |a: u64, b: u64| json!([result(b, json!("second")), result(a, json!("first"))]);
    answered(&world, &batch(1, 2), &results(1, 2)).await;
    assert_eq!(json_of(&world.retry(&batch(2, 1)).await), results(2, 1));

    // One call was not executed, but the other was.
    let keys = [world.new_key(), world.new_key()];
    let batch = post("rpc", &json!([transfer(1, &keys[0]), transfer(2, &keys[1])]));
    answered(&world, &batch, &json!([error(1, -32601), result(2, json!("done"))])).await;
    assert_ne!(retry_outcome(&world, &batch).await, RUNS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standard_error_in_a_stream_frees_no_key() {
    let world = start(StoreKind::Embedded).await;
    let key = world.new_key();
    let (reader, mut call) = world.execute(Http1, &post("rpc", &transfer(1, &key))).await;
    call.head(200, &[("content-type", "text/event-stream")]).await;
    call.send(format!("data: {}\n\n", error(1, -32602))).await;
    call.end().await;
    reader.finish().await;
    assert_eq!(retry_outcome(&world, &post("rpc", &transfer(2, &key))).await, "unknown");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_that_shows_an_execution_frees_no_key() {
    let world = start(StoreKind::Embedded).await;
    for (status, body, expected) in [
        (400, error(Value::Null, -32700), "unknown"),
        (403, result(1, json!("done")), "replayed"),
        (503, result(1, json!("done")), "unknown"),
        (403, json!({ "id": "trace-7", "result": "denied" }), RUNS),
    ] {
        let request = post("rpc", &transfer(1, &world.new_key()));
        let (reader, call) = world.execute(Http1, &request).await;
        call.respond(status, &[JSON], body.to_string()).await;
        reader.finish().await;
        assert_eq!(retry_outcome(&world, &request).await, expected, "{status} {body}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lists_of_a_route_win_over_the_protocol() {
    let mut world = LiveWorld::empty(StoreKind::Embedded).await;
    let route = LiveWorld::route("rpc").set("key", "[\"protocol\"]");
    let policy = world.policy(&[route.set("settle", "{ unknown = [404] }")]);
    let policy = policy.plugin("protocol", "builtin:json-rpc", &format!("{{ {METHODS} }}"));
    world.add_gateway(&policy).await;
    for (status, expected) in [(404, "unknown"), (200, RUNS)] {
        let request = post("rpc", &transfer(1, &world.new_key()));
        let (reader, call) = world.execute(Http1, &request).await;
        call.respond(status, &[JSON], error(1, -32601).to_string()).await;
        reader.finish().await;
        assert_eq!(retry_outcome(&world, &request).await, expected, "{status}");
    }
}
