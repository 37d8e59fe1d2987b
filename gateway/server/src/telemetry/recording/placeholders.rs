//! Placeholders that replace secrets in recorded requests. Equal values get the same placeholder, and different
//! values different ones. A placeholder has the format of its value, so that a plugin which checks the format
//! accepts it.
//!
//! A placeholder is computed from its value, so only digests need to be remembered, to avoid collisions. After
//! the memory limit is reached, equal values still get the same placeholder, but two short new values may share
//! one.

use std::collections::{HashMap, HashSet};

use serde::de::IgnoredAny;
use sha2::{Digest, Sha256};

/// How many random candidates are tried. If none is free, which can happen for a single digit, each
/// further attempt makes the last candidate one character longer.
const TRIES: u32 = 64;
/// The memory for one value in `given` and `taken` together, just after the tables have grown.
const BYTES_PER_VALUE: usize = 64;

/// Omits letters that some encodings lack.
const LETTERS: &[u8] = b"abcdefghjkmnpqrstvwxyz";
const HEX_LETTERS: &[u8] = b"abcdef";

/// The placeholders of one recording. They reveal no value without `secret`, which is never stored.
pub(super) struct Placeholders {
    secret: [u8; 32],
    /// The attempt that gave each value its placeholder, by the digest of the value.
    given: HashMap<u64, u32>,
    /// The digests of the placeholders that are in use.
    taken: HashSet<u64>,
    bytes_max: usize,
}

impl Placeholders {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { secret: rand::random(), given: HashMap::new(), taken: HashSet::new(), bytes_max }
    }

    /// The memory of what is remembered.
    pub(super) fn bytes(&self) -> usize {
        self.given.len() * BYTES_PER_VALUE
    }

    /// The placeholder for `value`. That of a JSON number is a number too, so it keeps the `e` of an exponent.
    pub(super) fn of(&mut self, value: &str) -> String {
        if value.is_empty() {
            return String::new();
        }
        let digest = self.short_digest(value);
        if let Some(attempt) = self.given.get(&digest) {
            return self.candidate(value, *attempt);
        }
        let mut attempt = 0;
        loop {
            let placeholder = self.candidate(value, attempt);
            let placeholder_digest = self.short_digest(&placeholder);
            if placeholder != value && !self.taken.contains(&placeholder_digest) {
                if self.bytes() < self.bytes_max {
                    self.taken.insert(placeholder_digest);
                    self.given.insert(digest, attempt);
                }
                return placeholder;
            }
            attempt += 1;
        }
    }

    fn candidate(&self, value: &str, attempt: u32) -> String {
        let seed = attempt.min(TRIES - 1);
        let mut text = with_same_format(value, !is_number(value), self.random_bytes(value, seed));
        let padding = "1".repeat((attempt - seed) as usize);
        // The padding goes before the first digit of a number, so that `0` and `-0` stay valid.
        let sign = usize::from(text.starts_with('-'));
        let has_digit = text[sign..].starts_with(|character: char| character.is_ascii_digit());
        text.insert_str(if has_digit { sign } else { text.len() }, &padding);
        text
    }

    fn short_digest(&self, text: &str) -> u64 {
        u64::from_le_bytes(self.digest(text, u64::MAX).as_chunks().0[0])
    }

    fn random_bytes<'a>(&'a self, value: &'a str, attempt: u32) -> impl Iterator<Item = u8> + 'a {
        let block = move |number: u64| self.digest(value, (number << 8) | u64::from(attempt));
        (0..).flat_map(block)
    }

    fn digest(&self, value: &str, number: u64) -> [u8; 32] {
        let hasher = Sha256::new().chain_update(self.secret).chain_update(number.to_le_bytes());
        hasher.chain_update(value).finalize().into()
    }
}

/// Replaces digits with digits and letters with letters. Punctuation stays.
fn with_same_format(
    value: &str,
    with_letters: bool,
    mut random_bytes: impl Iterator<Item = u8>,
) -> String {
    let is_hex = !value
        .chars()
        .any(|character| character.is_ascii_alphabetic() && !character.is_ascii_hexdigit());
    let letters = if is_hex { HEX_LETTERS } else { LETTERS };
    let is_uuid = is_uuid(value);
    let mut has_digit = false;
    // How many characters of a percent-encoded byte are still to come.
    let mut escape_left = 0;
    let replace = |(at, letter): (usize, char)| {
        // Keep the version and variant of a UUID, and percent-encoded bytes.
        if (is_uuid && matches!(at, 14 | 19)) || escape_left > 0 {
            escape_left = escape_left.max(1) - 1;
            return letter;
        }
        let mut one_of = |all: &[u8]| {
            let byte = random_bytes.next().unwrap_or_default();
            all.get(usize::from(byte) % all.len()).copied().map_or(letter, char::from)
        };
        match letter {
            '%' => {
                escape_left = 2;
                letter
            }
            // Keep leading zeros, and add no new one.
            '0' if !has_digit => letter,
            '0'..='9' if !has_digit => {
                has_digit = true;
                one_of(b"123456789")
            }
            '0'..='9' => one_of(b"0123456789"),
            'a'..='z' if with_letters => one_of(letters),
            'A'..='Z' if with_letters => one_of(letters).to_ascii_uppercase(),
            letter if letter.is_ascii() => letter,
            _ => one_of(letters),
        }
    };
    value.chars().enumerate().map(replace).collect()
}

fn is_number(value: &str) -> bool {
    value.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && serde_json::from_str::<IgnoredAny>(value).is_ok()
}

fn is_uuid(value: &str) -> bool {
    let bytes = value.as_bytes();
    bytes.len() == 36 && [8, 13, 18, 23].iter().all(|at| bytes[*at] == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_stay_equal_and_different_ones_different() {
        let mut placeholders = Placeholders::new(usize::MAX);
        let values: Vec<String> = (0..300).map(|number| number.to_string()).collect();
        let placeholder: Vec<String> = values.iter().map(|value| placeholders.of(value)).collect();
        let again: Vec<String> = values.iter().map(|value| placeholders.of(value)).collect();
        assert_eq!(placeholder, again);
        assert_eq!(placeholder.iter().collect::<HashSet<_>>().len(), placeholder.len());
        assert!(placeholder.iter().zip(&values).all(|(placeholder, value)| placeholder != value));
    }

    #[test]
    fn a_placeholder_has_the_format_of_its_value() {
        let mut placeholders = Placeholders::new(usize::MAX);
        let id = placeholders.of("8e03978e-40d5-43dd-bc93-6894a57f9324");
        assert!(id.len() == 36 && &id[14..15] == "4" && &id[19..20] == "b", "{id}");
        assert!(
            id.chars()
                .all(|character| character == '-' || matches!(character, '0'..='9' | 'a'..='f')),
            "{id}"
        );
        let escaped = placeholders.of("a%20z");
        assert!(escaped.len() == 5 && &escaped[1..4] == "%20", "{escaped}");
        for number in ["-12.50", "-0", "1e5", "7", "0.5e-7", "9007199254740993"] {
            let placeholder = placeholders.of(number);
            assert!(
                serde_json::from_str::<serde_json::Number>(&placeholder).is_ok(),
                "{number}: {placeholder}"
            );
        }
        assert_eq!(placeholders.of(""), "");
        assert_eq!(placeholders.of("é").chars().count(), 1);
    }

    #[test]
    fn values_beyond_the_memory_are_still_replaced_and_stay_equal() {
        let mut placeholders = Placeholders::new(10 * BYTES_PER_VALUE);
        let values: Vec<String> = (0..300).map(|number| number.to_string()).collect();
        let first: Vec<String> = values.iter().map(|value| placeholders.of(value)).collect();
        for (value, first) in values.iter().zip(&first) {
            assert!(first != value && *first == placeholders.of(value));
        }
        assert_eq!((placeholders.given.len(), placeholders.taken.len()), (10, 10));
    }
}
