//! Test oracle (see `oracle.rs`): finds the byte range of a value in JSON text, without parsing the whole document.
//!
//! The *outline* of a text has the ranges of the children of each array and object through which a pointer has led.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use parking_lot::Mutex;

use super::canonical::{Json, JsonError, Pointer, array_index};
use crate::json_scanner::{Scanner, Span};

/// How deep a pointer is followed. Each step may scan the text once more.
const STEPS_MAX: usize = 32;

/// What is known so far about the positions of the values in one text.
pub(crate) struct Outline {
    root: Span,
    /// The indexed values, by the offset of their first byte.
    indexed: Mutex<HashMap<usize, Children>>,
}

enum Children {
    Items(Vec<Span>),
    /// `None` for a name that is repeated.
    Members(HashMap<Box<[u8]>, Option<Span>>),
    Scalar,
}

impl Outline {
    /// `None` unless `text` is exactly one JSON value.
    pub(crate) fn of(text: &[u8]) -> Option<Self> {
        let mut scanner = Scanner::new(text);
        let root = scanner.value()?;
        scanner.peek().is_none().then(|| Self { root, indexed: Mutex::default() })
    }

    /// The position of the value at `pointer`. `text` is the one that the outline was made of.
    pub(crate) fn find(&self, text: &[u8], pointer: &Pointer) -> Result<Option<Span>, JsonError> {
        let mut indexed = self.indexed.lock();
        let mut span = self.root.clone();
        for (depth, step) in pointer.steps().enumerate() {
            if depth == STEPS_MAX {
                return Err(JsonError::TooDeep);
            }
            let children = match indexed.entry(span.start) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(Children::of(text, span.start).ok_or(JsonError::NotJson)?)
                }
            };
            let child = match &*children {
                Children::Items(items) => array_index(step).and_then(|index| items.get(index)),
                Children::Members(members) => match members.get(step.as_bytes()) {
                    Some(None) => return Err(JsonError::DuplicateName),
                    member => member.and_then(Option::as_ref),
                },
                Children::Scalar => None,
            };
            let Some(child) = child else { return Ok(None) };
            span = child.clone();
        }
        Ok(Some(span))
    }
}

impl Children {
    /// Indexes the value at `start`, whose grammar has been checked.
    fn of(text: &[u8], start: usize) -> Option<Self> {
        let mut scanner = Scanner::starting_at(text, start);
        match scanner.peek()? {
            b'[' => {
                let mut items = Vec::new();
                scanner.children(&mut |_, item| items.push(item))?;
                Some(Self::Items(items))
            }
            b'{' => {
                let mut members = HashMap::new();
                scanner.children(&mut |name, value| {
                    // No pointer can spell a name that has no decoded form.
                    if let Some(name) = name.and_then(|name| decoded(&text[name])) {
                        members
                            .entry(name)
                            .and_modify(|first| *first = None)
                            .or_insert(Some(value));
                    }
                })?;
                Some(Self::Members(members))
            }
            _ => Some(Self::Scalar),
        }
    }
}

/// A string without its quotes and escapes.
fn decoded(quoted: &[u8]) -> Option<Box<[u8]>> {
    if !quoted.contains(&b'\\') {
        return quoted.get(1..quoted.len() - 1).map(Box::from);
    }
    let parsed = Json::parse(quoted).ok()?;
    let Json::String(name) = &parsed else { return None };
    Some(name.as_bytes().into())
}
