//! The canonical text of a JSON array, reduced to chosen values of each item, and sorted if its order does not matter.
//!
//! With this, a key can depend on the `sku` and `quantity` of each item in a cart, in any order. Each item becomes a
//! *row*: with the pointers `/sku` and `/quantity`, `{"sku":"a","quantity":2,"note":"x"}` becomes `[["a"],[2]]`. Rows
//! are kept in the form that `compact` describes.

use std::cmp::Ordering;

use super::compact::{MARK, Text, Token};
use super::document::child;
use super::pointer::Pointer;
use crate::body::yielding;

/// Ends each row. It cannot be mistaken for text, because canonical text has no control characters.
const END: u8 = 1;

pub(crate) struct List {
    /// The compact text of each item. All items that have none of the chosen values share the first row.
    rows: Vec<u8>,
    /// Where each item's row begins.
    starts: Vec<u32>,
}

impl List {
    /// `each` points to the chosen values within an item. If it is empty, the whole items count. Unless `is_ordered`,
    /// the rows are sorted. `None` if `array` is no array, or its rows exceed 4 GiB.
    pub(crate) fn new(array: Text<'_>, each: &[Pointer], is_ordered: bool) -> Option<Self> {
        let mut starts = Vec::with_capacity(array.items()?.count());
        let mut rows = Vec::new();
        push_row(Text(b"null"), each, &mut rows);
        let shared_row_end = rows.len();
        rows.reserve(array.0.len());
        for item in array.items()? {
            let mut start = rows.len();
            push_row(item, each, &mut rows);
            if rows[start..] == rows[..shared_row_end] {
                rows.truncate(start);
                start = 0;
            }
            starts.push(u32::try_from(start).ok()?);
        }
        if !is_ordered {
            let row = |start: &u32| &rows[*start as usize..];
            starts.sort_unstable_by(|left, right| compare(row(left), row(right)));
        }
        Some(Self { rows, starts })
    }

    /// The length of the canonical text.
    pub(crate) fn length(&self) -> usize {
        // The rows, the commas between them, and two brackets.
        self.texts().map(Text::length).sum::<usize>() + self.starts.len().max(1) + 1
    }

    /// Passes the canonical text to `sink`, in pieces.
    pub(crate) fn write(&self, sink: &mut dyn FnMut(&[u8])) {
        sink(b"[");
        for (index, text) in self.texts().enumerate() {
            if index > 0 {
                sink(b",");
            }
            text.write(sink);
        }
        sink(b"]");
    }

    fn texts(&self) -> impl Iterator<Item = Text<'_>> {
        self.starts.iter().map(|start| {
            let row = &self.rows[*start as usize..];
            let mut end = 0;
            while row[end] != END {
                end += first_unit(&row[end..]).len();
            }
            Text(&row[..end])
        })
    }
}

/// Each chosen value has its own brackets, so that an absent value differs from `null`.
fn push_row(item: Text<'_>, each: &[Pointer], rows: &mut Vec<u8>) {
    for (index, pointer) in each.iter().enumerate() {
        rows.extend_from_slice(if index == 0 { b"[[" } else { b",[" });
        if let Some(value) = pointer.steps().try_fold(item, child) {
            rows.extend_from_slice(value.0);
        }
        rows.push(b']');
    }
    rows.extend_from_slice(if each.is_empty() { item.0 } else { b"]" });
    rows.push(END);
}

/// Orders two rows by their canonical text.
fn compare(mut left: &[u8], mut right: &[u8]) -> Ordering {
    yielding::step();
    loop {
        let equal_bytes = match (left[0], right[0]) {
            (MARK, MARK) if first_unit(left) == first_unit(right) => first_unit(left).len(),
            (MARK, _) | (_, MARK) => return expanded(left).cmp(expanded(right)),
            (one, other) if one != other || one == END => return one.cmp(&other),
            _ => 1,
        };
        (left, right) = (&left[equal_bytes..], &right[equal_bytes..]);
    }
}

/// The first byte or token.
fn first_unit(row: &[u8]) -> &[u8] {
    &row[..if row[0] == MARK { Token::read(row).size() } else { 1 }]
}

/// The canonical text up to the end of the row.
fn expanded(mut row: &[u8]) -> impl Iterator<Item = u8> {
    let units = std::iter::from_fn(move || {
        let unit = Some(first_unit(row)).filter(|unit| unit[0] != END)?;
        row = &row[unit.len()..];
        Some(match unit {
            [byte] => (Some(*byte), Vec::new()),
            token => (None, Text(token).to_text().into_bytes()),
        })
    });
    units.flat_map(|(byte, token)| byte.into_iter().chain(token))
}
