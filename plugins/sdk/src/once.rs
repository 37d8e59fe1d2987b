//! A cell for the configured plugin.

use alloc::string::String;
use core::cell::OnceCell;

/// Holds the plugin from `configure` until the gateway calls it.
pub struct Once<T>(OnceCell<T>);

// SAFETY: components of this interface are built without threads (the gateway refuses shared
// memories), so the cell is only ever reached from one thread.
#[cfg(target_arch = "wasm32")]
#[allow(unsafe_code)]
unsafe impl<T> Sync for Once<T> {}

impl<T> Once<T> {
    /// An empty cell.
    #[allow(clippy::new_without_default, reason = "used by a macro, in a static")]
    pub const fn new() -> Self {
        Self(OnceCell::new())
    }

    /// Stores the plugin. An instance is configured only once, so a second call is ignored.
    pub fn set(&self, plugin: T) {
        let _ = self.0.set(plugin);
        #[cfg(all(target_arch = "wasm32", not(feature = "key")))]
        crate::arena::keep_blocks();
    }

    /// Returns the plugin. This fails before `configure`, but the gateway always calls `configure`
    /// first.
    pub fn configured(&self) -> Result<&T, String> {
        self.0.get().ok_or_else(|| "not configured yet".into())
    }
}
