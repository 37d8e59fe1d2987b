//! The ways in which a *twin* can differ from its original. A twin is a copy of a sample request with exactly one
//! change. `plugin check` reports the changes that a plugin does not notice.

use std::fmt;

/// The one thing in which a twin differs. Messages list them in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    Method,
    Path,
    Query,
    MediaType,
    /// Every change of the body.
    Body,
    /// A character of a body that has no fields.
    BodyAt(Position),
    /// A value of a JSON body or a form.
    Field(String),
    Header(String),
}

impl Change {
    /// The name with which a manifest's attribute `ignores` declares that the plugin ignores this on purpose. `None`
    /// if it needs no declaration, because many correct plugins ignore it.
    pub(super) fn declared_as(&self) -> Option<&'static str> {
        match self {
            Self::Method => Some("method"),
            Self::Path => Some("path"),
            Self::Query => Some("query"),
            Self::Body | Self::BodyAt(_) => Some("body"),
            Self::MediaType | Self::Field(_) | Self::Header(_) => None,
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Method => f.write_str("the method"),
            Self::Path => f.write_str("the path"),
            Self::Query => f.write_str("the query"),
            Self::MediaType => f.write_str("the media type"),
            Self::Body => f.write_str("the body"),
            Self::BodyAt(position) => write!(f, "the body {position}"),
            Self::Field(name) => write!(f, "the field {}", name.escape_debug()),
            Self::Header(name) => write!(f, "the header {name}"),
        }
    }
}

/// Where a body is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Position {
    Start,
    Middle,
    AfterFirstPiece,
    End,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Start => "at its start",
            Self::Middle => "in its middle",
            Self::AfterFirstPiece => "after 64 KiB",
            Self::End => "at its end",
        })
    }
}
