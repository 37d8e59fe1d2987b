//! Checks whether a *snapshot* can be taken of a plugin: a copy of its component that starts with the state of a
//! running instance, so that new instances need not run `configure` again.
//!
//! A snapshot holds only the memories and globals of the modules, so an instance must have no other
//! state.

#![allow(clippy::wildcard_enum_match_arm, reason = "most sections do not matter here")]

use std::collections::HashSet;

use wasmparser::{
    CanonicalFunction, ComponentAlias, ComponentExternalKind, ComponentOuterAliasKind,
    ExternalKind, Instance, Parser, Payload, TypeRef,
};

const HIDDEN_MEMORY: &str = "one of its modules has memory and exports nothing";
const PASSES_CODE: &str = "its components pass modules or components to each other";
/// Resources live in a table of the engine, which a snapshot does not include.
const RESOURCES: &str = "one of its components may have made resources";
const MANY_GLOBALS: &str = "it has too many globals";

/// Instrumenting adds a function for each global. Python has a few hundred.
const GLOBALS_MAX: u32 = 10_000;

/// The error says why the component cannot be snapshotted.
pub(crate) fn check(component: &[u8]) -> Result<(), String> {
    let mut scanner = SnapshotScanner::default();
    for payload in Parser::new(0).parse_all(component) {
        let problem = payload.and_then(|payload| scanner.scan(payload));
        if let Some(problem) = problem.map_err(|error| error.to_string())? {
            return Err(problem.into());
        }
    }
    // A resource can have been created only if some module imports `resource.new`.
    match scanner.resource_constructors.is_disjoint(&scanner.imported) {
        true => Ok(()),
        false => Err(RESOURCES.into()),
    }
}

#[derive(Default)]
struct SnapshotScanner<'a> {
    /// A stack: the current component or module, and those around it.
    functions: Vec<CoreFunctions>,
    globals: u32,
    /// The module has memory, and no exports so far.
    hides_memory: bool,
    /// The names under which modules could import `resource.new`.
    resource_constructors: HashSet<&'a str>,
    /// The names of the functions that modules import.
    imported: HashSet<&'a str>,
}

/// The index space of core functions in one component.
#[derive(Default)]
struct CoreFunctions {
    count: u32,
    resource_constructors: HashSet<u32>,
}

impl<'a> SnapshotScanner<'a> {
    /// The problem with a section, if there is one.
    fn scan(&mut self, payload: Payload<'a>) -> wasmparser::Result<Option<&'static str>> {
        let mut passes_code = false;
        match payload {
            Payload::Version { .. } => self.functions.push(CoreFunctions::default()),
            Payload::End(_) => {
                self.functions.pop();
                return Ok(self.hides_memory.then_some(HIDDEN_MEMORY));
            }
            // Wizer reads memory through exports, and assumes that an export section exists.
            Payload::MemorySection(_) => self.hides_memory = true,
            Payload::ExportSection(_) => self.hides_memory = false,
            Payload::GlobalSection(section) => {
                self.globals = self.globals.saturating_add(section.count());
                return Ok((self.globals > GLOBALS_MAX).then_some(MANY_GLOBALS));
            }
            Payload::ImportSection(section) => {
                for import in section.into_imports() {
                    let import = import?;
                    if matches!(import.ty, TypeRef::Func(_) | TypeRef::FuncExact(_)) {
                        self.imported.insert(import.name);
                    }
                }
            }
            Payload::ComponentCanonicalSection(section) => {
                for function in section {
                    self.current().add(&function?);
                }
            }
            Payload::InstanceSection(section) => {
                for instance in section {
                    self.name_functions(instance?);
                }
            }
            Payload::ComponentAliasSection(section) => {
                for alias in section {
                    passes_code |= self.add_alias(&alias?);
                }
            }
            Payload::ComponentImportSection(section) => {
                for import in section {
                    passes_code |= is_code(import?.ty.kind());
                }
            }
            Payload::ComponentExportSection(section) => {
                for export in section {
                    passes_code |= is_code(export?.kind);
                }
            }
            _ => {}
        }
        Ok(passes_code.then_some(PASSES_CODE))
    }

    fn current(&mut self) -> &mut CoreFunctions {
        if self.functions.is_empty() {
            self.functions.push(CoreFunctions::default());
        }
        let last = self.functions.len() - 1;
        &mut self.functions[last]
    }

    /// Notes the names under which this instance exports `resource.new`. Modules import functions from such instances.
    fn name_functions(&mut self, instance: Instance<'a>) {
        let Instance::FromExports(exports) = instance else { return };
        for export in exports {
            let is_function = export.kind == ExternalKind::Func;
            if is_function && self.current().resource_constructors.contains(&export.index) {
                self.resource_constructors.insert(export.name);
            }
        }
    }

    /// Returns whether the alias refers to a module or a component.
    fn add_alias(&mut self, alias: &ComponentAlias<'_>) -> bool {
        match alias {
            ComponentAlias::CoreInstanceExport { kind, .. } => {
                self.current().count += u32::from(*kind == ExternalKind::Func);
                false
            }
            ComponentAlias::InstanceExport { kind, .. } => is_code(*kind),
            ComponentAlias::Outer { kind, .. } => matches!(
                kind,
                ComponentOuterAliasKind::CoreModule | ComponentOuterAliasKind::Component
            ),
        }
    }
}

impl CoreFunctions {
    fn add(&mut self, function: &CanonicalFunction) {
        match function {
            CanonicalFunction::Lift { .. } => return,
            CanonicalFunction::ResourceNew { .. } => {
                self.resource_constructors.insert(self.count);
            }
            _ => {}
        }
        self.count += 1;
    }
}

fn is_code(kind: ComponentExternalKind) -> bool {
    matches!(kind, ComponentExternalKind::Module | ComponentExternalKind::Component)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(text: &str) -> Option<String> {
        check(&wat::parse_str(text).expect("text of a component")).err()
    }

    #[test]
    fn state_outside_of_modules_prevents_a_snapshot() {
        assert_eq!(problem("(component (core module (memory 1)))").as_deref(), Some(HIDDEN_MEMORY));
        let globals = |count| {
            format!("(component (core module {}))", "(global i32 i32.const 0)".repeat(count))
        };
        assert_eq!(problem(&globals(10_000)), None);
        assert_eq!(problem(&globals(10_001)).as_deref(), Some(MANY_GLOBALS));
        let passed = "(component (component $a) (component (alias outer 1 $a (component))))";
        assert_eq!(problem(passed).as_deref(), Some(PASSES_CODE));
        // A WASI stub defines `resource.new` for every resource, but no module imports it.
        let makes = |import: &str| {
            let text = format!(
                "(component (component
                    (type $file (resource (rep i32)))
                    (core func $drop (canon resource.drop $file))
                    (core func $new (canon resource.new $file))
                    (core module $user (import \"files\" \"{import}\" (func (param i32) {})))
                    (core instance $files (export \"drop\" (func $drop)) (export \"new\" (func $new)))
                    (core instance (instantiate $user (with \"files\" (instance $files))))))",
                if import == "new" { "(result i32)" } else { "" }
            );
            problem(&text)
        };
        assert_eq!(makes("drop"), None);
        assert_eq!(makes("new").as_deref(), Some(RESOURCES));
    }
}
