//! Lets the tools for plugin authors receive a plugin's log messages, so that they can show them to the author.
//! Without a receiver, the messages go to the log.

use std::sync::OnceLock;

/// One call of `log.write`, or one line of output with frozen WASI.
#[derive(Clone, Copy, Debug)]
pub struct GuestMessage<'a> {
    /// What the plugin prints has the level `DEBUG`.
    pub level: tracing::Level,
    /// The plugin's text, unchanged. It may be long and have control characters.
    pub text: &'a str,
    /// Whether it is the first message of a call. A `configure` before the call counts as part of it.
    pub is_first: bool,
    /// Whether the call is about a request. False in the exports `configure`, `ask` and `judge`.
    pub has_request: bool,
}

pub(crate) static RECEIVER: OnceLock<fn(GuestMessage<'_>)> = OnceLock::new();

/// From now on, the messages of all plugins of this process go to `receiver`, and not to the log.
/// Only the first call has an effect.
pub fn divert_messages(receiver: fn(GuestMessage<'_>)) {
    RECEIVER.get_or_init(|| receiver);
}
