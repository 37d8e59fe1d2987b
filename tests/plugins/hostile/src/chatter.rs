//! Writes more lines to the log than it may, and answers.

use alloc::format;
use alloc::string::String;

use oncegate_plugin_sdk::{Decision, log};

pub(crate) fn misbehave() -> Result<Decision, String> {
    for line in 1..=20 {
        log::write(log::Level::Debug, "a printed key");
        log::write(log::Level::Info, &format!("line {line}"));
    }
    Ok(crate::behave())
}
