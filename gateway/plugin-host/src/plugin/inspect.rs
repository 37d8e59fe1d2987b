//! Lists the size, digest, imports and exports of a plugin's WebAssembly component for its author, without
//! compiling or running it.

#![allow(clippy::wildcard_enum_match_arm, reason = "most sections do not matter here")]

use oncegate_core::hex;
use sha2::{Digest, Sha256};
use wasmparser::{
    ComponentExternalKind, ComponentTypeRef, Parser, Payload, ValidPayload, Validator, WasmFeatures,
};

use crate::base::error::LoadError;
use crate::base::limits::Limits;
use crate::run::catalog::check_kind;
use crate::run::imports::{hint, is_plugin_interface};

/// The size, digest, imports and exports of a component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    /// In bytes.
    pub size: usize,
    /// SHA-256 in hexadecimal, as a policy pins it.
    pub sha256: String,
    /// Its imports, sorted by name.
    pub imports: Vec<Import>,
    /// Its exports, sorted.
    pub exports: Vec<String>,
}

/// One import of a component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    /// Its full name.
    pub name: String,
    /// Whether a plugin may import it.
    pub is_allowed: bool,
}

impl Inspection {
    /// Lists a component's imports and exports. Function bodies are not validated.
    ///
    /// # Errors
    /// The bytes are not a component, or are over the size limit.
    pub fn of(bytes: &[u8]) -> Result<Self, LoadError> {
        let max = Limits::default().component_bytes;
        if bytes.len() > max {
            return Err(LoadError::TooLarge { bytes: bytes.len(), max });
        }
        check_kind(bytes)?;
        let (imports, exports) =
            imports_and_exports(bytes).map_err(|error| LoadError::Compile(error.to_string()))?;
        let allowed = |name: String| Import { is_allowed: is_plugin_interface(&name), name };
        Ok(Self {
            size: bytes.len(),
            sha256: hex(&<[u8; 32]>::from(Sha256::digest(bytes))),
            imports: imports.into_iter().map(allowed).collect(),
            exports,
        })
    }

    /// The error for its first forbidden import, if it has one.
    pub fn problem(&self) -> Option<LoadError> {
        let import = self.imports.iter().find(|import| !import.is_allowed)?;
        Some(LoadError::ForbiddenImport { import: import.name.clone(), hint: hint(&import.name) })
    }
}

/// The sorted names of imports and of exports, without types.
fn imports_and_exports(bytes: &[u8]) -> wasmparser::Result<(Vec<String>, Vec<String>)> {
    // The engine runs plugins without support for concurrent functions.
    let features = WasmFeatures::default() - WasmFeatures::CM_ASYNC;
    let mut validator = Validator::new_with_features(features);
    let mut imports = Vec::new();
    let mut exports = Vec::new();
    // The nesting depth. Only the imports and exports of the outermost component count.
    let mut depth = 0_u32;
    for payload in Parser::new(0).parse_all(bytes) {
        let payload = payload?;
        match &payload {
            Payload::ModuleSection { .. } | Payload::ComponentSection { .. } => depth += 1,
            Payload::ComponentImportSection(section) if depth == 0 => {
                for import in section.clone() {
                    let import = import?;
                    if !matches!(import.ty, ComponentTypeRef::Type(_)) {
                        imports.push(import.name.name.to_owned());
                    }
                }
            }
            Payload::ComponentExportSection(section) if depth == 0 => {
                for export in section.clone() {
                    let export = export?;
                    if export.kind != ComponentExternalKind::Type {
                        exports.push(export.name.name.to_owned());
                    }
                }
            }
            _ => {}
        }
        if let ValidPayload::End(_) = validator.payload(&payload)? {
            depth = depth.saturating_sub(1);
        }
    }
    // Toolchains write them in any order.
    imports.sort_unstable();
    exports.sort_unstable();
    Ok((imports, exports))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn function_bodies_are_not_validated() {
        let broken = wat::parse_str("(component (core module (func i32.add)))").expect("text");
        let inspection = Inspection::of(&broken).expect("a component");
        assert_eq!((inspection.size, inspection.imports.len()), (broken.len(), 0));
        assert!(wasmparser::validate(&broken).is_err(), "a compiler would refuse it");
        let cut = Inspection::of(&broken[..broken.len() - 3]);
        assert_eq!(cut.expect_err("not whole").code(), "compile");
    }
}
