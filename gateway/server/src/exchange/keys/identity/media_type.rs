//! Finds the format in which `fingerprint.mode = "media-type"` reads a body.
//!
//! Parsing lets different bytes get the same fingerprint, such as JSON with other whitespace. That is safe only if
//! every server reads them alike. So in any doubt a body has no format, and is compared byte by byte. At worst its
//! retry is refused.

use http::HeaderMap;
use http::header::CONTENT_TYPE;

use crate::base::headers::sole_value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Json,
    UrlEncoded,
    Multipart,
}

impl Format {
    /// The format that the request's single `Content-Type` names.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let content_type = sole_value(headers, CONTENT_TYPE)?.to_str().ok()?;
        let mut pieces = content_type.split(';');
        let (kind, subtype) = pieces.next()?.trim().split_once('/')?;
        let suffix = subtype.rsplit_once('+').map(|(_, suffix)| suffix);
        let is = |text: &str, name: &str| text.eq_ignore_ascii_case(name);
        if is(kind, "multipart") {
            return Some(Self::Multipart);
        }
        let is_application = is(kind, "application");
        if is_application && is(subtype, "x-www-form-urlencoded") {
            return Some(Self::UrlEncoded);
        }
        let is_json = is_application && is(subtype, "json")
            || suffix.is_some_and(|suffix| is(suffix, "json"));
        // In another charset, `\u00e9` and the UTF-8 bytes of that letter are different texts.
        let mut parameters = pieces.filter_map(|parameter| parameter.split_once('='));
        let is_utf_8 = parameters.all(|(name, value)| {
            let value = value.trim().trim_matches('"');
            !is(name.trim(), "charset") || is(value, "utf-8") || is(value, "utf8")
        });
        (is_json && is_utf_8).then_some(Self::Json)
    }
}

/// Whether all servers find the same fields in a URL-encoded form. They disagree on `;` as a separator,
/// on a field without `=` or without a name, and on a `%` that begins no escape.
pub(super) fn is_plain_form(body: &[u8]) -> bool {
    let is_escape =
        |rest: &[u8]| rest.get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
    let mut start = 0;
    let mut has_value = false;
    for (at, byte) in body.iter().enumerate() {
        match byte {
            b'=' if at > start => has_value = true,
            b'&' if has_value => (start, has_value) = (at + 1, false),
            b'%' if is_escape(&body[at + 1..]) => {}
            b'=' | b'&' | b'%' | b';' => return false,
            _ => {}
        }
    }
    has_value
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_a_plain_form_has_named_fields_and_whole_escapes(
            body in "(a|g|a=|=|&|&a=|%|%4a|;){0,6}",
        ) {
            let is_field = |field: &str| field.find('=').is_some_and(|at| at > 0);
            let is_escape =
                |rest: &str| rest.get(..2).is_some_and(|digits| u8::from_str_radix(digits, 16).is_ok());
            let is_plain = !body.contains(';')
                && body.split('&').all(is_field)
                && body.split('%').skip(1).all(is_escape);
            prop_assert_eq!(is_plain_form(body.as_bytes()), is_plain);
        }
    }
}
