//! Decides which log lines are written.
//!
//! `RUST_LOG` decides, with one exception. *Audit lines* record what operators have done. If the log has their
//! only copy, they are written whatever `RUST_LOG` says.

use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::layer::Context;
use tracing_subscriber::{EnvFilter, Layer};

pub(crate) fn is_audit_line(metadata: &Metadata<'_>) -> bool {
    metadata.target() == "oncegate_audit"
}

/// Wraps the filter from `RUST_LOG`. Adding a directive for audit lines to that filter would not be enough: a more
/// specific directive overrides it, and logging starts before the settings are read.
pub(crate) struct LogFilter {
    pub(crate) configured: EnvFilter,
    /// Whether audit lines pass, whatever `configured` says. It is called for each audit line.
    pub(crate) keeps_audit_lines: fn() -> bool,
}

impl<S: Subscriber> Layer<S> for LogFilter {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        let interest = Layer::<S>::register_callsite(&self.configured, metadata);
        // With `sometimes`, `tracing` calls `enabled` for each line and does not cache the result.
        if is_audit_line(metadata) { Interest::sometimes() } else { interest }
    }

    fn enabled(&self, metadata: &Metadata<'_>, context: Context<'_, S>) -> bool {
        (is_audit_line(metadata) && (self.keeps_audit_lines)())
            || self.configured.enabled(metadata, context)
    }

    /// Never less than `info`, because audit lines have that level or a more severe one.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        self.configured.max_level_hint().map(|level| level.max(LevelFilter::INFO))
    }

    // `RUST_LOG` can also select by span, so the remaining methods pass span events on to its filter.

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        self.configured.on_new_span(attributes, id, context);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        self.configured.on_record(id, values, context);
    }

    fn on_enter(&self, id: &Id, context: Context<'_, S>) {
        self.configured.on_enter(id, context);
    }

    fn on_exit(&self, id: &Id, context: Context<'_, S>) {
        self.configured.on_exit(id, context);
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        self.configured.on_close(id, context);
    }
}
