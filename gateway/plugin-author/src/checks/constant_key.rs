//! Finds out whether a plugin gives a key to requests that have none of the values from which it is made.
//!
//! That happens with a random fallback, which is the same in every call, and with text such as `undefined-undefined`.
//! All those requests then have one key, so only the first of them runs.

use std::sync::Arc;

use http::header::CONTENT_TYPE;
use oncegate_plugin_host::{Plugin, Request};
use serde_json::Value;

use crate::checks::digests::{Digests, RecordName};
use crate::samples::recorded::RecordedRequest;

/// How many sample requests are tried.
const REQUESTS_MAX: usize = 50;
/// How many segments of a path are changed.
const SEGMENTS_MAX: usize = 16;

/// Bodies with content that no plugin knows: a JSON object, a JSON list, and a form, which is also plain text. If
/// they change the key, the plugin hashes the whole body, and its key is not constant.
const OTHER_BODIES: [&str; 3] =
    [r#"{"oncegate-tried-field":1}"#, r#"["oncegate-tried-value"]"#, "oncegate-tried-field=1"];

const WARNING: &str = "still gets a key without its headers, query and body values. All requests of a caller \
    that lack them get this same key, so only the first one runs. If a value is missing, return no key, as the SDKs \
    do for a list of values. Do not \
    make one up: in a plugin, random numbers and the time are the same for every request";

/// The warning for the first sample that has this mistake.
pub(crate) async fn find(plugin: &Plugin, requests: &[RecordedRequest]) -> Option<String> {
    for recorded in requests.iter().take(REQUESTS_MAX) {
        for request in without_values(&recorded.view(plugin)) {
            if has_constant_key(plugin, request).await {
                return Some(format!("{} {WARNING}", recorded.name()));
            }
        }
    }
    None
}

/// The request with only its method, path, media type and caller. A JSON body is tried in two ways, because a
/// plugin may fail if an inner object is gone.
fn without_values(request: &Request) -> Vec<Request> {
    let bodies = match serde_json::from_slice::<Value>(&request.body) {
        Ok(object @ Value::Object(_)) => vec!["{}".to_owned(), emptied(&object).to_string()],
        Ok(Value::Array(_)) => vec!["[]".to_owned()],
        Ok(_) | Err(_) => vec![String::new()],
    };
    let media_type = request.headers.get(CONTENT_TYPE).map(|value| (CONTENT_TYPE, value.clone()));
    let with_body = |body: String| Request {
        headers: media_type.clone().into_iter().collect(),
        query: None,
        body: body.into(),
        packed: None,
        ..request.with_route(&request.route)
    };
    bodies.into_iter().map(with_body).collect()
}

/// Keeps the objects within an object, and its lists without their items.
fn emptied(value: &Value) -> Value {
    let Value::Object(members) = value else { return Value::Array(Vec::new()) };
    let containers = members.iter().filter(|(_, member)| member.is_object() || member.is_array());
    Value::Object(containers.map(|(name, member)| (name.clone(), emptied(member))).collect())
}

/// Whether the request gets a key that stays the same when its path or its whole body is changed.
async fn has_constant_key(plugin: &Plugin, request: Request) -> bool {
    let other_bodies = OTHER_BODIES
        .map(|body| Request { body: body.into(), ..request.with_route(&request.route) });
    let others = with_other_paths(&request).into_iter().chain(other_bodies);
    let Some(record) = record_of(plugin, request).await else { return false };
    for other in others {
        if record_of(plugin, other).await.is_some_and(|other| other != record) {
            return false;
        }
    }
    true
}

async fn record_of(plugin: &Plugin, request: Request) -> Option<RecordName> {
    Some(Digests::of(plugin, None, &Arc::new(request)).await?.record)
}

/// The request with one segment of its path changed, for each segment, and with its path parameters changed.
fn with_other_paths(request: &Request) -> Vec<Request> {
    let segments: Vec<&str> = request.path.split('/').collect();
    let mut others = Vec::new();
    for position in (0..segments.len()).rev().take(SEGMENTS_MAX) {
        let segment = altered(segments[position]);
        let mut path = segments.clone();
        path[position] = &segment;
        others.push(Request { path: path.join("/"), ..request.with_route(&request.route) });
    }
    let parameters = request.path_params.iter();
    let path_params = parameters.map(|(name, value)| (name.clone(), altered(value))).collect();
    others.push(Request { path_params, ..request.with_route(&request.route) });
    others
}

/// Changes the last digit or letter into another of its kind, so that a pattern for ids still matches.
fn altered(text: &str) -> String {
    let Some(position) = text.rfind(|letter: char| letter.is_ascii_alphanumeric()) else {
        return format!("{text}1");
    };
    let other = match text.as_bytes()[position] {
        b'1' => "2",
        b'0'..=b'9' => "1",
        b'a' => "b",
        b'A' => "B",
        b'B'..=b'Z' => "A",
        _ => "a",
    };
    let mut altered = text.to_owned();
    altered.replace_range(position..=position, other);
    altered
}
