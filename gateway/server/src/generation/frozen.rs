//! Loads *frozen* plugins: the built-in plugins as releases 0.1, 0.2 and 0.3 shipped them.
//!
//! Some built-in plugins have changed since, and derive another key from the same request. The gateway also
//! runs the frozen version, so that a retry still finds the record that an earlier release made.

use std::sync::Arc;

use bytes::Bytes;
use oncegate_built_in::Frozen;
use oncegate_plugin_host::{Host, LoadError, Plugin, PluginSource, Wasi};
use oncegate_policy::definitions::{Component, PluginSpec};
use serde_json::{Map, Value};

/// The settings that give a plugin other keys, and that no frozen version has. No earlier release has made a
/// record with them, and the frozen version would find the record of another request.
const LATER_KEY_SETTINGS: [&str; 3] = ["accounts", "every_mutation", "header"];

/// The earlier versions of one plugin. `None` if the plugin decides as it did in that release, or
/// the release would have refused its configuration.
#[derive(Default)]
pub(crate) struct FrozenPlugins {
    pub(crate) of_0_1: Option<Arc<Plugin>>,
    pub(crate) of_0_2: Option<Arc<Plugin>>,
    pub(crate) of_0_3: Option<Arc<Plugin>>,
}

pub(crate) async fn load(host: &Host, spec: &PluginSpec) -> Result<FrozenPlugins, LoadError> {
    let Component::Builtin(name) = &spec.component else { return Ok(FrozenPlugins::default()) };
    let config: Map<String, Value> = serde_json::from_str(&spec.config_json).unwrap_or_default();
    if LATER_KEY_SETTINGS.iter().any(|setting| config.contains_key(*setting)) {
        return Ok(FrozenPlugins::default());
    }
    let style = config.get("style").and_then(Value::as_str);
    let of_0_2 = oncegate_built_in::frozen_0_2(name, style);
    let of_0_3 = oncegate_built_in::frozen_0_3(name, style);
    Ok(FrozenPlugins {
        of_0_1: load_one(host, spec, oncegate_built_in::frozen(name), config.clone()).await?,
        of_0_2: load_one(host, spec, of_0_2, config.clone()).await?,
        of_0_3: load_one(host, spec, of_0_3, config).await?,
    })
}

async fn load_one(
    host: &Host,
    spec: &PluginSpec,
    frozen: Option<Frozen>,
    mut config: Map<String, Value>,
) -> Result<Option<Arc<Plugin>>, LoadError> {
    let Some(frozen) = frozen else { return Ok(None) };
    // Leave out the settings that the frozen version does not know. They were added after the upgrade.
    config.retain(|setting, _| frozen.settings.contains(&setting.as_str()));
    let source = PluginSource {
        name: spec.name.clone(),
        bytes: Bytes::from_static(frozen.component),
        config: Value::Object(config).to_string(),
        sha256: None,
        secrets: Arc::default(),
        reuse: spec.reuse,
        has_time_per_mib: true,
        wasi: Wasi::None,
    };
    match host.load(source).await {
        Ok(plugin) => Ok(Some(plugin)),
        Err(LoadError::Configure(_)) => Ok(None),
        Err(error) => Err(error),
    }
}
