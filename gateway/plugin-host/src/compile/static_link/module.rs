//! Merges several instances of core WebAssembly modules into one module.
//!
//! This is the step of `static_link` that joins a plugin's dynamic libraries, so that the plugin instantiates
//! faster. The sections of the modules are concatenated, and all indices are renumbered. An import of one library
//! from another becomes a direct reference.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use wasm_encoder::reencode::{Reencode, utils};
use wasm_encoder::{
    CodeSection, ConstExpr, DataCountSection, DataSection, ElementSection, Elements, ExportKind,
    ExportSection, FunctionSection, GlobalSection, ImportSection, Instruction, MemorySection,
    Module, NameMap, NameSection, StartSection, TableSection, TagSection, TypeSection,
};
use wasmparser::{BinaryReader, CodeSectionReader, KnownCustom, Name, Operator, Payload};

use super::instance::{ByKind, CoreItem, KINDS, LinkResult, ModuleInstance};

/// The module name of every import of the merged module. The item name of an import, and the name of an export, is
/// its position as a decimal number.
pub(super) const IMPORT_MODULE: &str = "";

/// Consecutive instances that become one module. Only the last of them may have a start function.
pub(super) struct InstanceGroup {
    /// The positions of the group's instances, its *members*, among all instances of the component.
    pub(super) members: Range<usize>,
    /// The items that the merged module must export.
    pub(super) exports: Vec<CoreItem>,
}

impl InstanceGroup {
    /// The items that the members import from outside the group. Two members may import one item with different
    /// types, so an item can occur twice.
    pub(super) fn imports(&self, instances: &[ModuleInstance<'_>]) -> Vec<CoreItem> {
        let imports = instances[self.members.clone()].iter().flat_map(|member| &member.imports);
        imports.map(|(item, _)| *item).filter(|item| !self.defines(*item)).collect()
    }

    /// Builds the merged module. `instances` has all instances of the component.
    pub(super) fn merge(&self, instances: &[ModuleInstance<'_>]) -> LinkResult<Module> {
        // The next free index of each kind, for imported and for defined items. In WebAssembly the imports come
        // first, so the defined items begin after them.
        let (mut imported, mut defined) = <(ByKind<u32>, ByKind<u32>)>::default();
        self.imports(instances).iter().for_each(|item| defined[item.kind()] += 1);
        let mut new_indices = HashMap::new();
        let mut merged = MergedSections::default();
        let mut numbering = Renumbering::default();
        for member in &instances[self.members.clone()] {
            // An item occurs first in the member that defines it.
            for kind in KINDS {
                let new_index = |item: &CoreItem| match self.defines(*item) {
                    true => *new_indices.entry(*item).or_insert_with(|| defined.take_index(kind)),
                    false => imported.take_index(kind),
                };
                numbering.indices[kind] = member.items[kind].iter().map(new_index).collect();
            }
            numbering.first_type = merged.type_count;
            numbering.first_element = merged.elements.len();
            numbering.first_data = merged.data.len();
            for (_, ty) in member.imports.iter().filter(|(item, _)| !self.defines(*item)) {
                let name = merged.imports.len().to_string();
                merged.imports.import(IMPORT_MODULE, &name, numbering.entity_type(*ty)?);
            }
            for (raw, payload) in &member.sections {
                merged.append(raw.data, payload, &mut numbering)?;
            }
        }
        for (position, item) in self.exports.iter().enumerate() {
            merged.exports.export(&position.to_string(), item.kind(), new_indices[item]);
        }
        // `ref.func` needs a declaration, which may have been an export that is now gone.
        merged.elements.declared(Elements::Functions(numbering.referenced.into_iter().collect()));
        Ok(merged.finish())
    }

    fn defines(&self, item: CoreItem) -> bool {
        item.instance().is_some_and(|number| self.members.contains(&number))
    }
}

#[derive(Default)]
struct MergedSections<'a> {
    types: TypeSection,
    /// The number of types so far. `types.len()` cannot be used, because it counts recursion groups.
    type_count: u32,
    imports: ImportSection,
    functions: FunctionSection,
    tables: TableSection,
    memories: MemorySection,
    tags: TagSection,
    globals: GlobalSection,
    exports: ExportSection,
    start: Option<u32>,
    elements: ElementSection,
    code: CodeSection,
    data: DataSection,
    /// Function names by their new index. They are kept for the backtrace of a trap.
    function_names: BTreeMap<u32, &'a str>,
}

impl<'a> MergedSections<'a> {
    /// Adds one section of a member, with its indices renumbered. `bytes` is the raw content of the section.
    fn append(
        &mut self,
        bytes: &[u8],
        section: &Payload<'a>,
        numbering: &mut Renumbering,
    ) -> LinkResult<()> {
        match section {
            Payload::TypeSection(reader) => {
                for group in reader.clone() {
                    self.type_count += group?.types().len() as u32;
                }
                numbering.parse_type_section(&mut self.types, reader.clone())?;
            }
            Payload::FunctionSection(reader) => {
                numbering.parse_function_section(&mut self.functions, reader.clone())?
            }
            Payload::TableSection(reader) => {
                numbering.parse_table_section(&mut self.tables, reader.clone())?
            }
            Payload::MemorySection(reader) => {
                numbering.parse_memory_section(&mut self.memories, reader.clone())?
            }
            Payload::TagSection(reader) => {
                numbering.parse_tag_section(&mut self.tags, reader.clone())?
            }
            Payload::GlobalSection(reader) => {
                let first = numbering.indices[ExportKind::Global].len() as u32 - reader.count();
                for (index, global) in (first..).zip(reader.clone()) {
                    let index = numbering.global_index(index)?;
                    let global = global?;
                    numbering
                        .constants
                        .extend(numbering.constant(&global.init_expr).map(|value| (index, value)));
                    // Code for an exported global differs, and `instrument` exports the mutable ones. Without this
                    // export, a snapshot could not share the compiled functions of its original.
                    if global.ty.mutable {
                        self.exports.export(&format!("global{index}"), ExportKind::Global, index);
                    }
                    numbering.parse_global(&mut self.globals, global)?;
                }
            }
            Payload::StartSection { func, .. } => {
                self.start = Some(numbering.function_index(*func)?)
            }
            Payload::ElementSection(reader) => {
                numbering.parse_element_section(&mut self.elements, reader.clone())?
            }
            Payload::CodeSectionStart { .. } => {
                let bodies = CodeSectionReader::new(BinaryReader::new(bytes, 0))?;
                numbering.parse_code_section(&mut self.code, bodies)?;
            }
            Payload::DataSection(reader) => {
                numbering.parse_data_section(&mut self.data, reader.clone())?
            }
            Payload::CustomSection(custom) => self.append_names(custom.as_known(), numbering)?,
            _ => {}
        }
        Ok(())
    }

    fn append_names(
        &mut self,
        section: KnownCustom<'a>,
        numbering: &mut Renumbering,
    ) -> LinkResult<()> {
        let KnownCustom::Name(subsections) = section else { return Ok(()) };
        for subsection in subsections {
            let Name::Function(names) = subsection? else { continue };
            for naming in names {
                let naming = naming?;
                self.function_names
                    .entry(numbering.function_index(naming.index)?)
                    .or_insert(naming.name);
            }
        }
        Ok(())
    }

    fn finish(self) -> Module {
        let mut module = Module::new();
        module.section(&self.types).section(&self.imports).section(&self.functions);
        module.section(&self.tables).section(&self.memories);
        // Winch refuses even an empty section of tags.
        if !self.tags.is_empty() {
            module.section(&self.tags);
        }
        module.section(&self.globals).section(&self.exports);
        if let Some(function_index) = self.start {
            module.section(&StartSection { function_index });
        }
        module.section(&self.elements).section(&DataCountSection { count: self.data.len() });
        let mut names = NameSection::new();
        let mut of_functions = NameMap::new();
        self.function_names.into_iter().for_each(|(index, name)| of_functions.append(index, name));
        names.functions(&of_functions);
        module.section(&self.code).section(&self.data).section(&names);
        module
    }
}

/// Maps the indices of one member to those of the merged module.
#[derive(Default)]
struct Renumbering {
    indices: ByKind<Vec<u32>>,
    first_type: u32,
    first_element: u32,
    first_data: u32,
    /// The initial values of the `i32` globals of all members so far, by their new index. A constant expression can
    /// read only immutable globals, so these values are still valid there.
    constants: HashMap<u32, i32>,
    /// The functions that occur in `ref.func`, in all members so far.
    referenced: BTreeSet<u32>,
}

impl Renumbering {
    /// The value of an expression that is an `i32` literal, or that reads a global with a known value.
    fn constant(&self, expression: &wasmparser::ConstExpr<'_>) -> Option<i32> {
        let mut operators = expression.get_operators_reader();
        match (operators.read().ok()?, operators.read().ok()?) {
            (Operator::I32Const { value }, Operator::End) => Some(value),
            (Operator::GlobalGet { global_index }, Operator::End) => self
                .constants
                .get(&self.indices.at(ExportKind::Global, global_index).ok()?)
                .copied(),
            _ => None,
        }
    }
}

impl Reencode for Renumbering {
    type Error = &'static str;

    fn function_index(&mut self, index: u32) -> LinkResult<u32> {
        self.indices.at(ExportKind::Func, index)
    }

    fn table_index(&mut self, index: u32) -> LinkResult<u32> {
        self.indices.at(ExportKind::Table, index)
    }

    fn memory_index(&mut self, index: u32) -> LinkResult<u32> {
        self.indices.at(ExportKind::Memory, index)
    }

    fn global_index(&mut self, index: u32) -> LinkResult<u32> {
        self.indices.at(ExportKind::Global, index)
    }

    fn tag_index(&mut self, index: u32) -> LinkResult<u32> {
        self.indices.at(ExportKind::Tag, index)
    }

    fn type_index(&mut self, index: u32) -> LinkResult<u32> {
        Ok(self.first_type.saturating_add(index))
    }

    fn element_index(&mut self, index: u32) -> LinkResult<u32> {
        Ok(self.first_element.saturating_add(index))
    }

    fn data_index(&mut self, index: u32) -> LinkResult<u32> {
        Ok(self.first_data.saturating_add(index))
    }

    /// A library's offset in the table is a global. Wasmtime fills a table lazily only if the offset is a literal.
    fn const_expr(&mut self, expression: wasmparser::ConstExpr<'_>) -> LinkResult<ConstExpr> {
        match self.constant(&expression) {
            Some(value) => Ok(ConstExpr::i32_const(value)),
            None => utils::const_expr(self, expression),
        }
    }

    fn instruction<'a>(&mut self, operator: Operator<'a>) -> LinkResult<Instruction<'a>> {
        let instruction = utils::instruction(self, operator)?;
        if let Instruction::RefFunc(index) = instruction {
            self.referenced.insert(index);
        }
        Ok(instruction)
    }
}
