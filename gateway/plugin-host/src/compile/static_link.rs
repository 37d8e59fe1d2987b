//! Links the dynamic libraries of a component into one module, before it is compiled.
//!
//! The toolchains for Python and JavaScript ship their interpreter as libraries that share one function table. Wasmtime
//! fills a table lazily only for the module that defines it. So each instance would fill thousands of entries, and resolve
//! thousands of imports. That takes several times as long as the call itself.
//!
//! The result behaves like the original. Wasmtime validates and sandboxes it like any other component, and the plugin's
//! digest remains that of its file.

#![allow(clippy::wildcard_enum_match_arm, reason = "most sections do not matter here")]

mod component;
mod instance;
mod module;
#[cfg(test)]
mod tests;

use wasmparser::{ElementItems, Parser, Payload, Validator, WasmFeatures};

use self::instance::{LinkError, LinkResult};
use crate::compile::snapshot_check;

/// Raise this when the result of linking changes, so that no earlier result is taken from the cache.
pub(crate) const REVISION: u8 = 1;

/// Every component fills a few entries of an imported table, one for each host function. Libraries fill many more.
const LIBRARY_ELEMENTS_MIN: u32 = 256;

/// `None` if the component has no libraries. The error says why they cannot be linked.
pub fn link_libraries(component: &[u8]) -> Option<Result<Vec<u8>, String>> {
    has_libraries(component).then(|| link(component).map_err(|error| error.to_string()))
}

fn link(bytes: &[u8]) -> LinkResult<Vec<u8>> {
    // Linking removes imports, so nothing would check their types later. Function bodies are left to the compiler.
    let mut validator = Validator::new_with_features(WasmFeatures::all());
    for payload in Parser::new(0).parse_all(bytes) {
        validator.payload(&payload?)?;
    }
    // This rules out components that refer to each other's modules.
    snapshot_check::check(bytes).map_err(|_| LinkError::UserError("its structure is unusual"))?;
    component::rewrite(bytes, 0)
}

/// Whether a module fills many entries of a table that it does not define itself, as a dynamic library does.
fn has_libraries(component: &[u8]) -> bool {
    let mut has_own_table = false;
    Parser::new(0).parse_all(component).map_while(Result::ok).any(|payload| match payload {
        Payload::Version { .. } | Payload::TableSection(_) => {
            has_own_table = matches!(payload, Payload::TableSection(_));
            false
        }
        Payload::ElementSection(segments) if !has_own_table => {
            segments.into_iter().map_while(Result::ok).any(|segment| {
                matches!(segment.items, ElementItems::Functions(functions) if functions.count() >= LIBRARY_ELEMENTS_MIN)
            })
        }
        _ => false,
    })
}
