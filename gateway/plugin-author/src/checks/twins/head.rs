//! Makes the *twins* of a request that differ in its method, path, query or headers. A twin is a copy with exactly
//! one change, which shows whether a plugin notices that change.

use std::collections::BTreeSet;

use http::HeaderValue;
use http::header::CONTENT_TYPE;
use oncegate_plugin_host::Request;

use super::change::Change;

/// How many paths of the other sample requests are tried. An invented path is not enough, because a plugin may give
/// no key to a path that it does not know.
const PATHS_MAX: usize = 8;
/// How many headers of one request are changed.
const HEADERS_MAX: usize = 32;

const METHODS: [&str; 4] = ["POST", "PUT", "PATCH", "DELETE"];

/// The beginnings of the names of headers that are left alone. They describe the transport or the client, or they
/// are the usual credentials, which the route's `scope` compares.
const UNCHANGED_HEADERS: [&str; 16] = [
    "accept",
    "authorization",
    "connection",
    "content-",
    "cookie",
    "host",
    "idempotency-key",
    "origin",
    "referer",
    "sec-",
    "trace",
    "transfer-encoding",
    "user-agent",
    "x-api-key",
    "x-forwarded-",
    "x-request-id",
];

/// `paths` are those of all sample requests.
pub(super) fn twins(request: &Request, paths: &BTreeSet<&str>) -> Vec<(Change, Request)> {
    let copy = || request.with_route(&request.route);
    let mut twins = Vec::new();
    for method in METHODS.into_iter().filter(|method| *method != request.method) {
        twins.push((Change::Method, Request { method: method.to_owned(), ..copy() }));
    }
    let longer = format!("{}/other", request.path);
    let others = paths.iter().copied().filter(|path| *path != request.path).take(PATHS_MAX);
    for path in others.map(str::to_owned).chain([longer]) {
        twins.push((Change::Path, Request { path, ..copy() }));
    }
    let before = request.query.as_ref().map(|query| format!("{query}&")).unwrap_or_default();
    twins.push((Change::Query, Request { query: Some(before + "other=1"), ..copy() }));

    let mut twin = copy();
    twin.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-other"));
    twins.push((Change::MediaType, twin));

    let is_changed = |name: &str| !UNCHANGED_HEADERS.iter().any(|start| name.starts_with(start));
    for name in request.headers.keys().filter(|name| is_changed(name.as_str())).take(HEADERS_MAX) {
        let value = [request.headers[name].as_bytes(), b"1"].concat();
        if let Ok(value) = HeaderValue::from_bytes(&value) {
            let mut twin = copy();
            twin.headers.insert(name, value);
            twins.push((Change::Header(name.to_string()), twin));
        }
    }
    twins
}
