//! Reads a protobuf message without its schema. It finds the key, and writes a *canonical form* for the
//! fingerprint, in which the order of the fields no longer matters.
//!
//! The wire format does not distinguish a nested message from a string. So only the fields on a configured path
//! are parsed as messages, and every other value is compared byte for byte. Guessing could make two different
//! strings equal.

use std::ops::Range;

/// The largest field number of protobuf.
pub(crate) const FIELD_NUMBER_MAX: u32 = (1 << 29) - 1;

/// The largest number of pieces (see `Piece`) that are sorted for one message.
const PIECES_MAX: usize = 100_000;

// The wire types of protobuf.
const VARINT: u8 = 0;
const FIXED_64: u8 = 1;
const LENGTH_DELIMITED: u8 = 2;
const START_GROUP: u8 = 3;
const END_GROUP: u8 = 4;
const FIXED_32: u8 = 5;

/// What the configuration says about a field, and about the fields inside it.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    pub(crate) is_key: bool,
    pub(crate) is_ignored: bool,
    pub(crate) is_unordered: bool,
    /// The rules for the fields inside this one, by field number. If there are any, the field is parsed as a
    /// message.
    pub(crate) fields: Vec<(u32, Rules)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WireError {
    Malformed,
    /// The key's field is neither a string nor bytes.
    KeyType,
    TooManyPieces,
}

/// A message that was read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    /// The value of the key's field. If the field occurs several times, the last one wins, as in protobuf
    /// parsers.
    pub(crate) key: Option<&'a [u8]>,
    /// The fields in the order of their numbers, without the ignored ones. The key's field comes last in its
    /// message.
    pub(crate) canonical: Vec<u8>,
}

/// A range of the canonical form that is moved as a whole when the fields are sorted. Adjacent occurrences of a
/// field are one piece, but each entry of an unordered field is a piece of its own.
struct Piece {
    /// The sort key. The upper 32 bits are the field number. The lower 32 bits are the piece's offset, so that
    /// the entries of a repeated field keep their order. In an unordered field they are a hash of the piece's
    /// bytes, so that the order in which the entries were sent does not matter.
    order: u64,
    range: Range<usize>,
}

impl Rules {
    /// The rules at a path of field numbers. They are added if they do not exist.
    pub(crate) fn at(&mut self, path: &[u32]) -> &mut Self {
        path.iter().fold(self, |rules, number| {
            let found = rules.fields.iter().position(|(known, _)| known == number);
            let index = found.unwrap_or_else(|| {
                rules.fields.push((*number, Self::default()));
                rules.fields.len() - 1
            });
            &mut rules.fields[index].1
        })
    }
}

impl<'a> Message<'a> {
    pub(crate) fn read(bytes: &'a [u8], rules: &Rules) -> Result<Self, WireError> {
        let mut message = Self { key: None, canonical: Vec::with_capacity(bytes.len()) };
        message.append(bytes, rules, &mut Vec::new())?;
        Ok(message)
    }

    /// Appends the canonical form of the message in `rest`: it copies the fields as they come, and then sorts
    /// them.
    ///
    /// The recursion is as deep as the longest configured path. All levels share `pieces` as a stack, because
    /// the plugin's allocator does not reuse freed memory.
    fn append(
        &mut self,
        mut rest: &'a [u8],
        rules: &Rules,
        pieces: &mut Vec<Piece>,
    ) -> Result<(), WireError> {
        let (first_piece, start) = (pieces.len(), self.canonical.len());
        let mut key_field = None;
        while !rest.is_empty() {
            let before = rest;
            let field = Field::read(&mut rest).ok_or(WireError::Malformed)?;
            let rule = rules.fields.iter().find(|(number, _)| *number == field.number);
            let field_start = self.canonical.len();
            match rule.map(|(_, rule)| rule) {
                // Only the last occurrence counts, so the key's field is appended after the loop.
                Some(rule) if rule.is_key => {
                    self.key = Some(field.content.ok_or(WireError::KeyType)?);
                    key_field = Some(field.whole);
                    continue;
                }
                Some(rule) if !rule.fields.is_empty() => {
                    self.append_nested(&field, rule, pieces)?;
                }
                Some(_) => self.canonical.extend_from_slice(field.whole),
                None => {
                    // No rule applies, so copy this occurrence and those that directly follow it in one step.
                    skip_occurrences(field.number, &mut rest);
                    self.canonical.extend_from_slice(&before[..before.len() - rest.len()]);
                }
            }
            if rule.is_some_and(|(_, rule)| rule.is_ignored) {
                // Remove what was just appended.
                self.canonical.truncate(field_start);
                continue;
            }
            let is_unordered = rule.is_some_and(|(_, rule)| rule.is_unordered);
            let (number, range) = (u64::from(field.number), field_start..self.canonical.len());
            match pieces[first_piece..].last_mut() {
                // The same field as in the previous piece: extend that piece.
                Some(last) if last.order >> 32 == number && !is_unordered => {
                    last.range.end = range.end;
                }
                _ => {
                    let order_within_field = if is_unordered {
                        fnv(&self.canonical[field_start..])
                    } else {
                        field_start as u32
                    };
                    pieces
                        .push(Piece { order: number << 32 | u64::from(order_within_field), range });
                }
            }
            if pieces.len() - first_piece > PIECES_MAX {
                return Err(WireError::TooManyPieces);
            }
        }
        self.sort(&mut pieces[first_piece..], start);
        pieces.truncate(first_piece);
        self.canonical.extend_from_slice(key_field.unwrap_or_default());
        Ok(())
    }

    /// Appends a field that is parsed as a nested message: a zero byte, the field number, a length, and the
    /// message's canonical form.
    ///
    /// Several occurrences are not merged, because the field may be repeated, and then they are separate
    /// messages.
    fn append_nested(
        &mut self,
        field: &Field<'a>,
        rules: &Rules,
        pieces: &mut Vec<Piece>,
    ) -> Result<(), WireError> {
        let content = field.content.ok_or(WireError::Malformed)?;
        // No real field begins with a zero byte, so this cannot be mistaken for a field that was copied.
        self.canonical.push(0);
        self.canonical.extend(field.number.to_be_bytes());
        let length_at = self.canonical.len();
        // A placeholder for the length, which includes these four bytes.
        self.canonical.extend([0; 4]);
        self.append(content, rules, pieces)?;
        let length = u32::try_from(self.canonical.len() - length_at);
        let length = length.map_err(|_| WireError::Malformed)?.to_be_bytes();
        self.canonical[length_at..length_at + 4].copy_from_slice(&length);
        Ok(())
    }

    /// Sorts the pieces, which fill the canonical form from `start` to its end.
    fn sort(&mut self, pieces: &mut [Piece], start: usize) {
        let bytes = &mut self.canonical;
        pieces.sort_unstable_by_key(|piece| piece.order);
        // Entries of an unordered field whose hashes collide are ordered by their bytes.
        for same_hash in pieces.chunk_by_mut(|one, other| one.order == other.order) {
            same_hash.sort_unstable_by_key(|piece| &bytes[piece.range.clone()]);
        }
        // Nothing has to move if the fields were sent in the sorted order.
        if pieces.is_sorted_by_key(|piece| piece.range.start) {
            return;
        }
        // Append the pieces in their new order, and then remove the unsorted originals.
        let end = bytes.len();
        for piece in pieces {
            bytes.extend_from_within(piece.range.clone());
        }
        bytes.drain(start..end);
    }
}

/// One occurrence of a field, as it was sent.
struct Field<'a> {
    number: u32,
    /// Tag and value.
    whole: &'a [u8],
    /// The value, if it is length-delimited.
    content: Option<&'a [u8]>,
}

impl<'a> Field<'a> {
    /// Takes the next field from `rest`. Returns `None` if it is malformed. A *group*, protobuf's old form of a
    /// nested message, counts as one field with everything up to its end tag.
    fn read(rest: &mut &'a [u8]) -> Option<Self> {
        let before = *rest;
        let (number, mut kind) = tag(rest)?;
        let is_delimited = kind == LENGTH_DELIMITED;
        let mut open_groups = 0_usize;
        loop {
            // The number of bytes that are still to be skipped. `varint` consumes its bytes itself.
            let length = match kind {
                VARINT => varint(rest).map(|_| 0)?,
                FIXED_64 => 8,
                FIXED_32 => 4,
                LENGTH_DELIMITED => usize::try_from(varint(rest)?).ok()?,
                START_GROUP => {
                    open_groups += 1;
                    0
                }
                END_GROUP => {
                    open_groups = open_groups.checked_sub(1)?;
                    0
                }
                _ => return None,
            };
            let content = rest.split_off(..length)?;
            if open_groups == 0 {
                let whole = &before[..before.len() - rest.len()];
                return Some(Self { number, whole, content: is_delimited.then_some(content) });
            }
            (_, kind) = tag(rest)?;
        }
    }
}

/// Skips the adjacent occurrences of a field, so that a long list is copied at once.
fn skip_occurrences(number: u32, rest: &mut &[u8]) {
    let mut ahead = *rest;
    while Field::read(&mut ahead).is_some_and(|field| field.number == number) {
        *rest = ahead;
    }
}

/// Takes a tag from `rest`, and returns its field number and its wire type (the lowest three bits). The field
/// number 0 is invalid.
fn tag(rest: &mut &[u8]) -> Option<(u32, u8)> {
    let tag = u32::try_from(varint(rest)?).ok()?;
    (tag >> 3 != 0).then_some((tag >> 3, (tag & 7) as u8))
}

/// Takes a variable-length integer from `rest`. Each byte has seven bits of it, the lowest first, and the top
/// bit says that another byte follows.
fn varint(rest: &mut &[u8]) -> Option<u64> {
    let (mut value, mut shift) = (0, 0);
    while shift < u64::BITS {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
        shift += 7;
    }
    None
}

/// The 32-bit hash FNV-1a. It only orders pieces, so a collision does no harm.
fn fnv(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    /// A length-delimited field with a number below 16 and fewer than 128 bytes.
    fn field(number: u8, content: &[u8]) -> Vec<u8> {
        [&[number << 3 | LENGTH_DELIMITED, content.len() as u8], content].concat()
    }

    /// The key is at 1.3, field 2 is ignored, and 4 is a map.
    fn read(bytes: &[u8]) -> Result<Message<'_>, WireError> {
        let mut rules = Rules::default();
        rules.at(&[1, 3]).is_key = true;
        rules.at(&[2]).is_ignored = true;
        rules.at(&[4]).is_unordered = true;
        Message::read(bytes, &rules)
    }

    #[test]
    fn the_last_key_wins_and_messages_merge() {
        let twice = field(1, &[field(3, b"old"), field(3, b"new")].concat());
        assert_eq!(read(&twice), read(&field(1, &field(3, b"new"))));
        let merged = [field(1, &field(3, b"a")), twice, field(1, &field(5, b"x"))].concat();
        assert_eq!(read(&merged).expect("a message").key, Some(&b"new"[..]));
    }

    #[test]
    fn a_key_inside_a_group_or_at_another_level_is_not_the_key() {
        let group = [&[5 << 3 | START_GROUP], &field(3, b"k")[..], &[5 << 3 | END_GROUP]].concat();
        let bytes = [field(1, &group), field(3, b"k")].concat();
        assert_eq!(read(&bytes).expect("a message").key, None);
    }

    #[test]
    fn malformed_messages_are_errors() {
        let endless = [&[0x28][..], &[0xff; 10], &[1]].concat();
        for bytes in [&[0, 0][..], &[0x2a, 5, 1], &[0x28], &[0x2e], &[0x2b], &[0x2c], &endless] {
            assert_eq!(read(bytes), Err(WireError::Malformed), "{bytes:?}");
        }
        assert_eq!(read(&field(1, &[3 << 3, 7])), Err(WireError::KeyType));
        assert_eq!(read(&[0x28, 1, 0x30, 1].repeat(PIECES_MAX)), Err(WireError::TooManyPieces));
    }

    /// The occurrences of the fields 2 to 7.
    fn any_fields() -> impl Strategy<Value = Vec<(u8, Vec<Vec<u8>>)>> {
        btree_map(2..8_u8, vec(vec(0..2_u8, 0..2), 1..3), 0..4).prop_map(Vec::from_iter)
    }

    fn canonical(fields: &[(u8, Vec<Vec<u8>>)]) -> Vec<u8> {
        let each =
            fields.iter().flat_map(|(number, all)| all.iter().map(|one| field(*number, one)));
        read(&each.flatten().collect::<Vec<u8>>()).expect("a message").canonical
    }

    proptest! {
        #[test]
        fn fuzz_field_order_map_order_and_ignored_fields_do_not_count(
            mut fields in any_fields().prop_shuffle(),
        ) {
            let shuffled = canonical(&fields);
            fields.sort();
            fields.retain(|(number, _)| *number != 2);
            fields.iter_mut().filter(|(number, _)| *number == 4).for_each(|(_, all)| all.reverse());
            prop_assert_eq!(shuffled, canonical(&fields));
        }

        #[test]
        fn fuzz_every_other_difference_counts(mut one in any_fields(), mut other in any_fields()) {
            let is_equal = canonical(&one) == canonical(&other);
            for fields in [&mut one, &mut other] {
                fields.retain(|(number, _)| *number != 2);
                fields.iter_mut().filter(|(number, _)| *number == 4).for_each(|(_, all)| all.sort());
            }
            prop_assert_eq!(is_equal, one == other);
        }

        #[test]
        fn fuzz_any_bytes_give_an_error_or_a_bounded_form(bytes in vec(0..0x30_u8, 0..24)) {
            if let Ok(message) = read(&bytes) {
                prop_assert!(message.canonical.len() <= 5 * bytes.len());
            }
        }
    }
}
