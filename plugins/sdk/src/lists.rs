//! The parts `json-set` and `json-list`, which make a key or a fingerprint from an array in a JSON body.
//!
//! They are written as `Part::Other((kind, argument))`. The argument is the JSON pointer to the array, such as
//! `/lines`. To use only some values of each element, it is a JSON array of that pointer and theirs, such as
//! `["/lines","/sku"]`.

use alloc::borrow::ToOwned as _;
use alloc::string::{String, ToString as _};

use serde_json::Value;

use crate::{Part, words};

/// The list at the JSON pointer `at`, whatever the order of its elements, such as the lines of a cart. `each`
/// has JSON pointers to the values that count in each element. If it is empty, the whole element counts.
#[must_use]
pub fn json_set(at: &str, each: &[&str]) -> Part {
    part("json-set", at, each)
}

/// Like the part for an unordered list, but the order of the elements matters.
#[must_use]
pub fn json_list(at: &str, each: &[&str]) -> Part {
    part("json-list", at, each)
}

fn part(kind: &str, at: &str, each: &[&str]) -> Part {
    let argument = match each {
        [] => at.to_owned(),
        each => Value::from_iter([&[at], each].concat()).to_string(),
    };
    Part::Other((kind.into(), argument))
}

/// The JSON pointer to the list, from the argument of a `json-set` or `json-list`. `None` if the argument is
/// invalid.
pub(crate) fn at(argument: &str) -> Option<String> {
    if argument.is_empty() || words::is_pointer(argument) {
        return Some(argument.to_owned());
    }
    // Parse into `Value`, as `Config` does. Any other type would compile a second parser into every plugin.
    let Ok(Value::Array(pointers)) = serde_json::from_str(argument) else { return None };
    // The empty pointer is the whole body, or the whole element.
    let is_pointer =
        |value: &Value| value.as_str().is_some_and(|at| at.is_empty() || words::is_pointer(at));
    let first = pointers.first()?.as_str()?;
    pointers.iter().all(is_pointer).then(|| first.to_owned())
}

/// The JSON pointer to the list, if `part` is a valid `json-set` or `json-list`.
pub(crate) fn at_of(part: &Part) -> Option<String> {
    let Part::Other((kind, argument)) = part else { return None };
    let is_list = ["json-set", "json-list"].contains(&kind.as_str());
    is_list.then(|| at(argument)).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_named_with_the_values_that_count() {
        let other = |argument: &str| Part::Other(("json-set".into(), argument.into()));
        assert_eq!(json_set("/lines", &[]), other("/lines"));
        assert_eq!(json_set("/lines", &["/sku", "/n"]), other(r#"["/lines","/sku","/n"]"#));
        assert_eq!(at_of(&json_list("/lines", &["/sku"])).as_deref(), Some("/lines"));
        assert_eq!(at_of(&json_set("", &["/id"])).as_deref(), Some(""));
        assert_eq!(at_of(&json_set("", &[])).as_deref(), Some(""));
        assert_eq!(at("[]"), None);
        assert_eq!(at(r#"["/lines","sku"]"#), None);
    }
}
