//! Rejects components that are too expensive to compile. The compiler cannot be interrupted.
//!
//! A component may instantiate nested components, recursively, and the compiler expands each
//! instance. So two kilobytes can need more memory than any machine has. A function costs about its
//! locals times its branches: 300 kB of code took over a gigabyte and more than a minute. Both are
//! counted first, which takes no longer than reading the file.

#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "most sections and operators do not matter here"
)]

use wasmparser::{
    ComponentAlias, ComponentExternalKind, ComponentInstance, ComponentOuterAliasKind,
    ComponentTypeRef, FunctionBody, Instance, Operator, Parser, Payload,
};

/// The most instances that a component may consist of. A Python plugin has about a hundred.
const INSTANCES_MAX: u64 = 1000;
/// The highest cost of one function: its locals times its branches. The largest in a Python plugin has 77,000.
const COST_MAX: u64 = 4_000_000;
/// The same for all functions together.
const TOTAL_COST_MAX: u64 = 40_000_000;

/// The error names the limit that the component exceeds.
pub(crate) fn check(bytes: &[u8]) -> Result<(), String> {
    let message = |error: wasmparser::BinaryReaderError| error.to_string();
    match instances(bytes).map_err(message)? {
        Some(count) if count <= INSTANCES_MAX => {}
        Some(count) => {
            return Err(format!(
                "it consists of {count} instances, but the gateway allows at most {INSTANCES_MAX}"
            ));
        }
        None => {
            return Err(
                "it passes one component to another as an argument, which the gateway does not \
             support"
                    .into(),
            );
        }
    }
    let mut total = 0_u64;
    for payload in Parser::new(0).parse_all(bytes) {
        if let Payload::CodeSectionEntry(body) = payload.map_err(message)? {
            let cost = cost(&body).map_err(message)?;
            total = total.saturating_add(cost);
            if cost > COST_MAX || total > TOTAL_COST_MAX {
                let offset = body.range().start;
                return Err(format!(
                    "the function at byte {offset} has too many locals and branches to be \
                     compiled (locals times branches is {cost}; the limit is {COST_MAX} for one \
                     function and {TOTAL_COST_MAX} for all together); split it into smaller \
                     functions"
                ));
            }
        }
    }
    Ok(())
}

/// One level of nesting: a component or a module.
#[derive(Default)]
struct Level {
    is_component: bool,
    /// For each component in this level's index space, the instances that it creates, itself
    /// included.
    components: Vec<u64>,
    /// The instances that this level creates.
    instance_count: u64,
}

/// The total number of instances. `None` when it cannot be known, because components are passed as
/// arguments; no toolchain does that. Fails on invalid WebAssembly.
fn instances(bytes: &[u8]) -> wasmparser::Result<Option<u64>> {
    let mut levels: Vec<Level> = vec![Level { is_component: true, ..Level::default() }];
    for payload in Parser::new(0).parse_all(bytes) {
        let payload = payload?;
        match &payload {
            Payload::ComponentSection { .. } => {
                levels.push(Level { is_component: true, ..Level::default() });
                continue;
            }
            Payload::ModuleSection { .. } => {
                levels.push(Level::default());
                continue;
            }
            Payload::End(_) => {
                let Some(ended) = levels.pop() else { return Ok(None) };
                match levels.last_mut() {
                    None => return Ok(Some(ended.instance_count)),
                    Some(outer) if ended.is_component => {
                        outer.components.push(ended.instance_count.saturating_add(1));
                    }
                    Some(_) => {}
                }
                continue;
            }
            _ => {}
        }
        let Some(found) = read(&payload, &levels)? else { return Ok(None) };
        if let Some(level) = levels.last_mut() {
            level.components.extend(found.components);
            level.instance_count = level.instance_count.saturating_add(found.instance_count);
        }
    }
    Ok(None)
}

/// What one section adds to the innermost level.
fn read(payload: &Payload<'_>, levels: &[Level]) -> wasmparser::Result<Option<Level>> {
    let mut found = Level::default();
    // How many instances the component `index` creates, in the level that is `outwards` levels out from this one.
    let lookup = |found: &Level, outwards: u32, index: u32| {
        let level = levels.iter().nth_back(outwards as usize)?;
        let here = if outwards == 0 { found.components.as_slice() } else { &[] };
        level.components.iter().chain(here).nth(index as usize).copied()
    };
    match payload {
        Payload::InstanceSection(section) => {
            for instance in section.clone() {
                found.instance_count +=
                    u64::from(matches!(instance?, Instance::Instantiate { .. }));
            }
        }
        Payload::ComponentInstanceSection(section) => {
            for instance in section.clone() {
                if let ComponentInstance::Instantiate { component_index, .. } = instance? {
                    let Some(inside) = lookup(&found, 0, component_index) else { return Ok(None) };
                    found.instance_count = found.instance_count.saturating_add(inside);
                }
            }
        }
        Payload::ComponentAliasSection(section) => {
            for alias in section.clone() {
                match alias? {
                    ComponentAlias::Outer {
                        kind: ComponentOuterAliasKind::Component,
                        count,
                        index,
                    } => {
                        let Some(inside) = lookup(&found, count, index) else { return Ok(None) };
                        found.components.push(inside);
                    }
                    ComponentAlias::InstanceExport {
                        kind: ComponentExternalKind::Component,
                        ..
                    } => return Ok(None),
                    ComponentAlias::Outer { .. }
                    | ComponentAlias::InstanceExport { .. }
                    | ComponentAlias::CoreInstanceExport { .. } => {}
                }
            }
        }
        Payload::ComponentExportSection(section) => {
            for export in section.clone() {
                let export = export?;
                if export.kind == ComponentExternalKind::Component {
                    let Some(inside) = lookup(&found, 0, export.index) else { return Ok(None) };
                    found.components.push(inside);
                }
            }
        }
        Payload::ComponentImportSection(section) => {
            for import in section.clone() {
                if matches!(import?.ty, ComponentTypeRef::Component(_)) {
                    return Ok(None);
                }
            }
        }
        // No other section instantiates or defines a component.
        _ => {}
    }
    Ok(Some(found))
}

/// Estimates the work to compile a function as locals times branches, because the compiler follows every local
/// through every branch. In a `try_table`, each call is a branch too. The compiler also lists the locals that hold
/// references at each place where garbage may be collected, so references times such places is added.
fn cost(body: &FunctionBody<'_>) -> wasmparser::Result<u64> {
    let mut locals = 0_u64;
    let mut references = 0_u64;
    for group in body.get_locals_reader()? {
        let (count, kind) = group?;
        locals += u64::from(count);
        references += if kind.is_reference_type() { u64::from(count) } else { 0 };
    }
    let mut branches = 0_u64;
    let mut collections = 0_u64;
    // For each open block, the handlers of exceptions that are active in it.
    let mut handlers: Vec<u64> = Vec::new();
    for operator in body.get_operators_reader()? {
        let active = handlers.last().copied().unwrap_or(0);
        match operator? {
            Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => {
                handlers.push(active);
                branches += 1;
            }
            Operator::TryTable { try_table } => {
                handlers.push(active + try_table.catches.len() as u64);
                branches += 1;
            }
            Operator::End => drop(handlers.pop()),
            Operator::BrTable { targets } => branches += u64::from(targets.len()),
            Operator::Call { .. }
            | Operator::CallIndirect { .. }
            | Operator::CallRef { .. }
            | Operator::Throw { .. }
            | Operator::ThrowRef => {
                branches = branches.saturating_add(active);
                collections += 1;
            }
            Operator::StructNew { .. }
            | Operator::StructNewDefault { .. }
            | Operator::ArrayNew { .. }
            | Operator::ArrayNewDefault { .. }
            | Operator::ArrayNewFixed { .. }
            | Operator::ArrayNewData { .. }
            | Operator::ArrayNewElem { .. } => collections += 1,
            _ => {}
        }
    }
    Ok(locals.saturating_mul(branches).saturating_add(references.saturating_mul(collections)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(text: &str) -> Option<u64> {
        instances(&wat::parse_str(text).expect("a component")).expect("WebAssembly")
    }

    #[test]
    fn instances_are_counted_through_every_level() {
        const ONE: &str = "(component $a (core module $m) (core instance (instantiate $m)))";
        assert_eq!(count("(component)"), Some(0));
        assert_eq!(count(&format!("(component {ONE})")), Some(0), "contained, never started");
        assert_eq!(count(&format!("(component {ONE} (instance (instantiate $a)))")), Some(2));
        let twice = "(component $b (alias outer 1 $a (component $c)) \
                     (instance (instantiate $c)) (instance (instantiate $c)))";
        let all = format!("(component {ONE} {twice} (instance (instantiate $b)))");
        assert_eq!(count(&all), Some(5));
    }

    #[test]
    fn a_function_of_many_locals_and_branches_is_refused() {
        let function = |locals: usize, branches: usize| {
            let locals = " i32".repeat(locals);
            let branches = "(block)".repeat(branches);
            let text = format!("(component (core module (func (local{locals}) {branches})))");
            check(&wat::parse_str(text).expect("a component"))
        };
        assert_eq!(function(2000, 2000), Ok(()));
        let refused = function(2001, 2000).expect_err("too much");
        assert!(refused.contains("locals times branches is 4002000"), "{refused}");
    }

    #[test]
    fn calls_count_beside_references_and_under_handlers_of_exceptions() {
        let function = |kind: &str, around: &str| {
            let locals = format!(" {kind}").repeat(2001);
            let calls = "(call 0)".repeat(2000);
            let text =
                format!("(component (core module (func (local{locals}) ({around} {calls}))))");
            check(&wat::parse_str(text).expect("a component"))
        };
        assert_eq!(function("i32", "block"), Ok(()));
        assert!(function("anyref", "block").is_err());
        assert!(function("i32", "try_table (catch_all 0)").is_err());
    }

    #[test]
    fn components_that_are_passed_as_arguments_cannot_be_counted() {
        let text = "(component (component $a (import \"b\" (component $b)) \
                    (instance (instantiate $b)) (instance (instantiate $b))) \
                    (component $c) (instance (instantiate $a (with \"b\" (component $c)))))";
        assert_eq!(count(text), None);
        assert!(instances(b"not wasm").is_err());
    }
}
