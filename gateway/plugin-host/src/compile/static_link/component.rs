//! The outer step of linking a plugin's dynamic libraries statically: rewrites its component so that each *group* of
//! consecutive module instances becomes one instance. `module` merges the modules of a group.
//!
//! A group ends where the component needs one of its items, such as the memory for a host function. It also ends
//! before any code can run: at a start function, and at an instance of a nested component. So everything happens in
//! its original order.

use std::collections::HashMap;

use wasm_encoder::reencode::{Reencode, ReencodeComponent};
use wasm_encoder::{
    Alias, CanonicalFunctionSection, Component, ComponentAliasSection, ComponentSection,
    ComponentTypeSection, ExportKind, InstanceSection, ModuleArg, ModuleSection, RawSection,
};
use wasmparser::{CanonicalFunction, ComponentAlias, Instance, Payload};

use super::instance::{ByKind, CoreItem, LinkError, LinkResult, ModuleInstance, UNDEFINED};
use super::module::{IMPORT_MODULE, InstanceGroup};
use crate::compile::layout::{DEPTH_MAX, sections};

/// `depth` is the number of components around this one.
pub(super) fn rewrite(component: &[u8], depth: usize) -> LinkResult<Vec<u8>> {
    if depth > DEPTH_MAX {
        return Err(LinkError::UserError("its components are nested too deeply"));
    }
    let mut rewriter = ComponentRewriter::default();
    for (raw, payload) in sections(component)? {
        rewriter.section(raw, payload, depth)?;
    }
    rewriter.end_group()?;
    // The modules are encoded last, when all their exports are known.
    let mut modules = Component::new();
    for group in &rewriter.groups {
        modules.section(&ModuleSection(&group.merge(&rewriter.instances)?));
    }
    let mut result = modules.finish();
    result.append(&mut rewriter.output);
    Ok(result)
}

#[derive(Default)]
struct ComponentRewriter<'a> {
    /// The original's modules. Each is taken when it is instantiated, so that no code is duplicated.
    modules: Vec<Option<&'a [u8]>>,
    /// The exports of each core instance of the original.
    exports: Vec<HashMap<&'a str, CoreItem>>,
    /// The original's core index spaces.
    items: ByKind<Vec<CoreItem>>,
    instances: Vec<ModuleInstance<'a>>,
    /// Group `n` becomes module `n` and core instance `2n + 1`. Core instance `2n` has its imports.
    groups: Vec<InstanceGroup>,
    /// The sizes of the new core index spaces.
    counts: ByKind<u32>,
    new_indices: HashMap<CoreItem, u32>,
    /// All new sections except the modules.
    output: Vec<u8>,
}

impl<'a> ComponentRewriter<'a> {
    fn section(
        &mut self,
        raw: RawSection<'a>,
        payload: Payload<'a>,
        depth: usize,
    ) -> LinkResult<()> {
        match payload {
            Payload::ModuleSection { .. } => self.modules.push(Some(raw.data)),
            Payload::InstanceSection(entries) => {
                entries.into_iter().try_for_each(|instance| self.add_instance(instance?))?
            }
            Payload::ComponentAliasSection(entries) => {
                entries.into_iter().try_for_each(|alias| self.add_alias(alias?))?
            }
            Payload::ComponentCanonicalSection(entries) => {
                entries.into_iter().try_for_each(|function| self.add_canonical(function?))?;
            }
            // The destructor of a resource is a core function.
            Payload::ComponentTypeSection(entries) => {
                let mut types = ComponentTypeSection::new();
                self.parse_component_type_section(&mut types, entries)?;
                self.write(&types);
            }
            Payload::ComponentSection { .. } => {
                self.write(&RawSection { data: &rewrite(raw.data, depth + 1)?, ..raw });
            }
            Payload::ComponentInstanceSection(_) | Payload::ComponentStartSection { .. } => {
                self.end_group()?;
                self.write(&raw);
            }
            // Custom sections are dropped, because they may refer to the original's indices.
            Payload::CustomSection(_) => {}
            _ => self.write(&raw),
        }
        Ok(())
    }

    fn add_instance(&mut self, instance: Instance<'a>) -> LinkResult<()> {
        let (module, arguments) = match instance {
            Instance::Instantiate { module_index, args } => (module_index, args),
            Instance::FromExports(exports) => {
                let items = exports.iter().map(|export| {
                    Ok((export.name, self.items.at(export.kind.into(), export.index)?))
                });
                self.exports.push(items.collect::<LinkResult<_>>()?);
                return Ok(());
            }
        };
        let module = self.modules.get_mut(module as usize).and_then(Option::take);
        let module = module.ok_or(LinkError::UserError("a module has several instances"))?;
        let arguments: HashMap<_, _> =
            arguments.iter().map(|argument| (argument.name, argument.index)).collect();
        let resolve = |from: &str, name: &str| self.export(*arguments.get(from)?, name);
        let mut instance = ModuleInstance::new(self.instances.len(), module, resolve)?;
        let has_start = instance.has_start;
        self.exports.push(std::mem::take(&mut instance.exports));
        self.instances.push(instance);
        if has_start { self.end_group() } else { Ok(()) }
    }

    fn add_alias(&mut self, alias: ComponentAlias<'a>) -> LinkResult<()> {
        if let ComponentAlias::CoreInstanceExport { instance_index, name, .. } = alias {
            let item = self.export(instance_index, name).ok_or(UNDEFINED)?;
            self.items[item.kind()].push(item);
        } else {
            let alias = self.component_alias(alias)?;
            self.write(ComponentAliasSection::new().alias(alias));
        }
        Ok(())
    }

    fn add_canonical(&mut self, function: CanonicalFunction) -> LinkResult<()> {
        let is_core = !matches!(function, CanonicalFunction::Lift { .. });
        let mut section = CanonicalFunctionSection::new();
        self.parse_component_canonical(&mut section, function)?;
        self.write(&section);
        if is_core {
            let index = self.counts.take_index(ExportKind::Func);
            self.items[ExportKind::Func].push(CoreItem::Canonical(index));
        }
        Ok(())
    }

    fn export(&self, instance: u32, name: &str) -> Option<CoreItem> {
        self.exports.get(instance as usize)?.get(name).copied()
    }

    /// Makes a group of the module instances that are in none yet, and writes the section that instantiates it.
    fn end_group(&mut self) -> LinkResult<()> {
        let first = self.groups.last().map_or(0, |group| group.members.end);
        let group = InstanceGroup { members: first..self.instances.len(), exports: Vec::new() };
        if group.members.is_empty() {
            return Ok(());
        }
        let mut imports = Vec::new();
        for item in group.imports(&self.instances) {
            imports.push((imports.len().to_string(), item.kind(), self.new_index(item)?));
        }
        let number = self.groups.len() as u32;
        let mut section = InstanceSection::new();
        section.export_items(imports);
        section.instantiate(number, [(IMPORT_MODULE, ModuleArg::Instance(2 * number))]);
        self.write(&section);
        self.groups.push(group);
        Ok(())
    }

    /// The index of an item in the rewritten component. The first time that it is needed, its group exports it.
    fn new_index(&mut self, item: CoreItem) -> LinkResult<u32> {
        let instance = match (item, self.new_indices.get(&item)) {
            (CoreItem::Canonical(index), _) | (_, Some(&index)) => return Ok(index),
            (CoreItem::Defined { instance, .. }, None) => instance,
        };
        let number = self.groups.partition_point(|group| group.members.end <= instance);
        if number == self.groups.len() {
            self.end_group()?;
        }
        let exports = &mut self.groups[number].exports;
        let kind = item.kind();
        let instance = 2 * number as u32 + 1;
        let name = &exports.len().to_string();
        exports.push(item);
        self.write(ComponentAliasSection::new().alias(Alias::CoreInstanceExport {
            instance,
            kind,
            name,
        }));
        let index = self.counts.take_index(kind);
        self.new_indices.insert(item, index);
        Ok(index)
    }

    fn write(&mut self, section: &impl ComponentSection) {
        section.append_to_component(&mut self.output);
    }
}

/// When wasm-encoder copies a section, it calls these methods to translate the original's indices.
impl Reencode for ComponentRewriter<'_> {
    type Error = &'static str;

    fn function_index(&mut self, index: u32) -> LinkResult<u32> {
        self.new_index(self.items.at(ExportKind::Func, index)?)
    }

    fn memory_index(&mut self, index: u32) -> LinkResult<u32> {
        self.new_index(self.items.at(ExportKind::Memory, index)?)
    }

    fn table_index(&mut self, index: u32) -> LinkResult<u32> {
        self.new_index(self.items.at(ExportKind::Table, index)?)
    }
}

impl ReencodeComponent for ComponentRewriter<'_> {}
