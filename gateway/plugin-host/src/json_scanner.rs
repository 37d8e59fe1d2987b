//! Finds where the values in JSON text begin and end, without decoding or copying them.
//!
//! `plugins/built-in/crates/rpc` compiles this file too. So it may use only `std` and `memchr`, and after a
//! change you must run `make plugins`.

use std::ops::Range;

use memchr::memchr2;

/// The position of one value in the text.
pub(crate) type Span = Range<usize>;

/// Text is searched in *words* of this many bytes, each of which is one `u64`.
const WORD_BYTES: usize = 8;
/// A word with 1 in each byte.
const ONES: u64 = u64::from_le_bytes([1; WORD_BYTES]);
/// Most strings, and most runs of text between escapes, are so short that `memchr2` would not pay off. So it is
/// used only after this many bytes without a quote or backslash.
const SHORT_BYTES: usize = 32;

/// A cursor in JSON text. Its methods return `None` where the grammar is violated. Inside strings, escapes and
/// control characters are not validated.
#[derive(Clone)]
pub(crate) struct Scanner<'a> {
    text: &'a [u8],
    at: usize,
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(text: &'a [u8]) -> Self {
        Self::starting_at(text, 0)
    }

    pub(crate) fn starting_at(text: &'a [u8], at: usize) -> Self {
        Self { text, at }
    }

    /// Skips one value, checks its grammar, and returns its span. It does not recurse, so each level of nesting
    /// costs only one byte of memory.
    pub(crate) fn value(&mut self) -> Option<Span> {
        self.peek()?;
        let start = self.at;
        // The closing bracket of each array or object that is still open, the innermost last.
        let mut closers = Vec::new();
        loop {
            match self.peek()? {
                opener @ (b'[' | b'{') => {
                    self.at += 1;
                    let closer = if opener == b'[' { b']' } else { b'}' };
                    // An empty container is a complete value. In any other, go on with its first child.
                    if !self.token(closer) {
                        closers.push(closer);
                        self.before_child(closer)?;
                        continue;
                    }
                }
                b'"' => self.string()?,
                b't' => self.word(b"true")?,
                b'f' => self.word(b"false")?,
                b'n' => self.word(b"null")?,
                _ => self.number()?,
            }
            // A value has ended, and perhaps the containers around it.
            loop {
                let Some(&closer) = closers.last() else { return Some(start..self.at) };
                if self.token(b',') {
                    self.before_child(closer)?;
                    break;
                }
                self.token(closer).then_some(())?;
                closers.pop();
            }
        }
    }

    /// Skips an array or object, calls `each` with the name and the value of each child, and returns its span. The
    /// children themselves are not checked: see [`Self::unchecked_value`].
    pub(crate) fn children(&mut self, each: &mut dyn FnMut(Option<Span>, Span)) -> Option<Span> {
        self.open(&mut |name, scanner| {
            each(name, scanner.unchecked_value()?);
            Some(())
        })
    }

    /// As [`Self::children`], but `skip_value` has to skip the value of each child. So it can open that value in
    /// the same pass.
    pub(crate) fn open(
        &mut self,
        skip_value: &mut dyn FnMut(Option<Span>, &mut Self) -> Option<()>,
    ) -> Option<Span> {
        self.peek()?;
        let start = self.at;
        let closer = if self.byte(b'[') { b']' } else { self.byte(b'{').then_some(b'}')? };
        if self.token(closer) {
            return Some(start..self.at);
        }

        loop {
            let name = if closer == b'}' { Some(self.name()?) } else { None };
            skip_value(name, self)?;
            if !self.token(b',') {
                return self.token(closer).then_some(start..self.at);
            }
        }
    }

    /// Skips one value by counting its brackets. Any word passes as a scalar, such as Python's `NaN`.
    pub(crate) fn unchecked_value(&mut self) -> Option<Span> {
        let (first, start) = (self.peek()?, self.at);
        match first {
            b'"' => self.string()?,
            b'[' | b'{' => self.at = end_of_container(self.text, start)?,
            _ => self.run(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte))?,
        }
        Some(start..self.at)
    }

    /// In an object, skips the name and the colon before the next value. In an array, does nothing.
    fn before_child(&mut self, closer: u8) -> Option<()> {
        if closer == b'}' {
            self.name()?;
        }
        Some(())
    }

    /// Skips a member's name and its colon. The span includes the quotes.
    pub(crate) fn name(&mut self) -> Option<Span> {
        (self.peek()? == b'"').then_some(())?;
        let start = self.at;
        self.string()?;
        let name = start..self.at;
        self.token(b':').then_some(name)
    }

    fn string(&mut self) -> Option<()> {
        self.at = end_of_string(self.text, self.at)?;
        Some(())
    }

    /// Skips `word`, such as `true`. `None` if the text does not continue with it.
    pub(crate) fn word(&mut self, word: &[u8]) -> Option<()> {
        self.text[self.at..].starts_with(word).then(|| self.at += word.len())
    }

    fn number(&mut self) -> Option<()> {
        self.byte(b'-');
        // No digit may follow a leading zero.
        if !self.byte(b'0') {
            self.run(u8::is_ascii_digit)?;
        }
        if self.byte(b'.') {
            self.run(u8::is_ascii_digit)?;
        }
        if self.byte(b'e') || self.byte(b'E') {
            let _is_signed = self.byte(b'+') || self.byte(b'-');
            self.run(u8::is_ascii_digit)?;
        }
        Some(())
    }

    /// Skips all consecutive bytes that satisfy `is_of_kind`. `None` if there is not at least one.
    fn run(&mut self, is_of_kind: impl Fn(&u8) -> bool) -> Option<()> {
        let count = self.text[self.at..].iter().take_while(|byte| is_of_kind(byte)).count();
        self.at += count;
        (count > 0).then_some(())
    }

    /// Skips white space, and returns the next byte.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        while self.text.get(self.at).is_some_and(is_space) {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }

    /// Skips white space, and then `expected` if it is there. Returns whether it was.
    pub(crate) fn token(&mut self, expected: u8) -> bool {
        self.peek();
        self.byte(expected)
    }

    /// Skips `expected` if it is the next byte.
    fn byte(&mut self, expected: u8) -> bool {
        let is_next = self.text.get(self.at) == Some(&expected);
        self.at += usize::from(is_next);
        is_next
    }
}

pub(crate) fn is_space(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

/// The offset just after the array or object that begins at `start`. It only counts brackets outside strings, and
/// does not check that they match.
pub(crate) fn end_of_container(text: &[u8], start: usize) -> Option<usize> {
    let mut at = start + 1;
    let mut depth = 1;
    loop {
        (at, depth) = skip_words(text, at, depth)?;

        let word_end = at + WORD_BYTES;
        while at < word_end {
            match text.get(at)? {
                // Stop on the closing quote, because the loop adds 1.
                b'"' => at = end_of_string(text, at)? - 1,
                b'[' | b'{' => depth += 1,
                b']' | b'}' if depth == 1 => return Some(at + 1),
                b']' | b'}' => depth -= 1,
                _ => {}
            }
            at += 1;
        }
    }
}

/// Skips whole words in which the container cannot end, and returns the new position and depth. It begins and ends
/// outside strings. No branch depends on a single byte, which makes it several times as fast as a loop over bytes.
fn skip_words(text: &[u8], mut at: usize, mut depth: u64) -> Option<(usize, u64)> {
    // `ONES` if the next word begins inside a string, and otherwise 0.
    let mut in_string = 0;
    let mut last_quote = at;
    while let Some(word) = word_at(text, at) {
        let quotes = marks_of(b'"', word);
        // The product has, in each byte, the number of quotes up to that byte. An odd number begins a string.
        let inside = (quotes.wrapping_mul(ONES) ^ in_string) & ONES;
        // With this bit set, square brackets become curly ones.
        let curly = word | (ONES * 0x20);
        let closers = count(marks_of(b'}', curly) & !inside);
        if closers >= depth || marks_of(b'\\', word) != 0 {
            break;
        }
        last_quote = if quotes == 0 { last_quote } else { at };
        if at - last_quote > SHORT_BYTES && in_string != 0 {
            break;
        }

        depth = depth + count(marks_of(b'{', curly) & !inside) - closers;
        in_string = (inside >> 56) * ONES;
        at += WORD_BYTES;
    }

    if in_string != 0 {
        at = end_of_string(text, at - 1)?;
    }
    Some((at, depth))
}

/// The offset just after the closing quote of the string that continues after `start`, where its opening quote
/// usually is. `None` if the string does not end.
fn end_of_string(text: &[u8], start: usize) -> Option<usize> {
    let mut at = start + 1;
    loop {
        at = next_quote_or_backslash(text, at)?;
        if text[at] == b'"' {
            return Some(at + 1);
        }
        // Skip the backslash and the byte after it, which may be a quote.
        at += 2;
    }
}

#[inline(always)]
fn next_quote_or_backslash(text: &[u8], start: usize) -> Option<usize> {
    let mut at = start;
    while at - start < SHORT_BYTES
        && let Some(word) = word_at(text, at)
    {
        let marks = marks_of(b'"', word) | marks_of(b'\\', word);
        if marks != 0 {
            return Some(at + marks.trailing_zeros() as usize / 8);
        }
        at += WORD_BYTES;
    }
    Some(at + memchr2(b'"', b'\\', text.get(at..)?)?)
}

/// The word that begins at `at`. Its first byte is the least significant one.
#[inline(always)]
pub(crate) fn word_at(text: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*text.get(at..)?.first_chunk()?))
}

/// A word with 1 where `word` has `byte`, and 0 in all other bytes.
#[inline(always)]
fn marks_of(byte: u8, word: u64) -> u64 {
    const LOW_BITS: u64 = ONES * 0x7f;
    let difference = word ^ (ONES * u64::from(byte));
    // The sum has the high bit in each byte whose low bits are not all zero. It never carries into the next byte.
    let differs = ((difference & LOW_BITS) + LOW_BITS) | difference;
    (!differs >> 7) & ONES
}

/// The number of marks in a word. The highest byte of the product is the sum of all bytes.
#[inline(always)]
fn count(marks: u64) -> u64 {
    marks.wrapping_mul(ONES) >> 56
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn end_by_single_bytes(text: &[u8]) -> Option<usize> {
        let mut depth = 0;
        let mut in_string = false;
        let mut bytes = text.iter().enumerate();
        while let Some((at, byte)) = bytes.next() {
            match (byte, in_string) {
                (b'"', _) => in_string = !in_string,
                (b'\\', true) => _ = bytes.next(),
                (b'[' | b'{', false) => depth += 1,
                (b']' | b'}', false) if depth == 1 => return Some(at + 1),
                (b']' | b'}', false) => depth -= 1,
                _ => {}
            }
        }
        None
    }

    proptest! {
        #[test]
        fn fuzz_a_container_ends_where_a_loop_over_its_bytes_ends(
            text in r#"[\[{]{1,6}([\[\]{}"]|"[\[\]{}]"|[a;=Z|#¢ݻ]{1,9}|x{45}|\\["\\n]?){0,40}[\]}]{0,20}"#,
        ) {
            let text = text.as_bytes();
            prop_assert_eq!(end_of_container(text, 0), end_by_single_bytes(text));
        }
    }
}
