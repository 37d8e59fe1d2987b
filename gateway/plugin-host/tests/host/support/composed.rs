//! Nests a component in another one, as some toolchains do.

#![allow(clippy::wildcard_enum_match_arm, reason = "most sections do not matter here")]

use wasm_encoder::{
    Alias, Component, ComponentAliasSection, ComponentExportKind, ComponentExportSection,
    ComponentInstanceSection, ComponentSectionId, RawSection,
};
use wasmparser::{ComponentAlias, ComponentExternalKind, Parser, Payload};

/// Wraps a guest in a component that forwards its imports and re-exports its functions.
pub(crate) fn composed(guest: &[u8]) -> Vec<u8> {
    let mut outer = Component::new();
    let (mut instances, mut types) = (0, 0);
    let mut imports = Vec::new();
    // What belongs to the imports comes before the first module or component.
    for payload in Parser::new(0).parse_all(guest).map(|payload| payload.expect("a component")) {
        match &payload {
            Payload::Version { .. } => continue,
            Payload::ComponentTypeSection(section) => types += section.count(),
            Payload::ComponentAliasSection(section) => {
                for alias in section.clone() {
                    let ComponentAlias::InstanceExport { kind, .. } = alias.expect("an alias")
                    else {
                        panic!("another alias");
                    };
                    assert_eq!(kind, ComponentExternalKind::Type);
                    types += 1;
                }
            }
            Payload::ComponentImportSection(section) => {
                for import in section.clone() {
                    let import = import.expect("an import");
                    let (kind, count) = match import.ty.kind() {
                        ComponentExternalKind::Instance => {
                            (ComponentExportKind::Instance, &mut instances)
                        }
                        ComponentExternalKind::Type => (ComponentExportKind::Type, &mut types),
                        other => panic!("an import of another kind: {other:?}"),
                    };
                    imports.push((import.name.name, kind, *count));
                    *count += 1;
                }
            }
            _ => break,
        }
        let (id, range) = payload.as_section().expect("a section");
        outer.section(&RawSection { id, data: &guest[range.start as usize..range.end as usize] });
    }
    outer.section(&RawSection { id: ComponentSectionId::Component.into(), data: guest });
    outer.section(ComponentInstanceSection::new().instantiate(0, imports));
    let (mut aliases, mut exports) = (ComponentAliasSection::new(), ComponentExportSection::new());
    for (number, name) in (0..).zip(["configure", "derive"]) {
        let kind = ComponentExportKind::Func;
        aliases.alias(Alias::InstanceExport { instance: instances, kind, name });
        exports.export(name, kind, number, None);
    }
    outer.section(&aliases).section(&exports);
    outer.finish()
}
