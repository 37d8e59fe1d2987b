//! The error message for a plugin that cannot be loaded. It has special advice for a component that differs
//! from the `sha256` that the policy pins.

use oncegate_plugin_host::LoadError;
use oncegate_policy::definitions::PluginSpec;

/// The text of an error from loading `spec`.
///
/// The setting `same_keys_as` declares that the pinned build derives the same keys as an earlier build. The
/// usual advice, to update the pin, would declare that for a build that nobody has compared, and retries could
/// then run again.
pub(crate) fn load_error_text(spec: &PluginSpec, error: &LoadError) -> String {
    if let LoadError::PinMismatch { found, pinned } = error
        && spec.same_keys_as.is_some()
    {
        return format!(
            "the component has SHA-256 {found}, but the policy pins {pinned}. Do not only update the pin, because \
             `same_keys_as` is about the pinned build. Remove `same_keys_as` too, or replace both with the lines \
             that `oncegate plugin compare` prints for this build"
        );
    }
    error.to_string()
}
