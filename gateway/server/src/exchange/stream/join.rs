//! Lets a waiting retry *join* a running stream: it reads the same response as the first request, while the
//! upstream is still sending it. The stream may run in this gateway or in another one.

use std::future::pending;
use std::time::Duration;

use axum::body::Body;
use futures::stream;
use http::HeaderMap;
use http_body_util::StreamBody;
use hyper::body::Frame;
use oncegate_core::{Identity, StoredResponse};
use tokio::time::{Instant, timeout};

use super::live::{Piece, Reader};
use super::relay;
use super::remote::RemoteReader;
use crate::base::framing::{Framing, is_compressed};
use crate::exchange::execution::stage::Keyed;
use crate::exchange::request::protocol::{accepts_encoding, last_event_id, with_status_on_break};
use crate::exchange::request::reply::Reply;
use crate::exchange::respond;
use crate::exchange::response::stored_response::StoredHead;

/// How long after the end of an execution its head may still arrive from another gateway.
const LATE_HEAD_TIMEOUT: Duration = Duration::from_secs(1);

/// Where the pieces of a stream come from.
pub(super) enum StreamSource {
    Local(Reader),
    Remote(Box<RemoteReader>),
}

/// The body that a client of a stream reads.
pub(super) fn body_of(response_headers: &HeaderMap, source: StreamSource) -> Body {
    let frames = stream::unfold(Some(source), |source| async move {
        let mut source = source?;
        let piece = match &mut source {
            StreamSource::Local(reader) => reader.next().await,
            StreamSource::Remote(reader) => Box::pin(reader.next()).await,
        };
        match piece {
            Piece::Data(data) => Some((Ok(Frame::data(data)), Some(source))),
            Piece::End(trailers) => Some((Ok(Frame::trailers(trailers?)), None)),
            Piece::Broken(why) => {
                // After an error hyper discards what it has not written, so let it write first.
                tokio::task::yield_now().await;
                Some((Err(why), None))
            }
        }
    });
    with_status_on_break(response_headers, Body::new(StreamBody::new(frames)))
}

/// One waiting request's attempts to join.
pub(crate) struct Joiner<'a> {
    keyed: &'a Keyed,
    /// Set if the stream cannot be adapted to this request.
    has_declined: bool,
    /// Set while this request asks the other gateways for the stream.
    remote: Option<Box<RemoteReader>>,
}

impl<'a> Joiner<'a> {
    /// Call this before reserving. It subscribes to the store's channels, so that retries at other gateways can
    /// reach this request if it becomes the one that executes.
    pub(crate) fn new(keyed: &'a Keyed) -> Self {
        relay::subscribe(&keyed.buffered.context.gateway);
        Self { keyed, has_declined: false, remote: None }
    }

    /// Joins the stream of the record that is `busy`, if it runs in this gateway.
    pub(crate) fn join_here(&self, busy: &Identity) -> Option<Reply> {
        let request = &self.keyed.buffered;
        let planned = self.keyed.plan.owned(busy)?;
        let stream =
            request.context.gateway.streams.joinable.lock().get(&planned.identity).cloned();
        let stream = stream.filter(|stream| stream.fingerprint == planned.fingerprint)?;
        let mut stored = self.usable(stream.head.clone())?;
        let reader =
            stream.buffer.join(last_event_id(&request.view.headers, &stored.head.headers))?;
        stored.head.extensions.insert(reader.fin_watch());
        Some(self.reply(stored, StreamSource::Local(reader)))
    }

    /// Prepares [`Joiner::join_there`], which asks the other gateways for the stream. Does nothing if the
    /// operation runs in this gateway.
    pub(crate) async fn look_elsewhere(&mut self, busy: &Identity, deadline: Instant) {
        let request = &self.keyed.buffered;
        let Some(planned) = self.keyed.plan.owned(busy) else { return };
        let gateway = &request.context.gateway;
        let runs_here = gateway.in_flight.contains(&planned.identity)
            || gateway.streams.joinable.lock().contains_key(&planned.identity);
        if !self.has_declined && self.remote.is_none() && !runs_here {
            let last_event = request.view.headers.get("last-event-id").map(|id| id.as_bytes());
            self.remote = RemoteReader::new(gateway, planned, last_event, deadline).await;
        }
    }

    /// Stops asking the other gateways: the execution has ended, and the next one may run elsewhere.
    pub(crate) fn reset(&mut self) {
        self.remote = None;
    }

    /// Completes when another gateway has begun to send its stream. This is cancel-safe.
    pub(crate) async fn join_there(&mut self) -> Reply {
        let Some(remote) = &mut self.remote else { return pending().await };
        let head = remote.head().await;
        match (self.usable(head), self.remote.take()) {
            (Some(stored), Some(remote)) => self.reply(stored, StreamSource::Remote(remote)),
            _ => {
                self.has_declined = true;
                pending().await
            }
        }
    }

    /// As [`Joiner::join_there`], when the execution has just ended.
    pub(crate) async fn join_late(&mut self) -> Option<Reply> {
        self.remote.as_ref()?;
        Box::pin(timeout(LATE_HEAD_TIMEOUT, self.join_there())).await.ok()
    }

    /// Returns the head if this retry can read the stream piece by piece. `None` if it does not accept the
    /// encoding, or needs changes to a compressed or binary stream. The retry then waits for the replay.
    fn usable(&self, head: StoredResponse) -> Option<StoredHead> {
        let request = &self.keyed.buffered;
        let stored = StoredHead::from(head);
        let request_headers = &request.view.headers;
        let response_headers = &stored.head.headers;
        let adapts = request.context.protocol().plugin().is_some_and(|plugin| plugin.adapts());
        let is_readable = !is_compressed(response_headers)
            && matches!(Framing::of(response_headers), Some(Framing::Text(_)));
        let needs_reading = adapts || last_event_id(request_headers, response_headers).is_some();
        (accepts_encoding(request_headers, response_headers) && (is_readable || !needs_reading))
            .then_some(stored)
    }

    fn reply(&self, stored: StoredHead, source: StreamSource) -> Reply {
        let body = body_of(&stored.head.headers, source);
        respond::joined(&self.keyed.buffered, stored, body)
    }
}
