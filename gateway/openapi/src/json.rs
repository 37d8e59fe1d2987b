//! Parses an OpenAPI document in JSON into nodes that know their position in the text.
//!
//! It parses one level at a time, when that level is first needed. serde_json's raw values are slices of the text,
//! so their addresses give the positions.

use std::fmt;
use std::rc::Rc;

use indexmap::IndexMap;
use oncegate_config::format::{SyntaxError, json_error};
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::node::{Content, Member, Node, error_at};

/// Checks the syntax of the whole text, and returns the root.
pub(crate) fn parse(text: &str) -> Result<Rc<Node>, SyntaxError> {
    let root = serde_json::from_str(text).map_err(|error: serde_json::Error| {
        // The parser of whole values has better messages, such as "trailing comma".
        let better = serde_json::from_str::<serde_json::Value>(text).err();
        json_error(text, &better.filter(|better| better.line() == error.line()).unwrap_or(error))
    })?;
    Ok(node(text, root))
}

/// Reads the children of a node.
pub(crate) fn content(text: &str, parent: &Node) -> Result<Content, SyntaxError> {
    let source = &text[parent.start..parent.end];
    let invalid = |_| error_at(text, parent.start, "this value has an invalid Unicode escape");
    Ok(match source.as_bytes().first() {
        Some(b'{') => {
            let mut reader = serde_json::Deserializer::from_str(source);
            let mut members = IndexMap::new();
            for (name, raw) in reader.deserialize_map(Members).map_err(invalid)? {
                let node = node(text, raw);
                if members.contains_key(&name) {
                    return Err(error_at(text, node.start, format!("{name:?} is repeated")));
                }
                members.insert(name, Member { node, is_merged: false });
            }
            Content::Map(members)
        }
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(source).map_err(invalid)?;
            Content::List(items.into_iter().map(|raw| node(text, raw)).collect())
        }
        Some(b'"') => Content::Text(serde_json::from_str(source).map_err(invalid)?),
        Some(_) | None => Content::Plain(source.to_owned()),
    })
}

fn node(text: &str, raw: &RawValue) -> Rc<Node> {
    let source = raw.get();
    let start = source.as_ptr().addr() - text.as_ptr().addr();
    let mut node = Node::new(start, start + source.len());
    if let Some(open) = source.strip_suffix(['}', ']']) {
        node.is_flow = true;
        node.content_end = start + open.trim_end().len();
    }
    Rc::new(node)
}

/// Collects the fields of an object in their order. It keeps repeated names, so that the caller can refuse them.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
