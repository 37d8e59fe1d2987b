//! The functions of the stable public API that read a policy (see `released.rs`).
//!
//! Each calls the gateway's current loader, and converts the result to the released types. It fails if the policy
//! has a setting that those types cannot express.

use std::path::Path;

use oncegate_config::error::Problems;
use oncegate_config::layers::Environment;

use super::routes::PolicySet;
use super::settings::{Settings, Store};
use crate::loading::loader::{self, Source};
use crate::loading::quick::{Quick, QuickLimits};
use crate::values::edition::Edition;

/// Everything a gateway needs to start.
#[derive(Debug)]
pub struct LoadedConfig {
    /// The settings of the process.
    pub settings: Settings,
    /// The routes, and what they refer to.
    pub policy: PolicySet,
}

impl LoadedConfig {
    fn of(loaded: loader::LoadedConfig) -> Result<Self, Problems> {
        let policy = PolicySet::of(loaded.policy)?;
        match Settings::of(&loaded.settings) {
            Ok(settings) => Ok(Self { settings, policy }),
            Err(problems) => Err(problems.with_watched(policy.files)),
        }
    }
}

impl From<&LoadedConfig> for loader::LoadedConfig {
    fn from(LoadedConfig { settings, policy }: &LoadedConfig) -> Self {
        Self { settings: settings.into(), policy: policy.into() }
    }
}

/// Loads and validates a configuration. Both results list the paths to watch: [`PolicySet::files`]
/// and [`Problems::watched`].
///
/// It refuses what the types of its result cannot express, such as `fingerprint.mode = "media-type"`.
pub fn load(source: &Source) -> Result<LoadedConfig, Problems> {
    loader::load(source).and_then(LoadedConfig::of)
}

/// Loads the routes without the settings sections, and so without the gateway's secrets.
pub fn load_policy_set(path: &Path) -> Result<PolicySet, Problems> {
    loader::load_policy_set(path).and_then(PolicySet::of)
}

/// The store that a gateway with these files and this environment uses. Other sections are not checked.
pub fn store_section(files: Option<&Path>, env: &Environment) -> Result<Store, Problems> {
    Store::of(&crate::loading::store_section::store_section(files, env)?)
}

/// The policy of `serve --upstream`. Environment variables override its settings.
pub fn quick(quick: &Quick, env: &Environment) -> Result<LoadedConfig, Problems> {
    quick_with_edition(quick, Edition::default(), env)
}

/// As [`quick`], with the defaults of this edition.
pub fn quick_with_edition(
    quick: &Quick,
    edition: Edition,
    env: &Environment,
) -> Result<LoadedConfig, Problems> {
    quick_with_limits(quick, edition, &QuickLimits::default(), env)
}

/// As [`quick_with_edition`], with these limits.
pub fn quick_with_limits(
    quick: &Quick,
    edition: Edition,
    limits: &QuickLimits,
    env: &Environment,
) -> Result<LoadedConfig, Problems> {
    crate::loading::quick::quick(quick, edition, limits, env).and_then(LoadedConfig::of)
}
