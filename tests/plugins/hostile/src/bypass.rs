//! Lets a request through without protection.

use alloc::string::String;

use oncegate_plugin_sdk::Decision;

pub(crate) fn misbehave() -> Result<Decision, String> {
    Ok(Decision::Bypass("maintenance window".into()))
}
