//! The JSON parser that turns a body into its canonical text in one pass, in the form that `compact` describes.
//!
//! Each method takes the position of what it reads, and returns the position after it. `None` means an error, and ends
//! the reading. Keys and fingerprints of stored records depend on every byte of the result, and on which error comes
//! first, so neither may change.
//!
//! Strings, numbers and members each have an inlined fast path for the usual case, and a method `any_…` for the rest.

use super::copy::{SLACK_BYTES, append, append_of};
use super::flaw::{DEPTH_MAX, Flaw, JsonError};
use super::members::{self, Member};
use super::{compact, number, string};
use crate::body::yielding;
use crate::json_scanner::{Scanner, is_space};

/// Positions in the text have 32 bits. The highest `max_body` is far below this.
const DOCUMENT_BYTES_MAX: usize = 1 << 30;
/// The initial capacity of `Writer::members`.
const MEMBERS_USUAL: usize = 32;
/// From this many members on, a document counts as very wide, and steps are taken to limit its memory.
const MEMBERS_WIDE: usize = 4096;
/// From this size of the input on, `out` and `moved` begin with enough capacity for the worst case. Capacity that is
/// not used takes no memory, but each step of growth would leave a copy.
const LARGE_BYTES_MIN: usize = 1 << 20;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// What Python's `json` writes and reads for numbers that JSON lacks.
const NOT_FINITE: [&[u8]; 3] = [b"NaN", b"Infinity", b"-Infinity"];

/// The name of a member whose own name has half a surrogate pair. Its value is opaque, and covers
/// the real name.
const UNWRITABLE_NAME: &[u8] = "\"\u{fffd}\":".as_bytes();

/// `KEEPS` says whether the output is kept. If not, the writer only validates the text, and `out` has just the field
/// names of the open objects, which are needed to find a repeated name.
struct Writer<'a, const KEEPS: bool> {
    text: &'a [u8],
    /// Whether all of `text` is UTF-8. If not, each string is checked.
    is_utf_8: bool,
    /// Whether a value without a canonical form becomes an opaque value (a digest), instead of ending the reading.
    is_lenient: bool,
    /// The error for the first flaw, at which a strict reading stops.
    error: Option<JsonError>,
    out: Vec<u8>,
    /// The second buffer, in which the module `members` sorts objects.
    moved: Vec<u8>,
    /// The members of all open objects.
    members: Vec<Member>,
}

/// The compact text of exactly one value, and the error of its first flaw. Without `is_lenient`, the
/// reading fails with that error.
pub(super) fn write(
    text: &[u8],
    is_lenient: bool,
) -> Result<(Vec<u8>, Option<JsonError>), JsonError> {
    if text.len() > DOCUMENT_BYTES_MAX {
        return Err(JsonError::NotJson);
    }
    let mut writer = Writer::<true>::new(text, is_lenient);
    let ended = writer.document();
    let Writer { error, mut out, moved, members, .. } = writer;
    drop(members);
    ended.ok_or(error.unwrap_or(JsonError::NotJson))?;
    if !moved.is_empty() {
        let outermost = out.clone();
        out.clear();
        out.reserve_exact(outermost.len() + moved.len());
        compact::inline_moved(&outermost, &moved, &mut out);
    }
    Ok((out, error))
}

/// Whether the text is exactly one value without flaws.
pub(crate) fn is_flawless(text: &[u8]) -> bool {
    text.len() <= DOCUMENT_BYTES_MAX && Writer::<false>::new(text, false).document().is_some()
}

impl<'a, const KEEPS: bool> Writer<'a, KEEPS> {
    fn new(text: &'a [u8], is_lenient: bool) -> Self {
        let (out_bytes, moved_bytes) = match text.len() {
            _ if !KEEPS => (0, 0),
            bytes @ ..LARGE_BYTES_MIN => (bytes, bytes + 2 * SLACK_BYTES),
            bytes => (2 * bytes, 2 * bytes),
        };
        Self {
            text,
            // Unlike `str::from_utf8`, this uses vector instructions for text with accents too.
            is_utf_8: encoding_rs::Encoding::utf8_valid_up_to(text) == text.len(),
            is_lenient,
            error: None,
            out: Vec::with_capacity(out_bytes + 2 * SLACK_BYTES),
            moved: Vec::with_capacity(moved_bytes),
            members: Vec::with_capacity(MEMBERS_USUAL),
        }
    }

    fn document(&mut self) -> Option<()> {
        let mut start = 0;
        if self.text.starts_with(BYTE_ORDER_MARK) {
            self.tolerate(JsonError::NotJson)?;
            start = BYTE_ORDER_MARK.len();
        }
        let end = self.value(start, 0)?;
        self.peek(end).is_none().then_some(())
    }

    /// The next byte that is no white space, and its position.
    #[inline(always)]
    fn peek(&self, mut at: usize) -> Option<(u8, usize)> {
        while at < self.text.len() {
            let byte = self.text[at];
            if byte > b' ' || !is_space(&byte) {
                return Some((byte, at));
            }
            at += 1;
        }
        None
    }

    /// `depth` is the number of arrays and objects around the value.
    #[inline(always)]
    fn value(&mut self, at: usize, depth: u32) -> Option<usize> {
        yielding::step();
        let (first, at) = self.peek(at)?;
        let written = self.out.len();
        let end = match first {
            b'"' => self.string(at),
            b'0'..=b'9' => self.number(at, 0),
            b'{' if depth < DEPTH_MAX => self.object(at, depth + 1),
            b'[' if depth < DEPTH_MAX => self.array(at, depth + 1),
            b't' => self.word(at, b"true"),
            b'f' => self.word(at, b"false"),
            b'n' => self.word(at, b"null"),
            b'-' if self.text.get(at + 1)?.is_ascii_digit() => self.number(at, 1),
            _ => self.flawed_value(at),
        };
        if !KEEPS {
            self.out.truncate(written);
        }
        end
    }

    fn array(&mut self, mut at: usize, depth: u32) -> Option<usize> {
        self.out.push(b'[');
        if let (b']', end) = self.peek(at + 1)? {
            self.out.push(b']');
            return Some(end + 1);
        }
        loop {
            let end = self.value(at + 1, depth)?;
            let (next, end) = self.peek(end)?;
            if KEEPS {
                self.out.push(next);
            }
            match next {
                b',' => at = end,
                b']' => return Some(end + 1),
                _ => return None,
            }
        }
    }

    fn object(&mut self, mut at: usize, depth: u32) -> Option<usize> {
        self.out.push(b'{');
        if let (b'}', end) = self.peek(at + 1)? {
            self.out.push(b'}');
            return Some(end + 1);
        }
        let first = self.members.len();
        loop {
            let end = self.member(at + 1, depth)?;
            let next;
            (next, at) = self.peek(end)?;
            match next {
                b',' => {}
                b'}' => break,
                _ => return None,
            }
            // When only validating, look for a repeated name each time that a very wide object has doubled. The
            // shortest members take the most memory for their size, and their names soon repeat.
            let count = self.members.len() - first;
            if !KEEPS
                && count >= MEMBERS_WIDE
                && count.is_power_of_two()
                && members::has_repeated(&mut self.members[first..], &self.out)
            {
                return None;
            }
        }
        let has_repeated = match KEEPS {
            true => members::close(&mut self.members[first..], &mut self.out, &mut self.moved),
            false => members::has_repeated(&mut self.members[first..], &self.out),
        };
        if has_repeated {
            self.tolerate(JsonError::DuplicateName)?;
        }
        self.members.truncate(first);
        Some(at + 1)
    }

    #[inline(always)]
    fn member(&mut self, at: usize, depth: u32) -> Option<usize> {
        let (b'"', at) = self.peek(at)? else { return None };
        let start = self.out.len();
        let (key, end) = if let Some((window, length)) = self.short_string(at)
            && window[length] == b':'
            && let Some(key) = string::short_sort_key(window, length)
        {
            append_of(window, length + 1, &mut self.out);
            (key, self.value(at + length + 1, depth)?)
        } else {
            self.any_member(at, depth)?
        };
        self.out.push(b',');
        if self.members.len() == MEMBERS_WIDE {
            // Grow only once, for the most members that the rest of the text can hold. See `LARGE_BYTES_MIN`.
            self.members.reserve_exact((self.text.len() - at) / r#""":0,"#.len());
        }
        self.members.push(Member { key, start: start as u32, end: self.out.len() as u32 });
        Some(end)
    }

    /// Reads a member that the fast path cannot. Returns the sort key of its name, and the position after its value.
    #[inline(never)]
    fn any_member(&mut self, at: usize, depth: u32) -> Option<(u64, usize)> {
        let start = self.out.len();
        let name_end = self.any_string::<true>(at)?;
        let (b':', colon) = self.peek(name_end)? else { return None };
        self.out.push(b':');
        let end = self.value(colon + 1, depth)?;
        if self.out[start] == compact::MARK {
            self.replace_flawed_name(start)?;
        }
        Some((string::sort_key(&self.out[start + 1..]), end))
    }

    #[cold]
    fn replace_flawed_name(&mut self, start: usize) -> Option<()> {
        let name = compact::Token::read(&self.out[start..]);
        // A name that is not UTF-8 ends the reading. A parser that drops invalid bytes could mistake it for the name
        // of the field that has the idempotency key.
        (name.flaw() == Some(Flaw::Unwritable)).then_some(())?;
        let (name, rest) = self.out[start..].split_at(name.size());
        let both = [name, &rest[1..]].into_iter();
        let (kind, payload) = compact::opaque_array(Flaw::Unwritable, both, &self.moved);
        self.out.truncate(start);
        self.out.extend_from_slice(UNWRITABLE_NAME);
        compact::push(kind, &payload, &mut self.out);
        Some(())
    }

    #[inline(always)]
    fn string(&mut self, start: usize) -> Option<usize> {
        let Some((window, length)) = self.short_string(start) else {
            return self.any_string::<KEEPS>(start);
        };
        append_of(window, length, &mut self.out);
        Some(start + length)
    }

    /// The usual string, which is short and canonical already: the bytes from its start, and its length.
    #[inline(always)]
    fn short_string(&self, start: usize) -> Option<(&'a string::StringWindow, usize)> {
        let window = self.text[start..].first_chunk().filter(|_| self.is_utf_8)?;
        Some((window, string::short_length(window)?))
    }

    #[inline(never)]
    fn any_string<const COPIES: bool>(&mut self, start: usize) -> Option<usize> {
        let text = self.text;
        let out_start = self.out.len();
        let mut flaw = None;
        let mut copied = start;
        let mut at = string::skip_canonical(text, start + 1);
        while *text.get(at)? != b'"' {
            yielding::step();
            match COPIES {
                true => append(&text[copied..], at - copied, &mut self.out),
                false => self.out.truncate(out_start),
            }
            let (length, is_character) = string::copy_escape(&text[at..], &mut self.out)?;
            if !is_character {
                flaw = Some(Flaw::Unwritable);
            }
            copied = at + length;
            at = string::skip_canonical(text, copied);
        }
        if COPIES {
            append(&text[copied..], at + 1 - copied, &mut self.out);
        }
        if !self.is_utf_8 && str::from_utf8(&text[start..at]).is_err() {
            flaw = Some(Flaw::NotJson);
        }
        let Some(flaw) = flaw else { return Some(at + 1) };
        self.out.truncate(out_start);
        self.opaque(flaw, start, at + 1)
    }

    /// `first` is the position of the first digit, from the number's start.
    #[inline(always)]
    fn number(&mut self, start: usize, first: usize) -> Option<usize> {
        if let Some(window) = self.text[start..].first_chunk()
            && let Some((canonical_length, length)) = number::short(window, first)
        {
            append_of(window, canonical_length, &mut self.out);
            return Some(start + length);
        }
        self.any_number(start)
    }

    #[inline(never)]
    fn any_number(&mut self, start: usize) -> Option<usize> {
        let end = Scanner::starting_at(self.text, start).value()?.end;
        match compact::push_number(&self.text[start..end], &mut self.out) {
            Some(()) => Some(end),
            None => self.opaque(Flaw::Unwritable, start, end),
        }
    }

    #[inline(always)]
    fn word(&mut self, at: usize, word: &[u8]) -> Option<usize> {
        self.out.extend_from_slice(word);
        self.text[at..].starts_with(word).then_some(at + word.len())
    }

    #[cold]
    fn flawed_value(&mut self, at: usize) -> Option<usize> {
        if matches!(self.text[at], b'[' | b'{') {
            self.tolerate(JsonError::TooDeep)?;
            let end = Scanner::starting_at(self.text, at).value()?.end;
            return self.opaque(Flaw::TooDeep, at, end);
        }
        let word = NOT_FINITE.iter().find(|word| self.text[at..].starts_with(word))?;
        self.opaque(Flaw::NotJson, at, at + word.len())
    }

    fn opaque(&mut self, flaw: Flaw, start: usize, end: usize) -> Option<usize> {
        self.tolerate(JsonError::NotJson)?;
        compact::push_opaque(flaw, &self.text[start..end], &mut self.out);
        Some(end)
    }

    /// Notes a flaw. `None` if the reading ends there.
    fn tolerate(&mut self, error: JsonError) -> Option<()> {
        self.error.get_or_insert(error);
        self.is_lenient.then_some(())
    }
}
