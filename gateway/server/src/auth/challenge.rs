//! The `WWW-Authenticate` header of a 401 (RFC 9110, 11.6.1). Some HTTP libraries fail on a 401 without
//! it, and never show its body.

use axum::body::Body;
use http::{HeaderValue, Response, StatusCode, header};

/// Asks for a credential in the header `name`.
pub(crate) fn by_header(name: &str) -> HeaderValue {
    const BEARER: HeaderValue = HeaderValue::from_static("Bearer realm=\"api\"");
    match name {
        // The scheme may be another, but `Bearer` opens no password dialog in a browser.
        "authorization" => BEARER,
        name => HeaderValue::from_str(&format!("ApiKey realm=\"api\", header=\"{name}\""))
            .unwrap_or(BEARER),
    }
}

/// Asks for a certificate in the TLS handshake.
pub(super) const CERTIFICATE: HeaderValue =
    HeaderValue::from_static("ClientCertificate realm=\"api\"");

/// Adds a challenge to a 401 that has none.
pub(crate) fn complete(response: &mut Response<Body>, challenge: impl FnOnce() -> HeaderValue) {
    let is_complete = response.headers().contains_key(header::WWW_AUTHENTICATE);
    if response.status() == StatusCode::UNAUTHORIZED && !is_complete {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge());
    }
}
