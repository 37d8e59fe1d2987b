//! Takes a *snapshot* of a plugin with wizer: a copy of its component that starts with the state of a running instance.
//!
//! First the component is *instrumented*: it gets *accessors*, exported functions that read its memories and globals.
//!
//! A toolchain that needs WASI nests the plugin in an outer component, beside a component that
//! stubs WASI. Wizer handles only a *leaf*: a component with modules of its own. So each leaf is
//! instrumented and snapshotted separately, and the outer components re-export its accessors.

use wasm_encoder::{
    Alias, Component, ComponentAliasSection, ComponentExportKind, ComponentExportSection,
    ComponentSectionId, RawSection,
};
use wasmtime_wizer::{ComponentContext, ComponentInstanceState, Wizer};

use crate::compile::layout::{DEPTH_MAX, Layout, Section};
use crate::compile::{data_segments, snapshot_check};

/// The interface in which wizer exports the functions that read a component's state.
const ACCESS: &str = "wasmtime:wizer/access";

/// What is needed to snapshot an instance of an instrumented component.
pub(crate) struct Instrumented<'a> {
    wizer: Wizer,
    /// The components with modules of their own.
    leaves: Vec<ComponentContext<'a>>,
    root: Node<'a>,
}

enum Node<'a> {
    /// An index into `leaves`.
    Leaf(usize),
    /// The sections of an outer component. Those that hold a component with state have a node.
    Composed(Vec<(RawSection<'a>, Option<Node<'a>>)>),
}

impl Node<'_> {
    /// The name under which this node exports the accessors of a leaf.
    fn access(&self, leaf: usize) -> String {
        match self {
            Self::Leaf(_) => ACCESS.into(),
            Self::Composed(_) => format!("state{leaf}"),
        }
    }

    /// Encodes the component again, with each leaf replaced by its snapshot.
    fn assemble(&self, snapshots: &[Vec<u8>]) -> Vec<u8> {
        let sections = match self {
            Self::Leaf(leaf) => return snapshots[*leaf].clone(),
            Self::Composed(sections) => sections,
        };
        let mut component = Component::new();
        for (section, node) in sections {
            match node {
                Some(node) => component.section(&component_section(&node.assemble(snapshots))),
                None => component.section(section),
            };
        }
        component.finish()
    }
}

impl<'a> Instrumented<'a> {
    /// Also returns the bytes of the instrumented component.
    pub(crate) fn new(component: &'a [u8]) -> Result<(Self, Vec<u8>), String> {
        snapshot_check::check(component)?;
        let wizer = Wizer::new();
        let mut leaves = Vec::new();
        let (root, instrumented) = instrument(&wizer, &mut leaves, component, DEPTH_MAX)?;
        Ok((Self { wizer, leaves, root }, instrumented))
    }

    /// The original component, initialised with the state of an instance of the instrumented one.
    pub(crate) async fn snapshot(
        &self,
        instance: &mut impl ComponentInstanceState,
    ) -> Result<Vec<u8>, String> {
        let mut snapshots = Vec::new();
        for (number, leaf) in self.leaves.iter().enumerate() {
            let mut state =
                LeafState { access: self.root.access(number), instance: &mut *instance };
            let result = self.wizer.snapshot_component(leaf, &mut state).await;
            let snapshot = result.map_err(|error| format!("{error:#}"))?;
            snapshots
                .push(data_segments::remove_unused(&snapshot).map_err(|error| error.to_string())?);
        }
        Ok(self.root.assemble(&snapshots))
    }
}

/// Instruments all leaves in `component`, and appends them to `leaves`. Returns the component's structure and its new
/// bytes. `depth` is how many more levels of nesting are allowed.
fn instrument<'a>(
    wizer: &Wizer,
    leaves: &mut Vec<ComponentContext<'a>>,
    component: &'a [u8],
    depth: usize,
) -> Result<(Node<'a>, Vec<u8>), String> {
    let Some(layout) = Layout::of(component)? else {
        let result = wizer.instrument_component(component);
        let (leaf, instrumented) = result.map_err(|error| format!("{error:#}"))?;
        leaves.push(leaf);
        return Ok((Node::Leaf(leaves.len() - 1), instrumented));
    };
    let depth = depth.checked_sub(1).ok_or("its components are nested too deeply")?;
    let mut sections = Vec::new();
    let mut component = Component::new();
    let mut aliases = ComponentAliasSection::new();
    let mut exports = ComponentExportSection::new();
    for Section { raw, instance } in layout.sections {
        let Some(instance) = instance else {
            component.section(&raw);
            sections.push((raw, None));
            continue;
        };
        let first = leaves.len();
        let (node, result) = instrument(wizer, leaves, raw.data, depth)?;
        component.section(&component_section(&result));
        for leaf in first..leaves.len() {
            let kind = ComponentExportKind::Instance;
            let number = layout.instances + aliases.len();
            aliases.alias(Alias::InstanceExport { instance, kind, name: &node.access(leaf) });
            let export_name = Node::Composed(Vec::new()).access(leaf);
            exports.export(export_name.as_str(), kind, number, None);
        }
        sections.push((raw, Some(node)));
    }
    component.section(&aliases).section(&exports);
    Ok((Node::Composed(sections), component.finish()))
}

/// The section that nests `component` in another one.
fn component_section(component: &[u8]) -> RawSection<'_> {
    RawSection { id: ComponentSectionId::Component.into(), data: component }
}

/// Presents one leaf's accessors to wizer as if they were the whole instance's.
struct LeafState<'i, I> {
    access: String,
    instance: &'i mut I,
}

impl<I: ComponentInstanceState> ComponentInstanceState for LeafState<'_, I> {
    async fn call_func_ret_list_u8(
        &mut self,
        _: &str,
        part: &str,
        contents: impl FnOnce(&[u8]) + Send,
    ) {
        self.instance.call_func_ret_list_u8(&self.access, part, contents).await;
    }

    async fn call_func_ret_s32(&mut self, _: &str, part: &str) -> i32 {
        self.instance.call_func_ret_s32(&self.access, part).await
    }

    async fn call_func_ret_s64(&mut self, _: &str, part: &str) -> i64 {
        self.instance.call_func_ret_s64(&self.access, part).await
    }

    async fn call_func_ret_f32(&mut self, _: &str, part: &str) -> u32 {
        self.instance.call_func_ret_f32(&self.access, part).await
    }

    async fn call_func_ret_f64(&mut self, _: &str, part: &str) -> u64 {
        self.instance.call_func_ret_f64(&self.access, part).await
    }
}
