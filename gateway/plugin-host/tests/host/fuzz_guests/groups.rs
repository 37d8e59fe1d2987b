//! Generated groups of modules that import from each other. A component must give the same results after the
//! host has linked its modules into one.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use arbitrary::Unstructured;
use oncegate_plugin_host::link_libraries;
use wasm_encoder::{ComponentSectionId, RawSection};
use wasm_smith::{Config, Module};
use wasmparser::types::{CoreTypeId, EntityType, TypesRef};
use wasmparser::{RefType, ValType, Validator};
use wasmtime::component::{Component, Linker};
use wasmtime::{Engine, Store, Trap};

use super::{Rng, corrupt};

const MODULES_MAX: usize = 5;
/// How many items of a group are called or read.
const PROBES_MAX: usize = 40;
/// A module with this many functions in one segment counts as a library.
const LIBRARY_ELEMENTS: usize = 256;

/// An item that a module exports.
struct Export {
    /// Its declaration as an import, in the text format.
    import: String,
    /// Instructions that call or read it, and leave an `i64`.
    probe: Option<String>,
}

/// Instructions that turn a value into an `i64`. Of a reference, only null counts.
fn to_number(value: ValType) -> &'static str {
    match value {
        ValType::I32 => "i64.extend_i32_u",
        ValType::I64 => "",
        ValType::F32 => "i32.reinterpret_f32 i64.extend_i32_u",
        ValType::F64 => "i64.reinterpret_f64",
        ValType::V128 => "i64x2.extract_lane 0",
        ValType::Ref(_) => "ref.is_null i64.extend_i32_u",
    }
}

fn argument(value: ValType) -> String {
    match value {
        ValType::I32 | ValType::I64 | ValType::F32 | ValType::F64 => format!("{value}.const 3"),
        ValType::V128 => "v128.const i64x2 3 4".to_owned(),
        ValType::Ref(RefType::FUNCREF) => "ref.null func".to_owned(),
        ValType::Ref(_) => "ref.null extern".to_owned(),
    }
}

/// Whether another module can name this type without defining it.
fn is_plain(value: &ValType) -> bool {
    value.as_reference_type().is_none_or(|to| to == RefType::FUNCREF || to == RefType::EXTERNREF)
}

/// The parameters and results of a function type, if another module can declare it.
fn signature<'a>(
    types: &'a TypesRef<'a>,
    id: CoreTypeId,
) -> Option<(&'a [ValType], &'a [ValType])> {
    let is_alone = types.rec_group_elements(types.rec_group_id_of(id)).len() == 1;
    let function = types[id].unwrap_func();
    let is_declarable = is_alone && types[id].is_final && types.supertype_of(id).is_none();
    let has_plain_types = function.params().iter().chain(function.results()).all(is_plain);
    (is_declarable && has_plain_types).then(|| (function.params(), function.results()))
}

fn words(values: &[ValType], word: impl Fn(ValType) -> String) -> String {
    values.iter().map(|value| word(*value)).collect::<Vec<_>>().join(" ")
}

/// The declaration and the probe of an item. `id` names it in the module that imports it.
fn describe(types: &TypesRef<'_>, item: EntityType, id: &str) -> Option<(String, Option<String>)> {
    let names = |values: &[ValType]| words(values, |value| value.to_string());
    let limits = |least: u64, most: Option<u64>| format!("{least} {}", most.unwrap_or(least));
    Some(match item {
        EntityType::Func(function) | EntityType::FuncExact(function) => {
            let (params, results) = signature(types, function)?;
            let arguments = words(params, argument);
            let result = results.first().map_or("i64.const 0", |first| to_number(*first));
            let drops = "drop ".repeat(results.len().saturating_sub(1));
            (
                format!("func {id} (param {}) (result {})", names(params), names(results)),
                Some(format!("{arguments} call {id} {drops} {result}")),
            )
        }
        EntityType::Tag(tag) => {
            (format!("tag {id} (param {})", names(signature(types, tag)?.0)), None)
        }
        EntityType::Global(global) => {
            let value = Some(global.content_type).filter(is_plain)?;
            let declared =
                if global.mutable { format!("(mut {value})") } else { value.to_string() };
            (
                format!("global {id} {declared}"),
                Some(format!("global.get {id} {}", to_number(value))),
            )
        }
        EntityType::Table(table) => {
            let element = Some(ValType::Ref(table.element_type)).filter(is_plain)?;
            let probe = checksum(
                &format!("table.size {id}"),
                &format!("table.get {id} ref.is_null i64.extend_i32_u"),
            );
            (format!("table {id} {} {element}", limits(table.initial, table.maximum)), Some(probe))
        }
        EntityType::Memory(memory) => {
            let probe = checksum(
                &format!("memory.size {id} i32.const 8192 i32.mul"),
                &format!("i32.const 8 i32.mul i64.load {id}"),
            );
            (format!("memory {id} {}", limits(memory.initial, memory.maximum)), Some(probe))
        }
    })
}

/// Instructions that combine `count` values. `read` takes the position of one.
fn checksum(count: &str, read: &str) -> String {
    format!(
        "block loop
           local.get $position {count} i32.ge_u br_if 1
           local.get $sum i64.const 31 i64.mul local.get $position {read} i64.add i64.const 1 i64.add local.set $sum
           local.get $position i32.const 1 i32.add local.set $position br 0
         end end local.get $sum"
    )
}

fn exports_of(module: &[u8], number: usize) -> Vec<Export> {
    let types = Validator::new().validate_all(module).expect("a generated module is valid");
    let types = types.as_ref();
    let exports = types.core_exports().expect("a module").enumerate();
    let export = |(position, (name, item)): (usize, (&str, EntityType))| {
        let (declaration, probe) = describe(&types, item, &format!("$item{number}-{position}"))?;
        let name: String = name.bytes().map(|byte| format!("\\{byte:02x}")).collect();
        Some(Export { import: format!("(import \"m{number}\" \"{name}\" ({declaration}))"), probe })
    };
    exports.filter_map(export).collect()
}

/// A module that imports some of `available`, and exports all its items.
fn library(available: &[Export], rng: &mut Rng) -> Option<Vec<u8>> {
    let imports: String = available.iter().map(|export| export.import.as_str()).collect();
    let config = Config {
        available_imports: Some(wat::parse_str(format!("(module {imports})")).expect("valid text")),
        export_everything: true,
        allow_start_export: rng.below(3) == 0,
        disallow_traps: rng.below(4) > 0,
        canonicalize_nans: true,
        gc_enabled: rng.below(4) == 0,
        exceptions_enabled: rng.below(2) == 0,
        threads_enabled: false,
        memory64_enabled: false,
        compact_imports_enabled: false,
        min_types: 2,
        max_types: 6,
        min_funcs: 2,
        max_funcs: 8,
        max_globals: 6,
        max_tags: 3,
        max_memories: 3,
        max_tables: 3,
        max_data_segments: 4,
        max_element_segments: 4,
        max_elements: 6,
        max_instructions: 60,
        max_memory32_bytes: 2 << 16,
        max_table_elements: 50,
        memory_max_size_required: true,
        table_max_size_required: true,
        limit_arrays_in_const_exprs: true,
        ..Config::default()
    };
    let mut module = Module::new(config, &mut Unstructured::new(&rng.bytes(4096))).ok()?;
    module.ensure_termination(200).ok()?;
    Some(module.to_bytes())
}

/// A module whose functions return what its passive segments hold. `wasm-smith` hardly ever reads such a segment, so
/// it would not notice if linking mixed up their indices.
fn library_with_segments(rng: &mut Rng) -> Vec<u8> {
    let data: String = rng.bytes(8).iter().map(|byte| format!("\\{byte:02x}")).collect();
    let value = rng.below(1_000_000);
    let text = format!(
        r#"(module
          (memory 1 1) (data $data "{data}")
          (table 1 1 funcref) (elem $element func $value)
          (func $value (result i64) i64.const {value})
          (func (export "data") (result i64)
            (memory.init $data (i32.const 0) (i32.const 0) (i32.const 8))
            (i64.load (i32.const 0)))
          (func (export "element") (result i64)
            (table.init $element (i32.const 0) (i32.const 0) (i32.const 1))
            (call_indirect (result i64) (i32.const 0))))"#
    );
    wat::parse_str(text).expect("valid text")
}

/// A component, and the number of its functions `probe0`, `probe1` and so on.
fn group(rng: &mut Rng) -> Option<(Vec<u8>, usize)> {
    let mut modules = Vec::new();
    let mut exports = Vec::new();
    for number in 0..2 + rng.below(MODULES_MAX - 1) {
        let module = match rng.below(5) {
            0 => library_with_segments(rng),
            _ => library(&exports, rng)?,
        };
        exports.extend(exports_of(&module, number));
        modules.push(module);
    }
    exports.retain(|export| export.probe.is_some());
    // In a random order, so that some memories and globals are read after the functions that change them.
    let probed: Vec<Export> = (0..exports.len().min(PROBES_MAX))
        .map(|_| exports.swap_remove(rng.below(exports.len())))
        .collect();

    let last = modules.len();
    let mut caller: String = probed.iter().map(|export| export.import.as_str()).collect();
    let mut instances = String::new();
    for number in 0..=last {
        let with = |from: usize| format!("(with \"m{from}\" (instance {from}))");
        let arguments: String = (0..number).map(with).collect();
        write!(instances, "(core instance (instantiate {number} {arguments}))").ok()?;
    }
    for (number, probe) in probed.iter().filter_map(|export| export.probe.as_ref()).enumerate() {
        let name = format!("\"probe{number}\"");
        let locals = "(local $position i32) (local $sum i64)";
        write!(caller, "(func (export {name}) (result i64) {locals} {probe})").ok()?;
        write!(
            instances,
            "(func (export {name}) (result u64) (canon lift (core func {last} {name})))"
        )
        .ok()?;
    }
    let elements = if rng.below(8) > 0 { LIBRARY_ELEMENTS } else { 1 };
    let caller = format!("(module {caller} (func $any) (elem func {}))", "$any ".repeat(elements));
    modules.push(wat::parse_str(caller).expect("valid text"));

    // The text format cannot hold binary modules, so they are put before the other sections afterwards.
    let mut component = wasm_encoder::Component::new();
    for data in &modules {
        component.section(&RawSection { id: ComponentSectionId::CoreModule.into(), data });
    }
    let rest = wat::parse_str(format!("(component {instances})")).expect("valid text");
    let header_bytes = wasm_encoder::Component::HEADER.len();
    Some(([component.as_slice(), &rest[header_bytes..]].concat(), probed.len()))
}

/// The result of each probe, or its trap. `None` if the component cannot be instantiated.
fn results(engine: &Engine, bytes: &[u8], probes: usize) -> Option<Vec<Result<u64, Option<Trap>>>> {
    let component = Component::new(engine, bytes).expect("a valid component");
    let start = || {
        let mut store = Store::new(engine, ());
        let instance = Linker::new(engine).instantiate(&mut store, &component).ok()?;
        Some((store, instance))
    };
    let (mut store, mut instance) = start()?;
    let mut results = Vec::new();
    for number in 0..probes {
        let probe = instance.get_typed_func::<(), (u64,)>(&mut store, &format!("probe{number}"));
        let result = probe.expect("an export").call(&mut store, ());
        // An instance cannot be called after a trap.
        if result.is_err() {
            (store, instance) = start()?;
        }
        results.push(result.map(|(value,)| value).map_err(|error| error.downcast().ok()));
    }
    Some(results)
}

#[test]
fn linked_modules_give_the_results_of_the_original() {
    let number =
        |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let first_seed = number("ONCEGATE_SEED").unwrap_or(0);
    // A group has several modules, and is compiled twice.
    let groups = number("ONCEGATE_GUESTS").map_or(40, |guests| guests.div_ceil(4));
    let engine = Engine::default();
    let mut linked_groups = 0;
    let mut started_groups = 0;
    let mut values = BTreeSet::new();
    let mut compared = 0;
    for seed in (0..groups).map(|offset| first_seed.wrapping_add(offset)) {
        let rng = &mut Rng(seed);
        let Some((original, probes)) = group(rng) else { continue };
        // Damaged code may never end, so it is only linked. That must not panic.
        for _ in 0..10 {
            drop(link_libraries(&corrupt(&original, rng)));
        }
        let Some(linked) = link_libraries(&original) else { continue };
        let linked = linked.unwrap_or_else(|error| panic!("ONCEGATE_SEED={seed}: {error}"));
        let expected = results(&engine, &original, probes);
        assert_eq!(results(&engine, &linked, probes), expected, "ONCEGATE_SEED={seed}");
        linked_groups += 1;
        started_groups += u64::from(expected.is_some());
        compared += expected.as_ref().map_or(0, Vec::len);
        values.extend(expected.into_iter().flatten().flatten());
    }
    println!(
        "groups of modules: {groups}, linked: {linked_groups}, started: {started_groups}, results compared: \
         {compared}, different: 0"
    );
    assert!(
        groups < 40 || (started_groups > groups / 4 && values.len() > 50),
        "hardly any came far"
    );
}
