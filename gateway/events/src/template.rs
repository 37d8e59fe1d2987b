//! Templates such as `/v1/orders/{payload.order.id}`, which make a path, a method, a topic or a
//! header from an event's fields.
//!
//! Producers choose the values. So a value never changes the structure around it: it is escaped, or
//! the event is refused. Errors name the field and not its value, because they are logged.

use std::borrow::Cow;
use std::fmt;

use http::Method;
use http::uri::PathAndQuery;
use oncegate_policy::matching::canonical;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use crate::event::{Event, json_field, last_header};

/// Everything but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Kafka's limit.
const TOPIC_BYTES_MAX: usize = 249;
const METHODS: [Method; 4] = [Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
const FIELDS: &str = "{id}, {event_type}, {aggregate_id}, {key}, {topic}, {header.NAME}, \
                      {payload.NAME} and {column.NAME}";

/// A field of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EventField {
    Id,
    EventType,
    Key,
    Topic,
    Header(String),
    Payload(String),
    Column(String),
}

impl EventField {
    fn parse(name: &str) -> Option<Self> {
        match name.split_once('.') {
            None if name == "id" => Some(Self::Id),
            None if name == "event_type" => Some(Self::EventType),
            None if name == "aggregate_id" || name == "key" => Some(Self::Key),
            None if name == "topic" => Some(Self::Topic),
            Some((_, "")) => None,
            Some(("header", name)) => Some(Self::Header(name.to_owned())),
            Some(("payload", path)) => Some(Self::Payload(path.to_owned())),
            Some(("column", name)) => Some(Self::Column(name.to_owned())),
            Some(_) | None => None,
        }
    }

    fn of<'a>(&self, event: &Event<'a>) -> Option<Cow<'a, [u8]>> {
        let value = match self {
            Self::Id => event.id.as_bytes(),
            Self::EventType => event.event_type.as_bytes(),
            Self::Key => event.key?,
            Self::Topic => event.topic?.as_bytes(),
            Self::Header(name) => last_header(event.headers, name)?,
            Self::Column(name) => {
                let (_, value) = event.columns.iter().find(|(column, _)| column == name)?;
                value.as_deref()?.as_bytes()
            }
            Self::Payload(path) => {
                return Some(json_field(event.payload?, path)?.into_owned().into_bytes().into());
            }
        };
        Some(value.into())
    }
}

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    /// A field, and its name as it was written.
    Field(EventField, String),
}

/// Text with placeholders.
#[derive(Clone, Debug)]
pub(crate) struct Template {
    text: String,
    parts: Vec<Part>,
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Template {
    /// A placeholder is a name in braces. Other braces are text, such as those of JSON in a query.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let is_name = |name: &str| {
            name.starts_with(|first: char| first.is_ascii_alphabetic()) && !name.contains('"')
        };
        let mut pieces = text.split('{');
        let mut parts = vec![Part::Text(pieces.next().unwrap_or_default().to_owned())];
        for piece in pieces {
            let Some((name, rest)) = piece.split_once('}').filter(|(name, _)| is_name(name)) else {
                parts.push(Part::Text(format!("{{{piece}")));
                continue;
            };
            let field = EventField::parse(name);
            let field = field.ok_or_else(|| {
                format!("has the unknown placeholder {{{name}}}; known: {FIELDS}")
            })?;
            parts.extend([Part::Field(field, name.to_owned()), Part::Text(rest.to_owned())]);
        }
        Ok(Self { text: text.to_owned(), parts })
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    /// The fields that it names.
    pub(crate) fn fields(&self) -> impl Iterator<Item = &EventField> {
        self.parts.iter().filter_map(|part| match part {
            Part::Field(field, _) => Some(field),
            Part::Text(_) => None,
        })
    }

    /// Whether it is the same for all events.
    pub(crate) fn is_fixed(&self) -> bool {
        self.fields().next().is_none()
    }

    /// The text with `value` for each placeholder.
    pub(crate) fn sample(&self, value: &str) -> String {
        let parts = self.parts.iter().map(|part| match part {
            Part::Text(text) => text.as_str(),
            Part::Field(..) => value,
        });
        parts.collect()
    }

    fn render(
        &self,
        event: &Event<'_>,
        write: impl Fn(&[u8], &mut Vec<u8>),
    ) -> Result<Vec<u8>, String> {
        let mut rendered = Vec::new();
        for part in &self.parts {
            match part {
                Part::Text(text) => rendered.extend_from_slice(text.as_bytes()),
                Part::Field(field, name) => {
                    let value = field.of(event).filter(|value| !value.is_empty());
                    let missing = || format!("the event has no value for {{{name}}} in {self}");
                    write(&value.ok_or_else(missing)?, &mut rendered);
                }
            }
        }
        Ok(rendered)
    }

    /// Fills the placeholders without escaping, as for a header.
    pub(crate) fn bytes(&self, event: &Event<'_>) -> Result<Vec<u8>, String> {
        self.render(event, |value, rendered| rendered.extend_from_slice(value))
    }

    /// A path in which each value stays within its segment or query parameter. No escape does that
    /// for `.`, `..` or a slash, because servers decode before they route. Those are refused.
    pub(crate) fn path(&self, event: &Event<'_>) -> Result<PathAndQuery, String> {
        let rendered = self.render(event, |value, rendered| {
            rendered.extend(percent_encode(value, ESCAPED).flat_map(str::bytes));
        })?;
        let refused =
            |rule: String| format!("the event's values do not fit the path {self}: {rule}");
        let path = PathAndQuery::try_from(rendered).map_err(|error| refused(error.to_string()))?;
        if !self.is_fixed() {
            canonical(path.path()).map_err(|error| refused(error.to_string()))?;
        }
        Ok(path)
    }

    /// A method that a route can guard.
    pub(crate) fn method(&self, event: &Event<'_>) -> Result<Method, String> {
        let name = self.bytes(event)?;
        let is_named = |method: &Method| name.eq_ignore_ascii_case(method.as_str().as_bytes());
        let method = METHODS.into_iter().find(is_named);
        method.ok_or_else(|| format!("the method {self} is not POST, PUT, PATCH or DELETE"))
    }

    /// The name of a topic. Kafka has no escapes, and replacing characters could merge two topics.
    pub(crate) fn topic(&self, event: &Event<'_>) -> Result<String, String> {
        let name = String::from_utf8(self.bytes(event)?).ok().filter(|name| is_topic(name));
        // Kafka's internal topics begin with two underscores.
        let name = name.filter(|name| !name.starts_with("__") || self.text.starts_with("__"));
        name.ok_or_else(|| format!("the event's values make no valid name of the topic {self}"))
    }
}

/// Whether Kafka allows this name for a topic.
pub(crate) fn is_topic(name: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    !matches!(name, "" | "." | "..") && name.len() <= TOPIC_BYTES_MAX && name.bytes().all(is_legal)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use percent_encoding::percent_decode_str;
    use proptest::prelude::*;

    use super::*;

    fn template(text: &str) -> Template {
        Template::parse(text).expect("a template")
    }

    fn with_key(key: &[u8]) -> Event<'_> {
        Event { key: Some(key), ..Event::default() }
    }

    #[test]
    fn each_field_of_an_event_can_be_named() {
        let payload = Bytes::from_static(br#"{"order": {"id": 7}}"#);
        let event = Event {
            id: "e 1",
            is_id_an_offset: false,
            event_type: "paid",
            key: Some(b"a&b"),
            payload: Some(&payload),
            headers: &[("tenant".to_owned(), Some(b"t".to_vec()))],
            columns: &[("kind".to_owned(), Some("k".to_owned()))],
            topic: Some("orders"),
            created: None,
        };
        let all =
            "/{id}/{event_type}/{topic}/{header.tenant}/{payload.order.id}/{column.kind}?k={key}";
        assert_eq!(template(all).path(&event).expect("a path"), "/e%201/paid/orders/t/7/k?k=a%26b");
        let missing = template("/{payload.other}").path(&event).expect_err("no such field");
        assert_eq!(missing, "the event has no value for {payload.other} in /{payload.other}");
    }

    #[test]
    fn an_unknown_placeholder_is_refused_and_other_braces_are_text() {
        assert!(Template::parse("/{order_id}").expect_err("unknown").contains("{order_id}"));
        assert!(template("/a?filter={%22a%22:1}&b={}").is_fixed());
    }

    #[test]
    fn a_value_that_would_leave_its_segment_is_refused() {
        for key in ["", ".", "..", "a/b", "a\\b", "%2e%2e", "a\nb"] {
            assert!(template("/a/{key}/b").path(&with_key(key.as_bytes())).is_err(), "{key:?}");
        }
        assert!(template("/a/.{key}").path(&with_key(b".")).is_err());
    }

    #[test]
    fn methods_and_topics_are_checked() {
        assert_eq!(template("{key}").method(&with_key(b"put")), Ok(Method::PUT));
        assert!(template("{key}").method(&with_key(b"GET")).is_err());
        assert_eq!(template("x.{key}").topic(&with_key(b"Order")).as_deref(), Ok("x.Order"));
        for key in ["a b", "..", "__consumer_offsets", &"a".repeat(250)] {
            assert!(template("{key}").topic(&with_key(key.as_bytes())).is_err(), "{key}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_a_value_stays_one_segment(key in "[./%?#;\\\\ a2eé]{0,6}") {
            if let Ok(path) = template("/a/{key}/b").path(&with_key(key.as_bytes())) {
                let decoded = percent_decode_str(path.path()).decode_utf8_lossy();
                prop_assert_eq!(decoded.split('/').collect::<Vec<_>>(), ["", "a", key.as_str(), "b"]);
                prop_assert!(path.query().is_none() && key != "." && key != "..");
            }
        }

        #[test]
        fn fuzz_no_template_or_payload_panics(
            text in "([{}/a.é]|payload|key){0,8}",
            payload in "([\\[\\]{}:,1]|\"a\"){0,10}",
        ) {
            let payload = Bytes::from(payload);
            if let Ok(template) = Template::parse(&text) {
                let rendered = template.bytes(&Event { payload: Some(&payload), ..with_key(b"k") });
                prop_assert!(!template.is_fixed() || rendered == Ok(text.into_bytes()));
            }
        }
    }
}
