//! Collects warnings about mistakes in a plugin's code, such as reading the body without declaring that.
//!
//! The host function returns an error for such a mistake, and the plugin usually reports it as something else, such
//! as "must be a JSON object". The host knows the real cause, and logs it once.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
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
            Self::BodyNotDeclared | Self::RetentionCut { .. } => f.write_str(self.rule()),
        }
    }
}

/// The warnings of one plugin.
#[derive(Default)]
pub(crate) struct Warnings {
    list: Mutex<Vec<Warning>>,
    /// For each of [`Message::ALL`], whether the plugin has read only the beginning of such a body (see
    /// `cut_read`). This is kept apart, because [`Warning`] is a released enum and cannot gain a variant.
    cut_reads: [AtomicBool; 2],
}

impl Warnings {
    /// Logs and keeps a warning, unless it is a duplicate or the list is full.
    pub(crate) fn add(&self, plugin: &str, warning: Warning) {
        let mut known = self.lock();
        if known.len() >= WARNINGS_MAX || known.iter().any(|known| known.repeats(&warning)) {
            return;
        }
        let rule = warning.rule();
        match &warning {
            Warning::RetentionCut { operation, asked, max } => {
                tracing::warn!(plugin, operation, ?asked, ?max, rule, "a mistake in a plugin");
            }
            // The pointer is not logged, because it may hold what a client sent.
            Warning::BodyNotDeclared | Warning::BadPointer(_) => {
                tracing::warn!(plugin, rule, "a mistake in a plugin");
            }
        }
        known.push(warning);
    }

    pub(crate) fn list(&self) -> Vec<Warning> {
        self.lock().clone()
    }

    pub(crate) fn add_cut_read(&self, plugin: &str, message: Message) {
        if !self.cut_reads[message as usize].swap(true, Ordering::Relaxed) {
            tracing::warn!(plugin, rule = message.rule(), "a mistake in a plugin");
        }
    }

    pub(crate) fn cut_reads(&self) -> impl Iterator<Item = &'static str> {
        let is_known =
            |message: &Message| self.cut_reads[*message as usize].load(Ordering::Relaxed);
        Message::ALL.into_iter().filter(is_known).map(Message::rule)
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
    }

    #[test]
    fn the_author_sees_the_value_and_the_log_does_not() {
        let warning = Warning::BadPointer("order\n".into());
        assert!(warning.to_string().starts_with("\"order \": it uses"), "{warning}");
        assert!(!warning.rule().contains("order "));
    }
}
