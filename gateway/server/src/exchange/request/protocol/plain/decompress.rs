//! Decompresses a replay for a client that does not accept its `Content-Encoding`.
//!
//! The upstream chose the encoding for the first client. The stored response stays unchanged. It is
//! decompressed as fast as the client reads, so only one chunk is in memory.

use std::io::{self, Read};

use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use oncegate_http::headers::remove_all;
use oncegate_plugin_host::{decompress, decompress_stream};

use crate::base::framing::is_compressed;
use crate::base::headers::add_to_list;
use crate::records::overload::Overload;

/// The size of a decompressed chunk.
const PIECE_BYTES: usize = 32 << 10;

/// The largest content that is decompressed at once.
pub(crate) const CONTENT_MAX: usize = 16 << 20;

/// Headers that describe the compressed bytes only.
const COMPRESSED_ONLY: [&str; 5] =
    ["accept-ranges", "content-digest", "content-md5", "digest", "repr-digest"];

/// The stored body in an encoding that the request accepts. Adjusts `headers` to match.
pub(super) fn readable(request: &HeaderMap, headers: &mut HeaderMap, body: Bytes) -> Body {
    let Some(coding) =
        headers.get(header::CONTENT_ENCODING).and_then(|coding| coding.to_str().ok())
    else {
        return Body::from(body);
    };
    let is_readable = accepts(request, coding).unwrap_or(false);
    let takes_plain = accepts(request, "identity").unwrap_or(true);
    let is_unpacked = !is_readable && takes_plain;
    let unpacked =
        is_unpacked.then(|| unpacked(decompress_stream(headers, body.clone())?)).flatten();
    add_to_list(headers, header::VARY, "Accept-Encoding");
    let Some(unpacked) = unpacked else { return Body::from(body) };
    describe_content(headers);
    unpacked
}

/// The whole content of a replay, charged to the budget. Adjusts `headers` to match. `None` if it
/// cannot be decompressed within [`CONTENT_MAX`].
pub(crate) fn decompressed(
    overload: &Overload,
    headers: &mut HeaderMap,
    body: &Bytes,
) -> Option<Bytes> {
    if !is_compressed(headers) {
        return Some(body.clone());
    }
    let content = decompress(headers, body, CONTENT_MAX)?;
    describe_content(headers);
    Some(overload.fresh(content.into()))
}

/// Adjusts the headers of a compressed body to its content.
pub(crate) fn describe_content(headers: &mut HeaderMap) {
    headers.remove(header::CONTENT_ENCODING);
    remove_all(headers, |name: &HeaderName| COMPRESSED_ONLY.contains(&name.as_str()));
    weaken_tag(headers);
}

/// Turns a decoder into a body that is decompressed as it is read. `None` if the first chunk shows that the body
/// is not in the encoding that its headers name.
fn unpacked(mut content: Box<dyn Read + Send>) -> Option<Body> {
    let first = next(&mut content).ok()?;
    if first.len() < PIECE_BYTES {
        return Some(Body::from(first));
    }
    let rest = stream::try_unfold(content, |mut content| async move {
        let piece = next(&mut content)?;
        Ok::<_, io::Error>((!piece.is_empty()).then_some((piece, content)))
    });
    Some(Body::from_stream(stream::iter([Ok(first)]).chain(rest)))
}

/// The next chunk. A short one is the last.
fn next(content: &mut impl Read) -> io::Result<Bytes> {
    let mut piece = Vec::new();
    content.take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
    Ok(piece.into())
}

/// A strong `ETag` promises identical bytes, so it becomes a weak one.
fn weaken_tag(headers: &mut HeaderMap) {
    let strong = headers.get(header::ETAG).map(HeaderValue::as_bytes);
    let Some(strong) = strong.filter(|tag| tag.starts_with(b"\"")) else { return };
    if let Ok(weak) = HeaderValue::from_bytes(&[b"W/", strong].concat()) {
        headers.insert(header::ETAG, weak);
    }
}

/// Whether `Accept-Encoding` accepts a coding, by name or by `*` (RFC 9110, 12.5.3). `None` if it
/// says nothing. By the RFC a client without the header accepts everything, but in practice it has
/// no decoder.
pub(super) fn accepts(request: &HeaderMap, coding: &str) -> Option<bool> {
    let lines = request.get_all(header::ACCEPT_ENCODING).iter();
    let items = lines.filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(','));
    let mut by_star = None;
    for item in items {
        let (name, weight) = item.split_once(';').unwrap_or((item, ""));
        let weight = weight.split_once('=').and_then(|(_, weight)| weight.trim().parse().ok());
        let is_wanted = weight != Some(0.0);
        match name.trim() {
            name if is_same_coding(name, coding) => return Some(is_wanted),
            "*" => by_star = Some(is_wanted),
            _ => {}
        }
    }
    by_star
}

/// `x-gzip` is another name of `gzip`.
fn is_same_coding(one: &str, other: &str) -> bool {
    let name = |coding: &str| coding.trim_start_matches("x-").to_ascii_lowercase();
    name(one) == name(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(accept: Option<&'static str>) -> HeaderMap {
        let line = |accept| (header::ACCEPT_ENCODING, HeaderValue::from_static(accept));
        accept.map(line).into_iter().collect()
    }

    #[test]
    fn a_client_gets_a_coding_that_it_names() {
        for (accept, gzip, plain) in [
            (None, None, None),
            (Some("gzip, br"), Some(true), None),
            (Some("br;q=1.0, GZIP;q=0.5"), Some(true), None),
            (Some("x-gzip"), Some(true), None),
            (Some("deflate"), None, None),
            (Some("gzip;q=0"), Some(false), None),
            (Some("*"), Some(true), Some(true)),
            (Some("*;q=0, gzip"), Some(true), Some(false)),
            (Some("identity; q=0.000 , br"), None, Some(false)),
            (Some(""), None, None),
        ] {
            let request_headers = request(accept);
            assert_eq!(accepts(&request_headers, "gzip"), gzip, "{accept:?}");
            assert_eq!(accepts(&request_headers, "identity"), plain, "{accept:?}");
        }
    }

    #[test]
    fn invalid_gzip_is_replayed_unchanged() {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        headers.insert(header::ETAG, HeaderValue::from_static("\"1\""));
        let body = readable(&request(None), &mut headers, Bytes::from_static(b"{}"));
        let body = futures::executor::block_on(axum::body::to_bytes(body, 100)).expect("read");
        assert_eq!(&body[..], b"{}");
        assert_eq!(headers[header::CONTENT_ENCODING], "gzip");
        assert_eq!(headers[header::ETAG], "\"1\"");
    }
}
