//! `oncegate plugin componentize`: wraps a core WebAssembly module into a component, the format that the gateway
//! loads. It is the last step of a build, for languages whose compiler makes only a core module.
//!
//! `wasm-tools component embed` and `component new` do the same. With this command an author needs
//! only the language's compiler, and WASI is stubbed as the gateway requires.

use std::io::Write;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use oncegate_config::bounded::{self, COMPONENT_BYTES_MAX};
use oncegate_config::terminal::output;
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata, metadata};

use crate::failure::Failure;
use crate::templates::interface;

/// The adapter that answers WASI calls with constants, inside the component. It logs what is printed.
const NULL_WASI: &[u8] =
    include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../plugins/adapter/null-wasi.wasm"));

#[derive(Args)]
pub(crate) struct Componentize {
    /// The core WebAssembly module that your compiler produced.
    module: PathBuf,
    /// The component to write.
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    /// The WIT world that the module was written for, if the module does not declare it: `plugin`,
    /// `settling`, `probing`, `answers` or `protocol`.
    #[arg(long, default_value = "plugin")]
    world: String,
}

impl Componentize {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let name = self.module.display();
        let module = bounded::read(&self.module, COMPONENT_BYTES_MAX)
            .map_err(|error| Failure::Invalid(format!("{name}: cannot be read: {error}")))?;
        let component = component(module, &self.world)
            .map_err(|error| Failure::Invalid(format!("{name}: {error:#}")))?;
        std::fs::write(&self.output, &component)
            .with_context(|| format!("{} cannot be written", self.output.display()))?;
        writeln!(output(), "{}: {} bytes", self.output.display(), component.len())?;
        Ok(())
    }
}

fn component(mut module: Vec<u8>, world: &str) -> anyhow::Result<Vec<u8>> {
    // Generated bindings embed the interface in the module. Go, Kotlin and AssemblyScript cannot.
    let (without_metadata, _) = metadata::decode(&module)?;
    if without_metadata.is_none() {
        let (resolve, world) = interface::world(world)?;
        embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false)?;
    }
    let mut adapter = NULL_WASI.to_vec();
    let (resolve, world) = interface::adapter_world()?;
    embed_component_metadata(&mut adapter, &resolve, world, StringEncoding::UTF8, false)?;
    ComponentEncoder::default()
        .module(&module)?
        .adapter("wasi_snapshot_preview1", &adapter)?
        .validate(true)
        .encode()
}
