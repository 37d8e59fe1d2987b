//! The filter of the log: `RUST_LOG`, except that it cannot hide the only copy of an audit line.

use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::layer::Context;
use tracing_subscriber::{EnvFilter, Layer};

pub(crate) fn is_audit_line(metadata: &Metadata<'_>) -> bool {
    metadata.target() == "oncegate_audit"
}

/// An added directive would not do: a more specific one overrides it, and the log starts before the settings are read.
pub(crate) struct LogFilter {
    pub(crate) configured: EnvFilter,
    /// Whether audit lines pass, whatever `configured` says. It is asked for each of them.
    pub(crate) keeps_audit_lines: fn() -> bool,
}

impl<S: Subscriber> Layer<S> for LogFilter {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        let interest = Layer::<S>::register_callsite(&self.configured, metadata);
        if is_audit_line(metadata) { Interest::sometimes() } else { interest }
    }

    fn enabled(&self, metadata: &Metadata<'_>, context: Context<'_, S>) -> bool {
        (is_audit_line(metadata) && (self.keeps_audit_lines)())
            || self.configured.enabled(metadata, context)
    }

    /// Audit lines have the level `info`, or a more severe one.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        self.configured.max_level_hint().map(|level| level.max(LevelFilter::INFO))
    }

    // `RUST_LOG` can also select by span, so its filter must see them.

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
