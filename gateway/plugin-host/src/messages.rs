//! Text for a plugin's author and its operator: the plugin's log lines, warnings and advice.

pub(crate) mod cut_read;
pub(crate) mod guest_log;
pub(crate) mod transcript;
pub(crate) mod warnings;
