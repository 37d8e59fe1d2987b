//! Adapts a replayed response to the plain HTTP headers of the retry: `Origin`, `Accept-Encoding` and
//! `Last-Event-ID`.

mod decompress;

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, Response, header};

pub(super) use self::decompress::{CONTENT_MAX, decompressed, describe_content};
use crate::base::cors_cache::remove_foreign_grants;
use crate::base::framing::text::{TextFormat, offset_after};
use crate::base::framing::{Framing, is_compressed};
use crate::records::overload::Overload;

/// Adapts a stored response to the headers of the retry that receives it.
///
/// The upstream chose the CORS headers and the `Content-Encoding` for the first client. The retry may
/// come from another origin, accept other encodings, or have a part of the events already.
pub(crate) fn replay(
    overload: &Overload,
    retry: &HeaderMap,
    stored: Response<Bytes>,
) -> Response<Body> {
    let (mut head, mut body) = stored.into_parts();
    remove_foreign_grants(&mut head.headers, retry.get(header::ORIGIN));
    if let Some(id) = last_event_id(retry, &head.headers)
        && let Some(events) = decompressed(overload, &mut head.headers, &body)
    {
        body = events.slice(offset_after(&events, id)..);
    }
    let body = decompress::readable(retry, &mut head.headers, body);
    Response::from_parts(head, body)
}

/// The last event that the retry has, if the response consists of server-sent events.
pub(crate) fn last_event_id<'a>(retry: &'a HeaderMap, response: &HeaderMap) -> Option<&'a [u8]> {
    let id = retry.get("last-event-id").filter(|id| !id.is_empty())?;
    (Framing::of(response) == Some(Framing::Text(TextFormat::Events))).then(|| id.as_bytes())
}

/// Whether the retry can read the response's body as it is.
pub(crate) fn accepts_encoding(retry: &HeaderMap, response: &HeaderMap) -> bool {
    let coding = response.get(header::CONTENT_ENCODING).and_then(|coding| coding.to_str().ok());
    !is_compressed(response)
        || coding.and_then(|coding| decompress::accepts(retry, coding)) == Some(true)
}
