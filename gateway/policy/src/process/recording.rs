//! `[recording]`: what `oncegate record` may capture for plugin authors.

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::{choices, parsed};

use crate::values::json::JsonPointer;

/// What may be recorded, and what is redacted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recording {
    /// Which parts of a request may be recorded.
    pub allow: Recordable,
    /// What is redacted in addition to credentials and keys.
    pub confidential: Vec<Confidential>,
}

/// How much of a request may be recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recordable {
    /// Nothing.
    Off,
    /// All but the body.
    Heads,
    /// Everything.
    Bodies,
}

/// A value that is redacted in recordings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confidential {
    /// Every header, parameter, form field and JSON member of this name, in lower case.
    Name(String),
    /// One place in JSON bodies.
    Pointer(JsonPointer),
}

choices! {
    Recordable { "off" => Off, "heads" => Heads, "bodies" => Bodies }
}

impl Read for Confidential {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "a name or a JSON pointer", |text| match text.starts_with('/') {
            true => JsonPointer::parse(text).map(Self::Pointer),
            false if text.is_empty() => Err("must not be empty".to_owned()),
            false => Ok(Self::Name(text.to_lowercase())),
        })
    }

    fn form() -> Form {
        Form::text("name or JSON pointer", "^([^/]|(/([^~/]|~[01])*)+$)")
            .plural("names and JSON pointers")
    }
}
