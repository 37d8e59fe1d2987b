//! Makes the *twins* of a request's body: copies with exactly one change, which a plugin should notice.
//!
//! Each twin stays valid in the body's format, as far as that is known.

use http::header::CONTENT_TYPE;
use oncegate_plugin_host::Request;
use serde_json::Value;

use super::change::{Change, Position};
use crate::checks::collisions::values;

/// The most bytes of a body that a plugin gets from one call of `read`.
pub(super) const PIECE_BYTES: usize = 64 * 1024;
/// How many fields of one body are changed. They are spread over all of it.
const FIELDS_MAX: usize = 32;

/// Two bodies with one difference. The original may be written in another way than in the sample.
#[derive(Clone, Debug)]
pub(super) struct BodyPair {
    pub(super) original: Vec<u8>,
    pub(super) twin: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Json,
    Form,
    Markup,
    /// Such as CSV.
    Other,
}

impl Format {
    fn of(request: &Request) -> Self {
        let media_type = request.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let media_type = media_type.unwrap_or_default().to_ascii_lowercase();
        let json = serde_json::from_slice::<Value>(&request.body);
        if json.is_ok_and(|json| json.is_object() || json.is_array()) {
            Self::Json
        } else if media_type.contains("form-urlencoded") {
            Self::Form
        } else if request.body.trim_ascii_start().starts_with(b"<") {
            Self::Markup
        } else {
            Self::Other
        }
    }
}

pub(super) fn twins(request: &Request) -> Vec<(Change, BodyPair)> {
    match Format::of(request) {
        Format::Json => of_json(&request.body),
        Format::Form => of_form(&request.body),
        format @ (Format::Markup | Format::Other) => of_text(&request.body, format),
    }
}

/// The same two bodies, padded at the front so that their difference comes after `PIECE_BYTES`.
pub(super) fn lengthened(request: &Request, pair: &BodyPair) -> BodyPair {
    let spaces = vec![b' '; PIECE_BYTES];
    let (at, padding) = match Format::of(request) {
        Format::Json => (0, spaces),
        Format::Form => (0, [b"padding=", &vec![b'a'; PIECE_BYTES][..], b"&"].concat()),
        Format::Markup => {
            (pair.original.iter().position(|byte| *byte == b'>').map_or(0, |at| at + 1), spaces)
        }
        Format::Other => {
            let lines = [pair.original.trim_ascii_end(), b"\n"].concat();
            (0, lines.repeat(PIECE_BYTES / lines.len() + 1))
        }
    };
    let padded = |body: &[u8]| [&body[..at], &padding, &body[at..]].concat();
    BodyPair { original: padded(&pair.original), twin: padded(&pair.twin) }
}

fn of_json(body: &[u8]) -> Vec<(Change, BodyPair)> {
    let Ok(json) = serde_json::from_slice::<Value>(body) else { return Vec::new() };
    let original = json.to_string().into_bytes();
    let twin = |at: String| {
        let mut changed = json.clone();
        let value = changed.pointer_mut(&at)?;
        *value = match value.as_str() {
            Some(text) => {
                let mut text = text.as_bytes().to_vec();
                change_last(&mut text);
                String::from_utf8(text).ok()?.into()
            }
            None if *value == 1 => 2.into(),
            None => 1.into(),
        };
        Some((
            Change::Field(at),
            BodyPair { original: original.clone(), twin: changed.to_string().into_bytes() },
        ))
    };
    spread(values(&json)).filter_map(twin).collect()
}

fn of_form(body: &[u8]) -> Vec<(Change, BodyPair)> {
    let fields: Vec<&[u8]> = body.split(|byte| *byte == b'&').collect();
    let twin = |at: usize| {
        let name_bytes = fields[at].iter().position(|byte| *byte == b'=')?;
        let longer = [fields[at], b"1"].concat();
        let mut changed = fields.clone();
        changed[at] = &longer;
        let name = String::from_utf8_lossy(&longer[..name_bytes]).into_owned();
        Some((Change::Field(name), BodyPair { original: body.to_vec(), twin: changed.join(&b'&') }))
    };
    spread((0..fields.len()).collect()).filter_map(twin).collect()
}

/// Changes single letters and digits. In XML, those of tags stay as they are.
fn of_text(body: &[u8], format: Format) -> Vec<(Change, BodyPair)> {
    let mut is_in_tag = false;
    let mut is_content = |byte: u8| {
        is_in_tag = format == Format::Markup && (byte == b'<' || is_in_tag && byte != b'>');
        !is_in_tag && byte.is_ascii_alphanumeric()
    };
    let places: Vec<usize> = (0..body.len()).filter(|at| is_content(body[*at])).collect();
    let positions = [
        (Position::Start, places.first()),
        (Position::Middle, places.get(places.len() / 2)),
        (Position::AfterFirstPiece, places.iter().find(|at| **at >= PIECE_BYTES)),
        (Position::End, places.last()),
    ];
    let twin = |(position, at): (Position, Option<&usize>)| {
        let mut twin = body.to_vec();
        twin[*at?] = next(body[*at?]);
        Some((Change::BodyAt(position), BodyPair { original: body.to_vec(), twin }))
    };
    positions.into_iter().filter_map(twin).collect()
}

/// At most [`FIELDS_MAX`] of the items and the last one, at even distances.
fn spread<T>(items: Vec<T>) -> impl Iterator<Item = T> {
    let count = items.len();
    let step = items.len().div_ceil(FIELDS_MAX).max(1);
    let chosen =
        items.into_iter().enumerate().filter(move |(at, _)| at % step == 0 || at + 1 == count);
    chosen.map(|(_, item)| item)
}

/// Changes the last letter or digit, so that a date or an amount keeps its form.
fn change_last(text: &mut Vec<u8>) {
    match text.iter_mut().rfind(|byte| byte.is_ascii_alphanumeric()) {
        Some(byte) => *byte = next(*byte),
        None => text.push(b'1'),
    }
}

/// Another character of the same kind.
fn next(character: u8) -> u8 {
    match character {
        b'9' | b'z' | b'Z' => character - 1,
        _ => character + 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(media_type: &'static str, body: &'static str) -> Request {
        let mut request = Request { body: body.into(), ..Request::default() };
        request.headers.insert("content-type", http::HeaderValue::from_static(media_type));
        request
    }

    #[test]
    fn a_twin_has_one_change_and_keeps_the_format() {
        let form = "application/x-www-form-urlencoded";
        let cases: [(_, _, &[&str]); 6] = [
            ("", r#"{"a": 1, "b": ["x9"]}"#, &[r#"{"a":2,"b":["x9"]}"#, r#"{"a":1,"b":["x8"]}"#]),
            (form, "a=1&b=%20&c", &["a=11&b=%20&c", "a=1&b=%201&c"]),
            (
                "text/xml",
                "<a><b>157</b></a>",
                &["<a><b>257</b></a>", "<a><b>167</b></a>", "<a><b>158</b></a>"],
            ),
            ("text/csv", "a,5\nz\n", &["b,5\nz\n", "a,6\nz\n", "a,5\ny\n"]),
            ("text/csv", "", &[]),
            (form, "", &[]),
        ];
        for (media_type, body, expected) in cases {
            let request = request(media_type, body);
            let pairs: Vec<BodyPair> = twins(&request).into_iter().map(|(_, pair)| pair).collect();
            let changed: Vec<_> =
                pairs.iter().map(|pair| String::from_utf8_lossy(&pair.twin)).collect();
            assert_eq!(changed, expected);
            for long in pairs.iter().map(|pair| lengthened(&request, pair)) {
                assert_eq!(long.original[..PIECE_BYTES], long.twin[..PIECE_BYTES], "{body}");
                assert_ne!(long.original, long.twin, "{body}");
            }
        }
    }

    #[test]
    fn the_first_and_the_last_of_many_fields_are_changed() {
        let chosen: Vec<usize> = spread((0..1000).collect()).collect();
        assert_eq!((chosen[0], chosen[chosen.len() - 1]), (0, 999));
        assert!(chosen.len() <= FIELDS_MAX + 1);
    }
}
