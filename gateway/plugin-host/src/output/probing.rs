//! The input and output of a plugin's exports `ask` and `judge`, and the validation of the request from `ask`.
//!
//! A *probe* asks the upstream whether a request with an unknown outcome was executed. `ask` builds the probe's
//! request, and `judge` interprets the response. The server sends the request; this crate never does.

use http::header::{
    AUTHORIZATION, CONNECTION, CONTENT_LENGTH, COOKIE, HOST, PROXY_AUTHORIZATION, TE, TRAILER,
    TRANSFER_ENCODING, UPGRADE,
};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use oncegate_core::{Fence, Key, Operation};

use crate::base::bindings::oncegate::plugin::types as wire;
use crate::base::error::DeriveError;
use crate::output::decision::{attributes_size, check_size, invalid_output};

/// The longest path with its query, in bytes.
const PATH_BYTES_MAX: usize = 8 * 1024;
const HEADERS_MAX: usize = 32;

/// Connection headers and credentials. Only the policy may add credentials to a probe.
const FORBIDDEN_HEADERS: [HeaderName; 10] = [
    AUTHORIZATION,
    COOKIE,
    PROXY_AUTHORIZATION,
    HOST,
    CONNECTION,
    CONTENT_LENGTH,
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// The key that a probe is about.
#[derive(Clone, Debug)]
pub struct Question {
    /// The route's operation.
    pub operation: Operation,
    /// The key.
    pub key: Key,
    /// The value of the scope header.
    pub scope: Option<String>,
    /// The fence of the reservation with the unknown outcome.
    pub fence: Fence,
}

/// The request that a plugin wants to have sent as a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeRequest {
    /// `GET` or `HEAD`.
    pub method: Method,
    /// Path and query at the upstream.
    pub path: PathAndQuery,
    /// Never credentials or connection headers.
    pub headers: HeaderMap,
}

/// The outcome that a probe found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The request was executed.
    Completed,
    /// The request was not executed, and will not be.
    NeverHappened,
    /// The response does not show whether the request was executed.
    Unknown,
}

impl From<&Question> for wire::Question {
    fn from(question: &Question) -> Self {
        Self {
            operation: question.operation.as_str().to_owned(),
            key: question.key.expose().to_owned(),
            scope: question.scope.clone(),
            fence: question.fence.0,
        }
    }
}

impl From<wire::Finding> for Finding {
    fn from(finding: wire::Finding) -> Self {
        match finding {
            wire::Finding::Completed => Self::Completed,
            wire::Finding::NeverHappened => Self::NeverHappened,
            wire::Finding::Unknown => Self::Unknown,
        }
    }
}

/// Validates a guest's probe request.
pub(crate) fn accept(
    request: wire::ProbeRequest,
    bytes_max: usize,
) -> Result<ProbeRequest, DeriveError> {
    // No attribute has a meaning yet.
    let wire::ProbeRequest { method, path, headers, attributes } = request;
    check_size(path.len() + attributes_size(&headers) + attributes_size(&attributes), bytes_max)?;
    let method = match method.as_str() {
        "GET" => Method::GET,
        "HEAD" => Method::HEAD,
        _ => return invalid_output("a probe must be a GET or a HEAD, so that it changes nothing"),
    };
    // The parser would silently drop a fragment.
    let is_valid = path.starts_with('/') && !path.contains('#') && path.len() <= PATH_BYTES_MAX;
    let Some(path) = is_valid.then(|| path.parse().ok()).flatten() else {
        return invalid_output("the path of a probe must begin with / and be percent-encoded");
    };
    if headers.len() > HEADERS_MAX {
        return invalid_output(format!("a probe may have at most {HEADERS_MAX} headers"));
    }
    let mut accepted = HeaderMap::new();
    for (name, value) in headers {
        let parsed = name.parse::<HeaderName>().ok().zip(HeaderValue::try_from(value).ok());
        let Some((header, value)) = parsed.filter(|(name, _)| !FORBIDDEN_HEADERS.contains(name))
        else {
            return invalid_output(format!(
                "a probe may not have the header {name:?}, or not with this value"
            ));
        };
        accepted.append(header, value);
    }
    Ok(ProbeRequest { method, path, headers: accepted })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(method: &str, path: &str, headers: &[(&str, &str)]) -> Result<(), DeriveError> {
        let headers = headers.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        let request = wire::ProbeRequest {
            method: method.into(),
            path: path.into(),
            headers: headers.collect(),
            attributes: vec![],
        };
        accept(request, 64 * 1024).map(drop)
    }

    #[test]
    fn a_probe_has_a_safe_method_and_no_credential() {
        assert_eq!(
            check("GET", "/v1/payments?key=a%20b", &[("accept", "application/json")]),
            Ok(())
        );
        assert_eq!(check("HEAD", "/", &[("x-a", "1"), ("x-a", "2")]), Ok(()));
        for (method, path) in [
            ("POST", "/"),
            ("get", "/"),
            ("GET", ""),
            ("GET", "v1"),
            ("GET", "http://elsewhere/"),
            ("GET", "/a b"),
            ("GET", "/a#b"),
            ("GET", &format!("/{}", "a".repeat(PATH_BYTES_MAX))),
        ] {
            assert!(check(method, path, &[]).is_err(), "{method} {path}");
        }
        for header in [("Authorization", "x"), ("host", "x"), ("a b", "x"), ("x", "a\r\nb: c")] {
            assert!(check("GET", "/", &[header]).is_err(), "{header:?}");
        }
        assert!(check("GET", "/", &[("a", "b"); HEADERS_MAX + 1]).is_err());
    }
}
