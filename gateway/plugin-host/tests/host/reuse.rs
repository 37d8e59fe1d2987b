//! What one request can leave for the next: nothing without `reuse`, and little with it.

use std::sync::Arc;
use std::time::Duration;

use oncegate_plugin_host::{Decision, DeriveError, Host, KeySource, Plugin, Request};

use crate::support::{host, host_with, keep_compiled, request, source};

/// Enough for a plugin that behaves, also on a busy machine.
const SHORT: Duration = Duration::from_secs(1);

async fn hostile(host: &Host, behaviour: &str, reuse: u32) -> Arc<Plugin> {
    let config = format!(r#"{{"behaviour":"{behaviour}","when_header":"x-hostile"}}"#);
    let mut source = source("oncegate-hostile", &config);
    source.reuse = reuse;
    host.load(source).await.expect("loads while it behaves")
}

fn from(principal: Option<&str>, key: &'static str, provoke: bool) -> Arc<Request> {
    let mut headers: Vec<(&'static str, &[u8])> = vec![("idempotency-key", key.as_bytes())];
    if provoke {
        headers.push(("x-hostile", b"now"));
    }
    let mut request = request(&headers, "{}");
    request.principal = principal.map(str::to_owned);
    Arc::new(request)
}

fn key(decision: Result<Decision, DeriveError>) -> String {
    match decision {
        Ok(Decision::Track(tracking)) => match tracking.key {
            KeySource::Client(key) => key.expose().to_owned(),
            KeySource::Derived(_) => panic!("derived"),
        },
        other => panic!("{other:?}"),
    }
}

async fn ask(plugin: &Plugin, principal: Option<&str>, sent: &'static str) -> String {
    key(plugin.derive(&from(principal, sent, true)).await)
}

#[tokio::test]
async fn by_default_a_request_never_shows_in_the_response_of_another() {
    let host = host();
    for reuse in [0, 1] {
        let plugin = hostile(&host, "remember", reuse).await;
        for sent in ["alpha", "beta", "gamma"] {
            assert_eq!(ask(&plugin, Some("tenant"), sent).await, "nothing");
        }
        assert_eq!(host.instances_waiting(), 0);
    }
}

#[tokio::test]
async fn reuse_lets_a_plugin_remember_within_its_calls() {
    let plugin = hostile(&host(), "remember", 3).await;
    let mut keys = Vec::new();
    for sent in ["one", "two", "three", "four", "five"] {
        keys.push(ask(&plugin, Some("tenant"), sent).await);
    }
    // The fourth call gets a fresh instance.
    assert_eq!(keys, ["nothing", "one", "two", "nothing", "four"]);
}

#[tokio::test]
async fn a_reused_instance_never_serves_another_principal() {
    let plugin = hostile(&host(), "remember", 100).await;
    assert_eq!(ask(&plugin, Some("ada"), "of-ada").await, "nothing");
    assert_eq!(ask(&plugin, Some("bob"), "of-bob").await, "nothing");
    assert_eq!(ask(&plugin, Some("ada"), "again").await, "of-ada");
    assert_eq!(ask(&plugin, Some("bob"), "again").await, "of-bob");
}

#[tokio::test]
async fn generations_do_not_share_instances_and_leave_none_behind() {
    let host = host();
    let first = hostile(&host, "remember", 100).await;
    assert_eq!(ask(&first, Some("ada"), "secret").await, "nothing");
    let second = hostile(&host, "remember", 100).await;
    assert_eq!(ask(&second, Some("ada"), "other").await, "nothing");
    assert!(host.instances_waiting() > 0);
    drop(first);
    drop(second);
    assert_eq!(host.instances_waiting(), 0);
}

#[tokio::test]
async fn an_instance_that_failed_or_grew_is_not_used_again() {
    let host = host_with(|limits| limits.wall_time = SHORT);
    let _compiled = keep_compiled(&host, "oncegate-hostile", r#"{"behaviour":"fail"}"#).await;
    for behaviour in ["trap", "fail", "loop", "host-call-flood", "no-parts", "memory"] {
        let plugin = hostile(&host, behaviour, 100).await;
        let waiting = host.instances_waiting();
        let error = plugin.derive(&from(Some("ada"), "key", true)).await.expect_err(behaviour);
        assert_eq!(host.instances_waiting(), waiting, "{behaviour}: {error}");
        assert_eq!(key(plugin.derive(&from(Some("ada"), "key", false)).await), "key");
    }
    // Each call leaks 8 MiB, which is over the limit for reuse. So each gets a fresh instance.
    let plugin = hostile(&host, "leak", 100).await;
    for _ in 0..5 {
        assert_eq!(ask(&plugin, Some("ada"), "key").await, "call-0");
    }
}

#[tokio::test]
async fn a_reused_instance_has_the_limits_of_a_fresh_one_for_every_call() {
    let host = host_with(|limits| {
        limits.wall_time = SHORT;
        limits.host_calls = 20;
    });
    let plugin = hostile(&host, "fail", 1000).await;
    // Together far more than twenty host calls.
    for _ in 0..100 {
        assert_eq!(key(plugin.derive(&from(Some("ada"), "key", false)).await), "key");
    }
}

#[tokio::test]
async fn idle_instances_are_evicted_for_new_calls() {
    let host = host_with(|limits| limits.concurrent_instances = 2);
    let heavy = hostile(&host, "fail", 1000).await;
    for principal in ["a", "b", "c", "d"] {
        let request = from(Some(principal), "key", false);
        assert_eq!(key(heavy.derive(&request).await), "key");
    }
    let calls: Vec<_> = (0..64)
        .map(|call: u32| {
            let plugin = heavy.clone();
            tokio::spawn(async move {
                let principal = format!("p{}", call % 5);
                key(plugin.derive(&from(Some(&principal), "key", false)).await)
            })
        })
        .collect();
    for call in calls {
        assert_eq!(call.await.expect("joined"), "key");
    }
    assert!(host.instances_waiting() <= 2);
}

#[tokio::test]
async fn the_recheck_detects_a_plugin_that_depends_on_earlier_calls() {
    let host = host_with(|limits| limits.recheck_one_in = 2);
    let plugin = hostile(&host, "remember", 100).await;
    // The second call is rechecked by a fresh instance.
    assert_eq!(ask(&plugin, Some("ada"), "one").await, "nothing");
    let error = plugin.derive(&from(Some("ada"), "two", true)).await.expect_err("differs");
    assert_eq!(error, DeriveError::NonDeterministic);
    assert_eq!(error.code(), "non-deterministic");
}

#[tokio::test]
async fn the_recheck_accepts_a_pure_plugin() {
    let host = host_with(|limits| limits.recheck_one_in = 1);
    for reuse in [1, 100] {
        let plugin = hostile(&host, "fail", reuse).await;
        for _ in 0..10 {
            assert_eq!(key(plugin.derive(&from(None, "key", false)).await), "key");
        }
    }
}
