//! The configuration of a listener: its limits and its handlers.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::future::BoxFuture;
use http::{Request, Response};
use ipnet::IpNet;
use oncegate_policy::process::Listener;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::metrics::ConnectionMetrics;
use super::refusal::{HeadLimits, Refusal};
use super::tls::Tls;

/// The timeouts and limits of one listener. Each is a setting with a default.
#[derive(Clone, Debug)]
pub struct Limits {
    /// From accepting a connection to its first bytes.
    pub(super) first_byte: Duration,
    /// For the TLS handshake.
    pub(super) handshake: Duration,
    /// From a request's first byte to the end of its head.
    pub(super) header: Duration,
    /// How long a connection may be idle, with no running request. See the module `idle`.
    pub(super) idle: Duration,
    /// How long a write may stall because the client does not read.
    pub(super) write: Duration,
    pub(super) head: HeadLimits,
    /// Open connections; more wait in the accept queue.
    pub(super) connections: usize,
    /// Whether an idle connection is closed when `connections` are open, instead of making new clients wait.
    pub sheds_idle: bool,
    pub(super) connections_per_address: usize,
    /// Requests on one connection.
    pub(super) requests: u64,
    /// Concurrent HTTP/2 streams of one connection.
    pub(super) streams: u32,
    /// Cancelled requests per minute on one HTTP/2 connection.
    pub(super) resets: usize,
    pub(super) h2c: bool,
    pub(super) proxy_protocol_from: Vec<IpNet>,
}

impl From<&Listener> for Limits {
    fn from(listener: &Listener) -> Self {
        Self {
            first_byte: listener.first_byte_timeout,
            handshake: listener.handshake_timeout,
            header: listener.header_timeout,
            idle: listener.idle_timeout,
            write: listener.write_timeout,
            head: HeadLimits {
                target: listener.max_target,
                lines: listener.max_headers,
                bytes: listener.max_header_size,
            },
            connections: listener.max_connections,
            sheds_idle: false,
            connections_per_address: listener.max_connections_per_address,
            requests: listener.max_requests as u64,
            streams: u32::try_from(listener.max_streams).unwrap_or(u32::MAX),
            resets: listener.max_resets,
            h2c: listener.h2c,
            proxy_protocol_from: listener.proxy_protocol_from.clone(),
        }
    }
}

impl Limits {
    /// The limits of the small service behind `oncegate demo`.
    pub fn for_demo() -> Self {
        const MINUTE: Duration = Duration::from_secs(60);
        Self {
            first_byte: MINUTE,
            handshake: MINUTE,
            header: MINUTE,
            idle: MINUTE,
            write: MINUTE,
            head: HeadLimits { target: 8 << 10, lines: 64, bytes: 32 << 10 },
            connections: 256,
            sheds_idle: false,
            connections_per_address: 256,
            requests: u64::MAX,
            streams: 100,
            resets: 100,
            h2c: false,
            proxy_protocol_from: Vec::new(),
        }
    }

    /// The limits of the admin API: as for clients, but without the PROXY protocol.
    pub fn for_admin(listener: &Listener) -> Self {
        Self { proxy_protocol_from: Vec::new(), ..Self::from(listener) }
    }
}

/// A response extension that closes an HTTP/1 connection after this response.
#[derive(Clone, Copy, Debug)]
pub struct LastResponse;

/// Builds the response to a request that the listener refuses.
pub type RefusalHandler = dyn Fn(Refusal) -> Response<Body> + Send + Sync;

/// Handles a request.
pub type Handler = dyn Fn(Request<Body>) -> BoxFuture<'static, Response<Body>> + Send + Sync;

/// What all connections of one listener share.
pub struct Server {
    /// Handles every request. The request has an `Arc<Peer>` in its extensions.
    pub response: Box<Handler>,
    /// The worker runtimes. A new connection goes to the one with the fewest connections.
    pub runtimes: Vec<Handle>,
    /// Timeouts and limits.
    pub limits: Limits,
    /// `None` serves plain text.
    pub tls: Option<Arc<Tls>>,
    /// The listener's metrics.
    pub counts: ConnectionMetrics,
    /// Builds the response to a refused request. It must also count the refusal.
    pub refuse: Box<RefusalHandler>,
    /// Fires when clients should move elsewhere: from then on, each response closes its connection.
    pub closing: CancellationToken,
    /// Fires at shutdown: no more connections are accepted, and idle ones are closed.
    pub stop: CancellationToken,
}
