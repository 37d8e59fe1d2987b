//! The plugin types of the stable public API (see `released.rs`), and their conversion from (`of`) and to
//! (`to_own`) the gateway's current types.
//!
//! The released `Component` has no variant for a download, so it keeps a download's URL in `Component::File`.

use std::path::PathBuf;

use crate::definitions::plugin::{
    self as own, FormerVersion, PluginSpec as OwnPluginSpec, is_address,
};
use crate::definitions::plugin_properties::PluginProperties;
use crate::definitions::verify::Verify;

/// A plugin to compile and configure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginSpec {
    /// Its name in the policy.
    pub name: String,
    /// Its code.
    pub component: Component,
    /// Its `config` table as JSON text, `{}` when there is none. Members are sorted, so equal
    /// tables give equal text.
    pub config_json: String,
    /// The digest the component must have.
    pub sha256: Option<[u8; 32]>,
    /// How many calls one instance serves. With 1, each call gets a new instance.
    pub reuse: u32,
    /// Whether it gets WASI, with frozen clocks and no access to the outside.
    pub frozen_wasi: bool,
    /// An earlier version that makes the same keys, so that its records are still found.
    pub same_keys_as: Option<FormerVersion>,
    /// The signature that requests must have on a route with this plugin.
    pub verify: Option<Verify>,
    /// The policy file that defines it; empty when no file does (`serve --upstream`).
    pub declared_in: PathBuf,
}

/// A plugin's `component`. It says whether the plugin is built in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Component {
    /// One that is compiled into the gateway, by the name after `builtin:`.
    Builtin(String),
    /// Any other: a path, resolved relative to the policy file, or the address of a download.
    File(PathBuf),
}

common_fields! {
    spec:
    name, config_json, sha256, reuse, frozen_wasi, same_keys_as, verify, declared_in
}

/// Whether this plugin uses a webhook's message id as the key.
pub fn reads_webhook_ids(plugin: &PluginSpec) -> bool {
    PluginProperties::of(&plugin.to_own()).redelivery.is_some()
}

impl PluginSpec {
    pub(super) fn of(spec: &OwnPluginSpec) -> Self {
        let component = match spec.component.clone() {
            own::Component::Builtin(name) => Component::Builtin(name),
            own::Component::File(path) => Component::File(path),
            own::Component::Download(address) => Component::File(address.into()),
        };
        spec!(spec => Self { component })
    }

    pub(super) fn to_own(&self) -> OwnPluginSpec {
        let component = match (self.component.clone(), self.component.address()) {
            (Component::Builtin(name), _) => own::Component::Builtin(name),
            (Component::File(path), None) => own::Component::File(path),
            (Component::File(_), Some(address)) => own::Component::Download(address.to_owned()),
        };
        spec!(self => OwnPluginSpec { component })
    }
}

impl Component {
    /// The address, if the component is downloaded.
    #[deprecated(since = "0.4.0", note = "only the gateway downloads plugins")]
    pub fn address(&self) -> Option<&str> {
        let Self::File(path) = self else { return None };
        path.to_str().filter(|text| is_address(text))
    }
}
