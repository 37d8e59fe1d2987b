//! Public API that is kept from earlier releases: a *generation* is one validated set of policies with its
//! plugins. This type wraps the internal generation (`own`), and keeps the policy in its exported form.

use std::collections::BTreeMap;
use std::sync::Arc;

use oncegate_plugin_host::{CompileCache, Host, LoadError, Plugin};
use oncegate_policy::{LoadedConfig, PolicySet, Problems, Settings};

use crate::rules::{generation, plugins};

/// The policies, with their loaded plugins and authenticators.
pub struct Generation {
    pub(super) own: generation::Generation,
    policy: PolicySet,
}

impl Generation {
    /// Downloads, compiles and tries every plugin.
    pub async fn build(number: u64, host: &Host, loaded: LoadedConfig) -> Result<Self, Problems> {
        let own = generation::Generation::build(number, host, (&loaded).into()).await?;
        Ok(Self { own, policy: loaded.policy })
    }

    /// [`Self::build`] for a start. The error is [`Problems`], unless a download failed that may
    /// succeed later.
    pub async fn first(host: &Host, loaded: LoadedConfig) -> anyhow::Result<Self> {
        let own = generation::Generation::first(host, (&loaded).into()).await?;
        Ok(Self { own, policy: loaded.policy })
    }

    /// The validated policies.
    pub fn policy(&self) -> &PolicySet {
        &self.policy
    }

    /// All plugins, by name.
    pub fn plugins(&self) -> BTreeMap<&str, &Arc<Plugin>> {
        self.own.plugins()
    }
}

/// One host for the whole process: compiled plugins are shared by every generation.
pub fn plugin_host(settings: &Settings) -> Result<Host, LoadError> {
    plugins::host_or_cache(&settings.into(), || None)
}

/// Like [`plugin_host`]. `elsewhere` gives the compile cache if the settings name none.
pub fn plugin_host_or_cache(
    settings: &Settings,
    elsewhere: impl FnOnce() -> Option<CompileCache>,
) -> Result<Host, LoadError> {
    plugins::host_or_cache(&settings.into(), elsewhere)
}
