//! Decides whether a response body reports a success or an error, for the protocols that send both with status
//! 200: GraphQL, JSON-RPC and MCP.

use serde_json::Value;

/// A message of this size or more is not parsed, because that takes many times its size in memory.
/// Only its beginning is searched.
const PARSED_BYTES_MAX: usize = 64 << 10;

/// `false` for an error of GraphQL, JSON-RPC or an MCP tool.
pub(crate) fn is_result(message: &[u8]) -> bool {
    if let Some(beginning) = message.get(..PARSED_BYTES_MAX) {
        // When in doubt, report an error. Only `exchange::receipts::success` passes messages this
        // large, and there a success without a receipt ends "exactly once" for all callers of the
        // route. A client must not be able to cause that by provoking a large error. The opposite
        // mistake does less harm: this one response does not reveal a missing receipt.
        //
        // GraphQL reports a failure in "errors", and JSON-RPC in "error". "jsonrpc" is enough too,
        // because "error", or the "isError" of an MCP tool, may come after the searched bytes.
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

/// Whether one message reports a success. Any JSON that is neither JSON-RPC nor GraphQL counts as a success.
fn has_result(message: &Value) -> bool {
    let Some(members) = message.as_object() else { return true };
    if members.contains_key("jsonrpc") {
        // MCP reports the error of a tool inside `result`, as `isError`.
        return members.get("result").is_some_and(|result| result["isError"] != true);
    }
    if !members.keys().all(|name| ["data", "errors", "extensions"].contains(&name.as_str())) {
        return true;
    }
    let has_errors = message["errors"].as_array().is_some_and(|errors| !errors.is_empty());
    match &message["data"] {
        // One real field is enough. Fields such as `__typename` do not count, because the GraphQL server fills
        // them in by itself. Nor does a null field, if there are errors.
        Value::Object(fields) => fields
            .iter()
            .any(|(name, value)| !(name.starts_with("__") || has_errors && value.is_null())),
        Value::Null => !has_errors,
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => true,
    }
}
