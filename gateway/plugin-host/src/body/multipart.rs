//! Splits a multipart body, so that it can be compared without its boundary.
//!
//! Most clients choose a new boundary for each attempt, so the bytes of a retry differ although the
//! content does not. The parts stay raw bytes, headers included. For a malformed body, the caller
//! falls back to the raw bytes: a retry may then look new, but two different forms never look
//! equal.

use bytes::Bytes;
use memchr::memmem::{self, Finder};
use mime::Mime;

use crate::body::yielding;

/// The parts of a multipart body.
pub(crate) struct Parts {
    body: Bytes,
    /// The start and the length of each.
    positions: Vec<(u32, u32)>,
}

impl Parts {
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.positions
            .iter()
            .map(|(start, length)| &self.body[*start as usize..][..*length as usize])
    }

    /// Adds the part with which the rest of the body begins. Returns what follows its delimiter.
    fn push<'a>(&mut self, rest: &'a [u8], delimiter: &Finder<'_>) -> Option<&'a [u8]> {
        yielding::step();
        let start = self.body.len() - rest.len();
        let length = delimiter.find(rest)?;
        self.positions.push((start.try_into().ok()?, length.try_into().ok()?));
        Some(&rest[length + delimiter.needle().len()..])
    }
}

/// The parts of a multipart body, in order. `None` if there is any text before the first boundary or after the last.
/// The keys of stored records depend on which bodies this refuses, so never change it.
pub(crate) fn parts(content_type: &str, body: &Bytes) -> Option<Parts> {
    split(body, &delimiter(content_type)?)
}

/// Like [`parts`], but skips what RFC 2046 tells servers to ignore: text before the first boundary
/// and after the last, and spaces after a boundary. That text must not have the boundary in it,
/// because servers disagree on such a body.
pub(crate) fn lenient_parts(content_type: &str, body: &Bytes) -> Option<Parts> {
    let delimiter = delimiter(content_type)?;
    let boundary = &delimiter[2..];
    let (preamble, rest) = body.split_at(memmem::find(body, boundary)?);
    (preamble.is_empty() || preamble.ends_with(b"\r\n")).then_some(())?;
    let mut rest = &rest[boundary.len()..];
    let delimiter = Finder::new(&delimiter);
    let mut parts = Parts { body: body.clone(), positions: Vec::new() };
    loop {
        if let Some(epilogue) = rest.strip_prefix(b"--") {
            let is_apart = epilogue.first().is_none_or(u8::is_ascii_whitespace);
            return (is_apart && memmem::find(epilogue, boundary).is_none()).then_some(parts);
        }
        let padding = rest.iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
        let part = rest[padding..].strip_prefix(b"\r\n")?;
        rest = parts.push(part, &delimiter)?;
    }
}

/// What ends a part: a line break, two hyphens and the boundary.
pub(super) fn delimiter(content_type: &str) -> Option<Vec<u8>> {
    let media: Mime = content_type.parse().ok()?;
    if media.type_() != mime::MULTIPART {
        return None;
    }
    let boundary = media.get_param(mime::BOUNDARY)?;
    let boundary = boundary.as_str();
    if boundary.is_empty() || boundary.len() > 70 {
        return None;
    }
    Some([b"\r\n--", boundary.as_bytes()].concat())
}

fn split(body: &Bytes, delimiter: &[u8]) -> Option<Parts> {
    // The first delimiter has no CRLF before it.
    let mut rest = body.strip_prefix(&delimiter[2..])?;
    let delimiter = Finder::new(delimiter);
    let mut parts = Parts { body: body.clone(), positions: Vec::new() };
    loop {
        if let Some(after) = rest.strip_prefix(b"--") {
            return matches!(after, b"" | b"\r\n").then_some(parts);
        }
        let part = rest.strip_prefix(b"\r\n")?;
        rest = parts.push(part, &delimiter)?;
    }
}

#[cfg(test)]
mod tests {
    use super::{Bytes, Parts};

    fn listed(parts: Option<Parts>) -> Option<Vec<Vec<u8>>> {
        Some(parts?.iter().map(<[u8]>::to_vec).collect())
    }

    fn parts(content_type: &str, body: &[u8]) -> Option<Vec<Vec<u8>>> {
        listed(super::parts(content_type, &Bytes::copy_from_slice(body)))
    }

    fn form(boundary: &str, file: &str) -> String {
        format!(
            "--{boundary}\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n\
             --{boundary}\r\nContent-Disposition: form-data; name=\"f\"; filename=\"x\"\r\n\r\n{file}\r\n\
             --{boundary}--\r\n"
        )
    }

    fn split_form(boundary: &str, file: &str) -> Option<Vec<Vec<u8>>> {
        let content_type = format!("multipart/form-data; boundary={boundary}");
        let body = form(boundary, file);
        parts(&content_type, body.as_bytes())
    }

    #[test]
    fn the_boundary_does_not_matter_and_the_content_does() {
        let one = split_form("aaa", "content").expect("a form");
        assert_eq!(one.len(), 2);
        assert_eq!(Some(&one), split_form("Boundary123", "content").as_ref());
        assert_ne!(Some(&one), split_form("aaa", "Content").as_ref());
    }

    #[test]
    fn the_lenient_parser_skips_only_what_servers_ignore() {
        let kind = "multipart/form-data; boundary=b";
        for body in ["\r\n--b\r\nx\r\n--b--", "text\r\n--b \t\r\nx\r\n--b--\r\n\r\ntext"] {
            assert_eq!(
                listed(super::lenient_parts(kind, &body.into())),
                Some(vec![b"x".to_vec()]),
                "{body:?}"
            );
        }
        for body in [
            "text--b\r\ny\r\n--b\r\nx\r\n--b--",
            "--b\r\nx\r\n--b--\r\n--b\r\ny\r\n--b--",
            "--b\r\nx\r\n--b--text",
            "--b\r\nx\r\n--bc\r\ny\r\n--b--",
            "\r\n--b\r\nx",
        ] {
            assert_eq!(listed(super::lenient_parts(kind, &body.into())), None, "{body:?}");
        }
    }

    #[test]
    fn a_malformed_multipart_body_has_no_parts() {
        let check = |content_type: &str, body: &str| {
            assert_eq!(parts(content_type, body.as_bytes()), None, "{content_type} {body:?}");
        };
        let kind = "multipart/form-data; boundary=b";
        check("multipart/form-data", "--b--");
        check("application/json; boundary=b", "--b--");
        check("nonsense", "--b--");
        for body in [
            "",
            "--b",
            "--b\r\n",
            "--b\r\nx",
            "--bx--",
            "preamble\r\n--b--",
            "--b--epilogue",
            "--b\r\nx\r\n--bc\r\ny\r\n--b--",
            "--b \r\nx\r\n--b--",
        ] {
            check(kind, body);
        }
        assert_eq!(parts(kind, b"--b--"), Some(vec![]));
        assert_eq!(parts("multipart/mixed; boundary=\"b\"", b"--b--\r\n"), Some(vec![]));
    }
}
