//! Fetches the bodies of request and response from the gateway, and parses the JSON-RPC messages of a response.

use std::borrow::Cow;

use oncegate_plugin_sdk::{answer, body, tools};

use crate::json::Json;

/// The largest number of messages that are read from one batch.
pub(crate) const BATCH_MAX: usize = 10_000;

/// The most bytes that the gateway accepts in one call of its functions.
const TRANSFER_BYTES_MAX: usize = 2 << 20;

/// One message of the server.
pub(crate) struct Message<'a> {
    pub(crate) json: Json<'a>,
    pub(crate) id: Option<Json<'a>>,
    pub(crate) kind: Kind<'a>,
}

/// What a message is: a call to the client, or a response with its `result` or `error` value.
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

    /// `None` if `json` is not a JSON-RPC message, or if one of its fields is ambiguous.
    fn read(json: Json<'a>) -> Option<Self> {
        let members = json.members(["id", "method", "params", "result", "error"]);
        let [id, method, params, result, error] =
            members.filter(|members| !members.is_ambiguous)?.values;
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

    /// Whether this is an error without an id, which a server sends when it could not read the request.
    pub(crate) fn is_general_error(&self) -> bool {
        matches!(self.kind, Kind::Error(_)) && self.id.is_none_or(Json::is_null)
    }
}

/// The canonical form of an id or progress token, for comparisons. A server may serialise the value differently
/// from the client: `"\u00e9"` as `"é"`, or `1.0` as `1`.
pub(crate) fn comparable(id: Json<'_>) -> Cow<'_, [u8]> {
    // Most ids are canonical already, and need no call to the gateway.
    let is_canonical = match id.is_string() {
        true => !id.text.contains(&b'\\'),
        // The canonical form of a longer integer can have an exponent.
        false => id.text.len() <= 15 && id.text.iter().all(u8::is_ascii_digit),
    };
    let canonical = || tools::canonical_json(str::from_utf8(id.text).ok()?).ok();
    let canonical = if is_canonical { None } else { canonical() };
    // An id that has no canonical form is compared as it is written.
    canonical.map_or(id.text.into(), |text| text.into_bytes().into())
}

/// The body of the current request.
pub(crate) fn request_body() -> Result<Vec<u8>, String> {
    body::read_all().map_err(|_| "the request body is not available".into())
}

/// The upstream's current message: the body of an ordinary response, or one event or line of a stream. `None`
/// if it is larger than the gateway keeps.
pub(crate) fn answer_body() -> Option<Vec<u8>> {
    answer::read_all().ok()
}

/// Whether the response is a stream of messages (server-sent events or JSON lines), judged by its media type.
pub(crate) fn is_stream() -> bool {
    let content_type = answer::header("content-type").unwrap_or_default().to_ascii_lowercase();
    let essence = content_type.split(';').next().unwrap_or_default();
    let kinds = ["event-stream", "ndjson", "jsonl", "stream+json"];
    kinds.iter().any(|kind| essence.contains(kind))
}

/// The SHA-256 of bytes of any length. If they are too long for one call, it is that of the digests of their pieces.
/// **The result is part of keys and fingerprints.**
pub(crate) fn sha256(bytes: &[u8]) -> Vec<u8> {
    if bytes.len() <= TRANSFER_BYTES_MAX {
        return tools::sha256(bytes);
    }
    let digests: Vec<u8> = bytes.chunks(TRANSFER_BYTES_MAX).flat_map(tools::sha256).collect();
    tools::sha256(&digests)
}
