//! Checks that a plugin is deterministic, by comparing the results of the same call on two fresh instances.
//!
//! A plugin whose results vary could give a retry another key than the first attempt.

use oncegate_plugin_host::DeriveError;
use serde_json::{Value, json};

/// The common result of two instances, or the failure as JSON.
pub(crate) fn same_result<T: PartialEq>(
    first: Result<T, DeriveError>,
    second: Result<T, DeriveError>,
) -> Result<T, Value> {
    match (first, second) {
        (Ok(first), Ok(second)) if first == second => Ok(first),
        (Ok(_), Ok(_)) => {
            Err(json!({ "failed": "two fresh instances disagree: it is not a pure function" }))
        }
        (Err(error), _) | (_, Err(error)) => {
            let flag = if matches!(error, DeriveError::TimedOut { .. }) {
                "; this command has `--wall-time`"
            } else {
                ""
            };
            Err(json!({ "failed": format!("{error}{flag}"), "code": error.code() }))
        }
    }
}
