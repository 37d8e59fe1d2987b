//! Runs the optional functions of a *protocol plugin* on a sample request and its response, in the gateway's order.
//!
//! Such a plugin adapts the gateway to a protocol on top of HTTP, such as JSON-RPC. `refuse` writes the gateway's
//! errors in that protocol, `remember` saves what replays will need from the request, `interpret` says what a
//! response means, and `adapt` changes a stored response to fit a retry.

use std::sync::Arc;

use bytes::Bytes;
use oncegate_plugin_host::{
    AdaptedMessage, Decision, DeriveError, GatewayRefusal, Interpretation, Plugin, Replay, Request,
    Response,
};
use serde_json::{Value, json};

use crate::results::agreement::same_result;
use crate::results::shown::{header_lines, meaning_name, text_or_base64};
use crate::samples::recorded::{RecordedRequest, view};

/// The result or the failure of each function, by name. One is skipped if the plugin lacks it, or the sample has no
/// input for it. Each is called twice, to check that the plugin is deterministic.
pub(crate) async fn evaluate(
    plugin: &Plugin,
    recorded: &RecordedRequest,
    decision: &Decision,
) -> Vec<(&'static str, Result<Value, Value>)> {
    let exports = plugin.protocol_exports();
    let request = &recorded.view(plugin);
    let mut results = Vec::new();
    if exports.refuse
        && let Some(why) = recorded.refusal.clone().or_else(|| rejection(decision))
    {
        let first = refuse(plugin, request, &why).await;
        results.push(("refuse", same_result(first, refuse(plugin, request, &why).await)));
    }
    let Some(response) = &recorded.response else { return results };
    let remembered = same_result(plugin.remember(request).await, plugin.remember(request).await);
    if exports.remember {
        results.push(("remember", remembered.clone().map(|bytes| text_or_base64(&bytes).into())));
    }
    let response = SampleResponse { response, stream: recorded.messages.as_deref() };
    if exports.interpret {
        let first = response.interpret(plugin, request).await;
        results.push(("interpret", same_result(first, response.interpret(plugin, request).await)));
    }
    if exports.adapt
        && let Ok(remembered) = remembered
    {
        let retry = &view(plugin, recorded.retry.as_ref().unwrap_or(&recorded.request));
        let about = &Replay { remembered: remembered.into(), is_live: false };
        let first = response.adapt(plugin, retry, about).await;
        results.push(("adapt", same_result(first, response.adapt(plugin, retry, about).await)));
    }
    results
}

/// The refusal for the plugin's own `reject`.
fn rejection(decision: &Decision) -> Option<GatewayRefusal> {
    let Decision::Reject(refusal) = decision else { return None };
    Some(GatewayRefusal {
        status: refusal.status,
        code: refusal.code.clone(),
        title: "The request was refused by policy".to_owned(),
        detail: refusal.detail.clone(),
        retry: "new-key".to_owned(),
        retry_after: None,
    })
}

async fn refuse(
    plugin: &Plugin,
    request: &Arc<Request>,
    why: &GatewayRefusal,
) -> Result<Value, DeriveError> {
    let Some(response) = plugin.refuse(request, why).await? else {
        return Ok(json!("left to the route"));
    };
    Ok(json!({
        "status": response.status().as_u16(),
        "headers": header_lines(response.headers()),
        "body": text_or_base64(response.body()),
    }))
}

/// A recorded response of the upstream.
struct SampleResponse<'a> {
    response: &'a Arc<Response>,
    /// Its messages, if it is a stream.
    stream: Option<&'a [Bytes]>,
}

impl SampleResponse<'_> {
    /// One message, with the head of the response.
    fn message(&self, body: &Bytes) -> Arc<Response> {
        let status = self.response.status;
        let headers = self.response.headers.clone();
        Arc::new(Response { status, headers, body: Some(body.clone()), ..Response::default() })
    }

    async fn interpret(
        &self,
        plugin: &Plugin,
        request: &Arc<Request>,
    ) -> Result<Value, DeriveError> {
        let Some(stream) = self.stream else {
            let result = plugin.interpret(request, self.response).await?;
            return Ok(json!(result.as_ref().map_or("left to the status".to_owned(), meaning)));
        };
        let mut results = Vec::new();
        for message in stream {
            results.push(plugin.interpret(request, &self.message(message)).await?);
        }
        let text = |result: &Option<_>| result.as_ref().map_or("nothing".to_owned(), meaning);
        let mut json = json!({ "messages": results.iter().map(text).collect::<Vec<_>>() });
        if results.iter().all(Option::is_none) {
            let at_end = plugin.interpret(request, &self.message(&Bytes::new())).await?;
            json["end"] = text(&at_end).into();
        }
        Ok(json)
    }

    /// The headers and the body, or the messages, that the retry would receive.
    async fn adapt(
        &self,
        plugin: &Plugin,
        retry: &Arc<Request>,
        about: &Replay,
    ) -> Result<Value, DeriveError> {
        // A stream's own body is empty, so this is also the call for its head.
        let adapted = plugin.adapt(retry, self.response, about).await?;
        let mut json = json!({});
        if let Some(headers) = &adapted.headers {
            json["headers"] = header_lines(headers);
        }
        let Some(stream) = self.stream else {
            let original = self.response.body.as_deref().unwrap_or_default();
            json["body"] = sent(original, &adapted.message).unwrap_or_default().into();
            return Ok(json);
        };
        let mut messages = Vec::new();
        for message in stream {
            let adapted = plugin.adapt(retry, &self.message(message), about).await?;
            messages.extend(sent(message, &adapted.message));
        }
        json["messages"] = messages.into();
        Ok(json)
    }
}

/// For example `store (last) [state=booked]`.
fn meaning(interpretation: &Interpretation) -> String {
    let last = if interpretation.is_last { " (last)" } else { "" };
    let attributes =
        interpretation.attributes.iter().map(|(name, value)| format!(" [{name}={value}]"));
    format!("{}{last}{}", meaning_name(interpretation.meaning), attributes.collect::<String>())
}

/// The text of a message as the client would receive it. `None` if the plugin drops the message.
fn sent(original: &[u8], adapted: &AdaptedMessage) -> Option<String> {
    match adapted {
        AdaptedMessage::Unchanged => Some(text_or_base64(original)),
        AdaptedMessage::Replaced(bytes) => Some(text_or_base64(bytes)),
        AdaptedMessage::Dropped => None,
    }
}
