//! Strings in canonical JSON: normalises their escapes, and orders field names as RFC 8785 requires.
//!
//! Most of a body is plain text in strings, so that is read eight bytes at a time, as one `u64` *word*.

use std::cmp::Ordering;

use super::copy::append_of;
use crate::json_scanner::word_at;

/// A word with 1 in each byte. Multiplied by a byte, it has that byte eight times.
const ONES: u64 = u64::from_le_bytes([1; 8]);
const HIGH_BITS: u64 = ONES * 0x80;

/// The characters with a short escape, and their letters.
const SHORT_ESCAPES: [(u8, u8); 7] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'\n', b'n'),
    (b'\r', b'r'),
    (b'\t', b't'),
    (8, b'b'),
    (12, b'f'),
];

/// The bytes in which [`short_length`] looks for a string.
pub(super) type StringWindow = [u8; 48];

/// The length of the string with which `window` begins, with its quotes. `None` if it is long, or has an
/// escape or a control character.
#[inline(always)]
pub(super) fn short_length(window: &StringWindow) -> Option<usize> {
    let mut at = 1;
    loop {
        if let Some(plain) = first_special(word_at(window, at)?) {
            return (window[at + plain] == b'"').then_some(at + plain + 1);
        }
        at += 8;
    }
}

/// Skips the content of a string for as long as it is canonical already, and returns the position where that ends.
/// It stops at the closing quote, at a control character, and at `\/`, `\u` or an invalid escape.
pub(super) fn skip_canonical(text: &[u8], mut at: usize) -> usize {
    loop {
        while let Some(word) = word_at(text, at) {
            if let Some(plain) = first_special(word) {
                at += plain;
                break;
            }
            at += 8;
        }
        match text[at..] {
            [b'\\', b'"' | b'\\' | b'b' | b'f' | b'n' | b'r' | b't', ..] => at += 2,
            [] | [b'"' | b'\\' | 0..b' ', ..] => return at,
            _ => at += 1,
        }
    }
}

/// Appends the canonical form of the `\/` or `\u` with which `text` begins. Returns the escape's length, and
/// whether it is a character: half a surrogate pair is not. `None` if there is no such escape.
pub(super) fn copy_escape(text: &[u8], out: &mut Vec<u8>) -> Option<(usize, bool)> {
    if text.starts_with(b"\\/") {
        out.push(b'/');
        return Some((2, true));
    }
    let first = code_unit(text)?;
    let second = (0xd800..0xdc00).contains(&first).then(|| code_unit(&text[6..])).flatten();
    let Ok(character) = char::decode_utf16([first, second.unwrap_or(0)]).next()? else {
        return Some((6, false));
    };
    push_character(character, out);
    Some((6 * character.len_utf16(), true))
}

/// The position after the canonical string whose quote is at `start`.
pub(super) fn end(text: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    loop {
        at = skip_canonical(text, at) + 1;
        if text[at - 1] == b'"' {
            return at;
        }
    }
}

/// The bytes of a canonical string without its escapes. `text` begins after the opening quote.
pub(super) fn content(mut text: &[u8]) -> impl Iterator<Item = u8> {
    std::iter::from_fn(move || {
        let (byte, length) = match text {
            [] | [b'"', ..] => return None,
            // Canonical text uses `\u` only for control characters, so the code unit fits in one byte.
            [b'\\', b'u', ..] => (code_unit(text)? as u8, 6),
            [b'\\', letter, ..] => {
                (SHORT_ESCAPES.iter().find(|(_, escape)| escape == letter)?.0, 2)
            }
            [byte, ..] => (*byte, 1),
        };
        text = &text[length..];
        Some(byte)
    })
}

/// Orders canonical names by UTF-16 code units, as ECMAScript does. Each begins after its opening quote.
pub(super) fn compare(left: &[u8], right: &[u8]) -> Ordering {
    let mut at = 0;
    while let Some(word) = word_at(left, at)
        && word_at(right, at) == Some(word)
        && first_special(word).is_none()
    {
        at += 8;
    }
    content(&left[at..]).map(rank).cmp(content(&right[at..]).map(rank))
}

/// As [`compare`], with a name that has no escapes.
pub(super) fn compare_with(canonical: &[u8], name: &str) -> Ordering {
    content(canonical).map(rank).cmp(name.bytes().map(rank))
}

/// The first eight bytes of a canonical name. Where these numbers differ, they order as [`compare`] does.
pub(super) fn sort_key(name: &[u8]) -> u64 {
    let mut key = [0; 8];
    key.iter_mut().zip(content(name)).for_each(|(place, byte)| *place = rank(byte));
    u64::from_be_bytes(key)
}

/// The [`sort_key`] of a name that has this [`short_length`], if it begins with ASCII.
#[inline(always)]
pub(super) fn short_sort_key(window: &StringWindow, length: usize) -> Option<u64> {
    let word = word_at(window, 1)?;
    let content = length - 2;
    // The first byte of the name is the lowest byte of `word`. Clear the closing quote and the bytes after it.
    let key = if content < 8 { word & ((1 << (8 * content)) - 1) } else { word };
    // A byte with its high bit set is not ASCII, and may need `rank`. The swap makes the first byte the most
    // significant one, as in `sort_key`.
    (key & HIGH_BITS == 0).then_some(key.swap_bytes())
}

/// Maps a byte of UTF-8 so that bytes compare in the order of UTF-16. The orders differ only for U+E000 to U+FFFF,
/// which come last in UTF-16. In UTF-8 those begin with 0xEE or 0xEF, so these two are moved above all other bytes.
fn rank(byte: u8) -> u8 {
    if matches!(byte, 0xee | 0xef) { byte + 0x10 } else { byte }
}

/// The index of the first quote, backslash or control character in eight bytes.
#[inline(always)]
fn first_special(word: u64) -> Option<usize> {
    // A subtraction sets the high bit of a byte that is too small. Its borrow affects only later bytes.
    // With bit 1 flipped, the quote is 0x20, and so follows the control characters.
    let quote_or_control = (word ^ (ONES * 2)).wrapping_sub(ONES * 0x21);
    let backslash = (word ^ (ONES * b'\\' as u64)).wrapping_sub(ONES);
    // `!word` excludes the bytes that are not ASCII, whose high bit was set before the subtraction. The lowest bit
    // that remains is in the first special byte, because the word is little-endian.
    match (quote_or_control | backslash) & !word & HIGH_BITS {
        0 => None,
        found => Some(found.trailing_zeros() as usize / 8),
    }
}

/// Reads `\uXXXX`.
#[inline]
fn code_unit(text: &[u8]) -> Option<u16> {
    let [b'\\', b'u', digits @ ..] = text.first_chunk::<6>()? else { return None };
    digits
        .iter()
        .try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
}

fn push_character(character: char, out: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    if !matches!(character, '"' | '\\' | ..' ') {
        let mut bytes = [0; 4];
        let length = character.encode_utf8(&mut bytes).len();
        return append_of(&bytes, length, out);
    }
    let byte = character as u8;
    match SHORT_ESCAPES.iter().find(|(escaped, _)| *escaped == byte) {
        Some((_, letter)) => out.extend_from_slice(&[b'\\', *letter]),
        None => {
            out.extend_from_slice(b"\\u00");
            out.extend([byte >> 4, byte & 15].map(|digit| DIGITS[usize::from(digit)]));
        }
    }
}
