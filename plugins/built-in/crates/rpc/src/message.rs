//! Reads bodies from the gateway, and the JSON-RPC messages in an answer.

use std::borrow::Cow;

use oncegate_plugin_sdk::body::BodyError;
use oncegate_plugin_sdk::{answer, body, tools};

use crate::json::Json;

/// The most members of a batch that are read.
pub(crate) const BATCH_MAX: usize = 10_000;

/// One message of the server.
pub(crate) struct Message<'a> {
    pub(crate) json: Json<'a>,
    pub(crate) id: Option<Json<'a>>,
    pub(crate) kind: Kind<'a>,
}

pub(crate) enum Kind<'a> {
    /// A request or notification from the server to the client.
    Call {
        method: Cow<'a, str>,
        params: Option<Json<'a>>,
    },
    Result(Json<'a>),
    Error(Json<'a>),
}

impl<'a> Message<'a> {
    /// The one message or the batch in `root`; `None` if it is not JSON-RPC.
    pub(crate) fn all(root: Json<'a>) -> Option<Vec<Self>> {
        let members = if root.is_array() { root.elements(BATCH_MAX)? } else { vec![root] };
        members.into_iter().map(Self::read).collect()
    }

    fn read(json: Json<'a>) -> Option<Self> {
        let members = json.members(["id", "method", "params", "result", "error"]);
        let [id, method, params, result, error] = members.filter(|m| !m.is_ambiguous)?.values;
        // JSON-RPC 1.0 sends both `result` and `error`, one of them as null.
        let kind = match (method, result, error.filter(|error| !error.is_null())) {
            (_, Some(result), None) => Kind::Result(result),
            (_, result, Some(error)) if result.is_none_or(Json::is_null) => Kind::Error(error),
            (Some(method), None, None) => Kind::Call { method: method.string()?, params },
            _ => return None,
        };
        Some(Self { json, id, kind })
    }

    pub(crate) fn is_response(&self) -> bool {
        !matches!(self.kind, Kind::Call { .. })
    }

    /// An error that names no call, because the server could not read the request.
    pub(crate) fn is_general_error(&self) -> bool {
        matches!(self.kind, Kind::Error(_)) && self.id.is_none_or(Json::is_null)
    }
}

/// An id or progress token in the form in which it is compared. A server may write it anew:
/// `"\u00e9"` as `"é"`, or `1.0` as `1`.
pub(crate) fn comparable(id: Json<'_>) -> Cow<'_, [u8]> {
    let is_plain = match id.is_string() {
        true => !id.text.contains(&b'\\'),
        // The canonical form of a longer integer can have an exponent.
        false => id.text.len() <= 15 && id.text.iter().all(u8::is_ascii_digit),
    };
    let canonical = || tools::canonical_json(str::from_utf8(id.text).ok()?).ok();
    let canonical = if is_plain { None } else { canonical() };
    canonical.map_or(id.text.into(), |text| text.into_bytes().into())
}

/// The body of the present request.
pub(crate) fn request_body() -> Result<Vec<u8>, String> {
    read_all(body::size, body::read).map_err(|_| "the request body is not available".into())
}

/// The present message of the upstream; `None` if it is too large to be shown.
pub(crate) fn answer_body() -> Option<Vec<u8>> {
    read_all(answer::size, answer::read).ok()
}

/// Whether the answer consists of several messages.
pub(crate) fn is_stream() -> bool {
    let content_type = answer::header("content-type").unwrap_or_default().to_ascii_lowercase();
    let essence = content_type.split(';').next().unwrap_or_default();
    let kinds = ["event-stream", "ndjson", "jsonl", "stream+json"];
    kinds.iter().any(|kind| essence.contains(kind))
}

fn read_all(
    size: fn() -> Result<u64, BodyError>,
    read: fn(u64, u32) -> Result<Vec<u8>, BodyError>,
) -> Result<Vec<u8>, BodyError> {
    let size = usize::try_from(size()?).map_err(|_| BodyError::TooLarge)?;
    let mut bytes = Vec::with_capacity(size);
    while bytes.len() < size {
        bytes.extend(read(bytes.len() as u64, u32::MAX)?);
    }
    Ok(bytes)
}
