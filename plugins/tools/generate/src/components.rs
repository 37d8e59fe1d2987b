//! Generates the WebAssembly files: the built-in plugins and the WASI adapter.

use std::env;
use std::fs;

use anyhow::{Context, Result};

use crate::Generated;

/// The built-in plugins; the source of `NAME` is `plugins/built-in/crates/NAME`.
const BUILT_IN: [&str; 10] = [
    "composite",
    "fingerprint",
    "graphql",
    "grpc",
    "header-key",
    "json-fields",
    "json-rpc",
    "jwt-subject",
    "mcp",
    "webhook-id",
];

/// The built-in plugins as components.
pub(crate) fn built_in() -> Result<Vec<Generated>> {
    let program = env::current_exe().context("a process knows its program")?;
    let target = oncegate_guest_build::target_dir(&program);
    let component = |name: &&str| {
        let component = oncegate_guest_build::component(&format!("oncegate-{name}"), &target)?;
        Ok(Generated::new(format!("built-in/{name}.wasm"), component))
    };
    BUILT_IN.iter().map(component).collect()
}

/// The adapter with which `oncegate plugin componentize` stubs WASI.
pub(crate) fn adapter() -> Result<Generated> {
    let text = Generated::new("adapter/null-wasi.wat", "").path;
    let text = fs::read(&text).with_context(|| format!("{} cannot be read", text.display()))?;
    Ok(Generated::new("adapter/null-wasi.wasm", wat::parse_bytes(&text)?))
}
