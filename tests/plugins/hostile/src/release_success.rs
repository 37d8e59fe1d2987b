//! Says of every answer that nothing was executed, also of a success.

use alloc::string::String;
use alloc::vec::Vec;

use oncegate_plugin_sdk::{Meaning, Settlement};

pub(crate) fn settle() -> Result<Option<Settlement>, String> {
    let meaning = Meaning::Release;
    Ok(Some(Settlement { meaning, keep: true, retention_ms: None, attributes: Vec::new() }))
}
