//! Finds the bytes of a value in JSON text, without building the document.
//!
//! Plugins for protocols such as JSON-RPC read and replace small values, such as `/id`, beside a result that may be
//! large and that they need not validate. So only the grammar is checked. The content of strings, the depth of
//! nesting and repeated names do not matter, unless they are on the way to the value.
//!
//! An array or object is indexed when a pointer first leads through it. A thousand pointers into one
//! batch therefore cost as much as one.

use std::borrow::Cow;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasher, RandomState};

use parking_lot::Mutex;

use crate::body::canonical::{Json, JsonError, Pointer, array_index};
use crate::body::yielding;
use crate::json_scanner::{Scanner, Span, is_space};

/// How deep a pointer is followed. Each step may scan the text once more.
const STEPS_MAX: usize = 32;
/// [`Outline::trim`] keeps an index of up to this many children, plus one for each [`BYTES_PER_CHILD`] of text.
const CHILDREN_KEPT: usize = 256;
const BYTES_PER_CHILD: usize = 128;
/// At this many children, an index reserves room for the most that its value can have, because each further step of
/// growth would leave a copy.
const CHILDREN_WIDE: usize = 1 << 16;

/// What is known so far about the positions of the values in one text.
pub(crate) struct Outline {
    root: Span,
    /// The indexed values, by the offset of their first byte.
    indexed: Mutex<HashMap<usize, Children>>,
}

enum Children {
    /// Where each item ends.
    Items(Vec<u32>),
    /// Sorted by their hashes.
    Members(RandomState, Vec<HashedMember>),
    Scalar,
}

/// The hash of a member's decoded name, and the position of name and value together.
struct HashedMember {
    hash: u32,
    start: u32,
    end: u32,
}

impl Outline {
    /// `None` unless `text` is exactly one JSON value.
    pub(crate) fn of(text: &[u8]) -> Option<Self> {
        u32::try_from(text.len()).ok()?;
        let mut scanner = Scanner::new(text);
        let root = scanner.value()?;
        scanner.peek().is_none().then(|| Self { root, indexed: Mutex::default() })
    }

    /// Like `of`, for a text that is known to be valid JSON. It scans nothing.
    pub(crate) fn of_valid(text: &[u8]) -> Self {
        let root = text.len() - text.trim_ascii_start().len()..text.trim_ascii_end().len();
        Self { root, indexed: Mutex::default() }
    }

    /// The position of the value at `pointer`. `text` is the one that the outline was made of.
    pub(crate) fn find(&self, text: &[u8], pointer: &Pointer) -> Result<Option<Span>, JsonError> {
        let mut indexed = self.indexed.lock();
        let mut span = self.root.clone();
        for (depth, step) in pointer.steps().enumerate() {
            if depth == STEPS_MAX {
                return Err(JsonError::TooDeep);
            }
            if text[span.start] == b'[' && array_index(step).is_none() {
                return Ok(None);
            }
            let children = match indexed.entry(span.start) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(Children::of(text, &span).ok_or(JsonError::NotJson)?)
                }
            };
            let child = match &*children {
                Children::Items(ends) => item(text, span.start, ends, step),
                Children::Members(hasher, members) => member(text, hasher, members, step)?,
                Children::Scalar => None,
            };
            let Some(child) = child else { return Ok(None) };
            span = child;
        }
        Ok(Some(span))
    }

    /// Frees the index, unless it is small compared with the text.
    pub(crate) fn trim(&self) {
        let mut indexed = self.indexed.lock();
        let counts = indexed.values().map(|children| match children {
            Children::Items(ends) => ends.len(),
            Children::Members(_, members) => members.len(),
            Children::Scalar => 1,
        });
        if counts.sum::<usize>() > CHILDREN_KEPT + self.root.len() / BYTES_PER_CHILD {
            *indexed = HashMap::new();
        }
    }
}

impl Children {
    /// Indexes the value at `span`, whose grammar has been checked.
    fn of(text: &[u8], span: &Span) -> Option<Self> {
        let mut scanner = Scanner::starting_at(text, span.start);
        match scanner.peek()? {
            b'[' => {
                let mut ends = Vec::new();
                scanner.children(&mut |_, item| {
                    if ends.len() == CHILDREN_WIDE {
                        ends.reserve_exact(span.len() / "0,".len());
                    }
                    ends.push(item.end as u32);
                })?;
                Some(Self::Items(ends))
            }
            b'{' => {
                let hasher = RandomState::new();
                let mut members = Vec::new();
                scanner.children(&mut |name, value| {
                    yielding::step();
                    if members.len() == CHILDREN_WIDE {
                        members.reserve_exact(span.len() / r#""":0,"#.len());
                    }
                    // No pointer can spell a name that has no decoded form.
                    members.extend(name.and_then(|name| {
                        let start = name.start as u32;
                        let end = value.end as u32;
                        Some(HashedMember {
                            hash: hasher.hash_one(&*decoded(&text[name])?) as u32,
                            start,
                            end,
                        })
                    }));
                })?;
                members.sort_unstable_by_key(|member| member.hash);
                Some(Self::Members(hasher, members))
            }
            _ => Some(Self::Scalar),
        }
    }
}

/// An item of the array at `start`.
fn item(text: &[u8], start: usize, ends: &[u32], step: &str) -> Option<Span> {
    let index = array_index(step)?;
    let end = *ends.get(index)? as usize;
    let before = ends[..index].last().map_or(start, |end| *end as usize);
    Some(after_separator(text, before)..end)
}

/// The value of the member whose name is `step`. It is an error if the object has several.
fn member(
    text: &[u8],
    hasher: &RandomState,
    members: &[HashedMember],
    step: &str,
) -> Result<Option<Span>, JsonError> {
    let hash = hasher.hash_one(step.as_bytes()) as u32;
    let from = members.partition_point(|member| member.hash < hash);
    let alike = members[from..].iter().take_while(|member| member.hash == hash);
    let mut named = alike.filter_map(|member| {
        let name = Scanner::starting_at(text, member.start as usize).name()?;
        let value = after_separator(text, name.end)..member.end as usize;
        (*decoded(&text[name])? == *step.as_bytes()).then_some(value)
    });
    match (named.next(), named.next()) {
        (only, None) => Ok(only),
        (_, Some(_)) => Err(JsonError::DuplicateName),
    }
}

/// Skips one bracket, comma or colon, and the white space around it.
fn after_separator(text: &[u8], at: usize) -> usize {
    (at..text.len()).filter(|at| !is_space(&text[*at])).nth(1).unwrap_or(text.len())
}

/// A string without its quotes and escapes.
fn decoded(quoted: &[u8]) -> Option<Cow<'_, [u8]>> {
    if !quoted.contains(&b'\\') {
        return quoted.get(1..quoted.len() - 1).map(Cow::from);
    }
    Some(Json::parse(quoted).ok()?.root().string()?.into_bytes().into())
}

#[cfg(test)]
pub(crate) mod tests;
