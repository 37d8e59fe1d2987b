//! Access control of the admin API: checks the token and refuses cross-origin requests.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use arc_swap::ArcSwap;
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use oncegate_config::secret::Secret;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::rejection::Rejection;
use crate::exchange::gateway::Gateway;

/// The rate limit for calls with a wrong or missing token: its burst, and its rate. Beyond the limit the
/// response is 429, and nothing is logged. The right token always passes, so nobody can lock an operator out.
/// The limit need not stop guessing: a token of 16 bytes cannot be guessed.
const WRONG_BURST: f64 = 10.0;
const WRONG_PER_SECOND: f64 = 1.0;

/// The admin token's SHA-256. Clones share it.
#[derive(Clone)]
pub(crate) struct Token(Arc<ArcSwap<[u8; 32]>>);

impl Token {
    pub(crate) fn new(token: &Secret<String>) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(digest(token.expose()))))
    }

    /// From now on only this token is accepted.
    pub(crate) fn replace(&self, token: &str) {
        self.0.store(Arc::new(digest(token)));
    }
}

fn digest(token: &str) -> [u8; 32] {
    Sha256::digest(token.as_bytes()).into()
}

pub(super) struct AccessControl {
    gateway: Arc<Gateway>,
    token: Option<Token>,
    /// The token bucket of that rate limit: how many more calls with a wrong token get 401, and when that was
    /// computed.
    allowance: Mutex<(f64, Instant)>,
}

pub(super) fn protect(access: Arc<AccessControl>, routes: Router) -> Router {
    routes.layer(middleware::from_fn_with_state(access, authorize))
}

async fn authorize(
    State(access): State<Arc<AccessControl>>,
    request: Request,
    next: Next,
) -> Response {
    if !access.is_authorized(request.headers()) {
        return access.refuse().into_response();
    }
    if access.is_cross_origin(request.method(), request.headers()) {
        return Rejection::FromBrowser.into_response();
    }
    next.run(request).await
}

impl AccessControl {
    pub(super) fn new(gateway: Arc<Gateway>, token: Option<Token>) -> Self {
        Self { gateway, token, allowance: Mutex::new((WRONG_BURST, Instant::now())) }
    }

    /// Compares digests, so that timing reveals nothing about the token.
    pub(super) fn is_authorized(&self, headers: &HeaderMap) -> bool {
        let Some(Token(expected)) = &self.token else { return true };
        let presented =
            text(headers, &header::AUTHORIZATION).and_then(|value| value.strip_prefix("Bearer "));
        presented.is_some_and(|token| digest(token) == **expected.load())
    }

    fn refuse(&self) -> Rejection {
        self.gateway.metrics.unauthorized.inc();
        let mut allowance = self.allowance.lock();
        let (left, at) = *allowance;
        let now = Instant::now();
        let earned = now.duration_since(at).as_secs_f64() * WRONG_PER_SECOND;
        let left = (left + earned).min(WRONG_BURST);
        *allowance = ((left - 1.0).max(0.0), now);
        if left < 1.0 {
            return Rejection::TooManyWrongTokens;
        }
        tracing::warn!("admin API call refused: wrong or missing token");
        Rejection::NoToken
    }

    /// Protects against CSRF: a browser sends `Origin` with every POST, and it must be our own. Without
    /// a token, `Host` must also be an IP address or `localhost`, against DNS rebinding.
    fn is_cross_origin(&self, method: &Method, headers: &HeaderMap) -> bool {
        let host = text(headers, &header::HOST).unwrap_or_default();
        let is_rebound = self.token.is_none() && !is_address(host);
        let origin = headers.get(header::ORIGIN).map(HeaderValue::as_bytes);
        let is_own_origin = |origin: &[u8]| {
            let has_scheme =
                |scheme: &str| origin.strip_prefix(scheme.as_bytes()) == Some(host.as_bytes());
            has_scheme("http://") || has_scheme("https://")
        };
        is_rebound
            || (method == Method::POST && origin.is_some_and(|origin| !is_own_origin(origin)))
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn is_address(host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host().trim_matches(['[', ']']);
    name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ip_addresses_and_localhost_count_as_addresses() {
        for host in ["127.0.0.1:9900", "127.0.0.1", "[::1]:9900", "localhost:9900", "LocalHost"] {
            assert!(is_address(host), "{host}");
        }
        for host in ["", "evil.example:9900", "127.0.0.1.evil.example", "localhost.evil.example"] {
            assert!(!is_address(host), "{host}");
        }
    }
}
