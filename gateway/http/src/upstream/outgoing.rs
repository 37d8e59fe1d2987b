//! A request to an upstream, in a form that can be resent.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use http::Request;
use http::request::Parts;
use hyper::body::Body as _;
use oncegate_policy::values::SAFE_METHODS;

use super::address::Address;
use super::head::came_by_proxy;
use super::lease::LeaseEnd;
use super::payload::Payload;
use super::rewindable_body::RewindableBody;
use crate::peer::Peer;

pub(super) struct OutgoingRequest<'a> {
    /// Copied for each attempt: hyper does not return a request that it has begun to send.
    parts: &'a Parts,
    content: Content<'a>,
}

enum Content<'a> {
    /// Can be sent any number of times. With a lease, nothing is sent after its end.
    Buffered(&'a Bytes, Option<&'a LeaseEnd>),
    /// Still arriving from the client.
    Stream(RewindableBody),
}

impl<'a> OutgoingRequest<'a> {
    pub(super) fn buffered(parts: &'a Parts, body: &'a Bytes, lease: Option<&'a LeaseEnd>) -> Self {
        Self { parts, content: Content::Buffered(body, lease) }
    }

    /// A request with a streamed body. An empty one counts as buffered, so it can always be resent.
    pub(super) fn stream(parts: &'a Parts, body: Body) -> Self {
        static EMPTY: Bytes = Bytes::new();
        let content = match body.is_end_stream() {
            true => Content::Buffered(&EMPTY, None),
            false => Content::Stream(RewindableBody::new(body)),
        };
        Self { parts, content }
    }

    pub(super) fn can_be_sent(&self) -> bool {
        match &self.content {
            Content::Buffered(..) => true,
            Content::Stream(upload) => upload.is_rewindable(),
        }
    }

    pub(super) fn lease_is_over(&self) -> bool {
        matches!(self.content, Content::Buffered(_, Some(lease)) if lease.is_over())
    }

    /// Whether executing it twice is harmless: a safe method, with no body and no lease.
    pub(super) fn is_safe_to_repeat(&self) -> bool {
        let is_safe = SAFE_METHODS.contains(&self.parts.method.as_str());
        is_safe && matches!(self.content, Content::Buffered(body, None) if body.is_empty())
    }

    /// The client, if the request came from one.
    pub(super) fn client(&self) -> Option<&Arc<Peer>> {
        self.parts.extensions.get()
    }

    /// The client, unless a proxy is between it and the gateway.
    pub(super) fn direct_client(&self) -> Option<&Arc<Peer>> {
        self.client().filter(|_| !came_by_proxy(&self.parts.headers))
    }

    /// The body for one attempt.
    pub(super) fn payload(&self) -> Payload {
        match &self.content {
            Content::Buffered(data, lease) => Payload::Buffered((*data).clone(), lease.cloned()),
            Content::Stream(upload) => Payload::Stream(upload.send()),
        }
    }

    /// The head for one attempt at this address.
    pub(super) fn head(&self, address: &Address) -> Result<Request<()>, http::Error> {
        address.request_head(self.parts)
    }
}
