//! Test oracle (see `oracle.rs`): splits a multipart body into its parts, each with its headers.

use memchr::memmem;
use mime::Mime;

/// The parts in order. `None` if the body has any text before the first boundary, or more than a line break after
/// the last. Never change which bodies this refuses: the keys and fingerprints of stored records depend on that.
pub(crate) fn parts<'a>(content_type: &str, body: &'a [u8]) -> Option<Vec<&'a [u8]>> {
    split(body, &delimiter(content_type)?)
}

/// Like [`parts`], but skips what RFC 2046 tells servers to ignore: text before the first boundary
/// and after the last, and spaces after a boundary. That text must not have the boundary in it,
/// because servers disagree on such a body.
pub(crate) fn lenient_parts<'a>(content_type: &str, body: &'a [u8]) -> Option<Vec<&'a [u8]>> {
    let delimiter = delimiter(content_type)?;
    let boundary = &delimiter[2..];
    let (preamble, rest) = body.split_at(memmem::find(body, boundary)?);
    (preamble.is_empty() || preamble.ends_with(b"\r\n")).then_some(())?;
    let mut rest = &rest[boundary.len()..];
    let mut parts = Vec::new();
    loop {
        if let Some(epilogue) = rest.strip_prefix(b"--") {
            let ends_cleanly = epilogue.first().is_none_or(u8::is_ascii_whitespace);
            return (ends_cleanly && memmem::find(epilogue, boundary).is_none()).then_some(parts);
        }
        let padding = rest.iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
        let part = rest[padding..].strip_prefix(b"\r\n")?;
        let end = memmem::find(part, &delimiter)?;
        parts.push(&part[..end]);
        rest = &part[end + delimiter.len()..];
    }
}

/// What ends a part: a line break, two hyphens and the boundary.
fn delimiter(content_type: &str) -> Option<Vec<u8>> {
    let media: Mime = content_type.parse().ok()?;
    if media.type_() != mime::MULTIPART {
        return None;
    }
    let boundary = media.get_param(mime::BOUNDARY)?;
    let boundary = boundary.as_str();
    // RFC 2046 allows 1 to 70 characters.
    if boundary.is_empty() || boundary.len() > 70 {
        return None;
    }
    Some([b"\r\n--", boundary.as_bytes()].concat())
}

fn split<'a>(body: &'a [u8], delimiter: &[u8]) -> Option<Vec<&'a [u8]>> {
    // The first delimiter has no CRLF before it.
    let mut rest = body.strip_prefix(&delimiter[2..])?;
    let mut parts = Vec::new();
    loop {
        if let Some(after) = rest.strip_prefix(b"--") {
            return matches!(after, b"" | b"\r\n").then_some(parts);
        }
        let part = rest.strip_prefix(b"\r\n")?;
        let end = memmem::find(part, delimiter)?;
        parts.push(&part[..end]);
        rest = &part[end + delimiter.len()..];
    }
}
