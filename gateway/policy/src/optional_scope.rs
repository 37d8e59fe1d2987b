//! What the gateway must know of the setting `optional_scope` of `builtin:header-key`, to find the records from
//! before it was added.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::plugin::{Component, PluginSpec};

/// A plugin's use of the setting.
#[derive(Debug)]
#[non_exhaustive]
pub struct OptionalScope {
    /// How many parts its `scope` has. The plugin returns them after the optional ones.
    pub required_parts: usize,
    /// The configurations whose records are found: without the setting, and also without `any_text`, which only
    /// accepts more keys.
    pub earlier_configs: [String; 2],
}

impl OptionalScope {
    /// `None` if the plugin does not have the setting.
    pub fn of(plugin: &PluginSpec) -> Option<Self> {
        if !matches!(&plugin.component, Component::Builtin(name) if name == "header-key") {
            return None;
        }
        let mut config: BTreeMap<String, Value> = serde_json::from_str(&plugin.config_json).ok()?;
        config.remove("optional_scope")?;
        let with_any_text = serde_json::to_string(&config).ok()?;
        config.remove("any_text");
        Some(Self {
            required_parts: config.get("scope").and_then(Value::as_array).map_or(0, Vec::len),
            earlier_configs: [with_any_text, serde_json::to_string(&config).ok()?],
        })
    }
}
