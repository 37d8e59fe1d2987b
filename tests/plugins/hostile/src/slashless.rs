//! Looks for a member by its name instead of a JSON pointer, and blames the body.

use alloc::string::String;

use oncegate_plugin_sdk::{Decision, body};

pub(crate) fn misbehave() -> Result<Decision, String> {
    match body::json("order") {
        Ok(Some(_)) => Ok(Decision::Pass),
        Ok(None) | Err(_) => Err("the body must be a JSON object".into()),
    }
}
