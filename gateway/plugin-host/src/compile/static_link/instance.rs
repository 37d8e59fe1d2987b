//! Describes one instance of a core module inside a plugin's component, for linking its libraries statically.
//!
//! Each import and export is traced to the instance that defines it. So, when modules are merged, an import can be
//! replaced by a direct reference.

use std::collections::HashMap;
use std::ops::{Index, IndexMut};

use wasm_encoder::{ExportKind, RawSection, reencode};
use wasmparser::{Payload, TypeRef};

use crate::compile::layout::sections;

pub(super) type LinkError = reencode::Error<&'static str>;
pub(super) type LinkResult<T> = Result<T, LinkError>;

pub(super) const UNDEFINED: LinkError = LinkError::UserError("it refers to an undefined item");

/// A function, table, memory, global or tag.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum CoreItem {
    /// A function that the component itself defines, by its index in the rewritten component.
    Canonical(u32),
    /// `kind` is a position in [`KINDS`]. `index` is the item's index in the module that defines it.
    Defined { instance: usize, kind: usize, index: u32 },
}

pub(super) const KINDS: [ExportKind; 5] =
    [ExportKind::Func, ExportKind::Table, ExportKind::Memory, ExportKind::Global, ExportKind::Tag];

/// One value for each kind of item.
#[derive(Default)]
pub(super) struct ByKind<T>([T; KINDS.len()]);

pub(super) struct ModuleInstance<'a> {
    pub(super) sections: Vec<(RawSection<'a>, Payload<'a>)>,
    pub(super) imports: Vec<(CoreItem, TypeRef)>,
    /// Its index spaces: for each kind, the item that each index refers to. Imports come first.
    pub(super) items: ByKind<Vec<CoreItem>>,
    pub(super) exports: HashMap<&'a str, CoreItem>,
    pub(super) has_start: bool,
}

impl CoreItem {
    pub(super) fn kind(self) -> ExportKind {
        match self {
            Self::Canonical(_) => ExportKind::Func,
            Self::Defined { kind, .. } => KINDS[kind],
        }
    }

    /// The number of the instance that defines it.
    pub(super) fn instance(self) -> Option<usize> {
        match self {
            Self::Canonical(_) => None,
            Self::Defined { instance, .. } => Some(instance),
        }
    }
}

impl<'a> ModuleInstance<'a> {
    /// `number` is the position of this instance among the component's module instances. `resolve` finds the definition
    /// of an import by its module name and item name.
    pub(super) fn new(
        number: usize,
        module: &'a [u8],
        resolve: impl Fn(&str, &str) -> Option<CoreItem>,
    ) -> LinkResult<Self> {
        let sections = sections(module)?;
        let mut items = ByKind::<Vec<CoreItem>>::default();
        let mut imports = Vec::new();
        let mut exports = HashMap::new();
        let mut has_start = false;
        for (_, payload) in &sections {
            let mut define = |kind: ExportKind, count: u32| {
                let indices = (items[kind].len() as u32..).take(count as usize);
                let item =
                    |index| CoreItem::Defined { instance: number, kind: kind as usize, index };
                items[kind].extend(indices.map(item));
            };
            match payload {
                Payload::FunctionSection(section) => define(ExportKind::Func, section.count()),
                Payload::TableSection(section) => define(ExportKind::Table, section.count()),
                Payload::MemorySection(section) => define(ExportKind::Memory, section.count()),
                Payload::GlobalSection(section) => define(ExportKind::Global, section.count()),
                Payload::TagSection(section) => define(ExportKind::Tag, section.count()),
                Payload::ImportSection(section) => {
                    for import in section.clone().into_imports() {
                        let import = import?;
                        let item = resolve(import.module, import.name).ok_or(UNDEFINED)?;
                        items[item.kind()].push(item);
                        imports.push((item, import.ty));
                    }
                }
                Payload::ExportSection(section) => {
                    for export in section.clone() {
                        let export = export?;
                        exports.insert(export.name, items.at(export.kind.into(), export.index)?);
                    }
                }
                Payload::StartSection { .. } => has_start = true,
                _ => {}
            }
        }
        Ok(Self { sections, imports, items, exports, has_start })
    }
}

impl<T: Copy> ByKind<Vec<T>> {
    pub(super) fn at(&self, kind: ExportKind, index: u32) -> LinkResult<T> {
        self[kind].get(index as usize).copied().ok_or(UNDEFINED)
    }
}

impl ByKind<u32> {
    /// Returns the next free index of this kind, and counts it as used.
    pub(super) fn take_index(&mut self, kind: ExportKind) -> u32 {
        self[kind] += 1;
        self[kind] - 1
    }
}

impl<T> Index<ExportKind> for ByKind<T> {
    type Output = T;

    fn index(&self, kind: ExportKind) -> &T {
        &self.0[kind as usize]
    }
}

impl<T> IndexMut<ExportKind> for ByKind<T> {
    fn index_mut(&mut self, kind: ExportKind) -> &mut T {
        &mut self.0[kind as usize]
    }
}
