//! The plugins for JSON-RPC, MCP, gRPC and SOAP, called through the host as the gateway calls them.

mod batches;
mod grpc;
mod json_rpc;
mod mcp;
mod released_plugins;
mod soap;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use oncegate_core::Meaning;
use oncegate_plugin_host::{
    AdaptedMessage, Decision, GatewayRefusal, KeySource, Plugin, PluginSource, Replay, Request,
    Response, derived_key, digest, resolve,
};

use crate::support::{host, post, source};

const JSON: &str = "application/json";
const EVENTS: &str = "text/event-stream";

/// What a plugin makes of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Filed {
    /// Key and fingerprint.
    Under(String, [u8; 32]),
    Bypassed,
    NoKey,
    /// The code.
    Refused(String),
}

impl Filed {
    fn key(&self) -> &str {
        let Self::Under(key, _) = self else { panic!("no key: {self:?}") };
        key
    }

    /// Whether the gateway would answer `key-reused` to the second of the two.
    fn conflicts_with(&self, other: &Self) -> bool {
        self.key() == other.key() && self != other
    }
}

fn refused(code: &str) -> Filed {
    Filed::Refused(code.into())
}

struct Guest(Arc<Plugin>);

impl Guest {
    /// With reused instances, as built-in plugins have them.
    async fn load(package: &'static str, config: &str) -> Self {
        let source = PluginSource { reuse: 1000, ..source(package, config) };
        Self(host().load(source).await.expect("loads"))
    }

    async fn file(&self, body: &str) -> Filed {
        self.file_request(&post(&[], body)).await
    }

    async fn file_request(&self, request: &Arc<Request>) -> Filed {
        let view = self.0.manifest().view(request, 4 << 20);
        match self.0.derive(&view).await.expect("a decision") {
            Decision::Track(tracking) => {
                let resolved = |parts| resolve(parts, &view).expect("well-formed parts");
                let key = match &tracking.key {
                    KeySource::Client(key) => key.clone(),
                    KeySource::Derived(parts) => derived_key(&resolved(parts), None),
                };
                Filed::Under(key.expose().into(), digest(&resolved(&tracking.fingerprint), None))
            }
            Decision::Pass => Filed::NoKey,
            Decision::Bypass(_) => Filed::Bypassed,
            Decision::Reject(refusal) => Filed::Refused(refusal.code),
        }
    }

    async fn meaning(&self, request: &str, response: &Arc<Response>) -> Option<Meaning> {
        let said = self.0.interpret(&post(&[], request), response).await.expect("no failure");
        said.map(|said| said.meaning)
    }

    /// The status and the body of a refusal.
    async fn refusal(&self, request: &str, status: u16, code: &str) -> Option<(u16, String)> {
        let is_busy = code == "in-progress";
        let why = GatewayRefusal {
            status,
            code: code.into(),
            title: "Title".into(),
            detail: "A \"detail\" <&>.".into(),
            retry: if is_busy { "same-key" } else { "new-key" }.into(),
            retry_after: is_busy.then_some(Duration::from_secs(2)),
        };
        let response = self.0.refuse(&post(&[], request), &why).await.expect("no failure")?;
        Some((response.status().as_u16(), text(response.body())))
    }

    /// What the retry gets of a finished response; `None` if the message is dropped.
    async fn replay(&self, first: &str, retry: &str, response: &Arc<Response>) -> Option<String> {
        let remembered = self.0.remember(&post(&[], first)).await.expect("no failure").into();
        let about = Replay { remembered, is_live: false };
        let adapted = self.0.adapt(&post(&[], retry), response, &about).await.expect("no failure");
        match adapted.message {
            AdaptedMessage::Unchanged => response.body.as_ref().map(text),
            AdaptedMessage::Replaced(body) => Some(text(&body)),
            AdaptedMessage::Dropped => None,
        }
    }
}

fn response(status: u16, content_type: &'static str, body: &str) -> Arc<Response> {
    let mut headers = HeaderMap::new();
    headers.insert("content-type", http::HeaderValue::from_static(content_type));
    let body = Some(Bytes::copy_from_slice(body.as_bytes()));
    Arc::new(Response { status, headers, body, ..Response::default() })
}

fn text(bytes: &Bytes) -> String {
    String::from_utf8(bytes.to_vec()).expect("UTF-8")
}

/// A JSON-RPC request. `id` and `params` are JSON text.
fn call(id: &str, method: &str, params: &str) -> String {
    format!(r#"{{"jsonrpc":"2.0","id":{id},"method":"{method}","params":{params}}}"#)
}

fn result(id: &str, value: &str) -> String {
    format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{value}}}"#)
}

fn error(id: &str, code: i32, message: &str) -> String {
    format!(r#"{{"jsonrpc":"2.0","id":{id},"error":{{"code":{code},"message":"{message}"}}}}"#)
}
