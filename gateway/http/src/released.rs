//! Public functions that take the *released* policy types: those of the published API, which must stay
//! compatible.
//!
//! The gateway itself uses newer types with more settings. Each function here converts its arguments to
//! those, and calls the implementation.

use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use http::Response;
use http::request::Parts;
use oncegate_policy::process::ListenerTls;
use oncegate_policy::{PolicySet, Upstream, definitions, routes};
use tokio_util::sync::CancellationToken;

use crate::listener::Tls;
use crate::upstream::{CallError, LeaseEnd, ResponseBody, UpstreamClient, check_settings};

/// Checks that a client can be built for this upstream, mainly its TLS settings.
pub fn check(upstream: &Upstream) -> Result<(), String> {
    check_settings(&upstream.into())
}

impl Tls {
    /// Loads the files, and reloads them on every change until `stop` fires. An error at startup names the
    /// bad file. An error at a reload is logged, and the old configuration stays.
    pub fn start(files: ListenerTls, stop: CancellationToken) -> anyhow::Result<Arc<Self>> {
        Self::follow(files.into(), stop)
    }
}

impl UpstreamClient {
    /// Switches to a new policy. Unchanged upstreams keep their connections. Removed upstreams lose
    /// them when their last request ends.
    pub fn adopt(&self, policy: &PolicySet) {
        let converted = routes::PolicySet::from(policy);
        // The released `Upstream` has no field `forwarded_headers`. So remember which upstreams turn it
        // off, for `own_upstream`.
        let pairs = policy.upstreams.values().zip(converted.upstreams.values());
        let not_forwarding = pairs.filter(|(_, upstream)| !upstream.forwarded_headers);
        let mut known = self.without_forwarding.lock();
        known.retain(|upstream| upstream.strong_count() > 0);
        known.extend(not_forwarding.map(|(upstream, _)| Arc::downgrade(upstream)));
        drop(known);
        self.switch_to(&converted);
    }

    /// Sends a request with a buffered body. When `deadline` completes, the error says whether the
    /// request may have been sent. With a `lease`, nothing is sent after its end, however long the
    /// wait for a connection was.
    pub async fn send_buffered(
        &self,
        upstream: &Arc<Upstream>,
        parts: &Parts,
        body: &Bytes,
        deadline: Pin<&mut impl Future<Output = ()>>,
        lease: Option<&LeaseEnd>,
    ) -> Result<Response<ResponseBody>, CallError> {
        self.call_buffered(&self.own_upstream(upstream), parts, body, deadline, lease).await
    }

    /// Sends a request whose body is streamed from the client. It times out when `deadline`
    /// completes.
    pub async fn send_stream(
        &self,
        upstream: &Arc<Upstream>,
        parts: &Parts,
        body: Body,
        deadline: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Response<ResponseBody>, CallError> {
        self.call_stream(&self.own_upstream(upstream), parts, body, deadline).await
    }

    /// Converts a released upstream to the gateway's own type, and restores `forwarded_headers` from the
    /// adopted policies. A request that began before a reload must not fall back to the default.
    fn own_upstream(&self, upstream: &Arc<Upstream>) -> Arc<definitions::Upstream> {
        let convert_with = |forwarded_headers| definitions::Upstream {
            forwarded_headers,
            ..definitions::Upstream::from(&**upstream)
        };
        let current = self.current(&upstream.name);
        current
            .filter(|current| **current == convert_with(current.forwarded_headers))
            .unwrap_or_else(|| {
                let known = self.without_forwarding.lock();
                Arc::new(convert_with(
                    known.iter().all(|listed| listed.as_ptr() != Arc::as_ptr(upstream)),
                ))
            })
    }
}

#[cfg(test)]
mod tests;
