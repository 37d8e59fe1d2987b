//! The common form of an event, whether it came from an outbox row or from a Kafka record. It is sent to a route of
//! the gateway or to a topic. This file also has helpers that read its headers and its JSON payload.

use std::borrow::Cow;
use std::collections::HashMap;
use std::time::SystemTime;

use bytes::Bytes;
use serde_json::value::RawValue;

/// The name and the value of a header. Kafka allows null values.
pub(crate) type Header = (String, Option<Vec<u8>>);

/// The parts of an event that are sent, or that a [template](crate::template) can name.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Event<'a> {
    pub(crate) id: &'a str,
    /// Whether the id is the place of its record in a topic.
    pub(crate) is_id_an_offset: bool,
    pub(crate) event_type: &'a str,
    /// The aggregate's id, or the record's key.
    pub(crate) key: Option<&'a [u8]>,
    /// `None` is a null value in a topic, and an empty body in a request.
    pub(crate) payload: Option<&'a Bytes>,
    pub(crate) headers: &'a [Header],
    /// Further columns of its row, as text.
    pub(crate) columns: &'a [(String, Option<String>)],
    /// The topic that it was read from.
    pub(crate) topic: Option<&'a str>,
    /// When its row or record was written.
    pub(crate) created: Option<SystemTime>,
}

/// The value of the last header with this name, as Kafka's own client reads it. Another letter case
/// counts only if no name is equal.
pub(crate) fn last_header<'a>(headers: &'a [Header], name: &str) -> Option<&'a [u8]> {
    let equal = headers.iter().rfind(|(header_name, _)| header_name == name);
    let similar =
        || headers.iter().rfind(|(header_name, _)| header_name.eq_ignore_ascii_case(name));
    let (_, value) = equal.or_else(similar)?;
    value.as_deref()
}

/// The string, number or boolean at a path such as `order.lines.0.id` in a JSON payload. A number
/// keeps its digits, because rounding could make two ids equal.
pub(crate) fn json_field<'a>(payload: &'a [u8], path: &str) -> Option<Cow<'a, str>> {
    let text = std::str::from_utf8(payload).ok()?;
    let mut value = text.trim_start_matches('\u{feff}').trim_start();
    for name in path.split('.') {
        let member = match value.starts_with('[') {
            true => *serde_json::from_str::<Vec<&RawValue>>(value)
                .ok()?
                .get(name.parse::<usize>().ok()?)?,
            false => *serde_json::from_str::<HashMap<String, &RawValue>>(value).ok()?.get(name)?,
        };
        value = member.get();
    }
    match value.bytes().next()? {
        b'"' => serde_json::from_str::<String>(value).ok().map(Cow::Owned),
        // An object, an array or `null`.
        b'{' | b'[' | b'n' => None,
        _ => Some(Cow::Borrowed(value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_of_the_payload_is_a_string_a_number_or_a_boolean() {
        let payload =
            "\u{feff} {\"a\": {\"b\": \"x\\u00e9\", \"n\": 123456789012345678901234567890},
            \"list\": [true, {\"id\": 7}], \"none\": null}";
        for (path, expected) in [
            ("a.b", Some("xé")),
            ("a.n", Some("123456789012345678901234567890")),
            ("list.0", Some("true")),
            ("list.1.id", Some("7")),
            ("list.2", None),
            ("a", None),
            ("a.b.c", None),
            ("none", None),
            ("other", None),
        ] {
            assert_eq!(json_field(payload.as_bytes(), path).as_deref(), expected, "{path}");
        }
        assert_eq!(json_field(b"\xff", "a"), None);
    }

    #[test]
    fn the_last_of_repeated_headers_counts() {
        let headers = [("id", "1"), ("id", "2"), ("ID", "3")];
        let headers = headers.map(|(name, value)| (name.to_owned(), Some(value.into())));
        assert_eq!(last_header(&headers, "id"), Some(b"2".as_slice()));
        assert_eq!(last_header(&headers, "Id"), Some(b"3".as_slice()));
    }
}
