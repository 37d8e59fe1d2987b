//! The settings that say what a consumer reads: its topics, where it starts, and its events' ids.

use std::time::SystemTime;

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::{choice, choices, parsed};
use oncegate_config::time::UtcTime;
use regex::Regex;

/// The name of a topic, or a regular expression that begins with `^`.
#[derive(Clone, Debug)]
pub(crate) enum Subscription {
    Topic(String),
    Pattern(Regex),
}

impl Subscription {
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Topic(name) => name,
            Self::Pattern(pattern) => pattern.as_str(),
        }
    }

    pub(crate) fn matches(&self, topic: &str) -> bool {
        match self {
            Self::Topic(name) => name == topic,
            Self::Pattern(pattern) => pattern.is_match(topic),
        }
    }
}

impl Read for Subscription {
    fn read(node: &Node<'_>) -> Option<Self> {
        let text = String::read(node)?;
        match text.starts_with('^') {
            true => parsed(node, "text", |text| {
                let invalid = |_| format!("must be a regular expression, not {text:?}");
                Regex::new(text).map(Self::Pattern).map_err(invalid)
            }),
            false => Some(Self::Topic(text)),
        }
    }

    fn form() -> Form {
        String::form()
    }
}

/// Where a group without any offset begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Earliest,
    Latest,
    /// At the first record from this time on.
    At(SystemTime),
    /// Nowhere: the group must have offsets.
    Committed,
}

impl Read for Start {
    fn read(node: &Node<'_>) -> Option<Self> {
        let is_word = |text: &str| !text.starts_with(|first: char| first.is_ascii_digit());
        let words = [
            ("earliest", Self::Earliest),
            ("latest", Self::Latest),
            ("committed", Self::Committed),
        ];
        match node.value.as_str().is_some_and(is_word) {
            true => choice(node, &words, ", or a time in UTC"),
            false => UtcTime::read(node).map(|time| Self::At(time.0)),
        }
    }

    fn form() -> Form {
        Form::choice(&["earliest", "latest", "committed"]).or(UtcTime::form())
    }
}

/// Where the id and the type of an event are in its record.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) source: EventId,
    pub(crate) id_header: String,
    pub(crate) id_field: String,
    pub(crate) type_header: String,
    pub(crate) type_field: Option<String>,
    pub(crate) repeated_headers: RepeatedHeaders,
    /// Whether an id in quotation marks is read as a JSON string. It is not for a consumer that writes to
    /// an outbox: existing rows in its table of processed events have such ids with the quotation marks.
    pub(crate) unquotes: bool,
}

/// Where the id of an event comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventId {
    /// A header of its record.
    Header,
    /// A field of its JSON payload.
    Payload,
    /// The attributes `source` and `id`.
    CloudEvents,
    /// Topic, partition and offset.
    Offset,
}

/// Which of several headers with one name counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepeatedHeaders {
    Last,
    First,
}

/// What becomes of a record with a null value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tombstones {
    Send,
    Skip,
}

choices! {
    EventId { "header" => Header, "payload" => Payload, "cloudevents" => CloudEvents, "offset" => Offset }
    RepeatedHeaders { "last" => Last, "first" => First }
    Tombstones { "send" => Send, "skip" => Skip }
}
