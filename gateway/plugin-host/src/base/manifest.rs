//! A plugin's manifest: its name, its version, and what it needs from the gateway. The plugin returns it from its
//! function `configure` when it is loaded. Plugins are not trusted, so its size is limited here.

use crate::base::bindings::oncegate::plugin::types as wire;
use crate::base::error::DeriveError;
use crate::base::text::shortened;

/// A plugin's description of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// Its own name, not the policy's.
    pub name: String,
    /// Its version.
    pub version: String,
    /// What it reads beyond the head of the request.
    pub needs: Needs,
    /// Further declarations, such as `secrets` and `key-header`.
    pub attributes: Vec<(String, String)>,
}

/// What a plugin reads beyond the head of the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// The body, or a part made from it.
    pub body: bool,
    /// The authenticated caller.
    pub principal: bool,
}

/// The attribute that names the secrets for `hmac-sha256`, with commas between them.
const SECRETS: &str = "secrets";

impl Manifest {
    /// The secrets without which the plugin cannot work.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = &str> {
        let named = self.attributes.iter().filter(|(name, _)| name == SECRETS);
        let names = named.flat_map(|(_, names)| names.split(',').map(str::trim));
        names.filter(|name| !name.is_empty())
    }

    /// Checks a guest's manifest.
    pub(crate) fn accept(manifest: wire::Manifest) -> Result<Self, DeriveError> {
        const BYTES_MAX: usize = 16 * 1024;
        let wire::Manifest { name, version, needs, attributes } = manifest;
        // Each attribute counts two bytes more, so that the number of empty ones is limited too.
        let texts: usize =
            attributes.iter().map(|(name, value)| 2 + name.len() + value.len()).sum();
        if texts + name.len() + version.len() > BYTES_MAX {
            return Err(DeriveError::InvalidOutput("the manifest is over 16 KiB".into()));
        }
        Ok(Self {
            name: shortened(name),
            version: shortened(version),
            needs: Needs {
                body: needs.contains(wire::Needs::BODY),
                principal: needs.contains(wire::Needs::PRINCIPAL),
            },
            attributes,
        })
    }
}
