//! Classifies credentials for a route with `scope_fallback`. That setting lists headers and cookies whose value
//! counts as the caller when the authenticator finds no user. A credential is one of three kinds:
//!
//! 1. It identifies a user, who is the caller.
//! 2. It is *nobody's*: the authenticator does not know it. The credential itself becomes the caller.
//! 3. It may be a user's but is not accepted now, such as an expired token. The request is refused.
//!
//! The third kind must not become the caller, because its client will retry with a refreshed credential. If the
//! request had run under the old credential, that retry would not find its record.

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderName, Response, StatusCode, Uri, header};
use oncegate_http::upstream::UpstreamClient;
use oncegate_policy::definitions::{AuthMethod, ForwardAuth, PrincipalSource};
use oncegate_policy::routes::ScopeSource;
use serde_json::Value;

use super::forward;
use crate::base::cookies;
use crate::base::problem::Problem;

/// The headers of the application's refusal that its client needs.
const RELAYED_HEADERS: [HeaderName; 4] =
    [header::CONTENT_TYPE, header::LOCATION, header::RETRY_AFTER, header::WWW_AUTHENTICATE];

/// Why a credential gives no user.
pub(crate) enum Unidentified {
    /// The authenticator does not know such a credential, so the API decides about it.
    Nobody(Denial),
    /// It may be a user's: it has expired, or it cannot be checked now.
    Refused(Denial),
}

/// What a client gets whose credential is not accepted.
#[derive(Debug)]
pub(crate) struct Denial {
    pub(crate) problem: Problem,
    /// The application's own response, which is sent in place of `problem`. Clients rely on its error codes to
    /// know when to refresh a credential.
    pub(crate) response: Option<Box<Response<Bytes>>>,
}

impl Denial {
    /// Whether the service has responded with 429, which says nothing about the credential.
    pub(crate) fn is_throttled(&self) -> bool {
        self.response.as_ref().is_some_and(|it| it.status() == StatusCode::TOO_MANY_REQUESTS)
    }
}

impl From<Problem> for Denial {
    fn from(problem: Problem) -> Self {
        Self { problem, response: None }
    }
}

/// Whether a request has the header or cookie of one entry of `scope_fallback`.
pub(crate) fn is_sent(source: &ScopeSource, headers: &http::HeaderMap) -> bool {
    source.header().is_some_and(|name| headers.get(name).is_some_and(|value| !value.is_empty()))
        || source.cookie().is_some_and(|name| cookies::values(headers, name).next().is_some())
}

/// Whether the request has a credential for the authenticator that `fallback` does not list.
pub(crate) fn has_unlisted(
    method: &AuthMethod,
    headers: &http::HeaderMap,
    fallback: &[ScopeSource],
) -> bool {
    let is_unlisted = |name: &str| {
        let lists = |source: &ScopeSource| {
            source.header() == Some(name) || (name == "cookie" && source.cookie().is_some())
        };
        headers.get_all(name).iter().any(|value| !value.is_empty()) && !fallback.iter().any(lists)
    };
    match method {
        AuthMethod::Jwt(_) => is_unlisted("authorization"),
        AuthMethod::ApiKey(keys) => is_unlisted(&keys.header),
        AuthMethod::ClientCertificate(_) => false,
        // Without headers, the credential is in the URL.
        AuthMethod::Forward(forward) => {
            forward.headers.is_empty() || forward.headers.iter().any(|name| is_unlisted(name))
        }
    }
}

/// Asks the service of a `forward` authenticator. Returns the principal, and the JSON in which it was found.
pub(super) async fn ask(
    rule: &ForwardAuth,
    parts: &Parts,
    client: Option<&UpstreamClient>,
    fallback: &[ScopeSource],
) -> Result<(String, Value), Unidentified> {
    let response = forward::call(rule, parts, client).await;
    let response = response.map_err(|problem| Unidentified::Refused(problem.into()))?;
    let unauthenticated = |why| Problem::Unauthenticated { why, challenges: Vec::new() };
    // A principal in JSON comes from an endpoint such as `/me`. Only such an endpoint was written for the
    // application's clients, so only its responses are relayed to them.
    let field = match &rule.principal {
        PrincipalSource::Json(field) => Some(field),
        PrincipalSource::Header(_) => None,
    };
    let relayed = |problem| Denial { problem, response: field.map(|_| relay(&response)) };
    match (field, response.status()) {
        (Some(_), StatusCode::TOO_MANY_REQUESTS) => {
            return Err(Unidentified::Refused(relayed(unauthenticated(
                "The identity service responded with 429.",
            ))));
        }
        (Some(_), StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY) => {
            return Err(Unidentified::Nobody(relayed(unauthenticated(
                "The credentials were not accepted.",
            ))));
        }
        // Applications also use 307 for a user who must renew a session. So the request counts as nobody's only
        // if it is a guest's, which means that it lacks the first credential of `fallback`.
        (Some(_), StatusCode::TEMPORARY_REDIRECT) if !leads_to(&response, &rule.path) => {
            let refusal = relayed(unauthenticated("Nobody is signed in."));
            return Err(
                match fallback.first().is_some_and(|first| is_sent(first, &parts.headers)) {
                    true => Unidentified::Refused(refusal),
                    false => Unidentified::Nobody(refusal),
                },
            );
        }
        (Some(field), status) if status.is_success() && lacks(&response, field.as_str()) => {
            let why = "The identity service's JSON lacks the field that `principal` names.";
            return Err(Unidentified::Nobody(unauthenticated(why).into()));
        }
        (Some(_) | None, _) => {}
    }
    forward::read(rule, &response).map_err(|problem| {
        match matches!(problem, Problem::AuthUnavailable) {
            true => Unidentified::Refused(problem.into()),
            false if response.status().is_client_error() => Unidentified::Nobody(relayed(problem)),
            false => Unidentified::Nobody(problem.into()),
        }
    })
}

/// Whether a redirect leads to another spelling of the endpoint, such as `/me/` or `/en/me`.
fn leads_to(response: &Response<Bytes>, endpoint: &str) -> bool {
    let location = response.headers().get(header::LOCATION);
    let location = location.and_then(|value| Uri::try_from(value.as_bytes()).ok());
    let endpoint = endpoint.split('?').next().unwrap_or_default().trim_end_matches('/');
    location.is_none_or(|location| location.path().trim_end_matches('/').ends_with(endpoint))
}

/// Whether the body is JSON without this field, such as `{"authenticated": false}`.
fn lacks(response: &Response<Bytes>, pointer: &str) -> bool {
    serde_json::from_slice::<Value>(response.body())
        .is_ok_and(|json| json.pointer(pointer).is_none())
}

fn relay(response: &Response<Bytes>) -> Box<Response<Bytes>> {
    let mut relayed = Response::new(response.body().clone());
    *relayed.status_mut() = response.status();
    for name in RELAYED_HEADERS {
        for value in response.headers().get_all(&name) {
            relayed.headers_mut().append(&name, value.clone());
        }
    }
    Box::new(relayed)
}
