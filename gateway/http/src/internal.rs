//! What the gateway's own crates share. These names may change in any release.
//!
//! The public API of this crate takes the *released* policy types, which must stay compatible. The gateway
//! itself uses the *product's own* types, which can gain settings. Several functions here are the
//! counterparts of public ones for those types.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use http::Response;
use http::request::Parts;
use ipnet::IpNet;
use oncegate_policy::definitions::Upstream;
use oncegate_policy::process::TlsSettings;
use oncegate_policy::routes::PolicySet;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

pub use crate::listener::back_off::BackOff;
pub use crate::listener::observer::RefusalObserver;
pub use crate::listener::tls::{CertificateState, FailedRenewal, TlsFindings, check_tls};
use crate::listener::{Limits, Server, Tls, serve_with};
use crate::upstream::{
    CallError, LeaseEnd, ResponseBody, UpstreamClient, check_settings, socket_limit,
};

/// [`UpstreamClient::adopt`] for the product's own type of policy.
pub fn adopt(client: &UpstreamClient, policy: &PolicySet) {
    client.switch_to(policy);
}

/// Checks that a client can be built for this upstream.
pub fn check(upstream: &Upstream) -> Result<(), String> {
    check_settings(upstream)
}

/// [`UpstreamClient::send_buffered`] for the product's own type of upstream.
pub async fn send_buffered(
    client: &UpstreamClient,
    upstream: &Arc<Upstream>,
    parts: &Parts,
    body: &Bytes,
    deadline: Pin<&mut impl Future<Output = ()>>,
    lease: Option<&LeaseEnd>,
) -> Result<Response<ResponseBody>, CallError> {
    client.call_buffered(upstream, parts, body, deadline, lease).await
}

/// [`UpstreamClient::send_stream`] for the product's own type of upstream.
pub async fn send_stream(
    client: &UpstreamClient,
    upstream: &Arc<Upstream>,
    parts: &Parts,
    body: Body,
    deadline: Pin<&mut impl Future<Output = ()>>,
) -> Result<Response<ResponseBody>, CallError> {
    client.call_stream(upstream, parts, body, deadline).await
}

/// [`serve`](crate::listener::serve) with an observer.
pub async fn serve_observed(tcp: TcpListener, server: Server, observer: Arc<dyn RefusalObserver>) {
    serve_with(tcp, server, Some(observer)).await;
}

/// Lets a listener with these limits close idle connections when it is full, instead of making new clients wait.
pub fn shed_idle_connections(limits: &mut Limits) {
    limits.sheds_idle = true;
}

/// Limits the sockets that this process has open to all upstreams together.
pub fn limit_upstream_sockets(sockets: usize) {
    socket_limit::set(sockets);
}

/// [`Tls::start`] for the product's own type of settings.
pub fn start_tls(settings: TlsSettings, stop: CancellationToken) -> anyhow::Result<Arc<Tls>> {
    Tls::follow(settings, stop)
}

/// The certificates of a listener.
pub fn certificates(tls: &Tls) -> Arc<Vec<CertificateState>> {
    tls.states()
}

/// The client's address: that of the peer, or the one that `trusted` proxies report.
pub fn client_address(headers: &http::HeaderMap, peer: &crate::Peer, trusted: &[IpNet]) -> IpAddr {
    crate::hops::client_address(headers, peer, trusted)
}
