//! Forwards an upstream's interim responses (1xx) to the client.
//!
//! hyper's HTTP/1.1 server cannot send them, so they are written to the connection between two of
//! hyper's writes. That is safe at one moment: hyper has flushed everything, and does not have the
//! final response to the current request yet.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use futures::task::AtomicWaker;
use http::{HeaderMap, StatusCode, header};
use parking_lot::{Mutex, MutexGuard};

use crate::headers;
use crate::responder::Responder;

/// Limits on interim responses: their number per request, and the bytes of each. They are optional,
/// so the excess is dropped.
const COUNT_MAX: usize = 8;
const SIZE_MAX: usize = 8 << 10;

/// Sends interim responses. A request has it as an extension if its client can receive them.
#[derive(Clone, Debug)]
pub struct Interim(Destination);

#[derive(Clone, Debug)]
enum Destination {
    /// Holds the number of the request.
    Http1(Arc<InterimQueue>, u64),
    Http2(Responder),
}

impl Interim {
    pub(crate) fn over_http2(client: Responder) -> Self {
        Self(Destination::Http2(client))
    }

    /// Sends one interim response. Does nothing once the final response has begun.
    pub fn send(&self, status: StatusCode, headers: &HeaderMap) {
        // `100 Continue` is sent by the code that reads the request body.
        if status == StatusCode::CONTINUE {
            return;
        }
        match &self.0 {
            Destination::Http1(interims, request) => {
                interims.add(*request, || encode_head(status, headers))
            }
            Destination::Http2(client) => {
                let headers = end_to_end_headers(headers);
                let size: usize =
                    headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
                if client.interim_count() < COUNT_MAX && size <= SIZE_MAX {
                    client.send_interim(status, headers);
                }
            }
        }
    }
}

fn end_to_end_headers(headers: &HeaderMap) -> HeaderMap {
    let mut headers = headers.clone();
    headers::strip_hop_by_hop(&mut headers, None);
    // An interim response has no body, and a client might wait for one.
    headers.remove(header::CONTENT_LENGTH);
    headers
}

fn encode_head(status: StatusCode, headers: &HeaderMap) -> Vec<u8> {
    let reason = status.canonical_reason().unwrap_or_default();
    let mut head = format!("HTTP/1.1 {} {reason}\r\n", status.as_u16()).into_bytes();
    for (name, value) in &end_to_end_headers(headers) {
        // `HeaderName` and `HeaderValue` cannot contain CR or LF.
        head.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    head.extend(b"\r\n");
    head
}

/// The interim responses that an HTTP/1.1 connection must write before its next final response.
#[derive(Debug, Default)]
pub(crate) struct InterimQueue {
    state: Mutex<QueueState>,
    writer: AtomicWaker,
}

#[derive(Debug, Default)]
struct QueueState {
    /// The number of the request that has no final response yet.
    request: Option<u64>,
    count: usize,
    unwritten: BytesMut,
}

impl InterimQueue {
    /// Starts accepting interim responses for this request.
    pub(crate) fn begin(self: &Arc<Self>, request: u64) -> Interim {
        *self.state() = QueueState { request: Some(request), ..QueueState::default() };
        Interim(Destination::Http1(Arc::clone(self), request))
    }

    fn add(&self, request: u64, head: impl FnOnce() -> Vec<u8>) {
        let mut state = self.state();
        if state.request != Some(request) || state.count == COUNT_MAX {
            return;
        }
        let head = head();
        if head.len() <= SIZE_MAX {
            state.count += 1;
            state.unwritten.extend_from_slice(&head);
            drop(state);
            self.writer.wake();
        }
    }

    /// Stops accepting interim responses, and waits until the writer has taken all. Then the final response
    /// may begin.
    pub(crate) async fn end(&self) {
        self.state().request = None;
        // No waker is registered: the writer runs in the same task, and `poll_take` wakes it.
        poll_fn(|_| match self.state().unwritten.is_empty() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }

    /// Takes the bytes that the writer must send before anything else. Wakes the writer when there are
    /// more.
    pub(crate) fn poll_take(&self, cx: &Context<'_>) -> Poll<BytesMut> {
        self.writer.register(cx.waker());
        let unwritten = std::mem::take(&mut self.state().unwritten);
        if unwritten.is_empty() {
            return Poll::Pending;
        }
        cx.waker().wake_by_ref();
        Poll::Ready(unwritten)
    }

    fn state(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock()
    }
}
