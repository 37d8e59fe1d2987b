//! The pool of idle plugin instances, for plugins whose setting `reuse` lets one instance serve several calls.
//!
//! Some languages need a millisecond or more to start. Reuse saves that, but a later call can see
//! whatever the plugin kept in its memory. So only built-in plugins are reused by default, and:
//!
//! - An instance serves one loaded plugin, and one principal (authenticated caller). Requests without a
//!   principal share instances.
//! - It serves at most `reuse` calls.
//! - It is dropped after any error, timeout or cancelled call.
//! - It is dropped when its memory has grown by more than
//!   [`GROWTH_BYTES_MAX`](crate::run::instance::GROWTH_BYTES_MAX) since `configure`.
//! - Idle instances never block a call: when no slot is free, the oldest is evicted.

use std::collections::VecDeque;

use parking_lot::{Mutex, MutexGuard};

use crate::run::instance::Instance;

/// Identifies a loaded plugin. The same plugin gets a new id each time that it is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PluginId(pub(crate) u64);

/// A configured instance between two calls.
pub(crate) struct IdleInstance {
    pub(crate) plugin: PluginId,
    pub(crate) principal: Option<String>,
    pub(crate) calls_left: u32,
    pub(crate) instance: Instance,
}

/// All idle instances, oldest first. Each holds a slot, which bounds their number.
#[derive(Default)]
pub(crate) struct IdlePool(Mutex<VecDeque<IdleInstance>>);

impl IdlePool {
    /// Takes the most recently used match, whose memory is still in the CPU's caches.
    pub(crate) fn take(&self, plugin: PluginId, principal: Option<&str>) -> Option<IdleInstance> {
        let mut idle = self.lock();
        let fits = |instance: &IdleInstance| {
            instance.plugin == plugin && instance.principal.as_deref() == principal
        };
        let position = idle.iter().rposition(fits)?;
        idle.remove(position)
    }

    pub(crate) fn put(&self, instance: IdleInstance) {
        self.lock().push_back(instance);
    }

    /// Frees a slot. The instance is dropped outside the lock.
    pub(crate) fn evict_oldest(&self) {
        let oldest = self.lock().pop_front();
        drop(oldest);
    }

    /// Removes the instances of a plugin that was dropped.
    pub(crate) fn forget(&self, plugin: PluginId) {
        let mut removed = VecDeque::new();
        let mut idle = self.lock();
        let instances = std::mem::take(&mut *idle);
        for instance in instances {
            let list = if instance.plugin == plugin { &mut removed } else { &mut *idle };
            list.push_back(instance);
        }
        drop(idle);
        drop(removed);
    }

    pub(crate) fn len(&self) -> usize {
        self.lock().len()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<IdleInstance>> {
        self.0.lock()
    }
}
