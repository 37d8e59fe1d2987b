//! Deprecated aliases for public items that were renamed, so that code for earlier releases still compiles.
//! Each alias is re-exported at its old path.

#![allow(missing_docs, reason = "each note names the documented item")]

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::{files, form, reader, terminal, time};

#[deprecated(since = "0.3.0", note = "renamed to `FieldForm`")]
pub type Described = form::FieldForm;

#[deprecated(since = "0.3.0", note = "renamed to `WithDefault`")]
pub type Settled<T> = reader::WithDefault<T>;

#[deprecated(since = "0.3.0", note = "renamed to `skipped_files`")]
pub fn passed_over(directory: &Path) -> Vec<PathBuf> {
    files::skipped_files(directory)
}

#[deprecated(since = "0.3.0", note = "renamed to `read_consistently`")]
pub fn read_steadily(path: &Path) -> files::Texts {
    files::read_consistently(path)
}

#[deprecated(since = "0.3.0", note = "renamed to `print_stderr`")]
pub fn complain(text: impl Display) {
    terminal::print_stderr(text);
}

#[deprecated(since = "0.3.0", note = "renamed to `format_duration`")]
pub fn spell(duration: Duration) -> String {
    time::format_duration(duration)
}

impl reader::Report {
    #[deprecated(since = "0.3.0", note = "renamed to `is_valid`")]
    pub fn is_sound(&self) -> bool {
        self.is_valid()
    }
}

impl<T> reader::WithDefault<T> {
    #[deprecated(since = "0.3.0", note = "renamed to `is_valid`")]
    pub fn is_sound(&self) -> bool {
        self.is_valid()
    }
}
