//! Keeps the machine code of whole plugin components in the compile cache, so that a restart compiles nothing.
//!
//! A plugin is compiled in several forms: instrumented so that its state can be read, and as a *snapshot* of that state
//! after `configure`. A file is named after the exact bytes that were compiled, so each form has its own. A snapshot
//! holds the plugin's configuration, so only the gateway's user may read these files. `compile_cache` says what
//! protects them against forgery.

use oncegate_core::hex;
use sha2::{Digest, Sha256};
use wasmtime::Engine;
use wasmtime::component::Component;

use crate::compile::compile_files::CacheDirectory;

/// The place of one compiled component in the cache.
pub(crate) struct Precompiled<'a> {
    directory: &'a CacheDirectory,
    name: String,
}

impl<'a> Precompiled<'a> {
    /// `prefix` identifies the author's component and the engine.
    pub(crate) fn new(directory: &'a CacheDirectory, prefix: &str, bytes: &[u8]) -> Self {
        let digest: [u8; 32] = Sha256::digest(bytes).into();
        Self { directory, name: format!("{prefix}-{}.component", hex(&digest)) }
    }

    /// `None` if there is no authentic file, or if it does not fit this engine's limits. The
    /// compiler then reports the limit.
    #[allow(unsafe_code, reason = "wasmtime has no safe way to load machine code")]
    pub(crate) fn load(&self, engine: &Engine) -> Option<Component> {
        let file = self.directory.read(&self.name)?;
        // SAFETY: `deserialize` requires the unchanged output of `Component::serialize`. The HMAC
        // over name and content proves that a holder of the secret wrote these bytes, and `store`
        // writes nothing else under such a name. They were verified in memory, so a later change of
        // the file has no effect. Wasmtime itself refuses the code of another version or CPU.
        let component = unsafe { Component::deserialize(engine, file.body()) };
        component
            .inspect_err(
                |error| tracing::debug!(%error, "a compiled component in the cache cannot be used"),
            )
            .ok()
    }

    pub(crate) fn store(&self, component: &Component) {
        match component.serialize() {
            Ok(code) => self.directory.write(&self.name, &code, 0o600),
            Err(error) => {
                tracing::debug!(%error, "a compiled component cannot be saved in the cache")
            }
        }
    }
}
