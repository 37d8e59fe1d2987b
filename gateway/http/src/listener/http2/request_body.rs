//! The body of an HTTP/2 request, and the draining of what the handler leaves unread.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::poll_fn;
use h2::RecvStream;
use http::{HeaderMap, StatusCode, header};
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::listener::expect_continue::needs_immediate_continue;
use crate::listener::linger::{LINGER_IDLE_MAX, LINGER_MAX};
use crate::responder::Responder;

pub(super) struct RequestBody {
    /// `None` only during drop.
    stream: Option<RecvStream>,
    /// The remaining bytes, if the client has declared a length.
    length: Option<u64>,
    /// Set while the client waits for `100 Continue`.
    expects_continue: Option<Responder>,
    unread_body: UnreadBody,
}

impl RequestBody {
    pub(super) fn new(
        stream: RecvStream,
        head: &HeaderMap,
        client: &Responder,
        unread_body: &UnreadBody,
    ) -> Self {
        // h2 has validated `Content-Length`, and enforces it.
        let declared = head
            .get(header::CONTENT_LENGTH)
            .and_then(|declared| declared.to_str().ok()?.parse().ok());
        let length = if stream.is_end_stream() { Some(0) } else { declared };
        let mut expects_continue = head.contains_key(header::EXPECT).then(|| client.clone());
        if needs_immediate_continue(head)
            && let Some(client) = expects_continue.take()
        {
            client.send_interim(StatusCode::CONTINUE, HeaderMap::new());
        }
        Self { stream: Some(stream), length, expects_continue, unread_body: unread_body.clone() }
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let this = self.get_mut();
        let Some(stream) = &mut this.stream else { return Poll::Ready(None) };
        let data = stream.poll_data(cx);
        if data.is_pending()
            && let Some(client) = this.expects_continue.take()
        {
            client.send_interim(StatusCode::CONTINUE, HeaderMap::new());
        }
        if let Some(data) = ready!(data) {
            let data = data?;
            // Reopen the flow-control window by as much as was consumed.
            stream.flow_control().release_capacity(data.len())?;
            this.length = this.length.map(|left| left.saturating_sub(data.len() as u64));
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        let trailers = ready!(stream.poll_trailers(cx))?;
        Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.stream.as_ref().is_none_or(RecvStream::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let unread = self.stream.take().filter(|stream| !stream.is_end_stream());
        let unread = unread.map(|stream| UnreadStream {
            stream,
            expects_continue: self.expects_continue.is_some(),
        });
        *self.unread_body.0.lock() = unread;
    }
}

/// Receives the stream of a [`RequestBody`] that is dropped before its end.
#[derive(Clone, Default)]
pub(super) struct UnreadBody(Arc<Mutex<Option<UnreadStream>>>);

struct UnreadStream {
    stream: RecvStream,
    /// The client sends nothing before `100 Continue`.
    expects_continue: bool,
}

impl UnreadBody {
    /// Lets the client finish its upload, unless it waits for `100 Continue`.
    pub(super) async fn drain_before_response(&self) {
        if let Some(unread) = self.take(|unread| !unread.expects_continue) {
            drain(unread.stream).await;
        }
    }

    /// Lets the client finish whatever it still sends.
    pub(super) async fn drain_after_response(&self) {
        if let Some(unread) = self.take(|_| true) {
            drain(unread.stream).await;
        }
    }

    fn take(&self, predicate: impl Fn(&UnreadStream) -> bool) -> Option<UnreadStream> {
        let mut unread = self.0.lock();
        unread.take_if(|unread| predicate(unread))
    }
}

/// Reads and discards, within the timeouts of `linger.rs`. After that h2 resets the stream with NO_ERROR.
async fn drain(mut stream: RecvStream) {
    let draining = async {
        while let Ok(Some(Ok(data))) =
            timeout(LINGER_IDLE_MAX, poll_fn(|cx| stream.poll_data(cx))).await
        {
            if stream.flow_control().release_capacity(data.len()).is_err() {
                return;
            }
        }
    };
    drop(timeout(LINGER_MAX, draining).await);
}
