//! The state that all instances of one plugin share: its settings, its cache of regular expressions, its warnings
//! and its queues.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::{Mutex, MutexGuard};
use regex::Regex;

use crate::base::source::{PluginSource, Wasi};
use crate::messages::warnings::Warnings;
use crate::run::frozen::FrozenTime;
use crate::run::time_slices::TimeSlices;

/// Name, configuration and secrets of a plugin. Nothing in it lets one call affect another's
/// result.
pub(crate) struct Environment {
    pub(crate) name: String,
    pub(crate) config: String,
    pub(crate) secrets: Arc<BTreeMap<String, Vec<u8>>>,
    pub(crate) patterns: RegexCache,
    pub(crate) warnings: Arc<Warnings>,
    /// The constant value of the plugin's clocks. `None` unless it has `wasi = "frozen"`.
    pub(crate) frozen_time: Option<FrozenTime>,
    pub(crate) time_slices: TimeSlices,
    /// How many of its calls wait for an instance slot.
    pub(crate) slot_waiters: AtomicUsize,
}

impl Environment {
    pub(crate) fn new(
        source: &PluginSource,
        warnings: &Arc<Warnings>,
        frozen_time: FrozenTime,
    ) -> Self {
        Self {
            name: source.name.clone(),
            config: source.config.clone(),
            secrets: source.secrets.clone(),
            patterns: RegexCache::default(),
            warnings: Arc::clone(warnings),
            frozen_time: (source.wasi == Wasi::Frozen).then_some(frozen_time),
            time_slices: TimeSlices::default(),
            slot_waiters: AtomicUsize::new(0),
        }
    }
}

/// Compiled regular expressions. A pattern is usually a constant of the plugin or its
/// configuration. Patterns made from requests fill the cache, and are then compiled each time.
#[derive(Default)]
pub(crate) struct RegexCache(Mutex<HashMap<String, Regex>>);

impl RegexCache {
    const MAX: usize = 64;

    pub(crate) fn get(
        &self,
        pattern: &str,
        compile: impl FnOnce() -> Result<Regex, String>,
    ) -> Result<Regex, String> {
        if let Some(cached) = self.lock().get(pattern) {
            return Ok(cached.clone());
        }
        let regex = compile()?;
        let mut cached = self.lock();
        if cached.len() < Self::MAX {
            cached.insert(pattern.into(), regex.clone());
        }
        Ok(regex)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Regex>> {
        self.0.lock()
    }
}
