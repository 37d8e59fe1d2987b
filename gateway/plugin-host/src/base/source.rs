//! The input for loading a plugin: its bytes and its settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

/// SHA-256 of a component.
pub(crate) type ContentDigest = [u8; 32];

/// Where the bytes of a component come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The component that the plugin's author has built, perhaps instrumented so that a snapshot can be taken.
    Author,
    /// A snapshot that this host took: the component with the state that it has after `configure`.
    Host,
}

/// A component and the settings to load it with.
#[derive(Clone)]
pub struct PluginSource {
    /// Its name in the policy, for logs.
    pub name: String,
    /// The component.
    pub bytes: Bytes,
    /// Its configuration as JSON text.
    pub config: String,
    /// What the component's SHA-256 must be, if the policy pins it.
    pub sha256: Option<[u8; 32]>,
    /// Secrets that `hmac-sha256` may use, by name.
    pub secrets: Arc<BTreeMap<String, Vec<u8>>>,
    /// How many calls one instance may serve. One, or zero, is a fresh instance per call, and
    /// the only value under which a plugin cannot carry anything from one request to the next.
    pub reuse: u32,
    /// Whether it gets its time limit once for each MiB that it can read, so that no body is too large for it. Set
    /// this only for code whose time is known to be proportional to its input.
    pub has_time_per_mib: bool,
    /// What it may import besides this interface.
    pub wasi: Wasi,
}

/// The WASI support that a plugin gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Wasi {
    /// No WASI.
    #[default]
    None,
    /// Constant time, fixed random numbers, and no access to the outside.
    Frozen,
}
