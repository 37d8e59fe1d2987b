//! The interface between the gateway and its plugins, in WIT (the WebAssembly interface language), embedded in the
//! binary. `plugin new` copies it into a project, and `plugin componentize` adds it to a module.

use anyhow::Context as _;
use wit_parser::{Resolve, WorldId};

/// `plugins/wit/plugin.wit`.
pub(crate) const WIT: &str =
    include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../plugins/wit/plugin.wit"));

/// Parses the interface, and selects a *world*: the imports and exports of one kind of plugin.
pub(crate) fn world(name: &str) -> anyhow::Result<(Resolve, WorldId)> {
    let mut resolve = Resolve::default();
    let package = resolve.push_str("plugin.wit", WIT).context("the interface")?;
    let world = resolve.select_world(&[package], Some(name))?;
    Ok((resolve, world))
}

/// The world of the adapter that stubs WASI inside a component. It imports only the gateway's log.
pub(crate) fn adapter_world() -> anyhow::Result<(Resolve, WorldId)> {
    const ADAPTER: &str =
        "package oncegate:adapter; world adapter { import oncegate:plugin/log@1.0.0; }";
    let (mut resolve, _) = world("plugin")?;
    let package = resolve.push_str("adapter.wit", ADAPTER).context("the adapter's interface")?;
    let world = resolve.select_world(&[package], None)?;
    Ok((resolve, world))
}
