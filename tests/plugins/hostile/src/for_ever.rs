//! Asks for a record that is kept for ever.

use alloc::string::String;

use oncegate_plugin_sdk::{Decision, KeySource, tracking};

pub(crate) fn misbehave() -> Result<Decision, String> {
    let mut tracking = tracking(KeySource::Client("for-ever".into()));
    tracking.retention_ms = Some(u64::MAX);
    Ok(Decision::Track(tracking))
}
