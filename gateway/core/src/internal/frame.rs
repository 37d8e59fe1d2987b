//! The length framing of `crate::frame`, for hashing a value that comes in pieces and is too large to join.

use crate::key::{Key, Operation};

/// What [`Framer::part`](crate::Framer::part) writes before a value of this length.
pub fn part_head(tag: &str, length: Option<usize>, sink: &mut impl FnMut(&[u8])) {
    crate::frame::part_head(tag, length, sink);
}

/// As [`Identity::frame`](crate::Identity::frame), with a function that writes the scope. That function is called
/// twice: first to measure the scope, because its length is written before it.
pub fn frame_identity(
    namespace: &str,
    operation: &Operation,
    scope: impl Fn(&mut dyn FnMut(&[u8])),
    key: &Key,
    sink: impl FnMut(&[u8]),
) {
    let mut length = 0;
    scope(&mut |bytes| length += bytes.len());
    crate::identity::frame_identity(namespace, operation, length, scope, key, sink);
}
