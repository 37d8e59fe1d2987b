//! Writes the gateway's refusals as JSON-RPC errors.
//!
//! They normally have HTTP status 200. With any other status, MCP's TypeScript SDK throws an HTTP error without
//! the JSON-RPC code, and version 1 of the Python SDK raises it outside the call. The Universal Commerce
//! Protocol (UCP) does require the real HTTP status, so the setting `refusals = "ucp"` keeps it.

use oncegate_plugin_sdk::protocol::{GatewayRefusal, Response, response};

use crate::json::write_string;
use crate::key;
use crate::message::request_body;
use crate::request::Request;
use crate::settings::Settings;

/// The first code that JSON-RPC leaves to servers. The Universal Commerce Protocol requires it for
/// a reused key.
const SERVER_ERROR: i64 = -32000;

/// A response with one error for each call that has an id. With `None`, the gateway sends its ordinary HTTP
/// error.
pub(crate) fn refuse(
    settings: &Settings,
    why: &GatewayRefusal,
) -> Result<Option<Response>, String> {
    // Clients refresh their token when they see these statuses.
    if [401, 403].contains(&why.status) {
        return Ok(None);
    }
    let body = request_body()?;
    let request = Request::read(&body, settings);
    let mut why = why.clone();
    // The plugin knows where this particular call should have its key, so its advice replaces the general one.
    if why.code == "key-missing"
        && let Some(advice) = key::advice(&request, settings.dialect)
    {
        why.detail = advice;
    }
    // UCP uses 409 for a reused key, where the gateway uses 422.
    if settings.refuses_as_ucp && why.code == "key-reused" {
        why.status = 409;
    }
    let status = if settings.refuses_as_ucp { why.status } else { 200 };
    let ids = request.calls.iter().filter_map(|call| call.id);
    // If the ids are too many or too long to repeat, the request is treated as if it had none.
    let are_ids_within_limits = request.check_size().is_ok();
    let ids = ids.filter(|id| are_ids_within_limits && is_json(id.text));
    let errors: Vec<Vec<u8>> = ids.map(|id| error(id.text, &why, settings)).collect();
    let (status, body) = match errors.as_slice() {
        // No call waits for a response, so only the status can tell the client.
        [] => (why.status, error(b"null", &why, settings)),
        [error] if !request.is_batch => (status, error.clone()),
        errors => (status, [b"[", errors.join(&b',').as_slice(), b"]"].concat()),
    };
    Ok(Some(response(status, "application/json", body)))
}

/// The error response to the call with this id.
pub(crate) fn error(id: &[u8], why: &GatewayRefusal, settings: &Settings) -> Vec<u8> {
    // JSON-RPC's standard codes: -32700 is "parse error", -32600 "invalid request", -32603 "internal error".
    let code = settings.refusal_code(&why.code).unwrap_or(match why.code.as_str() {
        "malformed-json" => -32700,
        "malformed-call" | "batch-refused" => -32600,
        _ if settings.refuses_as_ucp && why.status == 500 => -32603,
        _ => SERVER_ERROR,
    });
    let mut out = [br#"{"jsonrpc":"2.0","id":"#, id].concat();
    out.extend(format!(r#","error":{{"code":{code},"message":"#).bytes());
    // A language model that called the tool sees only `message`, so that includes the advice.
    write_string(format!("{}. {}", why.title, why.detail).trim_end(), &mut out);
    out.extend(br#","data":{"code":"#);
    write_string(&why.code, &mut out);
    out.extend(br#","retry":"#);
    write_string(&why.retry, &mut out);
    if let Some(pause) = why.retry_after_ms {
        out.extend(format!(r#","retry_after_ms":{pause}"#).bytes());
        if settings.refuses_as_ucp {
            // UCP's field is in seconds.
            out.extend(format!(r#","retry_after":{}"#, pause.div_ceil(1000)).bytes());
        }
    }
    out.extend(format!(r#","status":{}}}}}}}"#, why.status).bytes());
    out
}

/// The id of a malformed request may itself be malformed.
fn is_json(id: &[u8]) -> bool {
    str::from_utf8(id).is_ok_and(|id| serde_json::from_str::<serde_json::Value>(id).is_ok())
}
