//! Tells the owner of a listener about traffic that never reaches its handler.

use axum::body::Body;
use http::Request;

use super::refusal::Refusal;
use crate::peer::Peer;

/// Is told about refused requests and connections. It is called on the serving threads, so it must not
/// block.
pub trait RefusalObserver: Send + Sync {
    /// A request was refused for its head. `request` is `None` if the head was not parsed.
    fn head_refused(&self, refusal: Refusal, peer: &Peer, request: Option<&Request<Body>>);

    /// A connection was closed, because its address has too many.
    fn connection_refused(&self, peer: &Peer);
}
