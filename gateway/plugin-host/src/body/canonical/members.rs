//! Sorts the members (fields) of a JSON object by name, as canonical JSON requires.
//!
//! `writer` first appends them to its output `out` in the order of the body. At the end of the object, they are copied
//! in sorted order to a second buffer, `moved`. A small object is then copied back. A large one stays there until the
//! document ends, and `out` gets a reference to it. Otherwise each object around it would copy it again.

use std::cmp::Ordering;

use super::copy::{SLACK_BYTES, append};
use super::flaw::Flaw;
use super::{compact, string};
use crate::body::yielding;

/// The largest object that is copied back.
const COPIED_BYTES_MAX: usize = 2048;
/// Up to this many members are sorted by insertion.
const FEW_MEMBERS_MAX: usize = 20;

/// The position of `"name":value,` in the text.
#[derive(Clone, Copy)]
pub(super) struct Member {
    /// The first eight bytes of the name as a number, which decides most comparisons. See [`string::sort_key`].
    pub(super) key: u64,
    pub(super) start: u32,
    pub(super) end: u32,
}

/// Sorts the members with which `out` ends, and closes their object. Returns whether a name is repeated.
#[inline(never)]
pub(super) fn close(members: &mut [Member], out: &mut Vec<u8>, moved: &mut Vec<u8>) -> bool {
    if members.is_sorted_by(|left, right| left.compare(right, out).is_lt()) {
        // Already sorted: only replace the last comma.
        out.pop();
        out.push(b'}');
        return false;
    }
    let start = members[0].start as usize;
    let moved_start = moved.len();
    let is_repeated = has_repeated(members, out);
    // With this padding, `append` can copy a block of fixed size for the last members too.
    out.extend_from_slice(&[0; SLACK_BYTES]);
    moved.reserve(out.len() - start);
    if is_repeated {
        for named in members.chunk_by(|left, right| left.compare(right, out).is_eq()) {
            push_once(named, out, moved);
        }
    } else {
        for &mut Member { start, end, .. } in members {
            append(&out[start as usize..], (end - start) as usize, moved);
        }
    }
    // Without the last comma.
    let length = moved.len() - moved_start - 1;
    out.truncate(start);
    if length <= COPIED_BYTES_MAX {
        moved.extend_from_slice(&[0; SLACK_BYTES]);
        append(&moved[moved_start..], length, out);
        moved.truncate(moved_start);
    } else {
        compact::push_moved(moved_start..moved_start + length, out);
    }
    out.push(b'}');
    is_repeated
}

/// Sorts the positions of the members, and returns whether a name is repeated.
#[inline(always)]
pub(super) fn has_repeated(members: &mut [Member], out: &[u8]) -> bool {
    !sort_few(members) && sort(members, out)
}

impl Member {
    fn text<'a>(&self, out: &'a [u8]) -> &'a [u8] {
        &out[self.start as usize..self.end as usize]
    }

    #[inline(always)]
    fn compare(&self, other: &Self, out: &[u8]) -> Ordering {
        match self.key == other.key {
            true => string::compare(&self.text(out)[1..], &other.text(out)[1..]),
            false => self.key.cmp(&other.key),
        }
    }
}

/// An insertion sort for the usual object: few members, whose sort keys all differ. Returns `false` for any other
/// object, which then needs `sort`.
#[inline(always)]
fn sort_few(members: &mut [Member]) -> bool {
    members.len() <= FEW_MEMBERS_MAX
        && (1..members.len()).all(|mut place| {
            let member = members[place];
            while place > 0 && members[place - 1].key > member.key {
                members[place] = members[place - 1];
                place -= 1;
            }
            members[place] = member;
            place == 0 || members[place - 1].key != member.key
        })
}

/// Sorts any object, and returns whether a name is repeated. Members with the same name are ordered by position,
/// because a stable sort would need more memory.
#[inline(never)]
fn sort(members: &mut [Member], out: &[u8]) -> bool {
    members.sort_unstable_by_key(|member| member.key);
    for alike in members.chunk_by_mut(|left, right| left.key == right.key) {
        alike.sort_unstable_by(|left, right| {
            yielding::step();
            left.compare(right, out).then(left.start.cmp(&right.start))
        });
    }
    members.windows(2).any(|pair| pair[0].compare(&pair[1], out).is_eq())
}

/// Appends one member for all of `named`, which have the same name. If their values differ, they become one opaque
/// value (a digest), in which their order counts: some parsers take the first, and others the last.
#[cold]
fn push_once(named: &[Member], out: &[u8], moved: &mut Vec<u8>) {
    yielding::step();
    let first = named[0].text(out);
    let name = &first[..=string::end(first, 0)];
    let value = |member: &Member| &out[member.start as usize + name.len()..member.end as usize - 1];
    if named.windows(2).all(|pair| compact::is_same(value(&pair[0]), value(&pair[1]), moved)) {
        return moved.extend_from_slice(first);
    }
    let (kind, payload) = compact::opaque_array(Flaw::Repeated, named.iter().map(value), moved);
    moved.extend_from_slice(name);
    compact::push(kind, &payload, moved);
    moved.push(b',');
}
