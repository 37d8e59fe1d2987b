//! The problems that an inspection finds in the database tables of a relay or consumer, and how severe they are.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// Every event is delivered, but the operator should know.
    Warning,
    /// Some events would be held up. `check` refuses; `run` warns, and delivers the others.
    Defect,
    /// Events would be lost or repeated, or none delivered. `check` and `run` refuse.
    Unsafe,
}

/// One problem of a table. Its text ends with the SQL that mends it, where there is one.
#[derive(Debug)]
pub(crate) struct Finding {
    pub(crate) severity: Severity,
    pub(crate) text: String,
}

/// The problems of one table.
#[derive(Debug, Default)]
pub(crate) struct TableFindings(pub(crate) Vec<Finding>);

impl TableFindings {
    pub(crate) fn add(&mut self, severity: Severity, text: String) {
        self.0.push(Finding { severity, text });
    }

    /// Whether any finding has this severity or a higher one.
    pub(crate) fn has(&self, severity: Severity) -> bool {
        self.0.iter().any(|finding| finding.severity >= severity)
    }

    /// Fails with the findings that are unsafe, if there are any.
    pub(crate) fn refuse_unsafe(&self) -> Result<(), SchemaError> {
        let refused = self.0.iter().filter(|finding| finding.severity == Severity::Unsafe);
        let texts: Vec<&str> = refused.map(|finding| finding.text.as_str()).collect();
        if texts.is_empty() { Ok(()) } else { Err(SchemaError(texts.join("\n"))) }
    }

    pub(crate) fn log(&self, job: &str) {
        for finding in &self.0 {
            tracing::warn!(task = job, "{}", finding.text);
        }
    }
}

/// A table does not fit the settings. An operator must change one of them.
#[derive(Debug)]
pub(crate) struct SchemaError(pub(crate) String);

impl fmt::Display for SchemaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for SchemaError {}
