//! Guests that misbehave: each gets its error, and the next request is not affected.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::poll;
use nix::time::ClockId;
use oncegate_plugin_host::{Decision, DeriveError, Host, KeySource, LoadError, Plugin};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::task::yield_now;

use crate::support::{guest, host, host_with, keep_compiled, load, post, source};

fn config(behaviour: &str) -> String {
    format!(r#"{{"behaviour":"{behaviour}","when_header":"x-hostile"}}"#)
}

async fn hostile(host: &Host, behaviour: &str) -> Arc<Plugin> {
    load(host, "oncegate-hostile", &config(behaviour)).await.expect("loads while it behaves")
}

async fn provoke(plugin: &Plugin) -> Result<Decision, DeriveError> {
    plugin.derive(&post(&[("x-hostile", b"now")], "{}")).await
}

/// The plugin answers an ordinary request with its key.
async fn assert_works(plugin: &Plugin, context: &str) {
    let decision = plugin.derive(&post(&[("idempotency-key", b"abc")], "{}")).await;
    match decision {
        Ok(Decision::Track(tracking)) => match tracking.key {
            KeySource::Client(key) => assert_eq!(key.expose(), "abc", "{context}"),
            KeySource::Derived(_) => panic!("{context}: derived"),
        },
        other => panic!("{context}: {other:?}"),
    }
}

#[tokio::test]
async fn every_misbehaviour_has_its_error_and_the_next_request_works() {
    let (host, winch) = (host(), host_with(|limits| limits.hurries = true));
    let _compiled = keep_compiled(&host, "oncegate-hostile", &config("fail")).await;
    let _compiled_by_winch = keep_compiled(&winch, "oncegate-hostile", &config("fail")).await;
    for (behaviour, code) in [
        ("bad-utf8", "invalid-output"),
        ("fail", "failed"),
        ("host-call-flood", "host-calls"),
        ("huge-answer", "invalid-output"),
        ("log-flood", "host-calls"),
        ("many-parts", "invalid-output"),
        ("memory", "memory-limit"),
        ("no-parts", "invalid-output"),
        ("recursion", "trapped"),
        ("regex-bomb", "failed"),
        ("trap", "trapped"),
        ("undeclared-body", "failed"),
        ("undeclared-part", "invalid-output"),
        ("undeclared-principal", "trapped"),
        ("wrong-status", "invalid-output"),
    ] {
        for host in [&host, &winch] {
            let plugin = hostile(host, behaviour).await;
            for _ in 0..2 {
                let error = provoke(&plugin).await.expect_err(behaviour);
                assert_eq!(error.code(), code, "{behaviour}: {error}");
                assert_works(&plugin, behaviour).await;
            }
        }
    }
}

#[tokio::test]
async fn the_error_message_of_a_plugin_is_passed_on() {
    let host = host();
    let result_of = async |behaviour: &str| {
        let plugin = hostile(&host, behaviour).await;
        provoke(&plugin).await
    };
    assert_eq!(result_of("fail").await, Err(DeriveError::Failed("told to fail".into())));
    assert_eq!(result_of("undeclared-body").await, Err(DeriveError::Failed("not buffered".into())));
}

/// Enough for a plugin that behaves, also on a busy machine.
const SHORT: Duration = Duration::from_secs(1);
/// Longer than any test.
const LONG: Duration = Duration::from_secs(600);

#[tokio::test]
async fn an_endless_loop_ends_at_its_deadline() {
    let host_until = |wall_time| host_with(|limits| limits.wall_time = wall_time);
    let (short, long) = (host_until(SHORT), host_until(LONG));
    let (plugin, other) = (hostile(&short, "loop").await, hostile(&long, "loop").await);
    let started = Instant::now();
    tokio::select! {
        result = provoke(&plugin) => assert!(matches!(result, Err(DeriveError::TimedOut { .. }))),
        result = provoke(&other) => panic!("its deadline is far away: {result:?}"),
    }
    assert!(started.elapsed() >= SHORT, "{:?}", started.elapsed());
    assert_works(&plugin, "after a time-out").await;
}

/// With Winch the limit is fuel, not time.
#[tokio::test]
async fn an_endless_loop_ends_with_winch_too() {
    let winch = host_with(|limits| {
        (limits.hurries, limits.wall_time) = (true, Duration::from_millis(50));
    });
    let plugin = hostile(&winch, "loop").await;
    assert_eq!(
        provoke(&plugin).await,
        Err(DeriveError::TimedOut { limit: Duration::from_millis(50) })
    );
    assert_works(&plugin, "after a time-out").await;
}

#[tokio::test]
async fn an_endless_loop_lets_other_tasks_run() {
    // One thread for everything, as under one runtime per core.
    let host = host_with(|limits| limits.wall_time = LONG);
    let plugin = hostile(&host, "loop").await;
    let looping = tokio::spawn({
        let plugin = plugin.clone();
        async move { provoke(&plugin).await }
    });
    let other = tokio::spawn({
        let (plugin, looping) = (plugin.clone(), looping.abort_handle());
        async move {
            assert_works(&plugin, "beside a loop").await;
            assert!(!looping.is_finished(), "the loop is still running");
        }
    });
    other.await.expect("joined");
    looping.abort();
    assert!(looping.await.expect_err("it would go on").is_cancelled());
}

#[tokio::test]
async fn the_thread_polls_the_network_after_each_time_slice() {
    let plugin = hostile(&host_with(|limits| limits.wall_time = LONG), "loop").await;
    let slices = Arc::new(AtomicUsize::new(0));
    let looping = tokio::spawn({
        let slices = Arc::clone(&slices);
        async move {
            let mut call = pin!(provoke(&plugin));
            let counting = poll_fn(|context| {
                slices.fetch_add(1, Ordering::Relaxed);
                call.as_mut().poll(context)
            });
            counting.await
        }
    });
    let (mut sender, mut receiver) = UnixStream::pair().expect("two sockets");
    sender.write_u8(7).await.expect("sent");
    assert_eq!(receiver.read_u8().await.expect("received"), 7);
    // A task that only wakes itself runs 61 times for each poll of the network.
    assert!((1..10).contains(&slices.load(Ordering::Relaxed)), "{slices:?}");
    looping.abort();
}

#[tokio::test]
async fn time_in_which_a_call_does_not_run_counts_only_if_another_plugin_needs_its_slot() {
    const LIMIT: Duration = Duration::from_secs(1);
    let host = host_with(|limits| (limits.concurrent_instances, limits.wall_time) = (1, LIMIT));
    let (looping, other) = (hostile(&host, "loop").await, hostile(&host, "fail").await);
    let cpu_time = || Duration::from(ClockId::CLOCK_THREAD_CPUTIME_ID.now().expect("a clock"));
    let (mut call, started) = (pin!(provoke(&looping)), cpu_time());
    while cpu_time() - started < LIMIT / 2 {
        assert!(poll!(&mut call).is_pending());
        yield_now().await;
    }
    // The machine is busy with something else.
    tokio::time::sleep(LIMIT).await;
    assert!(poll!(&mut call).is_pending());
    let (result, ()) = tokio::join!(call, assert_works(&other, "beside a loop"));
    assert_eq!(result, Err(DeriveError::Overloaded { instances: 1 }));
}

#[tokio::test]
async fn nothing_is_left_over_from_the_last_request() {
    let plugin = hostile(&host(), "leak").await;
    for _ in 0..20 {
        let Ok(Decision::Track(tracking)) = provoke(&plugin).await else { panic!("a key") };
        let KeySource::Client(key) = tracking.key else { panic!("the client's") };
        assert_eq!(key.expose(), "call-0");
    }
}

#[tokio::test]
async fn more_calls_than_slots_wait_or_are_turned_away() {
    let host = host_with(|limits| {
        limits.concurrent_instances = 1;
        limits.wall_time = SHORT;
    });
    let plugin = hostile(&host, "loop").await;
    let calls: Vec<_> = (0..8)
        .map(|_| {
            let plugin = plugin.clone();
            tokio::spawn(async move { provoke(&plugin).await })
        })
        .collect();
    let mut codes = Vec::new();
    for call in calls {
        codes.push(call.await.expect("joined").expect_err("a loop").code());
    }
    assert!(codes.contains(&"timed-out") && codes.contains(&"overloaded"), "{codes:?}");
    assert_works(&plugin, "after the crowd").await;
}

#[tokio::test]
async fn a_plugin_that_breaks_at_once_is_not_loaded() {
    let host = host();
    let _compiled = keep_compiled(&host, "oncegate-hostile", &config("fail")).await;
    for (config, code) in [
        (r#"{"behaviour":"trap"}"#, "trapped"),
        (r#"{"behaviour":"memory"}"#, "memory-limit"),
        (r#"{"behaviour":"empty-key"}"#, "invalid-output"),
        (r#"{"behaviour":"trap-configure","when_header":"x"}"#, "trapped"),
        (r#"{"behaviour":"peek-configure","when_header":"x"}"#, "trapped"),
        (r#"{"behaviour":"unheard-of"}"#, "configuration"),
    ] {
        let error = load(&host, "oncegate-hostile", config).await.expect_err(config);
        assert_eq!(error.code(), code, "{config}: {error}");
    }
    // A plugin that only returns an error for the samples is loaded.
    load(&host, "oncegate-hostile", r#"{"behaviour":"fail"}"#).await.expect("loads");
}

#[tokio::test]
async fn bytes_that_are_no_plugin_are_refused_with_advice() {
    let host = host_with(|limits| limits.component_bytes = 1024 * 1024);
    let check = async |bytes: Vec<u8>, code: &str, expected: &str| {
        let mut source = source("oncegate-header-key", "{}");
        source.bytes = Bytes::from(bytes);
        let error = host.load(source).await.expect_err(code);
        assert_eq!(error.code(), code, "{error}");
        assert!(error.to_string().contains(expected), "{error}");
    };
    check(vec![0; 1024 * 1024 + 1], "too-large", "1048577 bytes").await;
    check(b"\0asm\x01\0\0\0".to_vec(), "core-module", "oncegate plugin componentize").await;
    check(b"not wasm".to_vec(), "compile", "").await;
    check(vec![], "compile", "").await;
    check(b"\0asm\x0d\0\x01\0".to_vec(), "wrong-interface", "oncegate:plugin@1.0.0").await;
    let good = guest("oncegate-header-key");
    check(good[..good.len() / 2].to_vec(), "compile", "").await;
}

/// A component that imports one empty instance by this name.
fn importing(name: &str) -> Vec<u8> {
    let mut bytes = b"\0asm\x0d\0\x01\0".to_vec();
    // Type section: one instance type without declarations.
    bytes.extend([7, 3, 1, 0x42, 0]);
    // Import section: one import of instance type 0.
    let mut import = vec![1, 0, u8::try_from(name.len()).expect("short")];
    import.extend(name.as_bytes());
    import.extend([5, 0]);
    bytes.extend([10, u8::try_from(import.len()).expect("short")]);
    bytes.extend(import);
    bytes
}

#[tokio::test]
async fn a_forbidden_import_is_named_with_the_flag_that_removes_it() {
    let host = host();
    let check = async |import: &str, expected: &str| {
        let mut source = source("oncegate-header-key", "{}");
        source.bytes = importing(import).into();
        let error = host.load(source).await.expect_err(import);
        assert!(
            matches!(&error, LoadError::ForbiddenImport { import: named, .. } if named == import),
            "{error:?}"
        );
        assert!(error.to_string().contains(expected), "{error}");
    };
    check("wasi:clocks/wall-clock@0.2.6", "--stub-wasi").await;
    check("wasi:random/random@0.2.6", "wasm32-unknown-unknown").await;
    check("oncegate:plugin/request@2.0.0", "version 1").await;
    check("evil:corp/exfiltrate", "remove this import").await;
}

#[tokio::test]
async fn reloading_does_not_grow_the_catalogue() {
    let host = host();
    assert_eq!(host.components_in_use(), 0);
    let mut serving = hostile(&host, "fail").await;
    for _ in 0..10 {
        // As in a reload: the new generation is ready before the old one is dropped.
        let (config, bad) = (config("trap"), config("unheard-of"));
        let (next, twin, refused) = tokio::join!(
            load(&host, "oncegate-hostile", &config),
            load(&host, "oncegate-header-key", "{}"),
            load(&host, "oncegate-hostile", &bad),
        );
        assert!(refused.is_err());
        serving = next.expect("loads");
        assert_eq!(host.components_in_use(), 2);
        drop(twin);
    }
    assert_eq!(host.components_in_use(), 1);
    assert_works(&serving, "after many reloads").await;
    drop(serving);
    assert_eq!(host.components_in_use(), 0);
}
