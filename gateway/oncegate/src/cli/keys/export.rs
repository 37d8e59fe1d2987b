//! Reads an *export* for `oncegate keys reconcile`: a file with the idempotency keys that the upstream has
//! executed. It may have one key on each line, a table, or JSON.
//!
//! The file is streamed, and only the keys that the caller looks for are remembered. If an executed key were
//! missed, it could be freed and run twice. So the reader is cautious:
//! - a row that may hide a key is reported as *unreadable*;
//! - each value is tried in every spelling that an upstream may have given to a key;
//! - a row that matches none of the gateway's records is reported as *unexplained*.

mod columns;
mod fragments;
mod frame;
mod json;
mod paging;
mod spelling;
mod table;
#[cfg(test)]
mod tests;
mod text;
mod unexplained;

use std::io::Read;

use self::columns::Columns;
pub(super) use self::columns::{Export, Known, Lookup};
use self::fragments::Visit;
pub(super) use self::fragments::each_substring;
use self::text::Text;

/// An open file of which only the beginning has been read.
pub(super) struct ExportFile<'a> {
    text: Text<'a>,
}

impl<'a> ExportFile<'a> {
    /// The error is a message to print after the file's name, such as "is empty".
    pub(super) fn open(input: impl Read + 'a) -> Result<Self, String> {
        Text::open(input).map(|text| Self { text })
    }

    /// While the file is read, `visit` gets each piece of its text that may be a key.
    pub(super) fn searched(mut self, visit: Visit<'a>) -> Self {
        self.text.visit = Some(visit);
        self
    }

    /// Reads the keys in `column`, which is a title or a number. With `None`, the column is detected.
    /// The first `rows_kept` unexplained rows are kept, so that the caller can show them.
    pub(super) fn read(
        self,
        column: Option<&str>,
        lookup: Lookup<'_>,
        rows_kept: usize,
    ) -> Result<Export, String> {
        let mut columns = Columns::new(column, lookup, rows_kept);
        if json::is_json(&self.text.head) {
            json::read(self.text, &mut columns)?;
        } else if let Some(line) = json::first_object_line(&self.text.head) {
            return Err(format!(
                "line {line} is JSON, but the lines above it are not: remove them"
            ));
        } else {
            table::read(self.text, &mut columns)?;
        }
        columns.finish()
    }
}
