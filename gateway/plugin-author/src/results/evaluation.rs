//! Runs a plugin on one sample request, and gives the result as JSON for `run`, `check`, `compare` and `dev`.
//!
//! It always calls `derive`, which finds the key. If the sample has responses, it also calls `settle`, which says
//! what the upstream's response means, and `ask` and `judge`, which write a probe and read the response to it. Each
//! call is made twice, to check that the plugin is deterministic.

use std::collections::BTreeMap;
use std::sync::Arc;

use oncegate_core::{Fence, Key, Operation, hex};
use oncegate_plugin_host::{
    Decision, Finding, KeySource, Part, Plugin, ProbeRequest, Question, Request, Resolved,
    Response, Settlement, Tracking, derived_key, digest, resolve,
};
use serde_json::{Value, json};

use crate::results::agreement::same_result;
use crate::results::shown::{header_lines, meaning_name};
use crate::results::{printed, protocol};
use crate::samples::recorded::RecordedRequest;

/// The value of `key_from` for a key that the client sent.
pub(crate) const FROM_CLIENT: &str = "the client's";

/// The result of running a plugin on one request.
pub(crate) struct Evaluation {
    /// An object whose fields depend on the decision.
    pub(crate) json: Value,
    /// Whether a call failed, or two instances disagreed.
    pub(crate) failed: bool,
    /// What the plugin printed and logged.
    pub(crate) printed: Vec<String>,
}

/// Runs a plugin on a request, and on the responses that are recorded with it.
pub(crate) async fn evaluate(plugin: &Plugin, recorded: &RecordedRequest) -> Evaluation {
    let (evaluation, printed) = printed::while_calling(call_exports(plugin, recorded)).await;
    Evaluation { printed, ..evaluation }
}

async fn call_exports(plugin: &Plugin, recorded: &RecordedRequest) -> Evaluation {
    let request = &recorded.view(plugin);
    // Two fresh instances must agree.
    let first = plugin.derive(request).await;
    let second = plugin.derive(request).await;
    let decision = match same_result(first, second) {
        Ok(decision) => decision,
        Err(json) => return Evaluation { json, failed: true, printed: Vec::new() },
    };
    let mut evaluation =
        Evaluation { json: decision_json(&decision, request), failed: false, printed: Vec::new() };
    let only_interprets = plugin.protocol_exports().interpret && !plugin.settles();
    if let Some(response) = recorded.response.as_ref().filter(|_| !only_interprets) {
        let result = evaluate_settle(plugin, request, response).await;
        evaluation.add("settle", result);
    }
    if let Some(response) = &recorded.probe {
        let result = match question(&decision, request, recorded) {
            Ok(question) => evaluate_probe(plugin, &question, response).await,
            Err(why) => Err(json!({ "failed": why })),
        };
        evaluation.add("probe", result);
    }
    for (export, result) in protocol::evaluate(plugin, recorded, &decision).await {
        evaluation.add(export, result);
    }
    evaluation
}

/// A plugin can offer a second fingerprint, after the part `or`, so that records of its earlier versions still match.
/// This returns the decision with that fingerprint, or `None` if there is none.
pub(crate) async fn with_earlier_fingerprint(
    plugin: &Plugin,
    recorded: &RecordedRequest,
) -> Option<Value> {
    let request = &recorded.view(plugin);
    let Ok(Decision::Track(tracking)) = plugin.derive(request).await else { return None };
    let earlier = tracking_json(tracking.other.as_deref()?, request);
    let present = tracking_json(&tracking, request);
    // Under another key or scope, a gateway with the old version would not find the new records.
    ["key", "scope"].into_iter().all(|name| earlier[name] == present[name]).then_some(earlier)
}

impl Evaluation {
    fn add(&mut self, name: &str, result: Result<Value, Value>) {
        self.failed |= result.is_err();
        self.json[name] = result.unwrap_or_else(|failure| failure);
    }
}

/// Calls `settle` with the recorded response.
async fn evaluate_settle(
    plugin: &Plugin,
    request: &Arc<Request>,
    response: &Arc<Response>,
) -> Result<Value, Value> {
    if !plugin.settles() {
        return Ok(json!("the plugin does not export `settle`, so the route decides"));
    }
    let first = plugin.settle(request, response).await;
    same_result(first, plugin.settle(request, response).await).map(|result| match result {
        None => json!("left to the route"),
        Some(Settlement { meaning, keep, retention, attributes }) => {
            let mut json = json!({ "meaning": meaning_name(meaning), "keep_answer": keep });
            if let Some(duration) = retention {
                json["retention"] = json!(humantime::format_duration(duration).to_string());
            }
            if !attributes.is_empty() {
                json["attributes"] = json!(attributes.into_iter().collect::<BTreeMap<_, _>>());
            }
            json
        }
    })
}

/// Calls `ask`, and `judge` with the recorded response to the probe.
async fn evaluate_probe(
    plugin: &Plugin,
    question: &Question,
    response: &Arc<Response>,
) -> Result<Value, Value> {
    if !plugin.probes() {
        return Ok(json!("the plugin does not export `ask` and `judge`, so it cannot ask"));
    }
    let first = plugin.ask(question).await;
    let Some(ask) = same_result(first, plugin.ask(question).await)? else {
        return Ok(json!("the plugin cannot ask about this key"));
    };
    let first = plugin.judge(question, response).await;
    let finding = match same_result(first, plugin.judge(question, response).await)? {
        Finding::Completed => "completed",
        Finding::NeverHappened => "never-happened",
        Finding::Unknown => "unknown",
    };
    let ProbeRequest { method, path, headers } = ask;
    let mut json = json!({ "ask": format!("{method} {path}"), "finding": finding });
    if !headers.is_empty() {
        json["headers"] = header_lines(&headers);
    }
    Ok(json)
}

/// The input of a probe, as the gateway would build it.
fn question(
    decision: &Decision,
    request: &Request,
    recorded: &RecordedRequest,
) -> Result<Question, String> {
    let found = match decision {
        Decision::Track(tracking) => Some(key_of(tracking, request)?),
        Decision::Pass | Decision::Bypass(_) | Decision::Reject(_) => None,
    };
    let Some(key) = found.or_else(|| recorded.key.clone()) else {
        return Err("the plugin finds no key to ask about; name one as `key`".to_owned());
    };
    let operation = Operation::parse(&recorded.request.route)?;
    Ok(Question { operation, key, scope: recorded.scope.clone(), fence: Fence(1) })
}

pub(crate) fn key_of(tracking: &Tracking, request: &Request) -> Result<Key, String> {
    match &tracking.key {
        KeySource::Client(key) => Ok(key.clone()),
        KeySource::Derived(parts) => match resolve(parts, request) {
            Ok(resolved) => Ok(derived_key(&resolved, None)),
            Err(error) => Err(error.to_string()),
        },
    }
}

/// A decision as JSON, with the parts of its key.
fn decision_json(decision: &Decision, request: &Request) -> Value {
    match decision {
        Decision::Pass => json!({ "decision": "pass" }),
        Decision::Bypass(reason) => json!({ "decision": "bypass", "reason": reason }),
        Decision::Reject(refusal) => json!({
            "decision": "reject", "status": refusal.status, "code": refusal.code,
            "detail": refusal.detail,
        }),
        Decision::Track(tracking) => tracking_json(tracking, request),
    }
}

fn tracking_json(tracking: &Tracking, request: &Request) -> Value {
    let (source, key) = match &tracking.key {
        KeySource::Client(key) => (vec![FROM_CLIENT.to_owned()], key.expose().to_owned()),
        KeySource::Derived(parts) => match resolve(parts, request) {
            Ok(resolved) => {
                (tags(parts, request), derived_key(&resolved, None).expose().to_owned())
            }
            Err(error) => (vec![error.to_string()], String::new()),
        },
    };
    let attributes: BTreeMap<&str, &str> =
        tracking.attributes.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let mut json = json!({ "decision": "track", "key": key, "key_from": source });
    for (name, parts) in [("scope", &tracking.scope), ("fingerprint", &tracking.fingerprint)] {
        if !parts.is_empty() {
            let hashed = resolve(parts, request).map(|resolved| hex(&digest(&resolved, None)));
            json[format!("{name}_from")] = json!(tags(parts, request));
            json[name] = json!(hashed.unwrap_or_else(|error| error.to_string()));
        }
    }
    if let Some(duration) = tracking.retention {
        json["retention"] = json!(humantime::format_duration(duration).to_string());
    }
    if !attributes.is_empty() {
        json["attributes"] = json!(attributes);
    }
    json
}

/// The tags of the resolved parts, with a note on those that are absent.
fn tags(parts: &[Part], request: &Request) -> Vec<String> {
    let resolved = resolve(parts, request).unwrap_or_default();
    let tag = |part: Resolved| match part.value {
        Some(_) => part.tag.into_owned(),
        None => format!("{} (absent)", part.tag),
    };
    resolved.into_iter().map(tag).collect()
}
