//! Reads the file of executed keys for `keys reconcile`, and looks its keys up among the gateway's records.
//!
//! The records have only digests of keys, so each value is hashed before it is looked up. If keys are to be freed,
//! the text outside the column of keys is searched too. This module does no I/O except reading the file.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};

use oncegate_server::{KeyDigest, key_digest};

use super::check::Checks;
use super::records::KnownKeys;
use crate::cli::keys::export::{Export, ExportFile, Known, each_substring};

/// What a file is compared with.
pub(super) struct Search<'a> {
    pub(super) namespace: &'a str,
    /// The keys of the unknown outcomes that this run may resolve.
    pub(super) unsettled: &'a HashSet<KeyDigest>,
    /// The keys of all records in the store. `None` if no key is to be freed.
    pub(super) known: Option<&'a KnownKeys>,
    pub(super) column: Option<&'a str>,
}

pub(super) struct Reading {
    pub(super) export: Export,
    /// The unsettled keys that are anywhere in the text, with their spelling.
    pub(super) in_text: HashMap<KeyDigest, String>,
}

impl Search<'_> {
    /// The error is a message to print after the file's name.
    pub(super) fn read(&self, file: ExportFile<'_>, checks: &Checks) -> Result<Reading, String> {
        let in_text = RefCell::new(HashMap::new());
        let hash_and_note = |key: &str| {
            let digest = key_digest(self.namespace, key);
            if self.unsettled.contains(&digest) {
                in_text.borrow_mut().entry(digest).or_insert_with(|| key.to_owned());
            }
            digest
        };
        let visit = |piece: &str| _ = hash_and_note(piece);
        let lookup = |key: &str| {
            let digest = hash_and_note(key);
            // An unsettled key counts at least once. Its record may have been removed after the scan for unknown
            // outcomes, and before the scan that produced `known`.
            let executions_min = u32::from(self.unsettled.contains(&digest));
            let executions =
                self.known.map_or(0, |known| known.executions(&digest)).max(executions_min);
            (executions > 0).then_some(Known { digest, executions })
        };
        let export = match self.known {
            Some(_) => file.searched(&visit).read(self.column, &lookup, checks.rows_kept())?,
            None => file.read(self.column, &lookup, 0)?,
        };
        checks.count(&export)?;
        // Rows that the operator has accepted may still contain a key inside a longer value.
        if checks.accept_unexplained == Some(export.unexplained_rows()) {
            export.unexplained.kept.iter().for_each(|row| each_substring(&row.value, &visit));
        }
        Ok(Reading { export, in_text: in_text.into_inner() })
    }
}
