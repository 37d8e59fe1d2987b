//! The optional exports `interpret`, `refuse`, `remember` and `adapt`, and the view `message`.

use std::sync::Arc;
use std::time::Duration;

use oncegate_core::Meaning;
use oncegate_plugin_host::{
    Adapted, AdaptedMessage, Decision, DeriveError, GatewayRefusal, Plugin, PluginSource, Replay,
    Request, Response,
};

use crate::support::{host, host_with, keep_compiled, load, post, source};

const GUEST: &str = "oncegate-hostile-protocol";
const EXPORTS: [&str; 4] = ["interpret", "refuse", "remember", "adapt"];

fn message(body: &str) -> Arc<Response> {
    Arc::new(Response { status: 200, body: Some(body.to_owned().into()), ..Response::default() })
}

fn refusal() -> GatewayRefusal {
    GatewayRefusal {
        status: 409,
        code: "in-progress".into(),
        title: String::new(),
        detail: String::new(),
        retry: "same-key".into(),
        retry_after: Some(Duration::from_millis(1500)),
    }
}

fn hostile(behaviour: &str) -> Arc<Request> {
    post(&[("x-hostile", behaviour.as_bytes())], r#"{"id":2}"#)
}

async fn call(plugin: &Plugin, export: &str, request: &Arc<Request>) -> Result<(), DeriveError> {
    let response = &message(r#"{"id":1,"result":{}}"#);
    match export {
        "interpret" => plugin.interpret(request, response).await.map(drop),
        "refuse" => plugin.refuse(request, &refusal()).await.map(drop),
        "remember" => plugin.remember(request).await.map(drop),
        _ => plugin.adapt(request, response, &Replay::default()).await.map(drop),
    }
}

#[tokio::test]
async fn a_plugin_interprets_refuses_remembers_and_adapts() {
    let plugin = load(&host(), GUEST, "{}").await.expect("loads");
    assert!(plugin.protocol_exports().any() && plugin.starts_configured());
    let (first, retry) = (&post(&[], r#"{"id":1}"#), &post(&[], r#"{"id":"b"}"#));

    let meaning = async |body| {
        let said = plugin.interpret(first, &message(body)).await.expect("a result");
        said.map(|said| (said.meaning, said.is_last))
    };
    assert_eq!(meaning(r#"{"result":1}"#).await, Some((Meaning::Store, true)));
    assert_eq!(meaning(r#"{"error":1}"#).await, Some((Meaning::Release, true)), "under 200");
    assert_eq!(meaning("").await, None);

    let response = plugin.refuse(retry, &refusal()).await.expect("a result").expect("a response");
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["content-type"], "application/json");
    assert_eq!(response.body(), r#"{"id":"b","error":"in-progress","pause":1500}"#);

    let remembered = plugin.remember(first).await.expect("a result");
    let adapted = async |body, is_live| {
        let about = Replay { remembered: remembered.clone().into(), is_live };
        plugin.adapt(retry, &message(body), &about).await.expect("a result").message
    };
    let replaced = AdaptedMessage::Replaced(r#"{"result": 1.0, "id": "b"}"#.into());
    assert_eq!(adapted(r#"{"result": 1.0, "id": 1}"#, false).await, replaced);
    assert_eq!(adapted(r#"{"method":"progress"}"#, true).await, AdaptedMessage::Unchanged);
    assert_eq!(adapted(r#"{"method":"progress"}"#, false).await, AdaptedMessage::Dropped);
}

#[tokio::test]
async fn a_large_or_odd_result_does_not_hide_the_id() {
    let plugin = keep_compiled(&host(), GUEST, "{}").await;
    let (retry, about) =
        (&post(&[], r#"{"id":2}"#), Replay { remembered: "1".into(), is_live: false });
    for result in [
        format!("[{}0]", r#"{"text":"0123456789abcdef0123"},"#.repeat(1 << 15)),
        "[".repeat(1000) + &"]".repeat(1000),
        r#"{"a":1,"a":2}"#.to_owned(),
        r#""cut in half: \ud83d""#.to_owned(),
    ] {
        let with_id = |id: u8| format!(r#"{{"result":{result},"id":{id}}}"#);
        let response = &message(&with_id(1));
        let said = plugin.interpret(retry, response).await.expect("a result");
        assert_eq!(said.map(|said| said.meaning), Some(Meaning::Store), "{result:.20}");
        let adapted = plugin.adapt(retry, response, &about).await.expect("a result");
        assert!(adapted.message == AdaptedMessage::Replaced(with_id(2).into()), "{result:.20}");
    }
}

#[tokio::test]
async fn a_hostile_export_fails_only_its_own_call() {
    let plugin = keep_compiled(&host(), GUEST, "{}").await;
    let shared = [("trap", "trapped"), ("fail", "told to fail"), ("huge", "are allowed")];
    let shared = EXPORTS.iter().flat_map(|export| shared.map(|(name, why)| (*export, name, why)));
    let mut failures = 0;
    for (export, behaviour, expected) in shared.chain([
        ("refuse", "peek", "not available in this call"),
        ("remember", "peek", "not available in this call"),
        ("refuse", "redirect", "not 307"),
        ("refuse", "own-header", "idempotency-status"),
        ("refuse", "line-break", "control character"),
        ("adapt", "own-header", "idempotent-replayed"),
        ("adapt", "framing", "content-length"),
        ("adapt", "line-break", "control character"),
        ("adapt", "outside", "the length of the message is 20"),
        ("adapt", "overlap", "overlap"),
        ("adapt", "not-json", "not JSON"),
    ]) {
        let error = call(&plugin, export, &hostile(behaviour)).await.expect_err(behaviour);
        assert!(error.to_string().contains(expected), "{export}, {behaviour}: {error}");
        assert_eq!(call(&plugin, export, &hostile("none")).await, Ok(()));
        failures += 1;
    }
    let health = plugin.health();
    assert_eq!((health.calls, health.failures), (2 * failures, failures));
}

#[tokio::test]
async fn a_failed_call_can_be_tried_on_another_plugin() {
    let host = host();
    let plugin = keep_compiled(&host, GUEST, "{}").await;
    let without_exports = keep_compiled(&host, "oncegate-header-key", "{}").await;
    plugin.keep_failed_calls(true);
    call(&plugin, "refuse", &hostile("redirect")).await.expect_err("invalid");
    call(&plugin, "adapt", &hostile("overlap")).await.expect_err("invalid");
    for mut failed in plugin.failed_calls() {
        assert!(!plugin.handles(&failed).await && without_exports.handles(&failed).await);
        failed.request = hostile("none");
        assert!(plugin.handles(&failed).await);
    }
    assert_eq!((plugin.failed_calls().len(), plugin.health().calls), (2, 2));
}

#[tokio::test]
async fn only_a_plugin_with_time_per_mib_gets_more_time_for_a_large_body() {
    let wall_time = Duration::from_millis(100);
    let host = host_with(|limits| limits.wall_time = wall_time);
    let large = message(&" ".repeat(5 << 19));
    for (has_time_per_mib, limit) in [(false, wall_time), (true, 3 * wall_time)] {
        let source = PluginSource { has_time_per_mib, ..source(GUEST, "{}") };
        let plugin = host.load(source).await.expect("loads");
        let result = plugin.interpret(&hostile("loop"), &large).await;
        assert_eq!(result.err(), Some(DeriveError::TimedOut { limit }));
    }
}

#[tokio::test]
async fn an_endless_export_times_out() {
    let host = host_with(|limits| limits.wall_time = Duration::from_millis(500));
    let plugin = keep_compiled(&host, GUEST, "{}").await;
    assert_eq!(
        call(&plugin, "interpret", &hostile("loop")).await,
        Err(DeriveError::TimedOut { limit: Duration::from_millis(500) })
    );
}

#[tokio::test]
async fn the_exports_are_tried_at_load() {
    let host = host();
    let _compiled = keep_compiled(&host, GUEST, "{}").await;
    for (behaviour, code) in
        [("trap", "trapped"), ("framing", "invalid-output"), ("count", "non-deterministic")]
    {
        let config = format!(r#"{{"behaviour":"{behaviour}"}}"#);
        let loaded = host.load(PluginSource { reuse: 100, ..source(GUEST, &config) }).await;
        assert_eq!(loaded.expect_err(behaviour).code(), code);
    }
}

#[tokio::test]
async fn an_instance_is_reused_until_its_output_is_invalid() {
    let source = PluginSource { reuse: 100, ..source(GUEST, "{}") };
    let plugin = host().load(source).await.expect("loads");
    let calls = async || plugin.remember(&hostile("count")).await.expect("a result");
    assert_eq!(calls().await, [1]);
    for export in EXPORTS {
        call(&plugin, export, &hostile("none")).await.expect("a result");
    }
    assert_eq!(calls().await, [6]);
    call(&plugin, "adapt", &hostile("outside")).await.expect_err("invalid");
    assert_eq!(calls().await, [1]);
}

#[tokio::test]
async fn a_plugin_reads_the_message_and_never_the_envelope() {
    let plugin = keep_compiled(&host(), GUEST, "{}").await;
    let view = |body: &str| {
        plugin.manifest().view(&post(&[("content-type", b"application/grpc+json")], body), 100)
    };
    let framed = "\0\0\0\0\x08{\"id\":7}";
    assert_eq!(plugin.remember(&view(framed)).await, Ok(b"7".to_vec()));
    assert_eq!(plugin.derive(&view(framed)).await, Ok(Decision::Pass));
    let decision = plugin.derive(&view(&framed.repeat(2))).await;
    assert!(matches!(decision, Ok(Decision::Reject(_))), "{decision:?}");
}

#[tokio::test]
async fn a_missing_export_is_not_called() {
    let plugin = keep_compiled(&host(), "oncegate-header-key", "{}").await;
    assert!(!plugin.protocol_exports().any());
    let (request, response) = (&post(&[], "{}"), &message("{}"));
    assert_eq!(plugin.interpret(request, response).await, Ok(None));
    assert!(matches!(plugin.refuse(request, &refusal()).await, Ok(None)));
    assert_eq!(plugin.remember(request).await, Ok(vec![]));
    assert_eq!(plugin.adapt(request, response, &Replay::default()).await, Ok(Adapted::default()));
    assert_eq!(plugin.health().calls, 0);
}
