//! Removes unused data segments from a plugin's *snapshot*: the copy of its component that has the state after
//! `configure`. This makes new instances start faster.
//!
//! Wizer, which takes the snapshot, replaces each data segment of the original with an empty passive one, so that their
//! indices stay valid. Wasmtime sets up every passive segment for every instance, and a Go plugin has more than 30,000.

#![allow(clippy::wildcard_enum_match_arm, reason = "most sections do not matter here")]

use wasm_encoder::{Component, DataSection, Module, RawSection};
use wasmparser::{DataKind, Payload};

use crate::compile::layout::{positions, sections};

/// Rewrites the modules of a component, but not those of its nested components.
pub(crate) fn remove_unused(component: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let mut result = Component::new();
    for (raw, payload) in sections(component)? {
        match payload {
            Payload::ModuleSection { .. } => {
                result.section(&RawSection { data: &rewrite_module(raw.data)?, ..raw })
            }
            _ => result.section(&raw),
        };
    }
    Ok(result.finish())
}

fn rewrite_module(module: &[u8]) -> wasmparser::Result<Vec<u8>> {
    let mut result = Module::new();
    for (raw, payload) in sections(module)? {
        match payload {
            // Code can refer to a data segment only in a module that has this section.
            Payload::DataCountSection { .. } => return Ok(module.to_vec()),
            Payload::DataSection(segments) => {
                let mut active = DataSection::new();
                for segment in segments {
                    let segment = segment?;
                    if matches!(segment.kind, DataKind::Active { .. }) {
                        active.raw(&module[positions(segment.range)]);
                    }
                }
                result.section(&active)
            }
            _ => result.section(&raw),
        };
    }
    Ok(result.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn component(fields: &str) -> Vec<u8> {
        wat::parse_str(format!("(component (core module (memory 1) {fields}))"))
            .expect("valid text")
    }

    #[test]
    fn passive_segments_are_removed_unless_code_can_use_them() {
        let active = r#"(func) (data (i32.const 7) "kept")"#;
        let unused = component(&format!(r#"(data "") {active} (data "x")"#));
        assert_eq!(remove_unused(&unused).expect("a component"), component(active));
        let used = component(&format!(r#"(func (data.drop 2)) (data "") {active} (data "x")"#));
        assert_eq!(remove_unused(&used).expect("a component"), used);
    }
}
