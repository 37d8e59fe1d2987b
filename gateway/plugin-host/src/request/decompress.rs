//! Decompresses bodies with a `Content-Encoding`, for keys and fingerprints.
//!
//! A client that compresses each attempt again sends different bytes for the same content: gzip
//! writes the time into its header. The upstream still gets the original bytes.
//!
//! A body is used as it was sent if its coding is unknown, if it is truncated or has trailing bytes, or if
//! it expands beyond the caller's limit. Decompression stops at that limit, which also bounds its
//! time. Brotli and Zstandard decoders fill their whole window before they return a byte, so the
//! window that a stream announces must not decide when they stop.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use flate2::{Decompress, FlushDecompress, Status, bufread::MultiGzDecoder};
use http::HeaderMap;
use http::header::CONTENT_ENCODING;
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder, StreamingDecoder};

use crate::base::manifest::Manifest;
use crate::request::Request;

/// The largest window of a Zstandard frame: RFC 9659 allows no larger one in HTTP.
pub(crate) const ZSTD_WINDOW_BYTES_MAX: u64 = 8 << 20;
/// How much is decompressed at a time.
pub(crate) const STEP_BYTES: usize = 32 << 10;

/// The attribute by which a manifest asks for bodies without their `Content-Encoding`.
const DECODED: (&str, &str) = ("body", "decoded");

/// A supported `Content-Encoding`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coding {
    Gzip,
    Deflate,
    Brotli,
    Zstd,
}

impl Manifest {
    /// Whether the plugin gets compressed bodies decompressed. By default it gets them as sent.
    pub fn wants_decoded_body(&self) -> bool {
        self.attributes.iter().any(|(name, value)| (name.as_str(), value.as_str()) == DECODED)
    }
}

impl Request {
    /// The same request with its body decompressed to at most `limit` bytes; `None` if the body is to be used as it
    /// was sent. The first call's result is cached, whatever the `limit` of later calls.
    pub fn decompressed(&self, limit: usize) -> Option<&Arc<Self>> {
        self.cache.decompressed.get_or_init(|| self.with_content(limit).map(Arc::new)).as_ref()
    }

    fn with_content(&self, limit: usize) -> Option<Self> {
        let content = self.cache.shared().content.get_or_init(|| {
            Some((decompress(&self.headers, &self.body, limit)?.into(), Arc::default()))
        });
        let (body, results) = content.clone()?;

        let mut request = self.with_route(&self.route);
        request.headers.remove(CONTENT_ENCODING);
        request.cache.shared = results.into();
        Some(Self { body, packed: Some(self.body.clone()), ..request })
    }

    /// The same request with its compressed body; `None` unless this one was decompressed.
    pub fn as_sent(&self) -> Option<Self> {
        let body: Bytes = self.packed.clone()?;
        Some(Self { body, packed: None, ..self.with_route(&self.route) })
    }
}

/// The single coding of a body. Stacked codings are not supported: no known client sends them.
pub(crate) fn coding(headers: &HeaderMap) -> Option<Coding> {
    coding_in(headers, CONTENT_ENCODING.as_str())
}

/// The single coding that the header `name` names.
pub(crate) fn coding_in(headers: &HeaderMap, name: &str) -> Option<Coding> {
    let mut lines = headers.get_all(name).iter();
    let (Some(only), None) = (lines.next(), lines.next()) else { return None };
    match only.to_str().ok()?.trim().to_ascii_lowercase().as_str() {
        "gzip" | "x-gzip" => Some(Coding::Gzip),
        "deflate" => Some(Coding::Deflate),
        "br" => Some(Coding::Brotli),
        // The second name is that of Datadog's clients.
        "zstd" | "zstd1" => Some(Coding::Zstd),
        _ => None,
    }
}

/// The decompressed body, if it has at most `limit` bytes; `None` if the body is to be used as it was sent.
pub fn decompress(headers: &HeaderMap, body: &[u8], limit: usize) -> Option<Vec<u8>> {
    decode(coding(headers)?, body, limit)
}

/// Like [`decompress`], with a known coding.
pub(crate) fn decode(coding: Coding, body: &[u8], limit: usize) -> Option<Vec<u8>> {
    match coding {
        _ if body.is_empty() => None,
        Coding::Gzip => read_all(&mut MultiGzDecoder::new(body), Vec::new(), limit),
        // Some clients omit the zlib header that the RFC requires.
        Coding::Deflate => inflate(body, true, limit).or_else(|| inflate(body, false, limit)),
        Coding::Brotli => brotli(body, limit),
        Coding::Zstd => zstd(body, limit),
    }
}

/// Appends all that `reader` yields; `None` if the total exceeds `limit` bytes.
fn read_all(reader: &mut impl Read, mut content: Vec<u8>, limit: usize) -> Option<Vec<u8>> {
    let bytes_left = (limit - content.len()) as u64;
    reader.take(bytes_left + 1).read_to_end(&mut content).ok()?;
    (content.len() <= limit).then_some(content)
}

fn inflate(body: &[u8], has_zlib_header: bool, limit: usize) -> Option<Vec<u8>> {
    let mut inflater = Decompress::new(has_zlib_header);
    let mut content = Vec::new();
    let mut read = 0;
    loop {
        let before = (read, content.len());
        content.reserve(STEP_BYTES);
        let rest = body.get(read..)?;
        let status = inflater.decompress_vec(rest, &mut content, FlushDecompress::None).ok()?;
        read = inflater.total_in().try_into().ok()?;
        // A step that neither reads nor writes a byte means that the input has ended too early.
        let is_truncated = before == (read, content.len());
        match status {
            _ if content.len() > limit => return None,
            Status::StreamEnd => return (read == body.len()).then_some(content),
            Status::Ok | Status::BufError if is_truncated => return None,
            Status::Ok | Status::BufError => {}
        }
    }
}

fn brotli(body: &[u8], limit: usize) -> Option<Vec<u8>> {
    let body = with_window_for(body, limit);
    let mut reader = brotli_decompressor::Decompressor::new(&body[..], STEP_BYTES);
    let content = read_all(&mut reader, Vec::new(), limit)?;
    // One more read fails if the decoder has buffered trailing bytes.
    let is_whole = reader.read(&mut [0]).is_ok_and(|more| more == 0);
    (is_whole && reader.get_ref().is_empty()).then_some(content)
}

/// A copy of a Brotli stream whose header announces no larger a window than `limit` bytes of content need.
///
/// The decompressed content stays the same up to that limit. The window size matters only once more has been
/// decoded than the window holds, which is 2^WBITS - 16 bytes (RFC 7932, 9.1).
fn with_window_for(body: &[u8], limit: usize) -> Vec<u8> {
    const WINDOW_GAP_BYTES: usize = 16;
    /// Smaller windows are announced by more bits, and cost little.
    const WINDOW_BITS_MIN: u8 = 18;
    let needed_bits = usize::BITS - limit.saturating_add(WINDOW_GAP_BYTES - 1).leading_zeros();
    let needed_bits = u8::try_from(needed_bits).unwrap_or(u8::MAX).max(WINDOW_BITS_MIN);
    let mut body = body.to_vec();
    match body.as_mut_slice() {
        // The large-window variant: WBITS is in the next six bits, and invalid above 30.
        [0x11, second, ..] if (needed_bits..=30).contains(&(*second & 0x3f)) => {
            *second = (*second & 0xc0) | needed_bits;
        }
        // A set bit, then WBITS - 17 in three bits.
        [first, ..] if *first & 1 == 1 && 17 + ((*first >> 1) & 7) > needed_bits => {
            *first = (*first & 0xf1) | ((needed_bits - 17) << 1);
        }
        _ => {}
    }
    body
}

/// Decompresses one Zstandard frame, or several in a row.
fn zstd(body: &[u8], limit: usize) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    let mut rest = body;
    while !rest.is_empty() {
        let mut frame = zstd_frame(rest, limit - content.len())?;
        content = read_all(&mut frame, content, limit)?;
        rest = frame.into_inner();
    }
    Some(content)
}

/// A decoder for the next frame. A frame whose window is larger than `bytes_left` is decoded here already, and must
/// end within that many bytes. Otherwise the decoder would fill the whole window first.
fn zstd_frame(body: &[u8], bytes_left: usize) -> Option<StreamingDecoder<&[u8], FrameDecoder>> {
    let begin = |window: u64| StreamingDecoder::new_with_max_window_size(body, window).ok();
    begin(ZSTD_WINDOW_BYTES_MAX.min(bytes_left as u64)).or_else(|| {
        let mut frame = begin(ZSTD_WINDOW_BYTES_MAX)?;
        let mut rest = *frame.get_ref();
        let most = BlockDecodingStrategy::UptoBytes(bytes_left.saturating_add(1));
        let has_ended = frame.decoder.decode_blocks(&mut rest, most).ok()?;
        *frame.get_mut() = rest;
        has_ended.then_some(frame)
    })
}

#[cfg(test)]
mod tests {
    use oncegate_core::unhex;
    use proptest::prelude::*;

    use super::*;

    const JSON: &str = r#"{"amount":1250,"currency":"EUR"}"#;
    const LIMIT: usize = 1 << 10;

    /// `JSON` as Python's zlib, brotli and zstandard write it.
    const COMPRESSED: [(&str, &str); 6] = [
        (
            "gzip",
            "1f8b0800803bb16a02ffab564acccd2fcd2b51b232343235d0514a2e2d2a4acd4bae54b252720d0d52aa050031519cdf20000000",
        ),
        (
            "x-gzip",
            "1f8b08000100000002ffab564acccd2fcd2b51020056dcfe2d090000001f8b08000200000002ffb332343235d0514a2e2d2a4acd4bae54b252720d0d52aa05000e9c449a17000000",
        ),
        (
            "deflate",
            "789cab564acccd2fcd2b51b232343235d0514a2e2d2a4acd4bae54b252720d0d52aa0500aa900a18",
        ),
        ("deflate", "ab564acccd2fcd2b51b232343235d0514a2e2d2a4acd4bae54b252720d0d52aa0500"),
        ("br", "8b0f807b22616d6f756e74223a313235302c2263757272656e6379223a22455552227d03"),
        (
            "zstd",
            "28b52ffd24200101007b22616d6f756e74223a313235302c2263757272656e6379223a22455552227d86df4cc6",
        ),
    ];

    fn request(coding: &str, body: Vec<u8>) -> Request {
        let mut request = Request { body: body.into(), ..Request::default() };
        request.headers.insert(CONTENT_ENCODING, coding.parse().expect("a value"));
        request
    }

    fn content(coding: &str, body: Vec<u8>, limit: usize) -> Option<Bytes> {
        request(coding, body).decompressed(limit).map(|decoded| decoded.body.clone())
    }

    #[test]
    fn every_coding_gives_the_content() {
        for (coding, packed) in COMPRESSED {
            let packed = unhex(packed).expect("hexadecimal");
            assert_eq!(content(coding, packed.clone(), LIMIT).as_deref(), Some(JSON.as_bytes()));
            assert_eq!(
                content(coding, packed.clone(), JSON.len()).as_deref(),
                Some(JSON.as_bytes())
            );
            assert_eq!(content(coding, packed, JSON.len() - 1), None, "{coding}: over the limit");
        }
    }

    #[test]
    fn truncated_data_or_trailing_bytes_are_not_decompressed() {
        // The second has two members, and is whole after the first.
        for (coding, packed) in COMPRESSED.into_iter().filter(|(coding, _)| *coding != "x-gzip") {
            let packed = unhex(packed).expect("hexadecimal");
            for length in 0..packed.len() {
                assert_eq!(
                    content(coding, packed[..length].to_vec(), LIMIT),
                    None,
                    "{coding} {length}"
                );
            }
            let longer = [&packed[..], b"more"].concat();
            assert_eq!(content(coding, longer, LIMIT), None, "{coding}");
        }
        for coding in ["identity", "compress", "gzip, br", ""] {
            assert_eq!(content(coding, JSON.into(), LIMIT), None, "{coding}");
        }
    }

    #[test]
    fn every_coding_can_be_streamed() {
        for (coding, packed) in COMPRESSED {
            let packed = unhex(packed).expect("hexadecimal");
            // Frames of Zstandard may follow each other.
            let times = if coding == "zstd" { 2 } else { 1 };
            let request = request(coding, packed.repeat(times));
            let mut content =
                crate::decompress_stream(&request.headers, request.body).expect("known");
            let mut output = Vec::new();
            let mut pieces = 0;
            loop {
                let mut piece = [0; 7];
                let read = content.read(&mut piece).expect("sound");
                if read == 0 {
                    break;
                }
                output.extend_from_slice(&piece[..read]);
                pieces += 1;
            }
            assert_eq!(output, JSON.repeat(times).into_bytes(), "{coding}");
            assert!(pieces > 4, "{coding}: {pieces}");
        }
    }

    #[test]
    fn the_compressed_body_stays_available() {
        let packed = unhex(COMPRESSED[0].1).expect("hexadecimal");
        let request = request("gzip", packed.clone());
        assert!(request.as_sent().is_none());
        let decoded = request.decompressed(LIMIT).expect("a body");
        assert!(!decoded.headers.contains_key(CONTENT_ENCODING));
        assert_eq!(decoded.as_sent().expect("the request").body, packed);
    }

    #[test]
    fn a_body_that_expands_over_the_limit_is_not_decompressed() {
        let frame = runs(0x38, 16);
        let content = |limit| content("zstd", frame.clone(), limit).map(|content| content.len());
        assert_eq!(content(2 << 20), Some(2 << 20));
        assert_eq!(content(1 << 20), None);
    }

    /// A Zstandard frame with this window descriptor and runs of one byte, 128 KiB each.
    fn runs(window: u8, runs: usize) -> Vec<u8> {
        let block = |run| [0x02 | u8::from(run == runs), 0x00, 0x10, b'7'];
        [0x28, 0xb5, 0x2f, 0xfd, 0x00, window]
            .into_iter()
            .chain((1..=runs).flat_map(block))
            .collect()
    }

    #[test]
    fn a_decoder_does_not_fill_a_window_that_is_larger_than_the_limit() {
        let hex = |text: &str| unhex(text).expect("hexadecimal");
        // 16 MiB of zeros. The first bytes announce windows of 16 MiB and 1 GiB, and then of 256 KiB.
        for (large, rest, small) in [
            ("9f", "ffffff002400e2b14072efff01", "93"),
            ("115e", "feffff03900088c70221f7fe1f", "1152"),
        ] {
            let body = hex(&[large, rest].concat());
            assert_eq!(with_window_for(&body, LIMIT), hex(&[small, rest].concat()));
            assert_eq!(content("br", body, LIMIT), None);
        }
        // With a window of 8 MiB, the frame is given up before it is read.
        assert!(zstd_frame(&runs(0x68, 128), LIMIT).is_none());
    }

    #[test]
    fn a_large_window_gives_the_content_up_to_the_limit() {
        // It ends with a copy of its beginning and with words of Brotli's dictionary. The meaning of both
        // depends on the window. Compressed by Node's zlib, with windows of 16 MiB and 1 GiB.
        let id = "7f3a9c1e-55d2-4b08-a6e1-90c4d7b2f816";
        let words = " international development";
        let text = [id, &"0".repeat((1 << 18) - 2 * id.len() - words.len()), id, words].concat();
        let hex = |text: &str| unhex(text).expect("hexadecimal");
        for (coding, packed, text) in [
            (
                "br",
                hex(
                    "5fffff835f768ec534904f5bd43730c11473a2fc2a2a049eabfb01ffaf72e8407519a431a0ec081247d69b7f9061f9f66f7401d50b",
                ),
                text.clone(),
            ),
            (
                "br",
                hex(
                    "115efdff0f7ed93916d3403e6d51dfc00453cc89f22b5141c073753fe0ff550e1da82e833406941d41e2c87af30f322cdffe8d2ea07a01",
                ),
                text,
            ),
            ("zstd", runs(0x68, 2), "7".repeat(1 << 18)),
            ("zstd", runs(0x68, 1).repeat(2), "7".repeat(1 << 18)),
        ] {
            for limit in [text.len(), text.len() + 1, 32 << 20] {
                let found = content(coding, packed.clone(), limit);
                assert!(found.as_deref() == Some(text.as_bytes()), "{coding}, limit {limit}");
            }
            for limit in [0, text.len() - 16, text.len() - 1] {
                assert!(
                    content(coding, packed.clone(), limit).is_none(),
                    "{coding}, limit {limit}"
                );
            }
        }
    }

    #[test]
    fn a_window_that_http_does_not_allow_is_not_streamed() {
        let request = request("br", unhex("115efeffff03900088c70221f7fe1f").expect("hexadecimal"));
        let mut content = crate::decompress_stream(&request.headers, request.body).expect("known");
        assert!(content.read(&mut [0]).is_err());
    }

    proptest! {
        #[test]
        fn fuzz_packed_bodies(
            bytes in proptest::collection::vec(any::<u8>(), 0..64),
            at in 0..COMPRESSED.len(),
            cut in 0..40_usize,
        ) {
            let (coding, packed) = COMPRESSED[at];
            let packed = unhex(packed).expect("hexadecimal");
            let begun = [&packed[..cut.min(packed.len())], &bytes[..]].concat();
            for body in [bytes, begun] {
                let found = content(coding, body, LIMIT);
                prop_assert!(found.is_none_or(|content| content.len() <= LIMIT));
            }
        }
    }
}
