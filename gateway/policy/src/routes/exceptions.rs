//! The settings that make an exception to the guarantee that each key runs at most once.

use oncegate_core::OnUnknown;

use crate::responses::settle::Meaning;
use crate::routes::guard::{MissingKey, Mode, OnPluginError, OnStoreError};
use crate::routes::key_rule::Overlap;
use crate::routes::policy_set::Route;

/// Statuses that an upstream may also return after it has executed the operation.
pub(crate) const FAILURE_AFTER_EXECUTION: [u16; 3] = [500, 502, 504];

/// One setting that allows a second execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exception {
    /// The setting, in the syntax of a policy file.
    pub setting: &'static str,
    /// What can run twice.
    pub effect: &'static str,
}

impl Route {
    /// The settings of a guarded route that allow a second execution.
    pub fn exceptions(&self) -> Vec<Exception> {
        let Some(guard) = &self.guard else { return Vec::new() };
        let is_released = |status: &u16| guard.settle.meaning(*status) == Meaning::Release;
        let all = [
            (guard.mode == Mode::Shadow, r#"mode = "shadow""#, "every request runs"),
            (
                guard.missing_key == MissingKey::Forward,
                r#"missing_key = "forward""#,
                "a request without a key runs each time",
            ),
            (
                guard.missing_scope == Some(MissingKey::Forward),
                r#"missing_scope = "forward""#,
                "a request without its scope runs each time",
            ),
            (
                guard.only_forms,
                "only_forms = true",
                "a request that is no form, or comes from a script, runs each time",
            ),
            (
                guard.on_unknown == OnUnknown::Retry,
                r#"on_unknown = "retry""#,
                "a retry after an unknown outcome runs again",
            ),
            (
                guard.on_store_error == OnStoreError::Forward,
                r#"on_store_error = "forward""#,
                "every request runs while the store is unavailable",
            ),
            (
                guard.on_plugin_error == OnPluginError::Forward,
                r#"on_plugin_error = "forward""#,
                "a request runs each time that its plugin fails",
            ),
            (
                guard.on_plugin_error == OnPluginError::Next,
                r#"on_plugin_error = "next""#,
                "a retry gets another key if a plugin fails for only one of the attempts",
            ),
            (
                matches!(guard.overlap, Overlap::Forget),
                r#"overlap = "none""#,
                "a retry from before a change of keys runs again",
            ),
            (
                FAILURE_AFTER_EXECUTION.iter().any(is_released),
                "settle.release",
                "a retry after a released 500, 502 or 504 runs again",
            ),
            (
                self.upstream.trust_refused_stream,
                "trust_refused_stream = true",
                "a request runs again if the upstream executes it and then refuses its stream",
            ),
        ];
        let set = all.into_iter().filter(|(is_set, ..)| *is_set);
        set.map(|(_, setting, effect)| Exception { setting, effect }).collect()
    }
}
