//! Traps when it is asked what an answer means.

use alloc::string::String;

use oncegate_plugin_sdk::Settlement;

use crate::trap;

pub(crate) fn settle() -> Result<Option<Settlement>, String> {
    trap::trap()
}
