//! Guests that use garbage collection and exceptions run under the same limits as all others.

use std::sync::Arc;
use std::time::Duration;

use oncegate_plugin_host::{
    Decision, DeriveError, Host, KeySource, LoadError, Plugin, PluginSource,
};

use crate::hostile_modules::component;
use crate::support::{host, host_with, post, source};

/// A guest whose `configure` runs `setup`, and whose `derive` runs `work` for a request with the
/// header `x-work`. Its key is the byte at 2048, which starts as `a`.
fn guest(declarations: &str, setup: &str, work: &str) -> PluginSource {
    let text = format!(
        r#"(module
        (import "oncegate:plugin/request@1.0.0" "header" (func $header (param i32 i32 i32)))
        (type $bytes (array (mut i8)))
        (type $node (struct (field $next (mut (ref null $node))) (field (ref $bytes))))
        (tag $failure (param i32))
        (memory (export "memory") 1)
        (data (i32.const 1044) "\00\08\00\00\01\00\00\00")
        (data (i32.const 2048) "ax-work")
        {declarations}
        ;; A list of objects with 64 KiB each.
        (func $list (param $count i32) (result (ref null $node)) (local $all (ref null $node))
          (loop $more
            (local.set $all
              (struct.new $node (local.get $all) (array.new_default $bytes (i32.const 65536))))
            (br_if $more (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))
          (local.get $all))
        (func (export "configure") (param i32 i32) (result i32) {setup} (i32.const 4096))
        (func (export "derive") (result i32) (local $n i32) (local $one (ref null $node))
          (call $header (i32.const 2049) (i32.const 6) (i32.const 3000))
          (if (i32.load8_u (i32.const 3000)) (then {work}))
          (i32.const 1024))
        (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 8192)))"#
    );
    PluginSource { bytes: component(&text).into(), ..source("oncegate-header-key", "{}") }
}

async fn load(host: &Host, work: &str) -> Arc<Plugin> {
    host.load(guest("", "", work)).await.expect("loads")
}

async fn key(plugin: &Plugin, header: &'static str) -> Result<String, DeriveError> {
    let decision = plugin.derive(&post(&[(header, b"1")], "")).await?;
    let Decision::Track(tracking) = decision else { panic!("{decision:?}") };
    let KeySource::Client(key) = tracking.key else { panic!("a derived key") };
    Ok(key.expose().to_owned())
}

fn with_8_mib() -> Host {
    host_with(|limits| limits.memory_bytes = 8 << 20)
}

#[tokio::test]
async fn the_heap_counts_against_the_memory_limit() {
    let six_mib = "(drop (call $list (i32.const 96)))";
    assert_eq!(key(&*load(&host(), six_mib).await, "x-work").await.as_deref(), Ok("a"));
    let plugin = load(&with_8_mib(), six_mib).await;
    let error = key(&plugin, "x-work").await.expect_err("too much");
    let text = error.to_string();
    assert!(text.contains("memory limit of 8 MiB (`plugin_limits.memory`)"), "{text}");
    assert_eq!(key(&plugin, "x-other").await.as_deref(), Ok("a"));
}

#[tokio::test]
async fn heap_and_linear_memory_share_one_limit() {
    let host = with_8_mib();
    let (heap, linear) =
        ("(drop (call $list (i32.const 24)))", "(drop (memory.grow (i32.const 96)))");
    for work in [heap, linear] {
        assert_eq!(key(&*load(&host, work).await, "x-work").await.as_deref(), Ok("a"));
    }
    let both = load(&host, &format!("{linear} {heap}")).await;
    assert!(matches!(key(&both, "x-work").await, Err(DeriveError::MemoryLimit { .. })));
}

#[tokio::test]
async fn garbage_is_collected_even_in_cycles() {
    // 32 MiB in all, of objects that refer to themselves.
    let work = "(loop $more
        (local.set $one (call $list (i32.const 1)))
        (struct.set $node $next (local.get $one) (local.get $one))
        (br_if $more (i32.lt_u (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 512))))";
    assert_eq!(key(&*load(&with_8_mib(), work).await, "x-work").await.as_deref(), Ok("a"));
}

#[tokio::test]
async fn endless_allocating_and_throwing_end_at_the_time_limit() {
    let host = host_with(|limits| limits.wall_time = Duration::from_millis(500));
    for work in [
        "(loop $more (drop (call $list (i32.const 4))) (br $more))",
        "(loop $more (try_table (catch_all $more) (throw $failure (i32.const 0))))",
    ] {
        let plugin = load(&host, work).await;
        let error = key(&plugin, "x-work").await.expect_err("no end");
        let expected = "the plugin exceeded its time limit of 500 ms (`plugin_limits.wall_time`)";
        assert_eq!(error.to_string(), expected);
        assert_eq!(key(&plugin, "x-other").await.as_deref(), Ok("a"));
    }
}

#[tokio::test]
async fn an_exception_is_caught_by_the_guest_or_is_a_trap() {
    let host = host();
    let caught = "(i32.store8 (i32.const 2048) (block $caught (result i32)
        (try_table (catch $failure $caught) (throw $failure (i32.const 98))) (unreachable)))";
    assert_eq!(key(&*load(&host, caught).await, "x-work").await.as_deref(), Ok("b"));
    let uncaught = load(&host, "(throw $failure (i32.const 0))").await;
    let error = key(&uncaught, "x-work").await.expect_err("thrown");
    assert!(error.to_string().contains("trapped: it did not catch an exception"), "{error}");
}

/// A snapshot cannot hold the heap, so `configure` must run again for each instance.
#[tokio::test]
async fn each_instance_has_the_objects_of_configure_and_none_of_an_earlier_request() {
    let host = host_with(|limits| (limits.recheck_one_in, limits.concurrent_instances) = (1, 2));
    let letter = "(array.get_u $bytes (global.get $state) (i32.const 0))";
    let work = format!(
        "(i32.store8 (i32.const 2048) {letter})
         (array.set $bytes (global.get $state) (i32.const 0) (i32.add {letter} (i32.const 1)))"
    );
    let state = "(global $state (ref $bytes) (array.new_default $bytes (i32.const 1)))";
    let setup = "(array.set $bytes (global.get $state) (i32.const 0) (i32.const 99))";
    let plugin = host.load(guest(state, setup, &work)).await.expect("loads");
    assert!(!plugin.starts_configured());
    // More calls than the pool has heaps.
    for _ in 0..8 {
        assert_eq!(key(&plugin, "x-work").await.as_deref(), Ok("c"));
    }
}

/// `oncegate plugin run` then uses the other compiler.
#[tokio::test]
async fn winch_refuses_such_a_guest_as_one_that_does_not_compile() {
    let winch = host_with(|limits| limits.hurries = true);
    assert!(matches!(winch.load(guest("", "", "")).await, Err(LoadError::Compile(_))));
}

#[tokio::test]
async fn a_refusal_at_load_names_the_setting_or_the_flag() {
    let host = host_with(|limits| (limits.memory_bytes, limits.table_elements) = (1 << 20, 100));
    for (module, advice) in [
        ("(memory 17)", "raise `plugin_limits.memory`"),
        ("(table 101 funcref)", "raise `plugin_limits.table_elements`"),
        ("(func try catch_all end)", "the standard exceptions"),
        ("(memory 1 1 shared)", "build without threads"),
    ] {
        let text =
            format!("(component (core module $m {module}) (core instance (instantiate $m)))");
        let source = PluginSource { bytes: component(&text).into(), ..guest("", "", "") };
        let error = host.load(source).await.expect_err(module).to_string();
        assert!(error.contains(advice), "{error}");
    }
    let greedy = guest("", "(drop (call $list (i32.const 96)))", "");
    let error = host.load(greedy).await.expect_err("too much").to_string();
    assert!(
        error.contains("memory limit of 1 MiB") && error.contains("plugin_limits.memory"),
        "{error}"
    );
}
