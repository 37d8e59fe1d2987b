//! Parses the fields of a form, URL-encoded or multipart, so that plugins can make keys and fingerprints from them.
//!
//! If servers may disagree about a form's fields, it is not parsed. The caller then falls back to the raw bytes.
//!
//! A URL-encoded field can be as short as two bytes, so a list of all fields could be far larger than the body. They
//! are therefore found again for each use.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use mime::Mime;

use crate::body::multipart::{self, Parts};
use crate::body::urlencoded::{decode, decode_in, split};
use crate::body::{disposition, yielding};

/// The most fields of a form, or parts of a multipart body. Web frameworks accept 1,000 to 10,000 by default.
pub const FORM_FIELDS_MAX: usize = 100_000;
/// Header lines that one part of a multipart form may have.
const PART_HEADERS_MAX: usize = 16;
/// From this size on, the position of a URL-encoded field is remembered, so that later lookups need not scan it.
const LONG_BYTES_MIN: usize = 1024;
/// The length of `%XX`.
const ESCAPE_BYTES: usize = 3;

pub(crate) struct Form {
    encoding: Encoding,
    /// Whether only the lenient rules can parse it, which releases up to 0.3.0 lack. Stored records depend on this
    /// flag and the next, so the conditions for them must not change.
    pub(crate) is_lenient: bool,
    /// Whether 0.2.0 and earlier could not parse one of its fields, and so found no form at all.
    pub(crate) is_unknown_to_0_2: bool,
}

enum Encoding {
    Url {
        body: Bytes,
        count: usize,
        long: Vec<Range<usize>>,
    },
    /// With the name of each part, and the length of its headers.
    Multipart(Parts, Vec<(Box<[u8]>, usize)>),
}

/// By which of two readings a `Content-Type` names a given media type. Neither implies the other.
#[derive(Clone, Copy)]
struct TypeMatch {
    /// The whole header is well formed, and has this type and subtype. It may have a suffix, such as `+xml`.
    when_parsed: bool,
    /// The text before the first `;` is the media type, whatever follows.
    by_its_start: bool,
}

impl TypeMatch {
    fn of(content_type: &str, wanted: &Mime) -> Self {
        let when_parsed = content_type.parse::<Mime>().is_ok_and(|media| {
            media.type_() == wanted.type_() && media.subtype() == wanted.subtype()
        });
        let start = content_type.split(';').next().unwrap_or_default();
        Self { when_parsed, by_its_start: start.trim().eq_ignore_ascii_case(wanted.as_ref()) }
    }

    fn is_any(self) -> bool {
        self.when_parsed || self.by_its_start
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Field<'a> {
    /// `name=value`, as it was sent.
    Pair(&'a [u8]),
    Part {
        name: &'a [u8],
        head: &'a [u8],
        value: &'a [u8],
    },
}

impl Form {
    /// `None` unless the body is a form by its `Content-Type`.
    ///
    /// These are read leniently: names in a page's legacy encoding, a URL-encoded form whose `Content-Type`
    /// has malformed parameters, and what only [`multipart::lenient_parts`] reads.
    pub(crate) fn parse(content_type: &str, body: &Bytes) -> Option<Self> {
        if content_type == mime::APPLICATION_WWW_FORM_URLENCODED.as_ref() {
            return Some(Self::of_pairs(body, false));
        }

        let url_encoded = TypeMatch::of(content_type, &mime::APPLICATION_WWW_FORM_URLENCODED);
        if url_encoded.is_any() {
            let form = Self::of_pairs(body, !url_encoded.when_parsed);
            return (url_encoded.by_its_start || !form.is_lenient).then_some(form);
        }

        let form_data = TypeMatch::of(content_type, &mime::MULTIPART_FORM_DATA);
        if form_data.when_parsed
            && let Some(parts) = multipart::parts(content_type, body)
            && let Some(form) = Self::of_parts(parts, false)
        {
            return Some(form);
        }
        if !form_data.by_its_start {
            return None;
        }
        Self::of_parts(multipart::lenient_parts(content_type, body)?, true)
    }

    fn of_pairs(body: &Bytes, mut is_lenient: bool) -> Self {
        let mut count = 0;
        let mut long = Vec::new();
        let mut buffer = Vec::new();
        for pair in pairs(body, &[]) {
            count += 1;
            is_lenient = is_lenient || !Field::Pair(&body[pair.clone()]).label(&mut buffer).1;
            if pair.len() >= LONG_BYTES_MIN {
                long.push(pair);
            }
        }
        let encoding = Encoding::Url { body: body.clone(), count, long };
        Self { encoding, is_lenient, is_unknown_to_0_2: false }
    }

    fn of_parts(parts: Parts, is_lenient: bool) -> Option<Self> {
        let mut heads = Vec::new();
        let mut is_unknown_to_0_2 = false;
        for part in parts.iter() {
            yielding::step();
            let (disposition, length) = head_of(part)?;
            let name = disposition::name_by_0_2(disposition).map(str::as_bytes);
            is_unknown_to_0_2 |= name.is_none();
            heads.push((name.or_else(|| disposition::field_name(disposition))?.into(), length));
        }
        Some(Self { encoding: Encoding::Multipart(parts, heads), is_lenient, is_unknown_to_0_2 })
    }

    /// The number of its fields.
    pub(crate) fn count(&self) -> usize {
        match &self.encoding {
            Encoding::Url { count, .. } => *count,
            Encoding::Multipart(_, heads) => heads.len(),
        }
    }

    /// The fields in order.
    pub(crate) fn fields(&self) -> Box<dyn Iterator<Item = Field<'_>> + '_> {
        match &self.encoding {
            Encoding::Url { body, long, .. } => {
                let body: &[u8] = body;
                Box::new(pairs(body, long).map(|pair| Field::Pair(&body[pair])))
            }
            Encoding::Multipart(parts, heads) => {
                Box::new(parts.iter().zip(heads).map(|(part, (name, length))| {
                    let (head, value) = part.split_at(*length);
                    Field::Part { name, head, value }
                }))
            }
        }
    }
}

impl<'a> Field<'a> {
    /// The decoded name, if it has at most `limit` bytes.
    pub(crate) fn name(self, limit: usize) -> Option<Cow<'a, str>> {
        // A name that is cut here is too long anyway.
        let cut = |text: &'a [u8]| &text[..text.len().min(ESCAPE_BYTES * limit + 1)];
        let bytes = match self {
            Self::Part { name, .. } => Cow::Borrowed(cut(name)),
            Self::Pair(pair) => decode(split(cut(pair)).0),
        };
        let name = match bytes {
            Cow::Borrowed(name) => String::from_utf8_lossy(name),
            Cow::Owned(name) => String::from_utf8_lossy(&name).into_owned().into(),
        };
        (name.len() <= limit).then_some(name)
    }

    pub(crate) fn is_named(self, name: &str) -> bool {
        match self {
            // Most fields differ in their first letter, and need not be decoded.
            Self::Pair([first, ..])
                if first.is_ascii_alphanumeric() && name.as_bytes().first() != Some(first) =>
            {
                false
            }
            Self::Pair(_) | Self::Part { .. } => {
                self.name(name.len()).is_some_and(|decoded_name| decoded_name == name)
            }
        }
    }

    /// The bytes that are hashed before the value, and whether they are the field's name as valid UTF-8. If not, they
    /// are a name in another encoding, or a part's raw headers, which include a file's name.
    pub(crate) fn label(self, buffer: &'a mut Vec<u8>) -> (&'a [u8], bool) {
        match self {
            Self::Part { head, .. } => (head, false),
            Self::Pair(pair) => {
                let name = decode_in(split(pair).0, buffer);
                (name, name.is_ascii() || str::from_utf8(name).is_ok())
            }
        }
    }

    /// Decoded, or the content of a part.
    pub(crate) fn value(self) -> Cow<'a, [u8]> {
        match self {
            Self::Part { value, .. } => value.into(),
            Self::Pair(pair) => decode(split(pair).1),
        }
    }
}

/// Whether the body is a form or a multipart body with more than [`FORM_FIELDS_MAX`] fields, empty ones included.
/// It only counts separators, which is far faster than parsing.
pub(crate) fn has_too_many_fields(content_type: &str, body: &[u8]) -> bool {
    if body.len() < FORM_FIELDS_MAX {
        return false;
    }
    if TypeMatch::of(content_type, &mime::APPLICATION_WWW_FORM_URLENCODED).is_any() {
        return memchr::memchr_iter(b'&', body).count() >= FORM_FIELDS_MAX;
    }
    let Some(delimiter) = multipart::delimiter(content_type) else { return false };
    memchr::memmem::find_iter(body, &delimiter).nth(FORM_FIELDS_MAX).is_some()
}

/// The positions of the pairs that have a name or a value. Those in `known` are not searched again.
fn pairs(body: &[u8], mut known: &[Range<usize>]) -> impl Iterator<Item = Range<usize>> {
    let mut start = 0;
    std::iter::from_fn(move || {
        while start < body.len() {
            yielding::step();
            let pair = match known {
                [next, rest @ ..] if next.start == start => {
                    known = rest;
                    next.clone()
                }
                _ => {
                    start..memchr::memchr(b'&', &body[start..]).map_or(body.len(), |at| start + at)
                }
            };
            start = pair.end + 1;
            if !matches!(body[pair.start..pair.end], [] | [b'=']) {
                return Some(pair);
            }
        }
        None
    })
}

/// The one `Content-Disposition` of a part, and the length of its headers.
fn head_of(part: &[u8]) -> Option<(&[u8], usize)> {
    let mut headers = [httparse::EMPTY_HEADER; PART_HEADERS_MAX];
    let httparse::Status::Complete((length, headers)) =
        httparse::parse_headers(part, &mut headers).ok()?
    else {
        return None;
    };
    let mut dispositions =
        headers.iter().filter(|header| header.name.eq_ignore_ascii_case("content-disposition"));
    let disposition = dispositions.next()?.value;
    dispositions.next().is_none().then_some((disposition, length))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(content_type: &str, body: &str) -> Option<Vec<(String, String)>> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let form = Form::parse(content_type, &Bytes::copy_from_slice(body.as_bytes()))?;
        (!form.is_lenient).then_some(())?;
        form.fields()
            .map(|field| Some((field.name(100)?.into_owned(), text(&field.value()))))
            .collect()
    }

    fn pairs(expected: &[(&str, &str)]) -> Option<Vec<(String, String)>> {
        Some(expected.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect())
    }

    #[test]
    fn a_url_encoded_form_is_decoded() {
        let kind = "application/x-www-form-urlencoded; charset=utf-8";
        for (body, expected) in [
            ("a=1&b=x+y%2B&a=2", &[("a", "1"), ("b", "x y+"), ("a", "2")][..]),
            ("%61=b=c", &[("a", "b=c")]),
            ("a&=x&&", &[("a", ""), ("", "x")]),
            ("", &[]),
        ] {
            assert_eq!(read(kind, body), pairs(expected), "{body}");
        }
        assert_eq!(read("application/json", "a=1"), None);
        assert_eq!(read(kind, "%FF=1"), None);
    }

    fn part(disposition: &str, value: &str) -> String {
        format!("--b\r\nContent-Disposition: {disposition}\r\n\r\n{value}\r\n")
    }

    #[test]
    fn parts_of_a_multipart_form_are_named_by_their_disposition() {
        let kind = "multipart/form-data; boundary=b";
        let form = part("form-data; name=\"a\"", "1")
            + &part("Form-Data;filename=\"x; name=y\"; name=\"f \u{fc}\"", "l1\r\nl2")
            + &part("form-data; name=a", "")
            + "--b--\r\n";
        let expected = [("a", "1"), ("f \u{fc}", "l1\r\nl2"), ("a", "")];
        assert_eq!(read(kind, &form), pairs(&expected));
    }

    #[test]
    fn an_ambiguous_form_has_no_fields() {
        let kind = "multipart/form-data; boundary=b";
        for head in [
            "form-data",
            "form-data; filename=\"x\"",
            "form-data; name=\"a\"; name=\"b\"",
            "form-data; name=\"a\\\"b\"",
            "form-data; name=\"a",
            "attachment; name=\"a\"",
            "form-data; name=\"a\"\r\nContent-Disposition: form-data; name=\"b\"",
        ] {
            let form = part(head, "1") + "--b--";
            assert_eq!(read(kind, &form), None, "{head}");
        }
        assert_eq!(read(kind, "--b\r\nno headers\r\n--b--"), None);
        assert_eq!(read("multipart/mixed; boundary=b", "--b--"), None);
    }

    #[test]
    fn the_limit_of_fields_holds_for_both_encodings_and_for_no_other_body() {
        for (count, expected) in [(FORM_FIELDS_MAX, false), (FORM_FIELDS_MAX + 1, true)] {
            let pairs = vec!["a=1"; count].join("&");
            let kind = "application/x-www-form-urlencoded; charset=utf-8";
            assert_eq!(has_too_many_fields(kind, pairs.as_bytes()), expected);
            assert!(!has_too_many_fields("text/plain", pairs.as_bytes()));

            let parts = part("form-data; name=a", "&&").repeat(count) + "--b--";
            let kind = "multipart/form-data; boundary=b";
            assert_eq!(has_too_many_fields(kind, parts.as_bytes()), expected);
        }
    }
}
