//! Forward authentication: a service gets a GET with the credentials and `X-Forwarded-*`. It answers
//! 401, 403, or 2xx with the principal in a header or in its JSON. Nothing is cached, so a revocation
//! takes effect at once.

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Response, StatusCode, header};
use oncegate_http::headers::host_of;
use oncegate_http::upstream::UpstreamClient;
use oncegate_policy::definitions::{ForwardAuth, PrincipalSource};
use serde_json::Value;

use super::request::{fetch, only_value};
use super::userinfo;
use crate::base::problem::Problem;

/// Sends the request's credentials to the service.
pub(super) async fn call(
    rule: &ForwardAuth,
    parts: &Parts,
    client: Option<&UpstreamClient>,
) -> Result<Response<Bytes>, Problem> {
    let client = client.ok_or(Problem::AuthUnavailable)?;
    let mut sent = headers(rule, parts, &target(rule, parts)?);
    if matches!(rule.principal, PrincipalSource::Json(_)) {
        userinfo::add_headers(&mut sent, parts);
    }
    let response = fetch(client, &rule.upstream, &rule.path, sent, rule.timeout).await;
    response.map_err(|cause| unavailable(rule, &cause))
}

/// Returns the principal, and the JSON in which it was found. That is `null` for a principal in a header.
pub(super) fn read(
    rule: &ForwardAuth,
    response: &Response<Bytes>,
) -> Result<(String, Value), Problem> {
    let unavailable = |cause: &str| unavailable(rule, cause);
    if let PrincipalSource::Json(field) = &rule.principal
        && userinfo::describes_user(response.status())
    {
        let user = userinfo::user(response, field).map_err(|cause| unavailable(&cause))?;
        return user.ok_or(Problem::Unauthenticated {
            why: "Nobody is signed in.",
            challenges: Vec::new(),
        });
    }
    match response.status() {
        status if status.is_success() => {
            let value = match &rule.principal {
                PrincipalSource::Header(name) => only_value(response.headers(), name),
                PrincipalSource::Json(_) => None,
            };
            let name = value.and_then(|value| value.to_str().ok());
            let name = name.ok_or_else(|| {
                unavailable("a successful response that does not identify the caller")
            })?;
            Ok((name.to_owned(), Value::Null))
        }
        StatusCode::UNAUTHORIZED => Err(Problem::Unauthenticated {
            why: "The credentials were not accepted.",
            challenges: response
                .headers()
                .get_all(header::WWW_AUTHENTICATE)
                .iter()
                .cloned()
                .collect(),
        }),
        StatusCode::FORBIDDEN => Err(Problem::Forbidden),
        status => Err(unavailable(&format!("responded with {status}"))),
    }
}

fn unavailable(rule: &ForwardAuth, cause: &str) -> Problem {
    tracing::error!(upstream = %rule.upstream.name, cause, "authentication failed: the identity service did not respond");
    Problem::AuthUnavailable
}

/// The path and query for `X-Forwarded-Uri`. The service may have rules for paths, which another spelling must
/// not get past. So it gets the canonical form, and a path that has none is refused.
fn target(rule: &ForwardAuth, parts: &Parts) -> Result<String, Problem> {
    let path = match rule.raw_path {
        true => parts.uri.path().into(),
        false => oncegate_policy::matching::canonical(parts.uri.path())
            .map_err(|why| Problem::BadRequest(format!("The target is refused: {why}.")))?,
    };
    Ok(parts.uri.query().map_or_else(|| path.to_string(), |query| format!("{path}?{query}")))
}

fn headers(rule: &ForwardAuth, parts: &Parts, target: &str) -> Vec<(HeaderName, HeaderValue)> {
    let mut sent = Vec::new();
    for name in rule.headers.iter().filter_map(|name| name.parse::<HeaderName>().ok()) {
        let lines = parts.headers.get_all(&name).iter();
        sent.extend(lines.map(|value| (name.clone(), value.clone())));
    }
    let about = [
        ("x-forwarded-method", HeaderValue::from_str(parts.method.as_str()).ok()),
        ("x-forwarded-uri", HeaderValue::from_str(target).ok()),
        ("x-forwarded-host", host_of(parts)),
    ];
    sent.extend(
        about.into_iter().filter_map(|(name, value)| Some((HeaderName::from_static(name), value?))),
    );
    sent
}
