//! Reads the `config` of a built-in plugin, to find the plugin's properties (see `plugin_properties.rs`).
//!
//! The plugin itself validates its `config`, so a value of the wrong type counts as missing here.

use std::collections::BTreeMap;

use serde_json::Value;

pub(super) struct Config(BTreeMap<String, Value>);

impl Config {
    pub(super) fn parse(json: &str) -> Self {
        Self(serde_json::from_str(json).unwrap_or_default())
    }

    pub(super) fn has(&self, setting: &str) -> bool {
        self.0.contains_key(setting)
    }

    pub(super) fn is_true(&self, setting: &str) -> bool {
        self.0.get(setting).and_then(Value::as_bool) == Some(true)
    }

    pub(super) fn text(&self, setting: &str) -> Option<&str> {
        self.0.get(setting)?.as_str()
    }

    /// The parts of a request that a setting lists, such as `header:X-Shop`.
    pub(super) fn parts(&self, setting: &str) -> impl Iterator<Item = &str> {
        self.list(setting).iter().filter_map(Value::as_str)
    }

    pub(super) fn has_parts(&self, setting: &str) -> bool {
        !self.list(setting).is_empty()
    }

    /// Whether any list in the configuration has an entry with `path-param:`.
    ///
    /// A constant such as `text:path-param:id` counts too, although it reads no parameter. This must stay so,
    /// because the stored descriptions of key settings (*epochs*) of earlier releases depend on it.
    pub(super) fn names_path_parameter(&self) -> bool {
        let mut parts = self.0.keys().flat_map(|setting| self.parts(setting));
        parts.any(|part| part.contains("path-param:"))
    }

    /// Whether the fingerprint leaves something out: `ignore` is set, or `fingerprint` lacks the path, query or
    /// body.
    pub(super) fn compares_only_a_part(&self) -> bool {
        let compares = |wanted: &str| self.parts("fingerprint").any(|part| part == wanted);
        let compares_all = compares("path")
            && compares("query")
            && (compares("body") || compares("body-multipart"));
        self.has_parts("ignore") || (self.has_parts("fingerprint") && !compares_all)
    }

    /// Whether a tool or a method has `derive = true`.
    pub(super) fn derives_calls(&self) -> bool {
        let tables =
            ["tools", "methods"].into_iter().filter_map(|name| self.0.get(name)?.as_object());
        tables.flat_map(|table| table.values()).any(|call| call["derive"] == true)
    }

    /// The configuration without these settings, in the format of `PluginSpec::config_json`.
    pub(super) fn json_without(&self, settings: &[&str]) -> String {
        let remaining = self.0.iter().filter(|(setting, _)| !settings.contains(&setting.as_str()));
        // Serialising JSON values cannot fail.
        serde_json::to_string(&remaining.collect::<BTreeMap<_, _>>()).unwrap_or_default()
    }

    fn list(&self, setting: &str) -> &[Value] {
        self.0.get(setting).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }
}
