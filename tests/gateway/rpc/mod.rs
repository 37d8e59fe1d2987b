//! JSON-RPC and MCP, with `builtin:json-rpc` and `builtin:mcp`.
//!
//! Some tests name their store, because the plugins read and write messages, which no store looks into.

mod json_rpc;
mod mcp;

use oncegate_test_support::live::LiveWorld;
use oncegate_test_support::live::Version::Http1;
use oncegate_test_support::{Request, Response, StoreKind};
use serde_json::{Value, json};

const JSON: (&str, &str) = ("content-type", "application/json");

/// Gateways with this built-in plugin on two routes: retries wait at `/rpc`, and not at `/conflict`.
async fn start(store: StoreKind, component: &str, config: &str) -> LiveWorld {
    let mut world = LiveWorld::empty(store).await;
    let route = |name| LiveWorld::route(name).set("key", "[\"protocol\"]");
    let routes =
        [route("rpc").set("in_flight", "{ wait = \"300s\" }"), route("conflict").without_waiting()];
    let policy = world.policy(&routes).plugin("protocol", component, config);
    world.add_gateway(&policy).await;
    if store == StoreKind::Redis {
        world.add_gateway(&policy).await;
    }
    world
}

fn message(id: impl Into<Value>, method: &str, params: Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": id.into(), "method": method, "params": params })
}

fn result(id: impl Into<Value>, result: Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": id.into(), "result": result })
}

fn error(id: impl Into<Value>, code: i64) -> Value {
    json!({ "jsonrpc": "2.0", "id": id.into(), "error": { "code": code, "message": "upstream" } })
}

fn post(route: &str, body: &Value) -> Request {
    let request = Request::post(&format!("/{route}"));
    request.header("Accept", "application/json, text/event-stream").json(&body.to_string())
}

/// Asserts that the request is executed, and answers it with this JSON.
async fn answered(world: &LiveWorld, request: &Request, body: &Value) -> Response {
    let (reader, call) = world.execute(Http1, request).await;
    assert_eq!(call.body, request.content());
    call.respond(200, &[JSON], body.to_string()).await;
    let response = reader.finish().await;
    assert_eq!(&json_of(&response), body);
    response
}

#[track_caller]
fn json_of(response: &Response) -> Value {
    assert_eq!(response.header(JSON.0), Some(JSON.1), "{response:?}");
    serde_json::from_slice(&response.body).unwrap_or_else(|error| panic!("{error}: {response:?}"))
}

/// Asserts that the gateway has refused a call with a JSON-RPC error for this id.
#[track_caller]
fn assert_refusal(response: &Response, id: impl Into<Value>, outcomes: &[&str]) {
    let body = json_of(response);
    assert_eq!((&body["jsonrpc"], body.get("id")), (&json!("2.0"), Some(&id.into())), "{body}");
    assert!(body["error"]["code"].is_i64() && body["error"]["message"].is_string(), "{body}");
    assert!(body.get("result").is_none(), "{body}");
    assert!(outcomes.contains(&response.outcome().unwrap_or_default()), "{response:?}");
    assert!(response.headers.has("idempotency-retry"), "{response:?}");
}
