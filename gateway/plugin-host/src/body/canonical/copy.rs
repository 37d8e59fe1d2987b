//! Fast appends of short byte strings, for the writer of canonical JSON.
//!
//! A copy of variable length calls `memcpy`, and for a short piece the call takes longer than the copy, above all in
//! musl. So these functions copy a block of fixed size, which needs no call, and then truncate the output.

/// The bytes after a piece that [`append`] may read, and write to the spare capacity.
pub(super) const SLACK_BYTES: usize = 128;
const SHORT_BYTES: usize = 32;

/// Appends the first `length` bytes of `from`.
#[inline(always)]
pub(super) fn append(from: &[u8], length: usize, out: &mut Vec<u8>) {
    if length <= SHORT_BYTES
        && let Some(block) = from.first_chunk::<SHORT_BYTES>()
    {
        append_of(block, length, out);
    } else if length <= SLACK_BYTES
        && let Some(block) = from.first_chunk::<SLACK_BYTES>()
    {
        append_of(block, length, out);
    } else {
        out.extend_from_slice(&from[..length]);
    }
}

/// Appends a block, whose size the compiler knows, and cuts off the excess.
/// With `inline(always)`, the compiler would turn some of these copies into calls again.
pub(super) fn append_of<const BYTES: usize>(block: &[u8; BYTES], length: usize, out: &mut Vec<u8>) {
    let end = out.len() + length;
    out.extend_from_slice(block);
    out.truncate(end);
}
