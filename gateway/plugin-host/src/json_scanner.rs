//! Finds where the values in JSON text begin and end, without decoding or copying them.
//!
//! `plugins/built-in/crates/rpc` compiles this file too. So it may use only `std` and `memchr`, and after a
//! change you must run `make plugins`.

use std::ops::Range;

use memchr::memchr2;

/// The position of one value in the text.
pub(crate) type Span = Range<usize>;

/// A cursor in JSON text. Its methods return `None` where the grammar is violated. Inside strings, escapes and
/// control characters are not validated.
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

    /// Skips an array or object, and calls `each` with the name and the value of each child. The children
    /// themselves are not checked: see [`Self::unchecked_value`].
    pub(crate) fn children(&mut self, each: &mut dyn FnMut(Option<Span>, Span)) -> Option<()> {
        let closer = if self.token(b'[') { b']' } else { self.token(b'{').then_some(b'}')? };
        if self.token(closer) {
            return Some(());
        }
        loop {
            let name = if closer == b'}' { Some(self.name()?) } else { None };
            each(name, self.unchecked_value()?);
            if !self.token(b',') {
                return self.token(closer).then_some(());
            }
        }
    }

    /// Skips one value by counting its brackets. Any word passes as a scalar, such as Python's `NaN`.
    fn unchecked_value(&mut self) -> Option<Span> {
        let (first, start) = (self.peek()?, self.at);
        match first {
            b'"' => self.string()?,
            b'[' | b'{' => self.unchecked_container()?,
            _ => self.run(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte))?,
        }
        Some(start..self.at)
    }

    /// Skips an array or object. It only counts brackets outside strings, and does not check that they match.
    fn unchecked_container(&mut self) -> Option<()> {
        let (mut at, mut depth) = (self.at, 0_usize);
        loop {
            match self.text.get(at)? {
                // Stop on the closing quote, because the loop adds 1.
                b'"' => at = end_of_string(self.text, at)? - 1,
                b'[' | b'{' => depth += 1,
                b']' | b'}' if depth == 1 => break,
                b']' | b'}' => depth -= 1,
                _ => {}
            }
            at += 1;
        }
        self.at = at + 1;
        Some(())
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

/// The offset just after the closing quote of the string whose opening quote is at `start`. `None` if the
/// string does not end.
fn end_of_string(text: &[u8], start: usize) -> Option<usize> {
    // Most strings, and most runs of text between escapes, are so short that `memchr2` would not pay off. So it
    // is used only after this many bytes without a quote or backslash.
    const SHORT_BYTES: usize = 32;
    let (mut at, mut run_start) = (start + 1, start);
    loop {
        match text.get(at)? {
            b'"' => return Some(at + 1),
            // Skip the backslash and the byte after it, which may be a quote. A new run begins here.
            b'\\' => (at, run_start) = (at + 2, at),
            _ if at - run_start < SHORT_BYTES => at += 1,
            _ => at += memchr2(b'"', b'\\', &text[at..])?,
        }
    }
}
