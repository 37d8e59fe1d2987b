//! Whether an answer shows that a handler has acted. Without a receipt, that ends exactly once for all callers. So
//! nothing counts that a client can get from a framework with a wrong request.
//!
//! The body alone shows an error of GraphQL or JSON-RPC, because the request's key may come from any plugin.

use std::iter::from_fn;

use oncegate_policy::values::{OTHER_SAFE_METHODS, SAFE_METHODS};
use serde_json::Value;

use crate::base::framing::text::Splitter;
use crate::base::framing::{Framing, is_compressed};
use crate::exchange::answer::settle::UpstreamAnswer;
use crate::exchange::execution::stage::Buffered;
use crate::exchange::request::protocol::{Content, Finding};

/// The only redirect that says that the request was processed. Frameworks send the others for a missing slash,
/// a sign-in or maintenance.
const SEE_OTHER: u16 = 303;
/// A larger message is judged by its beginning, because a parsed one takes many times its size.
const PARSED_BYTES_MAX: usize = 64 << 10;

pub(super) async fn shows_success(
    request: &Buffered,
    answer: UpstreamAnswer<'_>,
    finding: Finding,
) -> bool {
    let (context, head, method) = (&request.context, answer.head, request.parts.method.as_str());
    let is_safe = SAFE_METHODS.contains(&method) || OTHER_SAFE_METHODS.contains(&method);
    if context.protocol().is_bypassed() || (is_safe && !context.guard().lists_methods) {
        return false;
    }
    if !head.status.is_success() {
        return head.status == SEE_OTHER;
    }
    if let Finding::Rpc(ending) = finding {
        return ending.is_ok();
    }
    // A protocol has its result in the body. JSON-RPC accepts any notification without one.
    let Some(body) = answer.body.filter(|body| !body.is_empty()) else {
        return !context.protocol().inspects_answers();
    };
    let content = match is_compressed(&head.headers) {
        true => {
            Box::pin(Content::of(&context.gateway, &head.headers, body, context.guard().max_answer))
                .await
        }
        false => None,
    };
    let body = content.as_ref().map_or(body, |content| &content.bytes);
    let Some(Framing::Text(format)) = Framing::of(&head.headers) else { return is_result(body) };
    let mut splitter = Splitter::new(format);
    splitter.push(body);
    let pieces = from_fn(|| {
        splitter.next_piece().or_else(|| (splitter.pending() > 0).then(|| splitter.take_pending()))
    });
    pieces.filter_map(|piece| format.message(&piece)).any(|it| !it.is_empty() && is_result(&it))
}

/// `false` for an error of GraphQL, JSON-RPC or an MCP tool.
pub(crate) fn is_result(message: &[u8]) -> bool {
    if let Some(beginning) = message.get(..PARSED_BYTES_MAX) {
        let beginning = String::from_utf8_lossy(beginning);
        return !["\"errors\"", "\"error\"", "\"jsonrpc\""]
            .iter()
            .any(|name| beginning.contains(name));
    }
    match serde_json::from_slice::<Value>(message) {
        Ok(Value::Array(batch)) => batch.is_empty() || batch.iter().any(has_result),
        Ok(single) => has_result(&single),
        Err(_) => true,
    }
}

fn has_result(message: &Value) -> bool {
    let Some(members) = message.as_object() else { return true };
    if members.contains_key("jsonrpc") {
        // MCP has the error of a tool in a result.
        return members.get("result").is_some_and(|result| result["isError"] != true);
    }
    if !members.keys().all(|name| ["data", "errors", "extensions"].contains(&name.as_str())) {
        return true;
    }
    let has_errors = message["errors"].as_array().is_some_and(|errors| !errors.is_empty());
    match &message["data"] {
        // A GraphQL server answers the fields with two underscores by itself.
        Value::Object(fields) => fields
            .iter()
            .any(|(name, value)| !(name.starts_with("__") || has_errors && value.is_null())),
        Value::Null => !has_errors,
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => true,
    }
}
