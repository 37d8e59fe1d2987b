//! Finds every piece of an export's text that may be a key, whatever the layout of the file is.
//!
//! This is a safety net for `keys reconcile`: a key that appears anywhere in the file is not freed, even if it
//! is outside the column of keys.
//!
//! The gateway has only digests of keys, so the text cannot be searched for them. Each piece is hashed
//! instead. To try all substrings would take 255 hashes for each byte, and would find `order-7` in
//! `order-70`. So a piece never begins or ends between two letters or digits. Only the few rows that were
//! not understood are also searched with [`each_substring`].

use std::collections::VecDeque;
use std::io::{self, Read};

use oncegate_core::key::KEY_BYTES_MAX;

use super::spelling::each_key;

/// The bytes that separate words. Few keys contain them.
const SEPARATORS: &[u8] = b" ,;|\"";
/// A key may contain separators, so runs of up to this many words are tried too.
const PHRASE_WORDS_MAX: usize = 8;
/// A longer line is searched in parts that overlap.
const LINE_BYTES_MAX: usize = 16 << 10;
/// Shorter substrings are not tried, because a short key may occur inside other values by chance.
const SUBSTRING_BYTES_MIN: usize = 8;

/// Is called with each piece.
pub(in crate::cli::keys) type Visit<'a> = &'a dyn Fn(&str);

/// Passes a text on unchanged, and searches it. The text must end with a line break.
pub(super) struct Searched<'a, R> {
    inner: R,
    visit: Option<Visit<'a>>,
    /// The current run of printable ASCII. Keys contain no other bytes, so any other byte ends the run.
    line: String,
}

impl<'a, R> Searched<'a, R> {
    pub(super) fn new(inner: R, visit: Option<Visit<'a>>) -> Self {
        Self { inner, visit, line: String::new() }
    }
}

impl<R: Read> Read for Searched<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(buffer)?;
        let Some(visit) = self.visit else { return Ok(read) };
        for byte in &buffer[..read] {
            if !(0x20..=0x7e).contains(byte) {
                search_line(&self.line, visit);
                self.line.clear();
                continue;
            }
            self.line.push(char::from(*byte));
            if self.line.len() == LINE_BYTES_MAX {
                search_line(&self.line, visit);
                self.line.drain(..LINE_BYTES_MAX - KEY_BYTES_MAX);
            }
        }
        Ok(read)
    }
}

/// Calls `visit` with each substring that is long enough not to match a key by chance.
pub(in crate::cli::keys) fn each_substring(text: &str, visit: Visit<'_>) {
    for start in 0..text.len() {
        let ends = start + SUBSTRING_BYTES_MIN..=text.len().min(start + KEY_BYTES_MAX);
        ends.filter_map(|end| text.get(start..end)).for_each(|piece| offer(piece, visit));
    }
}

fn search_line(line: &str, visit: Visit<'_>) {
    // Where the latest words begin.
    let mut starts = VecDeque::new();
    let mut start = 0;
    for word in line.as_bytes().split(|byte| SEPARATORS.contains(byte)) {
        let end = start + word.len();
        if !word.is_empty() {
            search_word(&line[start..end], visit);
            starts.iter().for_each(|first| offer(&line[*first..end], visit));
            starts.push_front(start);
            starts.truncate(PHRASE_WORDS_MAX - 1);
        }
        start = end + 1;
    }
}

fn search_word(word: &str, visit: Visit<'_>) {
    let bytes = word.as_bytes();
    // In a table's border, such as `-----+-----`, every position is an edge, so every substring would be tried.
    if !bytes.iter().any(u8::is_ascii_alphanumeric) {
        return offer(word, visit);
    }
    let splits_alphanumerics = |at: usize| {
        (1..bytes.len()).contains(&at) && bytes[at - 1..=at].iter().all(u8::is_ascii_alphanumeric)
    };
    let edges: Vec<usize> = (0..=bytes.len()).filter(|at| !splits_alphanumerics(*at)).collect();
    for (index, start) in edges.iter().enumerate() {
        let ends = edges[index + 1..].iter().take_while(|end| *end - start <= KEY_BYTES_MAX);
        ends.for_each(|end| offer(&word[*start..*end], visit));
    }
}

fn offer(piece: &str, visit: Visit<'_>) {
    if piece.len() <= KEY_BYTES_MAX {
        each_key(piece, &mut |key: &str| visit(key));
    }
}
