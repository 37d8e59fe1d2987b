//! A parsed JSON document, in which values can be looked up or removed by JSON pointer.
//!
//! There is no tree. The document is held as its canonical text, in the form that `compact` describes, and a lookup
//! scans that text. A large array or object is indexed when a pointer first leads through it, with four bytes for each
//! child. A thousand pointers into one batch therefore cost as much as one.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::compact::{MARK, Text, Token};
use super::flaw::{Flaw, JsonError};
use super::pointer::{Pointer, array_index};
use super::{string, writer};

/// A smaller array or object is searched from its start.
const INDEXED_BYTES_MIN: usize = 2048;

pub(crate) struct Json {
    compact: Vec<u8>,
    /// Why [`Json::parse`] refuses the document, if it does.
    pub(crate) strict_error: Option<JsonError>,
    /// For each indexed array or object, by its address in `compact`: the offsets at which its children begin.
    indexed: Mutex<BTreeMap<usize, Vec<u32>>>,
}

impl Json {
    /// Reads exactly one value without flaws.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, JsonError> {
        writer::write(bytes, false).map(|(compact, error)| Self::new(compact, error))
    }

    /// Reads what the usual parsers accept. The error is that of [`Json::parse`].
    pub(crate) fn parse_leniently(bytes: &[u8]) -> Result<Self, JsonError> {
        writer::write(bytes, true).map(|(compact, error)| Self::new(compact, error))
    }

    fn new(compact: Vec<u8>, strict_error: Option<JsonError>) -> Self {
        Self { compact, strict_error, indexed: Mutex::default() }
    }

    pub(crate) fn root(&self) -> Text<'_> {
        Text(&self.compact)
    }

    /// The value at a pointer. If the pointer leads into a value that was not read (it is nested too deeply, or its
    /// field is repeated), this returns that whole opaque value, because the wanted one may be inside it.
    pub(crate) fn at(&self, pointer: &Pointer) -> Option<Text<'_>> {
        pointer.steps().try_fold(self.root(), |parent, step| {
            match parent.0.len() >= INDEXED_BYTES_MIN && matches!(parent.0[0], b'[' | b'{') {
                true => self.indexed_child(parent, step),
                false => child(parent, step),
            }
        })
    }

    /// A copy without the values at these pointers. All pointers refer to the original value:
    /// removing the first item of an array does not shift the second.
    pub(crate) fn without(&self, pointers: &[Pointer]) -> Self {
        let paths: Vec<&[Box<str>]> = pointers.iter().map(|pointer| &*pointer.0).collect();
        let mut compact = Vec::with_capacity(self.compact.len());
        push_without(self.root(), &paths, &mut compact);
        Self::new(compact, self.strict_error)
    }

    fn indexed_child<'a>(&self, parent: Text<'a>, step: &str) -> Option<Text<'a>> {
        let item = if parent.0[0] == b'[' { Some(array_index(step)?) } else { None };
        let mut indexed = self.indexed.lock();
        let starts = indexed
            .entry(parent.0.as_ptr().addr())
            .or_insert_with(|| parent.children().map(|child| child.start as u32).collect());
        // The fields of a canonical object are sorted by name, so a binary search finds one.
        let by_name = |start: &u32| string::compare_with(&parent.0[*start as usize + 1..], step);
        let index = item.or_else(|| starts.binary_search_by(by_name).ok())?;
        let start = *starts.get(index)? as usize;
        let next = starts.get(index + 1).map_or(parent.0.len(), |next| *next as usize);
        let child = &parent.0[start..next - 1];
        Some(if item.is_some() { Text(child) } else { split_member(child).1 })
    }
}

/// Follows one step of a pointer, without an index.
pub(super) fn child<'a>(parent: Text<'a>, step: &str) -> Option<Text<'a>> {
    match parent.0[0] {
        b'[' => parent.items()?.nth(array_index(step)?),
        b'{' => {
            let mut members = parent.children().map(|member| &parent.0[member]);
            let member = members.find(|member| string::compare_with(&member[1..], step).is_eq())?;
            Some(split_member(member).1)
        }
        MARK => match Token::read(parent.0).flaw()? {
            Flaw::TooDeep | Flaw::Repeated => Some(parent),
            Flaw::Unwritable | Flaw::NotJson => None,
        },
        _ => None,
    }
}

/// The name with its quotes and colon, and the value.
fn split_member(member: &[u8]) -> (&[u8], Text<'_>) {
    let (name, value) = member.split_at(string::end(member, 0) + 1);
    (name, Text(value))
}

/// Appends `parent` without the values at `paths`, which are relative to it.
fn push_without(parent: Text<'_>, paths: &[&[Box<str>]], out: &mut Vec<u8>) {
    let ([opener @ (b'[' | b'{'), .., closer], [_, ..]) = (parent.0, paths) else {
        return out.extend_from_slice(parent.0);
    };
    out.push(*opener);
    let start = out.len();
    for (index, child) in parent.children().enumerate() {
        let child = &parent.0[child];
        let (name, value) =
            if *opener == b'{' { split_member(child) } else { (&[][..], Text(child)) };
        let leads_here = |step: &str| match name {
            [] => array_index(step) == Some(index),
            [_quote, name @ ..] => string::compare_with(name, step).is_eq(),
        };
        let steps = paths.iter().filter_map(|path| path.split_first());
        let deeper: Vec<_> =
            steps.filter(|(step, _)| leads_here(step)).map(|(_, rest)| rest).collect();
        // An empty rest means that a path ends at this child, so the child is left out.
        if deeper.iter().all(|rest| !rest.is_empty()) {
            if out.len() > start {
                out.push(b',');
            }
            out.extend_from_slice(name);
            push_without(value, &deeper, out);
        }
    }
    out.push(*closer);
}
