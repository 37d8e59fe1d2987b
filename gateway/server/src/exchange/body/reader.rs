//! Buffers a request body frame by frame, within the route's size limit, the memory budget and the
//! timeouts.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use http::header;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use oncegate_http::errors::chain;
use tokio::time::{Instant, timeout_at};

use super::timeout::BodyDeadline;
use crate::base::pass_reason::PassReason;
use crate::base::problem::{BodyLimit, Problem};
use crate::exchange::request::context::Context;
use crate::records::overload::BodyBuffer;

/// A chunk or frame below this size is *tiny*: receiving it costs far more than its bytes do.
const TINY_CHUNK_BYTES: usize = 32;
/// The most tiny chunks of one body. A client that sends each token of its JSON as a chunk reaches this at about 2 MB,
/// and only if no two of them arrive together: the listener merges those of HTTP/1.
const TINY_CHUNKS_MAX: usize = 500_000;

/// Why a body is not read to its end.
pub(crate) enum Stop {
    Refused(Problem),
    /// The policy forwards the request without protection. Holds the reason, for logs and metrics.
    Unprotected(PassReason),
}

impl From<Problem> for Stop {
    fn from(problem: Problem) -> Self {
        Self::Refused(problem)
    }
}

pub(crate) struct BodyReader {
    body: Body,
    buffer: BodyBuffer,
    limit: usize,
    /// Whether `Content-Length` exceeds `limit`.
    is_declared_too_large: bool,
    tiny_chunks: usize,
    deadline: BodyDeadline,
}

impl BodyReader {
    pub(crate) fn new(context: &Context, parts: &http::request::Parts, body: Body) -> Self {
        let gateway = &context.gateway;
        let limit = context.guard().max_body;
        let declared = parts.headers.get(header::CONTENT_LENGTH);
        let declared: Option<u64> = declared.and_then(|length| length.to_str().ok()?.parse().ok());
        Self {
            body,
            buffer: gateway.overload.body(declared.and_then(|bytes| bytes.try_into().ok())),
            limit,
            is_declared_too_large: declared.is_some_and(|declared| declared > limit as u64),
            tiny_chunks: 0,
            deadline: BodyDeadline::new(gateway.body_timeouts),
        }
    }

    /// Reads one more frame, and returns whether the body has ended instead. Trailers are dropped: they
    /// could smuggle a second key past the plugins. This is cancel-safe.
    pub(super) async fn advance(&mut self) -> Result<bool, Problem> {
        if self.is_declared_too_large {
            return Err(Problem::BodyTooLarge(BodyLimit::Bytes(self.limit)));
        }

        // A small body usually arrives with the head. Poll once first, to avoid a timer.
        let (frame, waited) = match self.body.frame().now_or_never() {
            Some(frame) => (frame, Duration::ZERO),
            None => {
                let started = Instant::now();
                let until = self.deadline.until(started, self.buffer.len());
                let frame =
                    timeout_at(until, self.body.frame()).await.or(Err(Problem::BodyTimeout))?;
                (frame, started.elapsed())
            }
        };
        let Some(frame) = frame else { return Ok(true) };
        let frame = frame.map_err(|error| {
            Problem::BodyIncomplete(format!("The request body broke off: {}.", chain(&error)))
        })?;
        let Ok(data) = frame.into_data() else { return Ok(false) };

        self.tiny_chunks += usize::from(data.len() < TINY_CHUNK_BYTES);
        let refusal = if data.len() > self.limit - self.buffer.len() {
            Problem::BodyTooLarge(BodyLimit::Bytes(self.limit))
        } else if self.tiny_chunks > TINY_CHUNKS_MAX {
            Problem::BodyTooLarge(BodyLimit::TinyChunks(TINY_CHUNKS_MAX))
        } else if !self.buffer.add(&data) {
            Problem::Overloaded
        } else {
            self.deadline.received(data.len(), waited);
            return Ok(false);
        };

        // Put the frame back, because the request may still be forwarded as a stream.
        self.body = Body::new(Resumed { first: Some(data), rest: std::mem::take(&mut self.body) });
        Err(refusal)
    }

    /// What has been read so far.
    pub(super) fn bytes(&self) -> &[u8] {
        self.buffer.as_ref()
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.buffer.into_bytes()
    }

    /// The body from its first byte, with the rest still streaming.
    pub(crate) fn into_body(self) -> Body {
        match self.buffer.len() {
            0 => self.body,
            _ => Body::new(Resumed { first: Some(self.buffer.into_bytes()), rest: self.body }),
        }
    }
}

/// A request body whose start was already read. It keeps a known length, because some upstreams do not accept
/// chunked bodies.
struct Resumed {
    first: Option<Bytes>,
    rest: Body,
}

impl HttpBody for Resumed {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        match self.first.take() {
            Some(first) => Poll::Ready(Some(Ok(Frame::data(first)))),
            None => Pin::new(&mut self.rest).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let first = self.first.as_ref().map_or(0, |first| first.len() as u64);
        let rest = self.rest.size_hint().exact();
        rest.map(|rest| SizeHint::with_exact(first + rest)).unwrap_or_default()
    }
}

/// A body of `first`, followed by `rest`.
pub(crate) fn prepend<B>(first: Bytes, rest: B) -> Body
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    let first = futures::stream::once(async { Ok(Frame::data(first)) });
    Body::new(StreamBody::new(first.chain(BodyStream::new(rest))))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;
    use crate::exchange::exchange;
    use crate::exchange::route::path_tests::{Executions, gateway};

    #[tokio::test]
    async fn a_body_with_too_many_tiny_chunks_is_refused() {
        let executions = Executions::default();
        let chunk = Ok::<_, Infallible>(Bytes::from_static(b"a"));
        let chunks = futures::stream::repeat(chunk).take(TINY_CHUNKS_MAX + 1);
        let request = http::Request::post("/pay/1").header("host", "a.example");
        let request = request.body(Body::from_stream(chunks)).expect("a request");

        let response = exchange(gateway(&executions).await, request).await;
        assert_eq!(response.status(), 413);
        let text = response.into_body().collect().await.expect("a body").to_bytes();
        assert!(String::from_utf8_lossy(&text).contains("500000 tiny chunks"), "{text:?}");
        assert!(executions.lock().is_empty());
    }
}
