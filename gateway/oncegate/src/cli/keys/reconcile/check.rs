//! Decides whether `keys reconcile` may free the keys that are absent from a file of executed keys. It does no I/O.
//!
//! A freed key runs again on its next retry. Its absence proves that it never ran only if the file is complete,
//! and each row is *explained*: the row has the key of a record, or the operator has accepted it. No message names
//! an option that overrides a check, because the reader would try it first.

use std::collections::HashSet;
use std::fmt::Write as _;

use oncegate_server::KeyDigest;

use super::records::Control;
use crate::cli::keys::arguments::format_time;
use crate::cli::keys::export::Export;

/// How many unexplained rows a message shows, without `--all`.
const ROWS_SHOWN: usize = 10;
/// How many unexplained rows are kept in memory, from which the shown ones are chosen.
const ROWS_KEPT: usize = 1000;

/// The options of `keys reconcile` that affect the checks. `lists_all` is `--all`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Checks {
    pub(super) expect_keys: Option<u64>,
    pub(super) accept_unexplained: Option<u64>,
    pub(super) trust_file: bool,
    pub(super) lists_all: bool,
}

impl Checks {
    /// How many unexplained rows the reader of the file must keep. Rows that the operator accepts are all
    /// needed, because they are later searched for keys.
    pub(super) fn rows_kept(&self) -> usize {
        let accepted = self.accept_unexplained.and_then(|rows| usize::try_from(rows).ok());
        if self.lists_all { usize::MAX } else { accepted.unwrap_or_default().max(ROWS_KEPT) }
    }

    /// Refuses a file that has another number of rows than the upstream has counted.
    pub(super) fn count(&self, export: &Export) -> Result<(), String> {
        let rows = export.keys + export.without_key;
        match self.expect_keys.filter(|expected| *expected != rows) {
            Some(expected) => Err(format!(
                "has {rows} keys, and --expect-keys says {expected}. Nothing was changed. Export \
                 the keys and count them again. A header row that is not recognised counts as a \
                 key, unless you give its title with --column"
            )),
            None => Ok(()),
        }
    }

    /// Refuses a file if the absence of a key from it may prove nothing. `unsettled` are the keys of the
    /// operation's unknown outcomes. `controls` are its finished executions in the period that the file covers.
    pub(super) fn before_freeing(
        &self,
        export: &Export,
        unsettled: &HashSet<KeyDigest>,
        controls: &[Control],
    ) -> Result<(), String> {
        let doubt = not_understood(export)
            .or_else(|| incomplete(export, unsettled, controls).filter(|_| !self.trust_file))
            .or_else(|| self.uncounted(export).filter(|_| !self.trust_file))
            .or_else(|| self.not_accepted(export));
        match doubt {
            Some(doubt) => Err(format!("{doubt}{}\nNothing was changed.", self.listed(export))),
            None => Ok(()),
        }
    }

    /// A message if the file does not show where it ends, and `--expect-keys` does not confirm its length.
    fn uncounted(&self, export: &Export) -> Option<String> {
        let sign = export.open_end.as_ref().filter(|_| self.expect_keys.is_none())?;
        Some(format!(
            "it may be cut short: {sign}. Count the rows in the upstream's own data, and give \
             that number with --expect-keys. Do not count the rows of the file."
        ))
    }

    fn not_accepted(&self, export: &Export) -> Option<String> {
        let rows = export.unexplained_rows();
        if rows == 0 || self.accept_unexplained == Some(rows) {
            return None;
        }
        let accepted = self.accept_unexplained.map(|count| format!(", and you accepted {count}"));
        Some(format!(
            "unexplained rows: {rows}{}. Each of them may be a damaged form of a key that was \
             executed, and that key must not be freed.\nCompare them with the upstream's data. A \
             spreadsheet drops leading zeros and rounds long numbers: export again, and do not \
             save the file in another application. If the rows are right, see \"Unexplained \
             rows\" in `oncegate keys reconcile --help`.",
            accepted.unwrap_or_default()
        ))
    }

    /// The unexplained rows as they were read, each on a line of its own.
    fn listed(&self, export: &Export) -> String {
        let mut text = String::new();
        if export.without_key > 0 {
            _ = write!(text, "\nrows without a key: {}", export.without_key);
        }
        let unexplained = &export.unexplained;
        if unexplained.repeated > 0 {
            _ = write!(
                text,
                "\nrows that repeat a key: {}. If pages of the export overlap, other rows may be missing",
                unexplained.repeated
            );
        }
        if unexplained.rows > unexplained.repeated {
            let unmatched = unexplained.rows - unexplained.repeated;
            _ = write!(text, "\nrows that match no record: {unmatched}");
        }
        let rows = unexplained.examples(if self.lists_all { usize::MAX } else { ROWS_SHOWN });
        for row in &rows {
            _ = write!(text, "\n  {row}");
        }
        let more = unexplained.rows - rows.len() as u64;
        if more > 0 {
            _ = write!(text, "\n  … and {more} more; --all lists them");
        }
        text
    }
}

fn not_understood(export: &Export) -> Option<String> {
    if let Some(first) = &export.unreadable.first {
        return Some(format!(
            "{first}\nUnreadable rows: {}. Each may have a key that must not be freed, so correct them, \
             or export again.",
            export.unreadable.rows
        ));
    }
    export.lacks_column.then(|| "no column has a known key. Choose one with --column.".to_owned())
}

/// A message if the file is cut short, has no key of this operation, or lacks an execution that is known to
/// have succeeded.
fn incomplete(
    export: &Export,
    unsettled: &HashSet<KeyDigest>,
    controls: &[Control],
) -> Option<String> {
    if let Some(sign) = &export.truncation {
        return Some(format!("it looks cut short: {sign}. Export again, with all pages."));
    }
    let mut operation_keys = unsettled.iter().chain(controls.iter().map(|control| &control.key));
    if !operation_keys.any(|key| export.found.contains(key)) {
        return Some(
            "none of its keys belongs to a record of this operation. Check that you chose the \
             right file and the right column. CSV is the safest format."
                .to_owned(),
        );
    }
    let succeeded = controls.iter().filter(|control| control.has_succeeded);
    let mut missing = succeeded.filter(|control| !export.found.contains(&control.key));
    let first = missing.next()?;
    let advice = first.kind.map(|_| {
        " If the file covers only some endpoints, list each of them with --covers 'METHOD /path'"
    });
    Some(format!(
        "it is incomplete. Executions that succeeded between --since and --until and are not in \
         the file: {}. One began at {}: {}\nExport the keys again from the primary database, \
         because a replica may be behind.{}",
        missing.count() + 1,
        format_time(first.began),
        first.identity,
        advice.unwrap_or_default()
    ))
}
