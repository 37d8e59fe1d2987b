//! Collects the *unexplained* rows of an export: those that match none of the gateway's records, and those that
//! repeat a key more often than it was executed.
//!
//! Such a row may be an executed key that a program has changed, for example by dropping a leading zero. The real
//! key then seems to be absent and could be freed, so the operator must see these rows.

use std::collections::HashSet;
use std::fmt;

/// How much of a value a message shows.
const VALUE_CHARS_SHOWN: usize = 80;

/// Where a row is in the file, such as `("line", 7)`.
pub(super) type Place = (&'static str, u64);

#[derive(Debug, Default)]
pub(in crate::cli::keys) struct Unexplained {
    pub(in crate::cli::keys) rows: u64,
    /// How many of these rows repeat a known key.
    pub(in crate::cli::keys) repeated: u64,
    /// Examples to show: the first rows, and the first row of each length, because a changed key often has an
    /// unusual length.
    pub(in crate::cli::keys) kept: Vec<Row>,
    /// The lengths of the values seen so far.
    lengths: HashSet<usize>,
}

#[derive(Debug)]
pub(in crate::cli::keys) struct Row {
    pub(super) place: Place,
    /// As it was read.
    pub(in crate::cli::keys) value: String,
    pub(super) is_repeated: bool,
}

impl Unexplained {
    pub(super) fn add(&mut self, row: Row, rows_kept: usize) {
        self.rows += 1;
        self.repeated += u64::from(row.is_repeated);
        if self.lengths.insert(row.value.len()) || self.kept.len() < rows_kept {
            self.kept.push(row);
        }
    }

    pub(super) fn append(&mut self, mut other: Self) {
        self.rows += other.rows;
        self.repeated += other.repeated;
        self.kept.append(&mut other.kept);
    }

    /// At most `count` rows, in the order of the file, with as many different lengths as possible.
    pub(in crate::cli::keys) fn examples(&self, count: usize) -> Vec<&Row> {
        let mut lengths = HashSet::new();
        let (mut rows, others): (Vec<&Row>, Vec<&Row>) =
            self.kept.iter().partition(|row| lengths.insert(row.value.len()));
        rows.extend(others);
        rows.truncate(count);
        rows.sort_by_key(|row| row.place);
        rows
    }
}

impl fmt::Display for Row {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: String = self.value.chars().take(VALUE_CHARS_SHOWN).collect();
        let more = if shown.len() < self.value.len() { "…" } else { "" };
        let repeated = if self.is_repeated { " (repeated)" } else { "" };
        write!(out, "{} {}: {shown:?}{more}{repeated}", self.place.0, self.place.1)
    }
}
