//! The optional exports `settle`, `ask` and `judge`, and declared secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method};
use oncegate_core::{Fence, Key, Meaning, Operation};
use oncegate_plugin_host::{Finding, Plugin, PluginSource, Question, Response, Settlement};

use crate::support::{host, load, post, source};

async fn example() -> Arc<Plugin> {
    load(&host(), "oncegate-payment-state", "{}").await.expect("loads")
}

fn response(status: u16, body: Option<&'static str>) -> Arc<Response> {
    let body = body.map(|body| Bytes::from_static(body.as_bytes()));
    Arc::new(Response { status, headers: HeaderMap::new(), body, ..Response::default() })
}

#[tokio::test]
async fn a_plugin_settles_a_response() {
    let plugin = example().await;
    assert!(plugin.settles() && plugin.probes());
    let request = post(&[], "{}");
    let settle = async |status, body| plugin.settle(&request, &response(status, body)).await;
    let meaning = |result: Option<Settlement>| result.map(|it| it.meaning);
    let busy = r#"{"state":"busy"}"#;
    assert_eq!(settle(500, Some(busy)).await.map(meaning), Ok(Some(Meaning::Release)));
    assert_eq!(settle(500, Some("<html>")).await, Ok(None));
    assert_eq!(settle(500, None).await, Ok(None), "too large to be looked at");
    let error = settle(200, Some(busy)).await.expect_err("a success was executed");
    assert_eq!(error.code(), "invalid-output", "{error}");
}

#[tokio::test]
async fn a_plugin_builds_a_probe_and_judges_its_response() {
    let plugin = example().await;
    let question = Question {
        operation: Operation::parse("create-payment").expect("a name"),
        key: Key::parse("a b/c").expect("a key"),
        scope: None,
        fence: Fence(7),
    };
    let request = plugin.ask(&question).await.expect("an answer").expect("a request");
    assert_eq!(request.method, Method::GET);
    assert_eq!(request.path.as_str(), "/v1/payments?key=a%20b%2Fc");
    let judge = async |body| plugin.judge(&question, &response(200, Some(body))).await;
    assert_eq!(judge("[]").await, Ok(Finding::NeverHappened));
    assert_eq!(judge(r#"[{"state":"booked"}]"#).await, Ok(Finding::Completed));
    assert_eq!(judge("down for maintenance").await, Ok(Finding::Unknown));
}

/// The secrets of a running gateway change only with a restart, so a reload must not bring a plugin that
/// needs another one.
#[tokio::test]
async fn a_plugin_is_refused_while_a_secret_is_missing() {
    let config = r#"{"behaviour":"fail","when_header":"x-never","secret":"signing"}"#;
    let error = load(&host(), "oncegate-hostile", config).await.expect_err("a secret is missing");
    assert_eq!(error.code(), "missing-secrets", "{error}");
    assert!(error.to_string().contains("signing"), "{error}");
    let secrets = BTreeMap::from([("signing".into(), b"of the test".to_vec())]);
    let with_secret =
        PluginSource { secrets: Arc::new(secrets), ..source("oncegate-hostile", config) };
    host().load(with_secret).await.expect("it has what it needs");
}

#[tokio::test]
async fn a_plugin_without_the_exports_neither_settles_nor_probes() {
    let plugin = load(&host(), "oncegate-header-key", "{}").await.expect("loads");
    assert!(!plugin.settles() && !plugin.probes());
}
