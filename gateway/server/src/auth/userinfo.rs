//! Finds the caller by asking an endpoint of the application, such as `/me`. That endpoint was written for the
//! application's own clients, so it expects their headers, and has several ways to say that nobody is signed
//! in.

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Response, StatusCode, header};
use oncegate_http::headers::host_of;
use oncegate_policy::values::JsonPointer;
use serde_json::Value;

/// The headers that are copied from the client's request. Applications need them, because they redirect plain
/// HTTP, and bind a session to a browser or an address.
const COPIED: [&str; 3] = ["user-agent", "x-forwarded-for", "x-forwarded-proto"];

/// Adds what the endpoint would get from the client, unless the policy has listed it.
pub(super) fn add_headers(sent: &mut Vec<(HeaderName, HeaderValue)>, parts: &Parts) {
    let copied =
        COPIED.map(|name| (HeaderName::from_static(name), parts.headers.get(name).cloned()));
    let json = HeaderValue::from_static("application/json");
    let own = [(header::ACCEPT, Some(json)), (header::HOST, host_of(parts))];
    for (name, value) in own.into_iter().chain(copied) {
        if sent.iter().all(|(listed, _)| *listed != name) {
            sent.extend(value.map(|value| (name, value)));
        }
    }
}

/// Whether a response with this status is passed to [`user`]. A temporary redirect leads to the sign-in page,
/// so it means that nobody is signed in. A permanent one shows that the configured path is wrong.
pub(super) fn describes_user(status: StatusCode) -> bool {
    status.is_success() || status == StatusCode::FOUND || status == StatusCode::SEE_OTHER
}

/// The user and the whole JSON. `None` if nobody is signed in. The error is for the log, and quotes nothing from the response.
pub(super) fn user(
    response: &Response<Bytes>,
    field: &JsonPointer,
) -> Result<Option<(String, Value)>, String> {
    if response.status().is_redirection() || response.body().is_empty() {
        return Ok(None);
    }
    let document: Value = serde_json::from_slice(response.body())
        .or(Err("its response is not JSON: correct `path` of the authenticator"))?;
    let pointer = field.as_str();
    let is_empty = |value: &Value| {
        value.is_null() || *value == "" || value.as_object().is_some_and(serde_json::Map::is_empty)
    };
    // An empty value anywhere on the way, as in `{"user": null}` for `/user/id`, means that nobody is signed in.
    let parents = pointer.match_indices('/').filter_map(|(at, _)| pointer.get(..at));
    if parents.chain([pointer]).filter_map(|path| document.pointer(path)).any(is_empty) {
        return Ok(None);
    }
    match document.pointer(pointer) {
        Some(Value::String(text)) => Ok(Some((text.clone(), document))),
        // Other numbers are rounded, so two users could have the same.
        Some(Value::Number(number)) if number.is_u64() || number.is_i64() => {
            Ok(Some((number.to_string(), document)))
        }
        Some(_) | None => Err(format!(
            "its JSON has no text or whole number at {pointer}: correct `principal` of the authenticator"
        )),
    }
}
