//! Says why before it traps, as the panic handlers of the templates do.

use alloc::string::String;

use oncegate_plugin_sdk::{Decision, log};

pub(crate) fn misbehave() -> Result<Decision, String> {
    log::write(log::Level::Error, "there is no rate for the currency");
    crate::trap::trap()
}
