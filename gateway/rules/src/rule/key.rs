//! Describes a route's setting `key` for the comparison of two policies: its plugins, and the path parameters that
//! they can read. If either changes, a retry may get another key, and miss its record.

use oncegate_core::hex;
use oncegate_policy::definitions::{self, PluginProperties, PluginSpec};
use sha2::{Digest, Sha256};

use super::digests::Digests;
use crate::policy::Policy;

/// How many digits of a component's SHA-256 identify it.
const COMPONENT_DIGITS: usize = 16;

/// The setting `key` of a *rule*, which is one set of key settings.
#[derive(Clone, Debug)]
pub struct Key {
    /// The plugins, in the order in which they are called.
    pub plugins: Vec<Plugin>,
    /// The digests of the list. They do not depend on the names of the plugins, so renaming one is no change.
    pub(crate) digests: Digests,
    /// The digests of the plugin lists that this one extends, such as the same list without a final
    /// `builtin:header-key`. This list finds all their records, although they do not find all of its own. The store
    /// does not keep these digests.
    pub(crate) extended: Vec<String>,
    /// Each `same_keys_as` of its plugins that has no effect. The store does not keep these.
    pub(crate) unvouched: Vec<Unvouched>,
    /// Whether `only_forms` can change a request's key. With that setting, a request that is not a form skips a
    /// derived key, and goes on to the next plugin. So it matters only if a plugin that derives keys is followed by
    /// another one. Releases up to 0.3.0 do not store this.
    pub(crate) depends_on_only_forms: bool,
    /// Whether a plugin is known to request a retention for some keys. The store does not keep this.
    pub(crate) may_request_retention: bool,
}

/// One key plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plugin {
    /// Its name in the policy.
    pub name: String,
    /// Its code.
    pub component: Component,
    /// A short digest of its `config`: see [`config_mark`].
    pub config: String,
}

/// The code of a plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Component {
    /// A built-in plugin, by its name.
    Builtin(String),
    /// A file or a download, by the first digits of its SHA-256.
    File(String),
}

/// A `same_keys_as` that has no effect.
#[derive(Clone, Debug)]
pub(crate) struct Unvouched {
    /// The earlier version that it names.
    pub(super) former: Plugin,
    /// What to tell an operator whose change needs the line.
    pub(crate) advice: String,
}

impl Unvouched {
    /// Whether the line names one of these plugins as the earlier version.
    fn is_about_one_of(&self, earlier: &[Plugin]) -> bool {
        earlier.iter().any(|plugin| plugin.makes_same_keys_as(&self.former))
    }
}

/// The names of the parameters in a route's path.
#[derive(Clone, Debug)]
pub struct PathParameters {
    /// Empty if the plugins read only headers.
    pub(crate) names: Vec<String>,
    pub(crate) digests: Digests,
    /// Whether it is known that no plugin reads them. The store does not keep this.
    pub(crate) is_unused: bool,
}

impl Key {
    /// Whether one of its plugins may derive a key from the request. The others take the key that the client sent.
    pub fn may_derive(&self) -> bool {
        self.plugins.iter().any(|plugin| match &plugin.component {
            Component::Builtin(name) => PluginProperties::of_builtin(name, "{}").may_derive,
            Component::File(_) => true,
        })
    }

    /// Whether it gives each request the key that `earlier` gave it, and only finds keys in further requests.
    pub(super) fn extends(&self, earlier: &Self) -> bool {
        earlier.digests.present().any(|digest| self.extended.contains(digest))
    }

    /// The advice for each `same_keys_as` that names a plugin of `earlier`, but has no effect.
    pub(crate) fn advice_on_same_keys(&self, earlier: &Self) -> impl Iterator<Item = &String> {
        let lines = self.unvouched.iter().filter(|line| line.is_about_one_of(&earlier.plugins));
        lines.map(|line| &line.advice)
    }

    /// Whether changes that need no overlap may have led from `earlier` to this list. None of them removes a plugin, or
    /// replaces a built-in plugin with another one.
    pub(crate) fn may_continue(&self, earlier: &Self) -> bool {
        let mut pairs = self.plugins.iter().zip(&earlier.plugins);
        let is_replaced = pairs.any(|(new, old)| match (&new.component, &old.component) {
            (Component::Builtin(new), Component::Builtin(old)) => new != old,
            (Component::File(_), _) | (_, Component::File(_)) => false,
        });
        self.plugins.len() >= earlier.plugins.len() && !is_replaced
    }

    /// Whether its plugins are those of `earlier`, followed by further ones.
    pub(crate) fn has_more_plugins_than(&self, earlier: &Self) -> bool {
        let mut pairs = self.plugins.iter().zip(&earlier.plugins);
        self.plugins.len() > earlier.plugins.len()
            && pairs.all(|(new, old)| new.makes_same_keys_as(old))
    }
}

impl Plugin {
    /// A plugin of this policy.
    pub fn of(policy: Policy<'_>, spec: &PluginSpec) -> Self {
        let component = match &spec.component {
            definitions::Component::Builtin(name) => Component::Builtin(name.clone()),
            definitions::Component::File(_) | definitions::Component::Download(_) => {
                Component::of_digest(policy.digests.get(&spec.name).map_or("", String::as_str))
            }
        };
        Self { name: spec.name.clone(), component, config: config_mark(&spec.config_json) }
    }

    /// Whether both have the same code and `config`.
    pub fn makes_same_keys_as(&self, other: &Self) -> bool {
        self.component == other.component && self.config == other.config
    }
}

impl Component {
    /// The component with this SHA-256, in hexadecimal.
    pub fn of_digest(sha256: &str) -> Self {
        Self::File(sha256.get(..COMPONENT_DIGITS).unwrap_or(sha256).to_owned())
    }
}

impl PathParameters {
    pub(super) fn is_equivalent_to(&self, other: &Self) -> bool {
        self.is_unused || other.is_unused || self.digests.is_equivalent_to(&other.digests)
    }
}

/// A short digest of a plugin's `config`, which may hold secrets.
pub fn config_mark(config_json: &str) -> String {
    hex(&Sha256::digest(config_json.as_bytes())[..4])
}
