//! The key that a client sends with one guarded call.

use oncegate_plugin_sdk::{Decision, KeySource, bad_request, request};

use crate::json::{Ambiguous, Json};
use crate::request::{AMBIGUOUS, Call, Request};
use crate::settings::Dialect;

/// The gateway accepts no longer key.
const KEY_BYTES_MAX: usize = 255;

/// The key in the first source that has one. An empty string and `null` are no key.
///
/// # Errors
/// The refusal of a value that cannot be a key.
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
    lines.retain(|line| !matches!(line.trim_ascii(), b"" | b"\"\""));
    match header.decide(&lines) {
        Decision::Track(tracking) => match tracking.key {
            KeySource::Client(key) => Ok(Some(key)),
            KeySource::Derived(_) => Ok(None),
        },
        Decision::Pass | Decision::Bypass(_) => Ok(None),
        refusal @ Decision::Reject(_) => Err(refusal.into()),
    }
}

/// What to send, if a guarded call of this request has no key.
pub(crate) fn advice(request: &Request<'_>, dialect: Dialect) -> Option<String> {
    let lacks_key = |call: &&Call<'_>| {
        call.sources.is_some_and(|sources| !sources.derive) && matches!(sent(call), Ok(None))
    };
    let sources = request.calls.iter().find(lacks_key)?.sources?;
    let places = [
        sources.argument.as_ref().map(|(at, _)| format!("the {} {at}", dialect.argument())),
        sources.meta.as_ref().map(|name| format!("the field {name} of _meta")),
        sources.header.as_ref().map(|header| header.asked()),
    ];
    let places = places.into_iter().flatten().collect::<Vec<_>>().join(" or ");
    Some(format!(
        "Send a key in {places}: a new one for each operation, the same one for each retry."
    ))
}

fn key_in(found: Result<Option<Json<'_>>, Ambiguous>) -> Result<Option<String>, Box<Decision>> {
    let found = found.map_err(|Ambiguous| bad_request("malformed-call", AMBIGUOUS))?;
    let Some(value) = found.filter(|value| !value.is_null()) else { return Ok(None) };
    let is_integer = value.text.iter().all(|byte| byte.is_ascii_digit() || *byte == b'-');
    let key = if is_integer { Some(String::from_utf8_lossy(value.text)) } else { value.string() };
    let rule = "The key must be a string of at most 255 bytes, or a whole number.";
    match key.filter(|key| key.len() <= KEY_BYTES_MAX) {
        Some(key) => Ok((!key.is_empty()).then(|| key.into_owned())),
        None => Err(bad_request("key-invalid", rule).into()),
    }
}
