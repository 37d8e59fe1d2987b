//! `builtin:mcp`: tool calls whose responses are JSON or streams, and calls that ask for input.

use oncegate_test_support::live::Version::{Http1, Http2};
use oncegate_test_support::live::{LiveWorld, Reader};
use oncegate_test_support::{Request, StoreKind, case};
use serde_json::{Value, json};

use super::{answered, assert_refusal, error, json_of, message, post, result};
use crate::common::{RUNS, retry_outcome};
use crate::streams::EVENTS;

async fn start(store: StoreKind) -> LiveWorld {
    let tools = "send_email = { argument = \"/idempotency_key\" }, pay = { meta = \"idempotency-key\" }, \
                 ship = { header = \"Idempotency-Key\" }, book = { derive = true }";
    super::start(store, "builtin:mcp", &format!("{{ tools = {{ {tools} }} }}")).await
}

fn tool(id: u64, params: Value) -> Request {
    post("rpc", &message(id, "tools/call", params))
}

fn email(key: &str) -> Value {
    json!({ "name": "send_email", "arguments": { "to": "ana", "idempotency_key": key } })
}

fn sent() -> Value {
    json!({ "content": [{ "type": "text", "text": "sent" }] })
}

/// An error that servers send before a tool starts.
fn unknown_tool() -> Value {
    let mut unknown = error(1, -32602);
    unknown["error"]["message"] = json!("Unknown tool: send_email");
    unknown
}

fn event(message: &Value) -> String {
    format!("event: message\r\ndata: {message}\r\n\r\n")
}

fn log_event() -> String {
    let params = json!({ "level": "info", "data": { "id": 1, "step": "working" } });
    event(&json!({ "jsonrpc": "2.0", "method": "notifications/message", "params": params }))
}

/// The data of each event, as a client reads it.
fn messages(stream: &str) -> Vec<Value> {
    let stream = stream.replace("\r\n", "\n");
    let data = |event: &str| -> String {
        event.lines().filter_map(|line| line.strip_prefix("data:")).collect::<Vec<_>>().join("\n")
    };
    let whole = stream.split_inclusive("\n\n").filter(|event| event.ends_with("\n\n"));
    let all = whole.map(data).filter(|data| !data.trim().is_empty());
    all.map(|data| serde_json::from_str(&data).expect("an event with JSON")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tool_runs_once_wherever_its_key_is_and_everything_else_passes() {
    let world = start(StoreKind::Embedded).await;
    let call = |id: u64, name: &str, to: &str| {
        let key = &format!("the-key-of-{name}");
        let meta = json!({ "idempotency-key": key, "progressToken": id });
        let arguments = json!({ "to": to, "idempotency_key": key });
        tool(id, json!({ "name": name, "arguments": arguments, "_meta": meta })).key(key)
    };
    for name in ["send_email", "pay", "ship", "book"] {
        answered(&world, &call(1, name, "ana"), &result(1, sent())).await.is_fresh(200);
        let replay = world.retry(&call(2, name, "ana")).await;
        assert_eq!((json_of(&replay), replay.outcome()), (result(2, sent()), Some("replayed")));
        match name {
            "book" => drop(answered(&world, &call(3, name, "ben"), &result(3, sent())).await),
            _ => assert_refusal(&world.retry(&call(3, name, "ben")).await, 3, &["mismatch"]),
        }
    }
    let keyless = tool(4, json!({ "name": "pay", "arguments": {} }));
    assert_refusal(&world.retry(&keyless).await, 4, &["invalid", "refused"]);

    // The body decides, because the server executes the body.
    let disguised =
        call(5, "pay", "ana").header("Mcp-Method", "tools/list").header("Mcp-Name", "search");
    assert_ne!(retry_outcome(&world, &disguised).await, RUNS);

    for request in [
        call(1, "search", "ana"),
        post("rpc", &message(1, "tools/list", json!({}))),
        post("rpc", &message(1, "prompts/get", json!({ "name": "book", "arguments": {} }))),
        post("rpc", &json!({ "jsonrpc": "2.0", "method": "notifications/initialized" })),
        post("rpc", &result(1, json!({ "action": "accept" }))),
    ] {
        for run in [1, 2] {
            answered(&world, &request, &result(1, json!({ "run": run }))).await;
        }
    }
}

case!(on all,
    /// The first client is cut off, which an MCP server would take for a cancellation.
    async fn a_retry_gets_the_streamed_result_under_its_own_id_live_and_stored(store) {
        let world = start(store).await;
        let params = email(&world.new_key());
        let (mut reader, mut call) = world.execute(Http1, &tool(1, params.clone()).header("Accept-Encoding", "gzip")).await;
        assert!(!call.headers.has("Accept-Encoding"), "the gateway must read the answer");
        call.head(200, &[EVENTS]).await;
        let beginning = format!("id: prime\ndata: \n\n: keep-alive\n\n{}", log_event());
        call.send(&beginning).await;
        reader.reads(&beginning).await;
        drop(reader);

        let mut retries = Vec::new();
        for (id, gateway) in (20..).zip(&world.gateways) {
            let mut joined = world.join(Http1, gateway, &tool(id, params.clone())).await;
            joined.reads_until("working").await;
            retries.push((id, joined));
        }
        // The result has several lines of data, and comes in small pieces.
        let lines = format!("{:#}", result(1, sent())).replace('\n', "\ndata: ");
        for piece in format!("id: last\nevent: message\ndata: {lines}\n\n").as_bytes().chunks(7) {
            call.send(piece).await;
        }
        call.end().await;
        let expected = |id: u64| [messages(&log_event()), vec![result(id, sent())]].concat();
        for (id, reader) in retries {
            assert_eq!(messages(&reader.finish().await.text()), expected(id));
        }
        let replay = world.retry_over(Http1, &tool(300, params.clone())).await;
        assert_eq!(messages(&replay.text()), expected(300));
        assert!(replay.text().contains("id: last\n"), "{replay:?}");
        let resumed = world.retry(&tool(4, params).header("Last-Event-ID", "prime")).await;
        assert_eq!(messages(&resumed.text()), expected(4));
        assert!(!resumed.text().contains("prime"), "{resumed:?}");
    }
);

/// A server may keep the stream open after the result, or break it off then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_message_of_a_stream_decides_about_the_key() {
    let world = start(StoreKind::Embedded).await;
    let failed = json!({ "content": [], "isError": true });
    for (last, expected) in [
        (Some(result(1, sent())), "replayed"),
        (Some(result(1, failed)), "replayed"),
        (Some(error(1, -32042)), RUNS),
        (Some(unknown_tool()), "unknown"),
        (Some(error(1, -32602)), "unknown"),
        (Some(error(1, -32603)), "unknown"),
        (None, "unknown"),
    ] {
        let params = email(&world.new_key());
        let (mut reader, mut call) = world.execute(Http1, &tool(1, params.clone())).await;
        call.head(200, &[EVENTS]).await;
        call.send(": keep-alive\n\n").await;
        match &last {
            Some(last) => {
                call.send(event(last)).await;
                reader.reads_until(&last.to_string()).await;
            }
            None => {
                call.end().await;
                let _ = reader.try_finish().await;
            }
        }
        assert_eq!(retry_outcome(&world, &tool(2, params)).await, expected, "{last:?}");
    }
}

case!(on all,
    /// The client continues as soon as it has the message, while the upstream's stream is still open.
    async fn input_required_is_continued_at_once_and_each_round_runs_once(store) {
        let world = start(store).await;
        let params = email(&world.new_key());
        let asks = |state: &str| {
            let question = json!({ "method": "elicitation/create", "params": { "message": "Sure?" } });
            json!({ "resultType": "input_required", "inputRequests": { "sure": question }, "requestState": state })
        };
        let continued = |state: &str| {
            let mut params = params.clone();
            params["inputResponses"] = json!({ "sure": { "action": "accept" } });
            params["requestState"] = json!(state);
            params
        };
        let mut open_streams = Vec::new();
        for (params, response) in [(params.clone(), asks("one")), (continued("one"), asks("two")), (continued("two"), sent())] {
            let (mut reader, mut call) = world.execute(Http2, &tool(1, params)).await;
            call.head(200, &[EVENTS]).await;
            call.send(event(&result(1, response.clone()))).await;
            reader.reads_until(&response.to_string()).await;
            open_streams.push((reader, call));
        }
        let replay = world.retry(&tool(9, continued("two"))).await;
        assert_eq!(messages(&replay.text()), [result(9, sent())]);

        // A client that begins again must not get the tool to run a second time.
        for params in [params.clone(), continued("one")] {
            assert_ne!(retry_outcome(&world, &tool(10, params)).await, RUNS);
        }
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_tool_call_is_unknown_and_its_retry_gets_a_json_rpc_error() {
    let world = start(StoreKind::Embedded).await;
    let params = email(&world.new_key());
    let (mut reader, mut call) = world.execute(Http1, &tool(1, params.clone())).await;
    call.head(200, &[EVENTS]).await;
    call.send(log_event()).await;
    reader.reads(log_event()).await;
    let mut joined =
        Reader::open(Http2, world.gateways[0].address(), &tool(2, params.clone())).await;
    joined.reads_until("working").await;
    call.send("data: {\"jsonrpc\":\"2.0\",\"id\":1,\"result\":{").await;
    drop(call);
    for reader in [reader, joined] {
        assert_eq!(messages(&reader.broken().await.text()), messages(&log_event()));
    }
    assert_refusal(&world.retry(&tool(3, params)).await, 3, &["unknown"]);
}

/// A tool that has begun can pass on the error of a call that it has made itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_error_frees_the_key_after_the_tool_has_reported_progress() {
    let world = start(StoreKind::Embedded).await;
    for last in [error(1, -32601), error(1, -32602), unknown_tool()] {
        let params = email(&world.new_key());
        let (reader, mut call) = world.execute(Http1, &tool(1, params.clone())).await;
        call.head(200, &[EVENTS]).await;
        let progress = json!({ "progressToken": 1, "progress": 1 });
        let progress =
            json!({ "jsonrpc": "2.0", "method": "notifications/progress", "params": progress });
        call.send(event(&progress) + &event(&last)).await;
        call.end().await;
        reader.finish().await;
        assert_ne!(retry_outcome(&world, &tool(2, params)).await, RUNS, "{last}");
    }
}

/// The plugin cannot read such a message. It may be the result, or the result may follow it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_beyond_max_answer_is_delivered_and_does_not_end_the_call() {
    let world = start(StoreKind::Embedded).await;
    let text = "x".repeat(1200 << 10);
    let large_log = log_event().replace("working", &text);
    let large_result = event(&result(1, json!({ "content": [{ "type": "text", "text": text }] })));
    for events in [vec![large_result], vec![large_log, event(&result(1, sent()))]] {
        let params = email(&world.new_key());
        let (mut reader, mut call) = world.execute(Http1, &tool(1, params.clone())).await;
        call.head(200, &[EVENTS]).await;
        tokio::join!(call.send(&events[0]), reader.reads(&events[0]));
        if let Some(result) = events.get(1) {
            // Longer than the gateway waits for the end of a complete stream.
            for _ in 0..3 {
                reader.stays_silent().await;
            }
            call.send(result).await;
        }
        call.end().await;
        assert!(reader.finish().await.text() == events.concat(), "another stream");
        assert_refusal(&world.retry(&tool(2, params)).await, 2, &["tombstone", "unknown"]);
    }
}

/// A replay of such a stream would have nothing for the retry's id, and the SDK would wait for ever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_retry_of_a_stream_that_ended_without_its_result_is_refused() {
    let world = start(StoreKind::Embedded).await;
    let params = email(&world.new_key());
    let (reader, mut call) = world.execute(Http1, &tool(1, params.clone())).await;
    call.head(200, &[EVENTS]).await;
    call.send(log_event()).await;
    call.end().await;
    reader.finish().await;
    assert_refusal(&world.retry(&tool(2, params)).await, 2, &["unknown"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_for_ucp_have_their_http_status_and_a_pause_in_seconds() {
    let tools = "tools.complete_checkout = { argument = \"/meta/idempotency-key\" }";
    let config = format!("{{ {tools}, refusals = \"ucp\" }}");
    let world = super::start(StoreKind::Embedded, "builtin:mcp", &config).await;
    let complete = |checkout: &str| {
        let arguments = json!({ "id": checkout, "meta": { "idempotency-key": "k" } });
        let params = json!({ "name": "complete_checkout", "arguments": arguments });
        post("conflict", &message(1, "tools/call", params))
    };
    let (_reader, _call) = world.execute(Http1, &complete("a")).await;
    let running = world.retry(&complete("a")).await;
    let data = &json_of(&running)["error"]["data"];
    assert_eq!((running.status, &data["retry_after"]), (409, &json!(running.retry_after_s())));
    let reused = world.retry(&complete("b")).await;
    assert_refusal(&reused, 1, &["mismatch"]);
    assert_eq!((reused.status, &json_of(&reused)["error"]["code"]), (409, &json!(-32000)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tool_error_frees_only_a_derived_key_and_only_if_the_policy_says_so() {
    let busy = result(1, json!({ "content": [], "isError": true }));
    for retries in [false, true] {
        let tools = "book = { meta = \"key\", derive = true }";
        let config = format!("{{ retry_tool_errors = {retries}, tools = {{ {tools} }} }}");
        let world = super::start(StoreKind::Embedded, "builtin:mcp", &config).await;
        let keyed = tool(1, json!({ "name": "book", "_meta": { "key": world.new_key() } }));
        answered(&world, &keyed, &busy).await;
        assert_eq!(json_of(&world.retry(&keyed).await), busy);

        let keyless = tool(1, json!({ "name": "book" }));
        let mut last = answered(&world, &keyless, &busy).await;
        if retries {
            let booked = result(1, json!({ "content": [], "isError": false }));
            last = answered(&world, &keyless, &booked).await;
        }
        assert_eq!(json_of(&world.retry(&keyless).await), json_of(&last));
    }
}

/// An HTTP/1 client that leaves a silent stream looks like one that has only half-closed its connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tool_error_in_a_stream_whose_clients_have_left_is_kept_for_the_retry() {
    let config = "{ retry_tool_errors = true, tools.book.derive = true }";
    let world = super::start(StoreKind::Embedded, "builtin:mcp", config).await;
    let book = tool(1, json!({ "name": "book" }));
    let busy = result(1, json!({ "content": [], "isError": true }));

    let (mut first, mut call) = world.execute(Http1, &book).await;
    call.head(200, &[EVENTS]).await;
    first.head().await;
    let second = world.join(Http1, &world.gateways[0], &book).await;
    drop((first, second));
    // The gateway reports no FIN. This round trip reaches it after both.
    world.until_metric("oncegate_streams_running", &[], 1).await;
    call.send(event(&busy)).await;
    call.end().await;
    world.until_metric("oncegate_streams_running", &[], 0).await;

    assert_eq!(messages(&world.retry(&book).await.text()), std::slice::from_ref(&busy));
    answered(&world, &book, &busy).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_that_cannot_follow_the_task_gets_an_error_that_names_it() {
    let extensions = json!({ "extensions": { "io.modelcontextprotocol/tasks": {} } });
    let by_member = json!({ "name": "book", "arguments": { "n": 1 }, "task": {} });
    let by_capability = json!({
        "name": "book",
        "arguments": { "n": 2 },
        "_meta": { "io.modelcontextprotocol/clientCapabilities": extensions },
    });
    for needs_session in [false, true] {
        let tools = "book = { derive = true }";
        let config = format!("{{ tasks_need_session = {needs_session}, tools = {{ {tools} }} }}");
        let world = super::start(StoreKind::Embedded, "builtin:mcp", &config).await;
        for (params, task) in [
            (&by_member, json!({ "task": { "taskId": "t-17" } })),
            (&by_capability, json!({ "resultType": "task", "taskId": "t-17" })),
        ] {
            let call = |id, params: &Value, session| {
                tool(id, params.clone()).header("Mcp-Session-Id", session)
            };
            answered(&world, &call(1, params, "first"), &result(1, task.clone())).await;
            let without_tasks = json!({ "name": "book", "arguments": params["arguments"] });
            for (retry, is_refused) in [
                (call(2, params, "first"), false),
                (call(2, params, "second"), needs_session),
                (call(2, &without_tasks, "first"), true),
            ] {
                let response = json_of(&world.retry(&retry).await);
                if is_refused {
                    assert_eq!(response["id"], 2);
                    assert_eq!(response["error"]["data"]["code"], "task-started", "{response}");
                    assert!(
                        response["error"]["message"].to_string().contains("t-17"),
                        "{response}"
                    );
                } else {
                    assert_eq!(response, result(2, task.clone()));
                }
            }
        }
    }
}
