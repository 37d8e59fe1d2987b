//! Reads and validates the names that operators choose, such as those of operations, upstreams and namespaces.
//!
//! Few characters are allowed, because the names become metric labels and parts of store keys.

use oncegate_core::{OnUnknown, Operation};

use crate::form::Form;
use crate::reader::{Node, Read};
use crate::scalar::{choices, parsed};

/// Validates the name of an upstream, plugin or secret.
pub fn check_name(name: &str) -> Result<(), String> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    match (1..=64).contains(&name.len()) && name.bytes().all(allowed) {
        true => Ok(()),
        false => Err("must have a name of 1 to 64 letters, digits, `.`, `_` or `-`".to_owned()),
    }
}

/// The rule of [`check_name`] as a regular expression, for the JSON Schema.
const NAME: &str = r"^[A-Za-z0-9._-]{1,64}$";

// `OnUnknown` is a type of the core crate, so Rust's orphan rule puts its reader into this crate.
choices! {
    OnUnknown { "hold" => Hold, "retry" => Retry }
}

impl Read for Operation {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "the name of an operation", |text| {
            // Reword the core crate's message, so that it can follow the name of a field.
            let rule = |rule: String| {
                format!("{}, not {text:?}", rule.replace("an operation is", "must be"))
            };
            Operation::parse(text).map_err(rule)
        })
    }

    fn form() -> Form {
        Form::text("name", NAME)
    }
}

/// The namespace of a store. It is safe to use in store keys.
#[derive(Clone, Debug)]
pub struct Namespace(pub String);

impl Read for Namespace {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "a name", |text| match check_name(text) {
            Ok(()) => Ok(Self(text.to_owned())),
            Err(_) => {
                Err(format!("must be 1 to 64 letters, digits, `.`, `_` or `-`, not {text:?}"))
            }
        })
    }

    fn form() -> Form {
        Form::text("name", NAME)
    }
}
