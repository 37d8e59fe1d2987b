//! Finds out whether a plugin makes its key from the whole body, so that `plugin check` can warn of it.
//!
//! That is risky on a route with *receipts*, where the upstream itself remembers each request that has run. There,
//! the key of a user's plugin counts as an id, and stays used after the route's retention. A key from the whole body
//! is rarely an id: a customer may send the same order again next week, and it would not run.

use std::sync::Arc;

use http::header::CONTENT_TYPE;
use oncegate_plugin_host::{Decision, KeySource, Part, Plugin, Request};
use serde_json::{Map, Value};

use crate::results::evaluation::key_of;

/// How many requests are tried.
const REQUESTS_MAX: usize = 50;

pub(crate) const WARNING: &str = "the key is made from the whole body. On a route with `receipts`, it \
    counts as an id: an identical request gets the first response for as long as the receipt exists, even \
    after the `retention`. If such a request must run again, use `builtin:fingerprint` on that route.";

/// Whether the plugin makes the key of any of these requests from the whole body. Each request is also tried without
/// its headers, because a plugin may use the body only if a header is missing.
pub(crate) async fn is_made_by(plugin: &Plugin, requests: &[Arc<Request>]) -> bool {
    for request in requests.iter().take(REQUESTS_MAX) {
        let media_type =
            request.headers.get(CONTENT_TYPE).map(|value| (CONTENT_TYPE, value.clone()));
        let headers = media_type.into_iter().collect();
        let bare = Arc::new(Request { headers, ..request.with_route(&request.route) });
        for request in [request, &bare] {
            if lists_the_body(plugin, request).await
                || depends_on_any_field(plugin, request).await == Some(true)
            {
                return true;
            }
        }
    }
    false
}

/// Whether the whole body is one of the parts from which the plugin asks the gateway to compute the key.
async fn lists_the_body(plugin: &Plugin, request: &Arc<Request>) -> bool {
    let Ok(Decision::Track(tracking)) = plugin.derive(request).await else { return false };
    let KeySource::Derived(parts) = &tracking.key else { return false };
    parts.iter().any(|part| {
        matches!(part, Part::Bytes(bytes) if !bytes.is_empty() && bytes[..] == request.body[..])
            || matches!(
                part,
                Part::BodyBytes
                    | Part::BodyJson
                    | Part::JsonWithout(_)
                    | Part::BodyMultipart
                    | Part::FormWithout(_)
            )
    })
}

/// For a plugin that hashes a JSON body itself: whether a field that it cannot know changes the key.
async fn depends_on_any_field(plugin: &Plugin, request: &Request) -> Option<bool> {
    let mut fields: Map<String, Value> = serde_json::from_slice(&request.body).ok()?;
    let mut keys = Vec::new();
    for value in [1, 2] {
        fields.insert("oncegate-tried-field".to_owned(), value.into());
        let body = serde_json::to_vec(&fields).ok()?.into();
        let request = Arc::new(Request { body, ..request.with_route(&request.route) });
        let Ok(Decision::Track(tracking)) = plugin.derive(&request).await else { return None };
        keys.push(key_of(&tracking, &request).ok()?);
    }
    Some(keys.first() != keys.last())
}
