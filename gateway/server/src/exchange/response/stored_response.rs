//! Converts an upstream's response to its stored form (`Answer`), and back.
//!
//! Trailers, the names of echoed ids, and what a protocol plugin remembers, are stored among the headers.
//! Their names contain a colon, so no header can imitate them, and an earlier release leaves them out of
//! a replay.

use bytes::Bytes;
use http::response::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use hyper::ext::ReasonPhrase;
use oncegate_core::StoredResponse;
use oncegate_policy::values::ReplayDrop;

use super::echo::echoed_ids;
use crate::base::headers;
use crate::exchange::request::context::Context;

const TRAILER_PREFIX: &str = "trailer:";
const ECHO_PREFIX: &str = "echo:";
const REMEMBERED: &str = "plugin:remembered";

/// Spare capacity for the headers that the gateway adds to a replay.
const GATEWAY_HEADERS: usize = 6;

/// Drops the headers that belong to one connection, moment or client. This happens before the
/// write, so a cookie reaches the store only with `replay_keep`. `request` has the headers that
/// were sent upstream.
pub(crate) fn to_stored(
    context: &Context,
    request: &HeaderMap,
    head: &Parts,
    body: &[u8],
    trailers: Option<&HeaderMap>,
) -> StoredResponse {
    let drop = &context.guard().replay_drop;
    let mut headers: Vec<_> = stored_lines(&head.headers, "", drop).collect();
    for id in echoed_ids(request, &head.headers, drop) {
        headers.retain(|(name, _)| name != id.as_str());
        headers.push(([ECHO_PREFIX, id.as_str()].concat(), Vec::new()));
    }
    if let Some(reason) = head.extensions.get::<ReasonPhrase>() {
        headers.push((headers::REASON.as_str().to_owned(), reason.as_bytes().to_vec()));
    }
    if let Some(trailers) = trailers {
        headers.extend(stored_lines(trailers, TRAILER_PREFIX, drop));
    }
    let remembered = context.protocol().plugin().map(|plugin| plugin.remembered());
    if let Some(remembered) = remembered.filter(|remembered| !remembered.is_empty()) {
        headers.push((REMEMBERED.to_owned(), remembered.to_vec()));
    }
    StoredResponse { status: head.status.as_u16(), headers, body: body.to_vec() }
}

/// The trailers that a replay would have.
pub(crate) fn replayed_trailers(context: &Context, trailers: &HeaderMap) -> HeaderMap {
    header_map(stored_lines(trailers, "", &context.guard().replay_drop))
}

/// Builds a header map from these names and values, and drops invalid ones.
pub(crate) fn header_map(lines: impl IntoIterator<Item = (String, Vec<u8>)>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    lines.into_iter().for_each(|(name, value)| append(&mut headers, &name, value));
    headers
}

fn stored_lines(
    headers: &HeaderMap,
    prefix: &str,
    drop: &ReplayDrop,
) -> impl Iterator<Item = (String, Vec<u8>)> {
    headers
        .iter()
        .filter(|(name, _)| !headers::is_gateway_only(name))
        .filter(|(name, _)| **name != http::header::CONTENT_LENGTH)
        .filter(|(name, _)| !drop.drops(name.as_str()))
        .map(move |(name, value)| ([prefix, name.as_str()].concat(), value.as_bytes().to_vec()))
}

/// A stored response without its body.
pub(crate) struct StoredHead {
    pub(crate) head: Parts,
    pub(crate) trailers: Option<HeaderMap>,
    pub(crate) remembered: Bytes,
    /// The ids that a replay copies from the retry.
    pub(crate) echoed: Vec<HeaderName>,
}

/// Treats a stored response as untrusted input: an invalid header is dropped, and an invalid status
/// becomes 502.
impl From<StoredResponse> for StoredHead {
    fn from(response: StoredResponse) -> Self {
        let (mut head, ()) = Response::new(()).into_parts();
        head.status = StatusCode::from_u16(response.status).unwrap_or(StatusCode::BAD_GATEWAY);
        head.headers.reserve(response.headers.len() + GATEWAY_HEADERS);
        let mut trailers = None;
        let mut remembered = Bytes::new();
        let mut echoed = Vec::new();
        for (name, value) in response.headers {
            if !headers::is_record_metadata(&name) {
                append(&mut head.headers, &name, value);
            } else if let Some(name) = name.strip_prefix(TRAILER_PREFIX) {
                append(trailers.get_or_insert_default(), name, value);
            } else if let Some(name) = name.strip_prefix(ECHO_PREFIX) {
                echoed.extend(name.parse::<HeaderName>().ok());
            } else if name == REMEMBERED {
                remembered = value.into();
            } else if headers::REASON == name.as_str()
                && let Ok(reason) = ReasonPhrase::try_from(value)
            {
                head.extensions.insert(reason);
            }
        }
        Self { head, trailers, remembered, echoed }
    }
}

fn append(headers: &mut HeaderMap, name: &str, value: Vec<u8>) {
    if let (Ok(name), Ok(value)) =
        (name.parse::<HeaderName>(), HeaderValue::from_maybe_shared(Bytes::from(value)))
    {
        headers.append(name, value);
    }
}
