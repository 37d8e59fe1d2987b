//! Collects warnings about mistakes in a plugin's code, such as reading the body without declaring that.
//!
//! The host function returns an error for such a mistake, and the plugin usually reports it as something else, such
//! as "must be a JSON object". The host knows the real cause, and logs it once.

use std::fmt;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::base::text::one_line;
use crate::messages::cut_read::Message;

/// Warnings that are kept for one plugin.
const WARNINGS_MAX: usize = 16;
/// How much of an offending value is shown.
const VALUE_BYTES_MAX: usize = 128;

/// A mistake in a plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    /// It reads the body without declaring `needs.body`.
    BodyNotDeclared,
    /// It uses this text, which is not a JSON pointer.
    BadPointer(String),
    /// It reads only the beginning of such a body, although it has asked for more.
    CutRead(Message),
    /// It asks for a longer retention than the route allows.
    RetentionCut {
        /// The route's operation.
        operation: String,
        /// The requested retention.
        asked: Duration,
        /// The route's limit.
        max: Duration,
    },
}

impl Warning {
    /// What is wrong and what to do, without any value that may come from a request.
    pub fn rule(&self) -> &'static str {
        match self {
            Self::BodyNotDeclared => {
                "it asks for the body, but `configure` does not declare `needs.body`, so every \
                 function of `body` returns `not-buffered`; add `body` to `needs` in the manifest"
            }
            Self::BadPointer(_) => {
                "it uses a string that is not a JSON pointer, so it finds nothing; a pointer is \
                 empty or begins with `/`, such as `/order/id`"
            }
            Self::CutRead(message) => message.rule(),
            Self::RetentionCut { .. } => {
                "it asks for a longer retention than `retention_max` of the route, so that limit \
                 applies"
            }
        }
    }

    /// Whether `other` is a duplicate of this warning.
    fn repeats(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::RetentionCut { operation, .. }, Self::RetentionCut { operation: known, .. }) => {
                operation == known
            }
            (one, other) => one == other,
        }
    }
}

/// For the plugin's author: includes the offending value.
impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadPointer(text) => {
                write!(f, "{:?}: ", one_line(text.clone(), VALUE_BYTES_MAX))?;
                f.write_str(self.rule())
            }
            Self::BodyNotDeclared | Self::CutRead(_) | Self::RetentionCut { .. } => {
                f.write_str(self.rule())
            }
        }
    }
}

/// The warnings of one plugin.
#[derive(Default)]
pub(crate) struct Warnings {
    list: Mutex<Vec<Warning>>,
}

impl Warnings {
    /// Logs and keeps a warning, unless it is a duplicate or the list is full.
    pub(crate) fn add(&self, plugin: &str, warning: Warning) {
        let mut known = self.lock();
        // A cut read can make two requests count as one, so it is always kept.
        let is_full = known.len() >= WARNINGS_MAX && !matches!(warning, Warning::CutRead(_));
        if is_full || known.iter().any(|known| known.repeats(&warning)) {
            return;
        }
        let rule = warning.rule();
        match &warning {
            Warning::RetentionCut { operation, asked, max } => {
                tracing::warn!(plugin, operation, ?asked, ?max, rule, "a mistake in a plugin");
            }
            // The pointer is not logged, because it may hold what a client sent.
            Warning::BodyNotDeclared | Warning::BadPointer(_) | Warning::CutRead(_) => {
                tracing::warn!(plugin, rule, "a mistake in a plugin");
            }
        }
        known.push(warning);
    }

    pub(crate) fn list(&self) -> Vec<Warning> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Warning>> {
        self.list.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_deduplicated_and_bounded() {
        let warnings = Warnings::default();
        for _ in 0..3 {
            warnings.add("p", Warning::BodyNotDeclared);
            let asked = Duration::from_secs(9);
            let max = Duration::from_secs(1);
            warnings.add("p", Warning::RetentionCut { operation: "pay".into(), asked, max });
        }
        assert_eq!(warnings.list().len(), 2);
        for number in 0..100 {
            warnings.add("p", Warning::BadPointer(number.to_string()));
        }
        assert_eq!(warnings.list().len(), WARNINGS_MAX);
        warnings.add("p", Warning::CutRead(Message::Request));
        assert_eq!(warnings.list().last(), Some(&Warning::CutRead(Message::Request)));
    }

    #[test]
    fn the_author_sees_the_value_and_the_log_does_not() {
        let warning = Warning::BadPointer("order\n".into());
        assert!(warning.to_string().starts_with("\"order \": it uses"), "{warning}");
        assert!(!warning.rule().contains("order "));
    }
}
