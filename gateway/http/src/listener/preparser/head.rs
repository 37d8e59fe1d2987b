//! Validates an HTTP/1 request head (the request line and the headers), each line as soon as it is
//! complete. It also finds out how the body is framed.

use memchr::memchr;

use super::grammar::{is_field_value, is_tchar, is_token};
use super::target;
use crate::listener::refusal::{HeadLimit, HeadLimits, Refusal};

/// How the body after a head ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    /// After this many bytes.
    Length(u64),
    /// After the last chunk.
    Chunked,
}

/// The state of parsing one head. The head starts at the first byte that [`Head::read`] is given.
#[derive(Debug, Default)]
pub(super) struct Head {
    /// The start of the incomplete line.
    line: usize,
    /// How far the search for its end has come.
    searched: usize,
    /// An empty line before the request line was skipped.
    blank: bool,
    request_line: Option<HttpVersion>,
    fields: usize,
    length: Option<u64>,
    chunked: bool,
    upgrade: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HttpVersion {
    Http10,
    Http11,
}

impl Head {
    /// Continues parsing. For a complete head it returns the length, the framing of the body, and
    /// whether it asks for an upgrade.
    pub(super) fn read(
        &mut self,
        bytes: &[u8],
        limits: &HeadLimits,
    ) -> Result<Option<(usize, Framing, bool)>, Refusal> {
        if self.request_line.is_none() {
            self.check_start(bytes, limits)?;
        }
        while let Some(at) = memchr(b'\n', &bytes[self.searched..]) {
            let end = self.searched + at;
            if end >= limits.bytes {
                break;
            }
            let line = bytes[self.line..end].strip_suffix(b"\r");
            let line = line.ok_or(Refusal::Malformed("A line ends with CR and LF."))?;
            (self.line, self.searched) = (end + 1, end + 1);
            match (self.request_line, line) {
                // RFC 9112, 2.2: a server should ignore at least one empty line here.
                (None, b"") if !self.blank => self.blank = true,
                (None, _) => self.request_line = Some(request_line(line, limits)?),
                (Some(version), b"") => {
                    let framing = self.framing(version)?;
                    let upgrade = self.upgrade && version == HttpVersion::Http11;
                    return Ok(Some((end + 1, framing, upgrade)));
                }
                (Some(_), _) => self.field(line, limits)?,
            }
        }
        self.searched = bytes.len();
        match bytes.len() >= limits.bytes {
            true => Err(Refusal::HeadTooLarge(HeadLimit::Bytes(limits.bytes))),
            false => Ok(None),
        }
    }

    /// Refuses other protocols and overlong targets without waiting for the end of the line.
    fn check_start(&self, bytes: &[u8], limits: &HeadLimits) -> Result<(), Refusal> {
        // The bytes allowed in the request line besides the target.
        const METHOD_AND_VERSION: usize = 48;
        let line = &bytes[self.line..];
        let is_invalid = |first: &u8| !is_token(&[*first]) && *first != b'\r' && *first != b'\n';
        if line.first().is_some_and(is_invalid) {
            return Err(Refusal::Malformed("A request begins with its method."));
        }
        let limit = limits.target + METHOD_AND_VERSION;
        match line.len() > limit && !line[..limit].contains(&b'\n') {
            true => Err(Refusal::TargetTooLong(limits.target)),
            false => Ok(()),
        }
    }

    fn field(&mut self, line: &[u8], limits: &HeadLimits) -> Result<(), Refusal> {
        self.fields += 1;
        if self.fields > limits.lines {
            return Err(Refusal::HeadTooLarge(HeadLimit::Lines(limits.lines)));
        }
        if line.first().is_some_and(u8::is_ascii_whitespace) {
            return Err(Refusal::Malformed("A header is not continued on the next line."));
        }
        let end = line.iter().position(|byte| !is_tchar(*byte)).unwrap_or(line.len());
        let name = &line[..end];
        if name.is_empty() || line.get(end) != Some(&b':') {
            return Err(Refusal::Malformed(match line.contains(&b':') {
                true => {
                    "A header name has no blanks and no special characters, and a colon right after \
                     it."
                }
                false => "A header line has a colon.",
            }));
        }
        let value = line[end + 1..].trim_ascii();
        if !is_field_value(&line[end + 1..]) {
            return Err(Refusal::Malformed("A header value has no control characters."));
        }
        if name.eq_ignore_ascii_case(b"content-length") {
            let length = content_length(value).filter(|_| self.length.is_none());
            self.length = Some(length.ok_or(Refusal::Malformed(
                "There is one Content-Length, a decimal number without leading zeros.",
            ))?);
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            if self.chunked || !value.eq_ignore_ascii_case(b"chunked") {
                return Err(Refusal::Malformed(
                    "The only transfer coding accepted is `chunked`, said once.",
                ));
            }
            self.chunked = true;
        } else if name.eq_ignore_ascii_case(b"upgrade") {
            self.upgrade = true;
        }
        Ok(())
    }

    fn framing(&self, version: HttpVersion) -> Result<Framing, Refusal> {
        match (self.chunked, self.length, version) {
            (true, Some(_), _) => {
                Err(Refusal::Malformed("There is either a Content-Length or a Transfer-Encoding."))
            }
            (true, None, HttpVersion::Http10) => {
                Err(Refusal::Malformed("HTTP/1.0 has no Transfer-Encoding."))
            }
            (true, None, HttpVersion::Http11) => Ok(Framing::Chunked),
            (false, length, _) => Ok(Framing::Length(length.unwrap_or(0))),
        }
    }
}

fn request_line(line: &[u8], limits: &HeadLimits) -> Result<HttpVersion, Refusal> {
    const SHAPE: Refusal = Refusal::Malformed(
        "A request line is a method, a target and a version, with one blank between them.",
    );
    let mut words = line.split(|byte| *byte == b' ');
    let (Some(method), Some(target), Some(version), None) =
        (words.next(), words.next(), words.next(), words.next())
    else {
        return Err(SHAPE);
    };
    if !is_token(method) || target.is_empty() {
        return Err(SHAPE);
    }
    if target.len() > limits.target {
        return Err(Refusal::TargetTooLong(limits.target));
    }
    target::check(target)?;
    match version {
        b"HTTP/1.1" => Ok(HttpVersion::Http11),
        b"HTTP/1.0" => Ok(HttpVersion::Http10),
        [b'H', b'T', b'T', b'P', b'/', major, b'.', minor]
            if major.is_ascii_digit() && minor.is_ascii_digit() =>
        {
            Err(Refusal::Version)
        }
        _ => Err(SHAPE),
    }
}

/// RFC 9110, 8.6, but without leading zeros, which some servers read as octal.
fn content_length(value: &[u8]) -> Option<u64> {
    let plain =
        value.iter().all(u8::is_ascii_digit) && (value.len() == 1 || value.first() != Some(&b'0'));
    std::str::from_utf8(value).ok().filter(|_| plain)?.parse().ok()
}
