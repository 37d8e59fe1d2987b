//! Each component runs before and after linking, and must return the same number.

use wasmtime::component::{Component, Linker};
use wasmtime::{Engine, Store};

use super::{LIBRARY_ELEMENTS_MIN, Parser, Payload, link, link_libraries};

/// Defines one item of each kind, with the value 1. It comes first, so a wrong index finds one of these.
const DECOY: &str = r#"(core module $decoy
      (rec (type (struct)) (type (array i8)))
      (memory (export "memory") 1) (table 400 funcref) (global i32 (i32.const 1)) (tag)
      (func $one (result i32) (i32.const 1))
      (elem func $one) (data "\01"))
    (core instance (instantiate $decoy))"#;
const MAIN: &str = r#"(core module $main
      (memory (export "memory") 1) (table (export "table") 400 funcref) (tag (export "tag") (param i32))
      (global (export "base") i32 (i32.const 5)) (global (export "count") (mut i32) (i32.const 0))
      (func (export "call") (result i32) (call_indirect (result i32) (i32.const 5)))
      (func (export "throw") (throw 0 (i32.const 42))))
    (core instance $main (instantiate $main))"#;
const IMPORTS: &str = r#"(import "env" "memory" (memory 1)) (import "env" "table" (table 1 funcref))
    (import "env" "tag" (tag (param i32)))
    (import "env" "base" (global $base i32)) (import "env" "count" (global $count (mut i32)))
    (import "env" "call" (func $call (result i32))) (import "env" "throw" (func $throw))"#;

fn library(name: &str, fields: &str) -> String {
    format!(
        r#"(core module ${name} {IMPORTS} {fields})
        (core instance ${name} (instantiate ${name} (with "env" (instance $main))))"#
    )
}

/// `body` is that of the exported function, in a last library with these `fields`.
fn component(before: &str, fields: &str, body: &str) -> Vec<u8> {
    let response = r#"(func $answer (export "answer") (result i32) (i32.const 42))"#;
    let last = library(
        "last",
        &format!(r#"{response} {fields} (func (export "run") (result i32) {body})"#),
    );
    let text = format!(
        r#"(component
          (component $inner {DECOY} {MAIN} {before} {last}
            (func (export "run") (result u32) (canon lift (core func $last "run"))))
          (instance $inner (instantiate $inner))
          (export "run" (func $inner "run")))"#
    );
    wat::parse_str(text).expect("valid text")
}

fn run(component: &[u8]) -> wasmtime::Result<u32> {
    let engine = Engine::default();
    let mut store = Store::new(&engine, ());
    let instance =
        Linker::new(&engine).instantiate(&mut store, &Component::new(&engine, component)?)?;
    Ok(instance.get_typed_func::<(), (u32,)>(&mut store, "run")?.call(&mut store, ())?.0)
}

fn assert_links(original: &[u8], modules: usize, case: &str) {
    let linked = link(original).expect(case);
    assert_eq!(
        [original, &linked].map(|component| run(component).expect(case)),
        [42, 42],
        "{case}"
    );
    let payloads = Parser::new(0).parse_all(&linked);
    assert_eq!(
        payloads.filter(|payload| matches!(payload, Ok(Payload::ModuleSection { .. }))).count(),
        modules,
        "{case}"
    );
}

#[test]
fn every_kind_of_index_finds_its_item_within_a_group_and_across_groups() {
    for (fields, body) in [
        ("(elem (global.get $base) $answer)", "(call $call)"),
        (
            "(elem func $answer)",
            "(table.init 0 (i32.const 5) (i32.const 0) (i32.const 1)) (call $call)",
        ),
        ("", "(table.set (global.get $base) (ref.func $answer)) (call $call)"),
        (r#"(data (global.get $base) "*")"#, "(i32.load (i32.const 5))"),
        (
            r#"(data "*")"#,
            "(memory.init 0 (i32.const 9) (i32.const 0) (i32.const 1)) (i32.load (i32.const 9))",
        ),
        ("(global $own i32 (i32.add (global.get $base) (i32.const 37)))", "(global.get $own)"),
        ("", "(try_table (catch 0 0) (call $throw)) (i32.const 1)"),
        (
            "(type $box (struct (field i32)))",
            "(struct.get $box 0 (struct.new $box (call $answer)))",
        ),
    ] {
        assert_links(&component("", fields, body), 1, body);
        let two_groups = library("starts", "(func $start) (start $start)") + &library("other", "");
        assert_links(&component(&two_groups, fields, body), 2, body);
    }
}

#[test]
fn a_start_function_runs_before_the_data_of_a_later_library_is_written() {
    let start = r#"(data (i32.const 0) "*") (func $start (global.set $count (i32.load (i32.const 0)))) (start $start)"#;
    let original =
        component(&library("first", start), r#"(data (i32.const 0) "x")"#, "(global.get $count)");
    assert_links(&original, 2, "the first value");
}

#[test]
fn a_trap_still_names_its_function() {
    let linked = link(&component("", "(func $faulty unreachable)", "(call $faulty) (i32.const 0)"));
    let error = run(&linked.expect("links")).expect_err("a trap");
    assert!(format!("{error:#}").contains("faulty"), "{error:#}");
}

#[test]
fn only_valid_components_with_large_libraries_and_single_instances_are_linked() {
    let is_linked = |before: &str, elements: u32| {
        let fields = format!("(elem (global.get $base) {})", "$answer ".repeat(elements as usize));
        link_libraries(&component(before, &fields, "(call $call)"))
            .is_some_and(|linked| linked.is_ok())
    };
    assert!(is_linked("", LIBRARY_ELEMENTS_MIN));
    assert!(!is_linked("", LIBRARY_ELEMENTS_MIN - 1));
    assert!(!is_linked("(core instance (instantiate $main))", LIBRARY_ELEMENTS_MIN));
    assert!(!is_linked(
        &library("wrong", r#"(import "env" "call" (func (param f32)))"#),
        LIBRARY_ELEMENTS_MIN
    ));
}

#[test]
fn a_plugin_with_host_functions_is_valid_after_linking() {
    let linked =
        link(oncegate_built_in::component("header-key").expect("built in")).expect("links");
    wasmparser::validate(&linked).map(drop).expect("a valid component");
}
