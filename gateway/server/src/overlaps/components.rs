//! Computes the SHA-256 of plugins' components (their `.wasm` files) without compiling them, and finds an old
//! component by its digest.
//!
//! `oncegate overlap` needs both. Another digest means that a plugin may make other keys, and the old build must
//! then stay in the policy so that retries find their records.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use oncegate_config::bounded::{self, COMPONENT_BYTES_MAX};
use oncegate_config::error::Problems;
use oncegate_core::hex;
use oncegate_plugin_host::LoadError;
use oncegate_policy::definitions::{Component, PluginSpec};
use oncegate_policy::loading::LoadedConfig;
use oncegate_policy::routes::PolicySet;
use sha2::{Digest, Sha256};

use crate::generation::downloads::Downloads;
use crate::generation::kept_components::digest_suffix;

/// The directory beside a component in which `oncegate plugin build` keeps its builds.
pub const BUILDS_FOLDER: &str = ".builds";

/// How many files of one directory are compared with an old component, besides those that are named after it.
const CANDIDATES_MAX: usize = 100;

/// The SHA-256 of each component that is not built in, by plugin name.
pub struct Digests(pub(super) HashMap<String, String>);

impl Digests {
    /// Reads the files. A component that cannot be read here is identified by its path or address.
    pub fn of_files(policy: &PolicySet) -> Self {
        let digest = |spec: &PluginSpec| {
            let (content, place) = match &spec.component {
                Component::Builtin(_) => return None,
                Component::File(path) => {
                    (digest_of_file(path), path.to_string_lossy().into_owned())
                }
                Component::Download(address) => (None, address.clone()),
            };
            let known = spec.sha256.map(|pinned| hex(&pinned)).or(content);
            Some((spec.name.clone(), known.unwrap_or_else(|| of_bytes(place.as_bytes()))))
        };
        Self(policy.plugins.values().filter_map(digest).collect())
    }

    /// Also downloads the components that have an address.
    pub async fn with_downloads(loaded: &LoadedConfig) -> Result<Self, Problems> {
        let downloads = Downloads::get(loaded, &Downloads::default()).await;
        let downloads = downloads.map_err(|failure| failure.problems)?;
        let mut digests = Self::of_files(&loaded.policy);
        for (name, digest) in &mut digests.0 {
            if let Some((_, bytes)) = downloads.of(name) {
                *digest = of_bytes(bytes);
            }
        }
        Ok(digests)
    }
}

/// A warning for each component file that differs from its `sha256`. [`Digests`] has the pinned value.
pub fn outdated_pins(policy: &PolicySet) -> Vec<String> {
    let warning = |spec: &PluginSpec| {
        let Component::File(path) = &spec.component else { return None };
        let pinned = hex(&spec.sha256?);
        let found = digest_of_file(path).filter(|found| *found != pinned)?;
        let why = LoadError::PinMismatch { found, pinned };
        let name = &spec.name;
        Some(format!(
            "a gateway will refuse the plugin `{name}`: {why}. Then run this command again"
        ))
    };
    policy.plugins.values().filter_map(warning).collect()
}

/// Finds a file whose digest begins with `digits`. It tries the paths in `places`, and then the components in their
/// directories.
pub(super) fn find(places: &[PathBuf], digits: &str) -> Option<PathBuf> {
    let beside = places.iter().flat_map(|place| {
        let (named, mut others) = components_in(&place.with_file_name("."), digits);
        others.truncate(CANDIDATES_MAX);
        named.into_iter().chain(others).map(|name| place.with_file_name(name))
    });
    places.iter().cloned().chain(beside).find(|path| has_digest(path, digits))
}

/// A build with this digest that `oncegate plugin build` has kept beside one of `places`, or that a gateway has kept
/// in one of `directories`.
pub(super) fn find_kept(
    places: &[PathBuf],
    directories: &[PathBuf],
    digits: &str,
) -> Option<PathBuf> {
    // A policy elsewhere may name a symbolic link into the plugin's project.
    let targets = places.iter().filter_map(|place| place.canonicalize().ok());
    let builds =
        places.iter().cloned().chain(targets).map(|place| place.with_file_name(BUILDS_FOLDER));
    let mut kept = builds.chain(directories.iter().cloned()).flat_map(|directory| {
        let (named, _) = components_in(&directory, digits);
        named.into_iter().map(move |name| directory.join(name))
    });
    kept.find(|path| has_digest(path, digits))
}

/// The names of the components in a directory: those that are named after `digits`, and the others.
fn components_in(directory: &Path, digits: &str) -> (Vec<OsString>, Vec<OsString>) {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut names: Vec<OsString> = entries.map(|entry| entry.file_name()).collect();
    names.retain(|name| name.to_string_lossy().contains(".wasm"));
    names.sort();
    let suffix = digest_suffix(digits);
    names.into_iter().partition(|name| name.to_string_lossy().contains(&suffix))
}

fn has_digest(path: &Path, digits: &str) -> bool {
    digest_of_file(path).is_some_and(|digest| digest.starts_with(digits))
}

pub(super) fn digest_of_file(path: &Path) -> Option<String> {
    // Opening a named pipe would block.
    let bytes = path.is_file().then(|| bounded::read(path, COMPONENT_BYTES_MAX))?;
    Some(of_bytes(&bytes.ok()?))
}

fn of_bytes(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes))
}
