//! Reads the operations of the current request, in the forms in which clients send them.

use oncegate_plugin_sdk::{body, request};
use serde_json::{Deserializer, Value};

use crate::asked::Asked;
use crate::long_text;

/// The number of operations of a batch that the gateway looks up for the plugin. The plugin parses a longer batch
/// itself, because each lookup takes longer than the one before.
pub(crate) const BATCH_MAX: usize = 100;

/// The fields that can hold the id of a persisted document.
const ID_FIELDS: [&str; 3] = ["documentId", "doc_id", "id"];

/// The body is not JSON, or is ambiguous, so the server may read another operation from it than this plugin.
pub(crate) struct InDoubt;

/// The string at a JSON pointer in the body, or `None` if no string is there. The flag says whether the value
/// was too large for `body::json`, so that the plugin had to parse the body itself.
fn text(pointer: &str) -> Result<(Option<String>, bool), InDoubt> {
    match body::json(pointer) {
        Ok(json) => Ok((json.and_then(|json| serde_json::from_str(&json).ok()), false)),
        Err(body::BodyError::TooLarge) => match long_text::at(pointer) {
            // `TooLarge` is also the error for a value without a canonical form, such as half a surrogate pair.
            // If the gateway's strict parser fails too, a string may be there that only the server can read.
            None if body::json_sha256().is_err() => Err(InDoubt),
            text => Ok((text, true)),
        },
        // For example, the body is not JSON, or it repeats the field.
        Err(_) => Err(InDoubt),
    }
}

/// Reads the operation at the JSON pointer `place`: `""` for the whole body, or `/0`, `/1`, ... in a batch.
pub(crate) fn asked_at(place: &str) -> Result<Asked, InDoubt> {
    let string_field = |member: &str| text(&format!("{place}/{member}")).map(|(text, _)| text);
    let (text, is_long) = text(&format!("{place}/query"))?;
    let mut ids = ID_FIELDS.into_iter().map(string_field);
    let id = match text {
        Some(_) => None,
        // The first of these fields that is present. An error in an earlier one ends the search.
        None => ids.find_map(Result::transpose).transpose()?,
    };
    // The specification for persisted documents writes the same hash as `sha256:…`.
    let hash_from_id = id.as_deref().and_then(|id| id.strip_prefix("sha256:")).map(Into::into);
    let hash = string_field("extensions/persistedQuery/sha256Hash")?.or(hash_from_id);
    Ok(Asked { name: string_field("operationName")?, text, is_long, hash, id })
}

/// The first `BATCH_MAX` operations of a body that is a JSON array. Empty for any other body.
pub(crate) fn batch() -> Result<Vec<Asked>, InDoubt> {
    let places = (0..BATCH_MAX).map(|index| format!("/{index}"));
    places
        // The batch ends at the first element that is absent or `null`. An error, such as `TooLarge`, does not
        // end it.
        .take_while(|place| {
            !body::json(place).is_ok_and(|element| element.is_none_or(|json| json == "null"))
        })
        .map(|place| asked_at(&place))
        .collect()
}

/// Whether `is_wanted` holds for an operation of a batch of any length. It is also true if the batch cannot be
/// read. Only one operation at a time is kept in memory.
pub(crate) fn any_in_batch(is_wanted: impl Fn(&Asked) -> bool) -> bool {
    let Some(whole) = whole_body().filter(|_| body::json_sha256().is_ok()) else { return true };
    let mut rest = whole.trim_ascii_start();
    while let [b'[' | b',', after @ ..] = rest {
        let mut values = Deserializer::from_slice(after).into_iter::<Value>();
        match values.next() {
            Some(Ok(operation)) if !is_wanted(&asked_in(&operation)) => {}
            Some(_) | None => return true,
        }
        rest = after[values.byte_offset()..].trim_ascii_start();
    }
    false
}

/// The operations of a request that has none in a JSON body: those of a file upload, or a document in a form, in
/// the URL, or in a body of the type `application/graphql`.
pub(crate) fn outside_json() -> Vec<Asked> {
    if let Some(operations) = parameter("operations") {
        return match serde_json::from_str(&operations) {
            Ok(Value::Array(batch)) => batch.iter().map(asked_in).collect(),
            Ok(operation) => vec![asked_in(&operation)],
            // A text without an operation counts as a mutation.
            Err(_) => vec![Asked { text: Some(String::new()), ..Asked::default() }],
        };
    }

    let mut text = parameter("query");
    if text.is_none() && media_type() == "application/graphql" {
        text = whole_body().map(|body| String::from_utf8_lossy(&body).into_owned());
    }
    match text {
        Some(_) => vec![Asked { text, name: parameter("operationName"), ..Asked::default() }],
        None => Vec::new(),
    }
}

/// The request's `Content-Type` in lower case, without parameters.
pub(crate) fn media_type() -> String {
    let header = body::content_type().unwrap_or_default();
    header.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// Whether the body is still compressed, because the gateway could not decompress it within the route's limit.
pub(crate) fn is_compressed() -> bool {
    let lines = request::header_values("content-encoding");
    lines.iter().any(|line| !line.trim_ascii().eq_ignore_ascii_case(b"identity"))
}

/// A field of the form, or else a parameter of the URL. A field that is too large to read gives an empty text.
fn parameter(name: &str) -> Option<String> {
    match body::form_field(name).as_deref() {
        Ok([value, ..]) => Some(String::from_utf8_lossy(value).into_owned()),
        Err(body::BodyError::TooLarge) => Some(String::new()),
        Ok([]) | Err(_) => request::query_param(name).into_iter().next(),
    }
}

/// The fields of an operation that has been parsed.
fn asked_in(operation: &Value) -> Asked {
    let text = string_at(operation, "/query");
    Asked {
        name: string_at(operation, "/operationName"),
        hash: string_at(operation, "/extensions/persistedQuery/sha256Hash"),
        id: ID_FIELDS.iter().find_map(|field| string_at(operation, &format!("/{field}"))),
        text,
        is_long: false,
    }
}

fn string_at(json: &Value, pointer: &str) -> Option<String> {
    Some(json.pointer(pointer)?.as_str()?.to_owned())
}

fn whole_body() -> Option<Vec<u8>> {
    body::read_all().ok()
}
