//! Extracts the id and the type of the event in a Kafka record. Duplicates are recognised by this id.
//!
//! The consumer's settings choose its source: a header, a JSON field, CloudEvents attributes, or the offset.

use std::borrow::Cow;

use oncegate_core::hex;

use crate::event::json_field;
use crate::kafka::Record;
use crate::settings::{EventId, Identity, RepeatedHeaders};

/// The id and type of an event. The id is never empty: all events without one would count as the same.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Identified<'a> {
    pub(crate) id: Cow<'a, str>,
    pub(crate) event_type: Cow<'a, str>,
}

/// Finds id and type where the settings in `identity` say. The error says what the record lacks.
pub(crate) fn identify<'a>(
    identity: &Identity,
    record: &'a Record,
) -> Result<Identified<'a>, String> {
    let header = |name: &str| header(record, name, identity.repeated_headers);
    let field =
        |path: &str| json_field(record.payload.as_deref()?, path).filter(|text| !text.is_empty());
    let mut event_type = match &identity.type_field {
        Some(path) => field(path),
        None => header(&identity.type_header)
            .and_then(|value| str::from_utf8(value).ok())
            .map(Cow::from),
    };
    let id = match identity.source {
        // An event that a producer sends twice has two offsets, so the offset is never used as a fallback.
        EventId::Offset => record.place().into(),
        EventId::Payload => {
            let path = &identity.id_field;
            field(path).ok_or_else(|| {
                format!("the payload has no JSON field `{path}` with the event's id")
            })?
        }
        EventId::Header => {
            let name = &identity.id_header;
            let missing = || format!("the record has no header `{name}` with the event's id");
            // A JSON serializer writes a missing id as `null`.
            let id = text(header(name).filter(|id| *id != b"null").ok_or_else(missing)?);
            match unquoted(&id).filter(|_| identity.unquotes) {
                Some(id) if id.is_empty() => return Err(missing()),
                Some(id) => {
                    event_type =
                        event_type.map(|raw_type| unquoted(&raw_type).map_or(raw_type, Cow::from));
                    id.into()
                }
                None => id,
            }
        }
        EventId::CloudEvents => {
            let is_binary = header("ce_id").is_some();
            let attribute = |name: &str| match is_binary {
                true => header(&format!("ce_{name}")).map(text),
                false => field(name),
            };
            let (source, id) = attribute("source").zip(attribute("id")).ok_or(
                "the record is no CloudEvent: it has neither the headers `ce_source` and `ce_id`, nor the JSON \
                 fields `source` and `id`",
            )?;
            if identity.type_field.is_none() {
                event_type = attribute("type");
            }
            // An id is unique only within its source.
            format!("{} {id}", source.replace('%', "%25").replace(' ', "%20")).into()
        }
    };
    Ok(Identified { id, event_type: event_type.unwrap_or_default() })
}

/// The value of a header, unless it is null or empty. `repeated` chooses among headers with the same name.
fn header<'a>(record: &'a Record, name: &str, repeated: RepeatedHeaders) -> Option<&'a [u8]> {
    let mut named = record.headers.iter().filter(|(header_name, _)| header_name == name);
    let (_, value) = match repeated {
        RepeatedHeaders::Last => named.next_back(),
        RepeatedHeaders::First => named.next(),
    }?;
    value.as_deref().filter(|value| !value.is_empty())
}

/// Converts bytes to text. Bytes that PostgreSQL's `text` cannot hold, such as a binary number or UUID, take the
/// text form of `bytea`: `\x` and hexadecimal digits.
pub(super) fn text(value: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(value) {
        Ok(text) if !text.contains('\0') => text.into(),
        Ok(_) | Err(_) => format!("\\x{}", hex(value)).into(),
    }
}

/// The content of a JSON string. `None` if the text is not one.
fn unquoted(text: &str) -> Option<String> {
    text.starts_with('"').then(|| serde_json::from_str(text).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::read;

    /// `ID/TYPE` of a record for a consumer with these fields, or "none".
    fn found(fields: &str, headers: &[(&str, &[u8])], payload: &'static str) -> String {
        let path = if fields.contains("outbox") { "" } else { "path = \"/a\"" };
        let text = format!(
            "gateway.url = \"http://127.0.0.1:8080\"\nkafka.brokers = [\"127.0.0.1:9092\"]\n\
             database.url = \"postgres://events@127.0.0.1/shop\"\n[consumer.a]\ntopics = [\"t\"]\n{path}\n{fields}"
        );
        let consumer = read("a.toml", &text, &[]).expect("sound").consumers.remove(0);
        let headers =
            headers.iter().map(|(name, value)| ((*name).to_owned(), Some(value.to_vec())));
        let record = Record {
            headers: headers.collect(),
            payload: Some(payload.into()),
            ..Record::default()
        };
        identify(&consumer.identity, &record)
            .map_or("none".to_owned(), |own| format!("{}/{}", own.id, own.event_type))
    }

    #[test]
    fn the_last_header_has_the_id() {
        let headers =
            [("event-id", b"parent".as_slice()), ("event-id", b"child"), ("event-type", b"paid")];
        assert_eq!(found("", &headers, ""), "child/paid");
        assert_eq!(found("repeated_headers = \"first\"", &headers, ""), "parent/paid");
    }

    #[test]
    fn ids_are_read_as_serializers_write_them() {
        let quoted = [("event-id", b"\"7\"".as_slice()), ("event-type", b"\"paid\"")];
        assert_eq!(found("", &quoted, ""), "7/paid");
        assert_eq!(found("outbox = \"o\"", &quoted, ""), "\"7\"/\"paid\"", "as its table knows it");
        assert_eq!(found("", &[("event-id", &7_u32.to_be_bytes())], ""), "\\x00000007/");
        for nothing in ["", "\"\"", "null"] {
            assert_eq!(found("", &[("event-id", nothing.as_bytes())], ""), "none", "{nothing}");
        }
    }

    #[test]
    fn the_id_and_the_type_can_be_in_the_payload() {
        let fields =
            "event_id = \"payload\"\nevent_id_field = \"meta.id\"\nevent_type_field = \"type\"";
        assert_eq!(found(fields, &[], r#"{"meta": {"id": 7}, "type": "paid"}"#), "7/paid");
        assert_eq!(found(fields, &[], r#"{"meta": {"id": ""}}"#), "none");
    }

    #[test]
    fn a_cloudevent_is_its_source_and_its_id_in_either_mode() {
        let fields = "event_id = \"cloudevents\"";
        let binary = [("ce_id", b"7".as_slice()), ("ce_source", b"/shop"), ("ce_type", b"paid")];
        assert_eq!(found(fields, &binary, r#"{"id": 1, "source": "data"}"#), "/shop 7/paid");
        assert_eq!(
            found(fields, &[], r#"{"id": "7", "source": "/shop", "type": "paid"}"#),
            "/shop 7/paid"
        );
        assert_ne!(
            found(fields, &[], r#"{"source": "a b", "id": "c"}"#),
            found(fields, &[], r#"{"source": "a", "id": "b c"}"#)
        );
        assert_eq!(found(fields, &binary[..1], ""), "none");
    }
}
