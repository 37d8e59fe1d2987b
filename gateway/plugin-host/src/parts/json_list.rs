//! The part `json-list` or `json-set`: a JSON array as an input of a key or fingerprint. The array is ordered or
//! unordered, and either whole elements count or only chosen values of each.
//!
//! A shopping cart is the same cart in any order. Without this part, a plugin would need its own
//! JSON parser to express that.

use std::sync::Arc;

use crate::body::canonical::{Json, List, Pointer, Text};
use crate::parts::entries::Source;
use crate::parts::part_error::PartError;

/// Which list, and what of it counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonList {
    /// A JSON pointer to the list.
    pub at: String,
    /// JSON pointers into each element, whose values alone count. Empty: the whole element.
    pub each: Vec<String>,
    /// Whether the order of the elements counts.
    pub ordered: bool,
}

impl JsonList {
    /// Parses a plugin's part of the kind `json-list` (ordered) or `json-set` (unordered). `None` for another kind.
    ///
    /// `argument` is a JSON pointer to the list, such as `/items`. It may also be a JSON array of that pointer and
    /// of pointers into each element, such as `["/items", "/sku", "/count"]`.
    pub(crate) fn read(kind: &str, argument: &str) -> Option<Result<Self, PartError>> {
        let ordered = match kind {
            "json-list" => true,
            "json-set" => false,
            _ => return None,
        };
        Some(pointers(argument).map(|(at, each)| Self { at, each, ordered }))
    }

    /// The tag under which this part is hashed.
    pub(crate) fn tag(&self) -> String {
        let kind = if self.ordered { "json-list" } else { "json-set" };
        match self.each.as_slice() {
            [] => format!("{kind}:{}", self.at),
            each => format!("{kind}:{}:{each:?}", self.at),
        }
    }

    pub(crate) fn check(&self) -> Result<(), PartError> {
        self.pointers().map(drop)
    }

    /// The list in a document. A value that is not an array gives its own text, which cannot equal
    /// that of an array.
    pub(crate) fn source(&self, json: Arc<Json>) -> Result<Source, PartError> {
        let (at, each) = self.pointers()?;
        let list = json.at(&at).and_then(|array| List::new(array, &each, self.ordered));
        Ok(list.map_or(Source::Json(json, at), Source::List))
    }

    fn pointers(&self) -> Result<(Pointer, Vec<Pointer>), PartError> {
        let pointer =
            |text: &String| Pointer::parse(text).ok_or_else(|| PartError::BadPointer(text.clone()));
        Ok((pointer(&self.at)?, self.each.iter().map(pointer).collect::<Result<_, _>>()?))
    }
}

/// Splits the argument of a part into the pointer to the list and the pointers into each element.
fn pointers(argument: &str) -> Result<(String, Vec<String>), PartError> {
    if !argument.starts_with('[') {
        return Ok((argument.to_owned(), Vec::new()));
    }
    let mut texts = texts(argument).unwrap_or_default().into_iter();
    let at = texts.next().ok_or_else(|| PartError::BadPointer(argument.to_owned()))?;
    Ok((at, texts.collect()))
}

/// Parses a JSON array of strings.
fn texts(array: &str) -> Option<Vec<String>> {
    Json::parse(array.as_bytes()).ok()?.root().items()?.map(Text::string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: &str, argument: &str) -> JsonList {
        JsonList::read(kind, argument).expect("this kind").expect("pointers")
    }

    fn text(kind: &str, argument: &str, body: &str) -> Option<String> {
        let request = crate::Request { body: body.to_owned().into(), ..Default::default() };
        let resolved = crate::resolve(&[crate::Part::JsonList(read(kind, argument))], &request);
        String::from_utf8(resolved.expect("pointers").remove(0).value?.into()).ok()
    }

    #[test]
    fn the_order_of_a_set_does_not_count() {
        let same = |kind: &str, left: &str, right: &str| {
            text(kind, "/lines", left) == text(kind, "/lines", right)
        };
        let left = r#"{"lines":[{"sku":"a","n":1},{"sku":"b","n":2}]}"#;
        let right = r#"{"lines":[{"n":2.0,"sku":"b"},{"n":1,"sku":"a"}],"at":7}"#;
        assert!(same("json-set", left, right));
        assert!(!same("json-list", left, right));
        assert!(!same("json-set", r#"{"lines":[1,1]}"#, r#"{"lines":[1]}"#), "a coffee or two");
        assert!(!same("json-set", r#"{"lines":["1,2"]}"#, r#"{"lines":[1,2]}"#));
        assert!(!same("json-set", r#"{"lines":[]}"#, "{}"));
        assert!(!same("json-set", r#"{"lines":[null]}"#, r#"{"lines":null}"#));
    }

    #[test]
    fn only_the_chosen_values_of_each_element_count() {
        let lines = |body: &str| text("json-set", r#"["/lines","/sku","/n"]"#, body);
        let left = r#"{"lines":[{"sku":"a","n":1,"note":"x"},{"sku":"b","n":2}]}"#;
        assert_eq!(lines(left).as_deref(), Some(r#"[[["a"],[1]],[["b"],[2]]]"#));
        assert_eq!(lines(left), lines(r#"{"lines":[{"sku":"b","n":2},{"sku":"a","n":1}]}"#));
        let absent = lines(r#"{"lines":[{"sku":"a"}]}"#);
        assert_ne!(absent, lines(r#"{"lines":[{"sku":"a","n":null}]}"#));
        assert_ne!(absent, lines(r#"{"lines":[{"n":"a"}]}"#));
    }

    #[test]
    fn a_malformed_argument_is_an_error() {
        for argument in ["lines", "[]", "[1]", r#"["/lines",7]"#, r#"["/lines"] "/a""#] {
            let read = JsonList::read("json-set", argument).expect("this kind");
            assert!(read.and_then(|list| list.check()).is_err(), "{argument}");
        }
        assert_eq!(JsonList::read("json-bag", "/lines"), None);
    }
}
