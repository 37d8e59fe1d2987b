//! [`Host`]: the handle through which a program loads plugins.

use std::sync::Arc;

use crate::base::error::LoadError;
use crate::base::limits::Limits;
use crate::base::source::PluginSource;
use crate::compile::compile_cache::{CacheCounts, CompileCache};
use crate::plugin::Plugin;
use crate::run::runtime::Runtime;

/// Runs plugins. Cheap to clone; one per process is enough.
#[derive(Clone)]
pub struct Host(pub(crate) Arc<Runtime>);

impl Host {
    /// Starts the engine and its ticker.
    pub fn new(limits: Limits) -> Result<Self, LoadError> {
        Self::with_cache(limits, None)
    }

    /// Like [`Host::new`], with a disk cache of compiled code.
    pub fn with_cache(limits: Limits, cache: Option<CompileCache>) -> Result<Self, LoadError> {
        Runtime::start(limits, cache).map(|runtime| Self(Arc::new(runtime)))
    }

    /// Checks, compiles and configures a plugin, and tests it with sample requests. Compilation
    /// runs on the blocking pool, once for each content. An error leaves nothing behind.
    pub async fn load(&self, source: PluginSource) -> Result<Arc<Plugin>, LoadError> {
        Plugin::load(&self.0, source).await.map(Arc::new)
    }

    /// Lets compilations take functions from the cache file of a previous build, given the SHA-256
    /// of its component. For an author's edit-and-build loop.
    pub fn reuse_functions_of(&self, previous: &[u8; 32]) {
        self.0.catalog.reuse_functions_of(previous);
    }

    /// How many different components are compiled and in use. Reloads do not increase it.
    pub fn components_in_use(&self) -> usize {
        self.0.catalog.in_use()
    }

    /// Statistics of the disk cache since the start; `None` without one.
    pub fn cache_counts(&self) -> Option<CacheCounts> {
        self.0.catalog.cache_counts()
    }

    /// How many configured instances wait for their next call. Zero unless a plugin is loaded
    /// with `reuse`.
    pub fn instances_waiting(&self) -> usize {
        self.0.idle.len()
    }
}
