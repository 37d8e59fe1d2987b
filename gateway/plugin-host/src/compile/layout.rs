//! Splits a WebAssembly component into its sections, for the code that rewrites plugins: `instrument`,
//! `data_segments` and `static_link`.
//!
//! `Layout` also finds the nested components that have state (those that contain modules), and their instances.

#![allow(clippy::wildcard_enum_match_arm, reason = "most sections do not matter here")]

use std::ops::Range;

use wasm_encoder::RawSection;
use wasmparser::{
    Chunk, ComponentAlias, ComponentExternalKind, ComponentInstance, Parser, Payload,
};

/// The deepest nesting of components.
pub(crate) const DEPTH_MAX: usize = 8;

/// The sections of a component without modules of its own.
pub(crate) struct Layout<'a> {
    pub(crate) sections: Vec<Section<'a>>,
    /// The size of its index space of component instances, which is the next free index.
    pub(crate) instances: u32,
}

pub(crate) struct Section<'a> {
    pub(crate) raw: RawSection<'a>,
    /// If the section holds a component with state: the index of its instance.
    pub(crate) instance: Option<u32>,
}

impl<'a> Layout<'a> {
    /// `None` if it has modules of its own, or no module at all.
    pub(crate) fn of(component: &'a [u8]) -> Result<Option<Self>, String> {
        let message = |error: wasmparser::Error| error.to_string();
        let sections = sections(component).map_err(message)?;
        let has_own =
            sections.iter().any(|(_, payload)| matches!(payload, Payload::ModuleSection { .. }));
        if has_own || !has_modules(component) {
            return Ok(None);
        }
        let Instances { instantiations, count } = Instances::of(&sections).map_err(message)?;
        let mut components = 0;
        let mut read = |(raw, payload): (RawSection<'a>, Payload<'a>)| {
            let is_component = matches!(payload, Payload::ComponentSection { .. });
            let number = components;
            components += u32::from(is_component);
            if !is_component || !has_modules(raw.data) {
                return Ok(Section { raw, instance: None });
            }
            let mut own = instantiations.iter().filter(|(component, _)| *component == number);
            match (own.next(), own.next()) {
                (_, Some(_)) => {
                    Err("one of its nested components is instantiated more than once, which the \
                     gateway does not support"
                        .to_owned())
                }
                (only, None) => Ok(Section { raw, instance: only.map(|(_, instance)| *instance) }),
            }
        };
        let sections = sections.into_iter().map(&mut read).collect::<Result<_, _>>()?;
        Ok(Some(Self { sections, instances: count }))
    }
}

/// The top-level sections of a component or a module.
pub(crate) fn sections(component: &[u8]) -> wasmparser::Result<Vec<(RawSection<'_>, Payload<'_>)>> {
    let mut parser = Parser::new(0);
    let mut rest = component;
    let mut sections = Vec::new();
    // The parser never waits for more bytes: there are none.
    while let Chunk::Parsed { consumed, payload } = parser.parse(rest, true)? {
        rest = rest.get(consumed..).unwrap_or_default();
        if matches!(payload, Payload::End(_)) {
            break;
        }
        let Some((id, range)) = payload.as_section() else { continue };
        let range = positions(range);
        if let Payload::ModuleSection { .. } | Payload::ComponentSection { .. } = payload {
            rest = rest.get(range.len()..).unwrap_or_default();
        }
        let data = component.get(range).unwrap_or_default();
        sections.push((RawSection { id, data }, payload));
    }
    Ok(sections)
}

/// The parser counts in `u64`. Its offsets always fit, because it reads from a slice.
pub(crate) fn positions(offsets: Range<u64>) -> Range<usize> {
    let position = |offset| usize::try_from(offset).unwrap_or(usize::MAX);
    position(offsets.start)..position(offsets.end)
}

/// Whether it has a module at any depth.
fn has_modules(component: &[u8]) -> bool {
    let mut payloads = Parser::new(0).parse_all(component).map_while(Result::ok);
    payloads.any(|payload| matches!(payload, Payload::ModuleSection { .. }))
}

#[derive(Default)]
struct Instances {
    /// Pairs of a component's index and the index of an instance of it.
    instantiations: Vec<(u32, u32)>,
    count: u32,
}

impl Instances {
    fn of(sections: &[(RawSection<'_>, Payload<'_>)]) -> wasmparser::Result<Self> {
        let mut instances = Self::default();
        for (_, payload) in sections {
            match payload {
                Payload::ComponentInstanceSection(section) => {
                    for instance in section.clone() {
                        if let ComponentInstance::Instantiate { component_index, .. } = instance? {
                            instances.instantiations.push((component_index, instances.count));
                        }
                        instances.count += 1;
                    }
                }
                Payload::ComponentAliasSection(section) => {
                    for alias in section.clone() {
                        if let ComponentAlias::InstanceExport { kind, .. } = alias? {
                            instances.add(kind);
                        }
                    }
                }
                Payload::ComponentImportSection(section) => {
                    for import in section.clone() {
                        instances.add(import?.ty.kind());
                    }
                }
                // An export adds an index too.
                Payload::ComponentExportSection(section) => {
                    for export in section.clone() {
                        instances.add(export?.kind);
                    }
                }
                _ => {}
            }
        }
        Ok(instances)
    }

    fn add(&mut self, kind: ComponentExternalKind) {
        self.count += u32::from(kind == ComponentExternalKind::Instance);
    }
}
