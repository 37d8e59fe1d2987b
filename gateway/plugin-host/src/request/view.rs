//! The *view* of a request: the request with its body in the form that a plugin's manifest asks for. That is the
//! body as sent, the decompressed body, or the one message of a gRPC, gRPC-Web or Connect call.
//!
//! These protocols put each message into an envelope: one byte of flags, the length in four bytes
//! (big-endian), and the message. Unary Connect has no envelope, and uses `Content-Encoding`.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::CONTENT_ENCODING;

use crate::base::manifest::Manifest;
use crate::request::decompress::{Coding, coding_in, decode};
use crate::request::{Content, Request};

/// The attribute by which a manifest asks for the message of a call.
const MESSAGE: (&str, &str) = ("body", "message");

const ENCODING_HEADERS: [&str; 2] = ["grpc-encoding", "connect-content-encoding"];

/// The size of an envelope's flags and length.
const PREFIX_BYTES: usize = 5;
/// This and `COMPRESSED` are the values of the flags byte.
const UNCOMPRESSED: u8 = 0;
const COMPRESSED: u8 = 1;

/// How a `Content-Type` wraps messages.
#[derive(Clone, Copy)]
struct Envelope {
    is_base64: bool,
    /// The header that names the compression of messages.
    encoding_header: &'static str,
}

impl Manifest {
    /// The request as this plugin wants it. Decompression stops at `limit` bytes. The result is
    /// cached in `request`, whatever the `limit` of later calls.
    pub fn view(&self, request: &Arc<Request>, limit: usize) -> Arc<Request> {
        let wants_message =
            self.attributes.iter().any(|(name, value)| (name.as_str(), value.as_str()) == MESSAGE);
        let view = if wants_message {
            request.cache.message(|| message_view(request, limit))
        } else if self.wants_decoded_body() {
            request.decompressed(limit)
        } else {
            None
        };
        Arc::clone(view.unwrap_or(request))
    }
}

/// Whether the body or its message may be compressed, so that a view can be far larger.
pub fn is_compressed(request: &Request) -> bool {
    request.headers.contains_key(CONTENT_ENCODING) || message_coding(request).is_some()
}

/// An upper bound for the size of a view of the body, if decompression stops at `limit`. To get a
/// closer bound than `limit`, a small body is decompressed on trial, up to `tried` bytes.
pub fn content_bytes(request: &Request, tried: usize, limit: usize) -> usize {
    /// The highest compression ratio of deflate. It replaces the trial, because such data can be read
    /// with or without a zlib header, and a trial would measure only one of the two.
    const DEFLATE_RATIO_MAX: usize = 1032;
    let body = &request.body;
    // The size after decompression: 0 if nothing is compressed, and `None` if it is unknown.
    let decompressed_bytes =
        match (coding_in(&request.headers, CONTENT_ENCODING.as_str()), message_coding(request)) {
            (None, None) => Some(0),
            (Some(_), Some(_)) => None,
            (Some(Coding::Deflate), None) | (None, Some(Coding::Deflate)) => {
                body.len().checked_mul(DEFLATE_RATIO_MAX)
            }
            _ if body.len() > tried => None,
            (Some(coding), None) => decode(coding, body, tried).map(|content| content.len()),
            (None, Some(_)) => Envelope::of(request)
                .and_then(|envelope| Some(envelope.open(request, body.clone(), tried)?.len())),
        };
    decompressed_bytes.unwrap_or(limit).min(limit).max(body.len())
}

/// The compression that the headers declare for the messages inside the envelopes.
fn message_coding(request: &Request) -> Option<Coding> {
    // Most requests have neither header, so return before parsing `Content-Type`.
    request.headers.keys().find(|name| ENCODING_HEADERS.contains(&name.as_str()))?;
    coding_in(&request.headers, Envelope::of(request)?.encoding_header)
}

/// The request with its one message as the body. If no single message is found, the result keeps the body and is
/// marked `Content::NoMessage`. `None` if the request needs no change.
fn message_view(request: &Request, limit: usize) -> Option<Arc<Request>> {
    let envelope = Envelope::of(request);
    let mut codings = request.header_values(CONTENT_ENCODING.as_str());
    let is_compressed =
        !request.body.is_empty() && codings.any(|coding| !coding.eq_ignore_ascii_case(b"identity"));
    // A view keeps its `Content-Type`, and must not be unwrapped twice.
    if request.cache.content != Content::Body || (envelope.is_none() && !is_compressed) {
        return None;
    }
    let body = match is_compressed {
        true => request.decompressed(limit).map(|decompressed| decompressed.body.clone()),
        false => Some(request.body.clone()),
    };
    let message = match envelope {
        Some(envelope) => body.and_then(|body| envelope.open(request, body, limit)),
        None => body,
    };
    let mut view = request.with_route(&request.route);
    view.cache.content = Content::NoMessage;
    if let Some(message) = message {
        view.headers.remove(CONTENT_ENCODING);
        view.body = message;
        view.cache.content = Content::Message;
    }
    Some(Arc::new(view))
}

impl Envelope {
    fn of(request: &Request) -> Option<Self> {
        // What follows `+` is the format of the message: `proto`, `json`.
        let protocol = request.content_type()?.split([';', '+']).next()?;
        let (is_base64, encoding_header) = match protocol.trim().to_ascii_lowercase().as_str() {
            "application/grpc" | "application/grpc-web" => (false, "grpc-encoding"),
            "application/grpc-web-text" => (true, "grpc-encoding"),
            "application/connect" => (false, "connect-content-encoding"),
            _ => return None,
        };
        Some(Self { is_base64, encoding_header })
    }

    /// The message in `body`; `None` unless there is exactly one.
    fn open(self, request: &Request, body: Bytes, limit: usize) -> Option<Bytes> {
        let body = if self.is_base64 { from_base64(&body)?.into() } else { body };
        let ([flags, length @ ..], message) = body.split_first_chunk::<PREFIX_BYTES>()?;
        if u32::try_from(message.len()) != Ok(u32::from_be_bytes(*length)) {
            return None;
        }
        match *flags {
            UNCOMPRESSED => Some(body.slice(PREFIX_BYTES..)),
            COMPRESSED => {
                let coding = coding_in(&request.headers, self.encoding_header)?;
                match message.is_empty() {
                    true => Some(Bytes::new()),
                    false => decode(coding, message, limit).map(Bytes::from),
                }
            }
            _ => None,
        }
    }
}

/// Decodes gRPC-Web's text form. A sender may pad wherever it flushes, so padding does not end it.
fn from_base64(mut text: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len());
    while !text.is_empty() {
        let end = memchr::memchr(b'=', text).map_or(text.len(), |at| (at + 1).next_multiple_of(4));
        let (piece, rest) = text.split_at_checked(end)?;
        STANDARD.decode_vec(piece, &mut bytes).ok()?;
        text = rest;
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::{GzEncoder, ZlibEncoder};
    use proptest::prelude::*;

    use super::*;
    use crate::base::manifest::Needs;

    const LIMIT: usize = 100;
    const GRPC: (&str, &str) = ("content-type", "application/grpc");
    const TEXT: (&str, &str) = ("content-type", "application/grpc-web-text+proto");
    const CONNECT: (&str, &str) = ("content-type", "application/connect+json");
    const UNARY: (&str, &str) = ("content-type", "application/proto");

    type Lines<'a> = &'a [(&'static str, &'static str)];

    fn manifest(body: &str) -> Manifest {
        let attributes = vec![("body".to_owned(), body.to_owned())];
        Manifest { name: "a".into(), version: "1".into(), needs: Needs::default(), attributes }
    }

    fn request(headers: Lines<'_>, body: &[u8]) -> Arc<Request> {
        let mut request = Request { body: body.to_vec().into(), ..Request::default() };
        for (name, value) in headers {
            request.headers.append(*name, http::HeaderValue::from_static(value));
        }
        Arc::new(request)
    }

    /// What a plugin can read. Without a message, its parts must see the bytes as sent.
    fn message(headers: Lines<'_>, body: &[u8]) -> Option<Vec<u8>> {
        let view = manifest("message").view(&request(headers, body), LIMIT);
        let is_readable = view.cache.content != Content::NoMessage;
        assert!(is_readable || view.body == body);
        is_readable.then(|| view.body.to_vec())
    }

    fn frame(flags: u8, message: &[u8]) -> Vec<u8> {
        [&[flags][..], &(message.len() as u32).to_be_bytes(), message].concat()
    }

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(content).and_then(|()| encoder.finish()).expect("compressed")
    }

    #[test]
    fn every_protocol_gives_its_message() {
        let check = |headers: Lines<'_>, body: &[u8]| {
            assert_eq!(message(headers, body).as_deref(), Some(&b"hi"[..]), "{headers:?}");
        };
        let mut zlib = ZlibEncoder::new(Vec::new(), Compression::fast());
        let deflated = zlib.write_all(b"hi").and_then(|()| zlib.finish()).expect("compressed");
        let plain = frame(0, b"hi");
        let zipped = frame(1, &gzip(b"hi"));
        check(&[GRPC], &plain);
        check(&[("content-type", "Application/gRPC-Web+proto; a=b")], &plain);
        check(&[GRPC, ("grpc-encoding", "gzip")], &plain);
        check(&[GRPC, ("grpc-encoding", "gzip")], &zipped);
        check(&[GRPC, ("grpc-encoding", "deflate")], &frame(1, &deflated));
        check(&[TEXT], b"AAAAAAJoaQ==");
        check(&[TEXT], b"AAAAAAI=aGk=");
        check(&[TEXT, ("content-encoding", "gzip")], &gzip(b"AAAAAAJoaQ=="));
        check(&[CONNECT, ("connect-content-encoding", "gzip")], &zipped);
        check(&[UNARY], b"hi");
        check(&[UNARY, ("content-encoding", "identity")], b"hi");
        check(&[UNARY, ("content-encoding", "gzip")], &gzip(b"hi"));
    }

    #[test]
    fn a_message_can_be_empty() {
        assert_eq!(message(&[GRPC], &frame(0, b"")), Some(vec![]));
        assert_eq!(message(&[UNARY, ("content-encoding", "gzip")], b""), Some(vec![]));
    }

    #[test]
    fn anything_but_one_readable_message_is_marked() {
        let check = |headers: Lines<'_>, body: &[u8]| {
            assert_eq!(message(headers, body), None, "{headers:?} {body:?}");
        };
        let plain = frame(0, b"hi");
        let zipped = frame(1, &gzip(b"hi"));
        check(&[GRPC], b"");
        check(&[GRPC], &plain[..6]);
        check(&[GRPC], &plain.repeat(2));
        check(&[GRPC], &frame(0x80, b"hi"));
        check(&[CONNECT], &frame(2, b"{}"));
        check(&[GRPC], &zipped);
        check(&[GRPC, ("grpc-encoding", "snappy")], &zipped);
        check(&[CONNECT, ("grpc-encoding", "gzip")], &zipped);
        check(&[GRPC, ("grpc-encoding", "gzip")], &frame(1, &gzip(&[0; LIMIT + 1])));
        check(&[TEXT], &plain);
        check(&[TEXT], b"AAAAAAJoaQ=");
        check(&[UNARY, ("content-encoding", "gzip")], b"hi");
    }

    #[test]
    fn only_the_declared_view_is_made() {
        let framed = frame(0, b"hi");
        let sent = request(&[GRPC, ("content-encoding", "gzip")], &gzip(&framed));
        assert!(Arc::ptr_eq(&manifest("other").view(&sent, LIMIT), &sent));
        assert_eq!(manifest("decoded").view(&sent, LIMIT).body, framed);
    }

    #[test]
    fn a_view_is_not_unwrapped_again() {
        let inner = frame(0, b"hi");
        let view = manifest("message").view(&request(&[GRPC], &frame(0, &inner)), LIMIT);
        let moved = Arc::new(view.with_route("other"));
        assert_eq!(manifest("message").view(&moved, LIMIT).body, inner);
    }

    proptest! {
        #[test]
        fn fuzz_base64_may_be_padded_anywhere(
            content in proptest::collection::vec(any::<u8>(), 0..40),
            piece_bytes in 1..20_usize,
        ) {
            let text: String =
                frame(0, &content).chunks(piece_bytes).map(|piece| STANDARD.encode(piece)).collect();
            prop_assert_eq!(message(&[TEXT], text.as_bytes()), Some(content));
        }

        #[test]
        fn fuzz_only_an_exact_envelope_is_a_message(
            flags in 0..3_u8,
            length in 0..6_u8,
            content in proptest::collection::vec(any::<u8>(), 0..6),
            text in "[AB=]{0,16}",
        ) {
            let body = [&[flags, 0, 0, 0, length][..], &content].concat();
            let is_exact = flags == 0 && usize::from(length) == content.len();
            prop_assert_eq!(message(&[GRPC], &body), is_exact.then_some(content));
            let decoded = message(&[TEXT, ("grpc-encoding", "gzip")], text.as_bytes());
            prop_assert!(decoded.is_none_or(|decoded| decoded.len() + PREFIX_BYTES < text.len()));
        }
    }
}
