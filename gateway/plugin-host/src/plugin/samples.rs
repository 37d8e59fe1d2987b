//! Sample requests that test a plugin at load.
//!
//! They cannot prove a plugin correct. They find what would otherwise hit every request: a trap in
//! the first call, invalid output, or two instances that disagree.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue};
use oncegate_core::{Fence, Key, Operation};

use crate::base::error::{DeriveError, LoadError};
use crate::output::probing::Question;
use crate::output::protocol::GatewayRefusal;
use crate::request::{Request, Response};

/// Checks that two results are equal. A plugin may return an error for a sample, but must not trap,
/// exceed a limit or give invalid output.
pub(crate) fn check_agreement<T: PartialEq>(
    name: &str,
    first: Result<T, DeriveError>,
    second: Result<T, DeriveError>,
) -> Result<(), LoadError> {
    for result in [&first, &second] {
        match result {
            Ok(_) | Err(DeriveError::Failed(_)) => {}
            Err(error) => return Err(LoadError::failed(format!("with {name}"), error.clone())),
        }
    }
    if first == second {
        return Ok(());
    }
    Err(LoadError::NonDeterministic { about: name.into() })
}

pub(crate) fn question() -> Question {
    Question {
        operation: Operation::parse("sample").expect("a name"),
        key: Key::parse("8e03978e-40d5-43dd-bc93-6894a57f9324").expect("a key"),
        scope: Some("sample-principal".into()),
        fence: Fence(1),
    }
}

pub(crate) fn refusal() -> GatewayRefusal {
    GatewayRefusal {
        status: 409,
        code: "in-progress".into(),
        title: "Request in progress".into(),
        detail: "A request with this key is still running.".into(),
        retry: "same-key".into(),
        retry_after: Some(Duration::from_secs(1)),
    }
}

pub(crate) fn responses() -> Vec<(&'static str, Arc<Response>)> {
    let response = |status, kind, body: Option<&'static str>| {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        let body = body.map(|body| Bytes::from_static(body.as_bytes()));
        Arc::new(Response { status, headers, body, ..Response::default() })
    };
    vec![
        (
            "a 200 response with JSON",
            response(200, "application/json", Some(r#"{"status":"done"}"#)),
        ),
        ("a 404 response without a body", response(404, "text/plain", Some(""))),
        ("a 500 response that is not JSON", response(500, "application/json", Some("<html>"))),
        ("a 200 response that is too large to be kept", response(200, "text/plain", None)),
    ]
}

/// The sample requests, each with a name for error messages.
pub(crate) fn requests() -> Vec<(&'static str, Arc<Request>)> {
    let key = HeaderName::from_static("idempotency-key");
    let json = (CONTENT_TYPE, HeaderValue::from_static("application/json"));
    let quoted = HeaderValue::from_static("\"8e03978e-40d5-43dd-bc93-6894a57f9324\"");
    let bare = HeaderValue::from_static("8e03978e-40d5-43dd-bc93-6894a57f9324");
    let token = (AUTHORIZATION, HeaderValue::from_static("Bearer sample"));
    vec![
        (
            "a POST with a quoted key and a JSON body",
            sample(
                "POST",
                [json.clone(), (key.clone(), quoted.clone())],
                r#"{"id":1,"n":[1.5,"ü"]}"#,
            ),
        ),
        (
            "a POST with a bare key and a body that is not JSON",
            sample("POST", [(key.clone(), bare), token.clone()], "not json \u{0}"),
        ),
        ("a PUT with neither key nor body", sample("PUT", [json.clone(), token], "")),
        (
            "a PATCH with two key lines",
            sample("PATCH", [(key.clone(), quoted.clone()), (key, quoted)], "{}"),
        ),
    ]
}

/// A request with nothing special.
pub(crate) fn plain() -> Arc<Request> {
    sample("POST", [], "{}")
}

fn sample<const N: usize>(
    method: &str,
    headers: [(HeaderName, HeaderValue); N],
    body: &'static str,
) -> Arc<Request> {
    Arc::new(Request {
        method: method.into(),
        route: "sample".into(),
        scheme: "https".into(),
        authority: "api.example.com".into(),
        path: "/v1/samples/a%20b".into(),
        path_params: vec![("id".into(), "a b".into())],
        query: Some("a=1&a=2&b".into()),
        headers: HeaderMap::from_iter(headers),
        principal: Some("sample-principal".into()),
        body: Bytes::from_static(body.as_bytes()),
        ..Request::default()
    })
}
