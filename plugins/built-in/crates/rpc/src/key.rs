//! Finds the key that a client sends with one guarded call: in an argument, in MCP's `_meta`, or in a header.

use oncegate_plugin_sdk::{Decision, KeySource, bad_request, request};

use crate::json::{Ambiguous, Json};
use crate::request::{AMBIGUOUS, Call, Request};
use crate::settings::Dialect;

/// The longest key that the gateway accepts.
const KEY_BYTES_MAX: usize = 255;

/// The key from the first configured source that has one. `None` if the call is not guarded, or the client sent
/// no key. An empty string and `null` do not count as a key.
///
/// # Errors
/// The refusal for a value that cannot be a key.
pub(crate) fn sent(call: &Call<'_>) -> Result<Option<String>, Box<Decision>> {
    let Some(sources) = call.sources else { return Ok(None) };
    if let (Some((_, steps)), Some(arguments)) = (&sources.argument, call.arguments)
        && let Some(key) = key_in(arguments.at(steps))?
    {
        return Ok(Some(key));
    }
    if let (Some(name), Some(meta)) = (&sources.meta, call.meta)
        && let Some(key) = key_in(meta.at(std::slice::from_ref(name)))?
    {
        return Ok(Some(key));
    }
    let Some(header) = &sources.header else { return Ok(None) };
    let mut lines = request::header_values(&header.header);
    // An empty header, also written as `""`, means "no key" here. `decide` would refuse it as invalid.
    lines.retain(|line| !matches!(line.trim_ascii(), b"" | b"\"\""));
    match header.decide(&lines) {
        Decision::Track(tracking) => match tracking.key {
            KeySource::Client(key) => Ok(Some(key)),
            // `decide` never returns a derived key.
            KeySource::Derived(_) => Ok(None),
        },
        Decision::Pass | Decision::Bypass(_) => Ok(None),
        refusal @ Decision::Reject(_) => Err(refusal.into()),
    }
}

/// Tells the client where to put the key of the first guarded call that lacks one. `None` if no call does.
pub(crate) fn advice(request: &Request<'_>, dialect: Dialect) -> Option<String> {
    let lacks_key = |call: &&Call<'_>| {
        call.sources.is_some_and(|sources| !sources.derive) && matches!(sent(call), Ok(None))
    };
    let sources = request.calls.iter().find(lacks_key)?.sources?;
    let places = [
        sources
            .argument
            .as_ref()
            .map(|(pointer, _)| format!("the {} {pointer}", dialect.argument())),
        sources.meta.as_ref().map(|name| format!("the field {name} of _meta")),
        sources.header.as_ref().map(|header| header.asked()),
    ];
    let places = places.into_iter().flatten().collect::<Vec<_>>().join(" or ");
    Some(format!(
        "Send a key in {places}: a new one for each operation, the same one for each retry."
    ))
}

/// Converts the result of a lookup with `Json::at` to a key. `None` if the value is absent, `null` or `""`.
fn key_in(found: Result<Option<Json<'_>>, Ambiguous>) -> Result<Option<String>, Box<Decision>> {
    let found = found.map_err(|Ambiguous| bad_request("malformed-call", AMBIGUOUS))?;
    let Some(value) = found.filter(|value| !value.is_null()) else { return Ok(None) };
    // An integer is used as it is written, so `7` and `"7"` are the same key.
    let is_integer = value.text.iter().all(|byte| byte.is_ascii_digit() || *byte == b'-');
    let key = if is_integer { Some(String::from_utf8_lossy(value.text)) } else { value.string() };
    let rule = "The key must be a string of at most 255 bytes, or a whole number.";
    match key.filter(|key| key.len() <= KEY_BYTES_MAX) {
        Some(key) => Ok((!key.is_empty()).then(|| key.into_owned())),
        None => Err(bad_request("key-invalid", rule).into()),
    }
}
