//! CORS headers for the gateway's own responses and for replays.
//!
//! A browser hides a response from a cross-origin page unless CORS headers allow it. A page that
//! cannot read "in progress" sees a network error, and may retry with a new key. The gateway has no
//! list of allowed origins. It learns them from the upstream's responses, or sends a preflight
//! request as a browser would.

use std::hash::Hash;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, header};
use oncegate_http::{Peer, hops};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::base::cors_cache::CorsGrant;
use crate::base::headers::{self, add_to_list};
use crate::base::outcome::Outcome;
use crate::exchange::gateway::Gateway;
use crate::exchange::request::reply::Reply;
use crate::exchange::request::target::find_route;
use crate::exchange::route::host_name;

/// The client waits for the preflight, so this is short.
const PREFLIGHT_TIMEOUT: Duration = Duration::from_secs(1);

/// The gateway's headers that a script may read.
const EXPOSED: [HeaderName; 7] = [
    headers::STATUS,
    headers::EXPIRES,
    headers::REPLAYED,
    headers::COMPLETED,
    headers::RETRY,
    header::RETRY_AFTER,
    headers::KEY,
];

/// A cross-origin request from a browser.
pub(crate) struct CorsRequest {
    origin: HeaderValue,
    /// The preflight request that the browser would send for it.
    preflight: Parts,
}

impl CorsRequest {
    /// `None` unless the request is cross-origin.
    pub(crate) fn of<B>(request: &Request<B>) -> Option<Box<Self>> {
        let headers = request.headers();
        let origin = headers.get(header::ORIGIN)?;
        let host = match request.uri().authority() {
            Some(authority) => HeaderValue::from_str(authority.as_str()).ok()?,
            None => headers.get(header::HOST)?.clone(),
        };
        if is_same_origin(origin, &host, headers) {
            return None;
        }
        // The request may itself be a preflight.
        let is_preflight = *request.method() == Method::OPTIONS;
        let requested = headers.get(header::ACCESS_CONTROL_REQUEST_METHOD).filter(|_| is_preflight);
        let method = match requested {
            Some(requested) => requested.clone(),
            None => HeaderValue::from_str(request.method().as_str()).ok()?,
        };
        let (mut preflight, ()) = Request::new(()).into_parts();
        preflight.method = Method::OPTIONS;
        preflight.uri = request.uri().path_and_query()?.clone().into();
        let lines = headers.iter().filter(|(name, _)| is_hop_information(name));
        preflight.headers.extend(lines.map(|(name, value)| (name.clone(), value.clone())));
        preflight.headers.insert(header::HOST, host);
        preflight.headers.insert(header::ORIGIN, origin.clone());
        preflight.headers.insert(header::ACCESS_CONTROL_REQUEST_METHOD, method);
        if let Some(peer) = request.extensions().get::<Arc<Peer>>() {
            preflight.extensions.insert(Arc::clone(peer));
        }
        Some(Box::new(Self { origin: origin.clone(), preflight }))
    }

    /// Adds CORS headers to a reply, as far as the upstream allows this origin.
    pub(crate) async fn allow(
        &self,
        gateway: &Gateway,
        key_header: Option<&HeaderName>,
        mut reply: Reply,
    ) -> Reply {
        let grant_found = CorsGrant::of(reply.response.headers(), &self.origin);
        // A *grant* is what the upstream allows this origin. Learn it from the upstream's responses, and add it to
        // those that the gateway makes itself (`is_own`).
        match (grant_found, reply.is_own) {
            (Some(_), true) => {}
            (Some(grant), false) => gateway.cors_cache.insert(self.cache_key(), Some(grant)),
            (None, false) => return reply,
            (None, true) => match self.grant(gateway).await {
                Some(grant) => grant.write_headers(reply.response.headers_mut(), &self.origin),
                None => return reply,
            },
        }
        // The upstream's responses on unguarded and shadow routes stay unchanged.
        if reply.is_own || (reply.outcome != Outcome::Passed && !reply.is_shadow) {
            expose(reply.response.headers_mut(), key_header);
        }
        reply
    }

    /// What the upstream allows this origin, from the cache or else from a preflight request.
    async fn grant(&self, gateway: &Gateway) -> Option<CorsGrant> {
        let cors_cache = &gateway.cors_cache;
        if let Some(known) = cors_cache.get(self.cache_key()) {
            return known;
        }
        let deadline = Instant::now() + PREFLIGHT_TIMEOUT;
        let permit = timeout_at(deadline, cors_cache.acquire()).await;
        // Another request may have filled the cache during the wait.
        if let Some(known) = cors_cache.get(self.cache_key()) {
            return known;
        }
        let grant_found = match permit {
            Ok(_turn) => self.preflight(gateway, deadline).await,
            Err(_elapsed) => None,
        };
        match grant_found {
            Some(grant) => {
                cors_cache.insert(self.cache_key(), grant);
                grant
            }
            None => cors_cache.keep_stale(self.cache_key()),
        }
    }

    /// Sends the preflight through the route that matches it. `None` if the upstream does not respond, and
    /// `Some(None)` if it does not allow the origin.
    async fn preflight(&self, gateway: &Gateway, deadline: Instant) -> Option<Option<CorsGrant>> {
        let mut parts = self.preflight.clone();
        if let Some(peer) = parts.extensions.get::<Arc<Peer>>().cloned() {
            hops::rewrite_forwarding(&mut parts, &peer, &gateway.trusted_proxies);
        }
        let generation = gateway.generation.load_full();
        let host = host_name(&parts)?;
        let found = find_route(&generation.policy, &host, &mut parts).ok()??;
        let upstream = &found.route.upstream;
        let nothing = Bytes::new();
        let timeout = pin!(sleep_until(deadline));
        let sent = gateway.upstream.send_buffered(upstream, &parts, &nothing, timeout, None).await;
        // A 5xx probably comes from a proxy, and says nothing about the origin.
        let response = sent.ok().filter(|response| !response.status().is_server_error())?;
        let grant = CorsGrant::of(response.headers(), &self.origin);
        Some(grant.filter(|_| response.status().is_success()))
    }

    /// A grant holds only for one origin, method, host and path.
    fn cache_key(&self) -> impl Hash {
        let headers = &self.preflight.headers;
        let method = headers.get(header::ACCESS_CONTROL_REQUEST_METHOD);
        (&self.origin, method, headers.get(header::HOST), self.preflight.uri.path())
    }
}

/// Headers that a browser or a proxy adds to every request.
fn is_hop_information(name: &HeaderName) -> bool {
    let is_forwarded = || name.as_str().starts_with("x-forwarded-");
    *name == header::USER_AGENT || *name == header::FORWARDED || is_forwarded()
}

/// Modern browsers send `Sec-Fetch-Site`. For older ones, compare `Origin` with the host.
fn is_same_origin(origin: &HeaderValue, host: &HeaderValue, headers: &HeaderMap) -> bool {
    match headers.get("sec-fetch-site") {
        Some(site) => site == "same-origin",
        None => origin.as_bytes().split(|byte| *byte == b'/').nth(2) == Some(host.as_bytes()),
    }
}

/// Adds the gateway's headers to `Access-Control-Expose-Headers`.
fn expose(headers: &mut HeaderMap, key_header: Option<&HeaderName>) {
    for name in EXPOSED.iter().chain(key_header) {
        add_to_list(headers, header::ACCESS_CONTROL_EXPOSE_HEADERS, name.as_str());
    }
}
