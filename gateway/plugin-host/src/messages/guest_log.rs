//! Writes the messages of a plugin (the WebAssembly *guest*) to the gateway's log. Their length and number are
//! limited, and each line names the plugin, the operation and the request.
//!
//! Print statements that a plugin sends through `log.write` arrive at the level `debug`. They may contain keys and
//! bodies, so by default they leave no trace in the log. Output through frozen WASI is logged as a warning.

use crate::base::bindings::oncegate::plugin::log::Level;
use crate::base::text::{LOG_BYTES_MAX, log_line, one_line};
use crate::messages::transcript::{GuestMessage, RECEIVER};
use crate::request::Request;

/// The manual names this target for `RUST_LOG`, so it does not follow the path of the module.
const TARGET: &str = "oncegate_plugin_host::guest_log";
/// Lines that one call may write.
const LINES_MAX: u32 = 16;

/// The log state of one instance during one call.
#[derive(Default)]
pub(crate) struct GuestLog {
    lines: u32,
    /// Whether a message of this call has already gone to the receiver in `transcript`.
    has_diverted: bool,
    /// The latest error, or the end of the printed output. It explains a trap that follows.
    last_error: String,
}

/// Logs at a level that is known only at run time.
macro_rules! log_at {
    ($level:expr, $($fields:tt)+) => {
        match $level {
            Level::Debug => tracing::debug!(target: TARGET, $($fields)+),
            Level::Info => tracing::info!(target: TARGET, $($fields)+),
            Level::Warn => tracing::warn!(target: TARGET, $($fields)+),
            Level::Error => tracing::error!(target: TARGET, $($fields)+),
        }
    };
}

impl GuestLog {
    /// Logs a message that the plugin passes to `log.write`. `current` is the request of the call, if it has one.
    pub(crate) fn write(
        &mut self,
        plugin: &str,
        current: Option<&Request>,
        level: Level,
        text: &str,
    ) {
        if level == Level::Error {
            self.last_error = log_line(text);
        }
        let is_hidden = level == Level::Debug
            && (text.is_empty() || !tracing::enabled!(target: TARGET, tracing::Level::DEBUG));
        if self.divert(current, level, text) || is_hidden {
            return;
        }
        let text = log_line(text);
        self.lines = self.lines.saturating_add(1);
        if self.lines <= LINES_MAX {
            let (operation, request) = log_fields(current);
            log_at!(level, plugin, operation, request, text, "plugin message");
        }
    }

    /// Logs a line that the plugin prints to standard output or standard error, with frozen WASI.
    pub(crate) fn write_output(&mut self, plugin: &str, current: Option<&Request>, line: &str) {
        if !self.divert(current, Level::Debug, &format!("{line}\n")) {
            let (operation, request) = log_fields(current);
            tracing::warn!(target: TARGET, plugin, operation, request, text = line, "plugin output");
        }
        // A panic message may have several lines. Skip Rust's closing advice on backtraces.
        if !line.starts_with("note: run with") {
            let mut text = std::mem::take(&mut self.last_error) + " " + line.trim();
            let from = text.ceil_char_boundary(text.len().saturating_sub(LOG_BYTES_MAX));
            self.last_error = one_line(text.split_off(from).trim().to_owned(), LOG_BYTES_MAX);
        }
    }

    /// Ends a call, and logs how many lines were dropped.
    pub(crate) fn end(&mut self, plugin: &str, current: Option<&Request>) {
        let dropped = self.lines.saturating_sub(LINES_MAX);
        (self.lines, self.has_diverted) = (0, false);
        if dropped > 0 {
            let (operation, request) = log_fields(current);
            tracing::warn!(
                target: TARGET,
                plugin,
                operation,
                request,
                dropped,
                "plugin messages dropped: a plugin may write {LINES_MAX} for each request"
            );
        }
    }

    pub(crate) fn last_error(&self) -> &str {
        &self.last_error
    }

    /// Passes a message to the receiver that a tool for plugin authors has installed (see `transcript`). Returns
    /// false if there is none, as in a running gateway.
    fn divert(&mut self, current: Option<&Request>, level: Level, text: &str) -> bool {
        let Some(receive) = RECEIVER.get() else { return false };
        let level = match level {
            Level::Debug => tracing::Level::DEBUG,
            Level::Info => tracing::Level::INFO,
            Level::Warn => tracing::Level::WARN,
            Level::Error => tracing::Level::ERROR,
        };
        let is_first = !std::mem::replace(&mut self.has_diverted, true);
        receive(GuestMessage { level, text, is_first, has_request: current.is_some() });
        true
    }
}

/// The log fields `operation` and `request`.
fn log_fields(current: Option<&Request>) -> (Option<&str>, Option<String>) {
    (current.map(|request| request.route.as_str()), current.map(Request::name))
}
