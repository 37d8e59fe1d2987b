//! The input of this crate: a policy, together with everything else on which its keys depend. That is the code of
//! its plugins, the store's namespace and the secrets.

use std::collections::{BTreeMap, HashMap};

use oncegate_policy::routes::{Coverage, PolicySet};
use serde::{Deserialize, Serialize};

/// What this crate needs to know about a policy.
#[derive(Clone, Copy)]
pub struct Policy<'a> {
    /// Its routes and definitions.
    pub set: &'a PolicySet,
    /// Which route gets which request.
    pub coverage: &'a Coverage,
    /// The SHA-256 of each plugin's component in hexadecimal, by the plugin's name.
    pub digests: &'a HashMap<String, String>,
    /// The settings outside the routes.
    pub settings: &'a KeySettings,
}

/// The settings that affect the keys of all routes. Only a restart changes them.
///
/// A *mark* is a short digest of a secret. It shows whether the secret has changed.
#[derive(Clone, Debug, Default)]
pub struct KeySettings {
    /// `store.namespace`.
    pub namespace: String,
    /// `secrets.fingerprint` and `secrets.fingerprint_former`.
    pub secrets: SecretMarks,
    /// The marks of the secrets that plugins may use, by name.
    pub plugin_secrets: BTreeMap<String, String>,
}

/// The marks of a gateway's secrets for fingerprints and derived keys. **This is a stored format.**
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SecretMarks {
    /// The text `fingerprint MARK` for `secrets.fingerprint`. Empty if there is no secret.
    pub current: String,
    /// The same for `secrets.fingerprint_former`, while that is set.
    pub former: Option<String>,
}

impl KeySettings {
    /// The text `NAME MARK` for each secret of plugins whose name `is_wanted` accepts.
    pub fn plugin_marks(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let wanted = self.plugin_secrets.iter().filter(|(name, _)| is_wanted(name));
        wanted.map(|(name, mark)| format!("{name} {mark}")).collect()
    }
}

impl SecretMarks {
    /// Whether gateways with these two sets of secrets find each other's records.
    pub fn is_compatible_with(&self, others: &Self) -> bool {
        self.current == others.current
            || self.former.as_ref() == Some(&others.current)
            || others.former.as_ref() == Some(&self.current)
    }
}
