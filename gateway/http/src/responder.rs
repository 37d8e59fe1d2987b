//! A shared handle for responding to an HTTP/2 request: interim responses first, then the final
//! one.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use h2::server::SendResponse;
use http::{HeaderMap, Response, StatusCode};
use parking_lot::{Mutex, MutexGuard};

/// Clones respond to the same request.
#[derive(Clone, Debug)]
pub(crate) struct Responder(Arc<Mutex<ResponderState>>);

#[derive(Debug)]
struct ResponderState {
    /// `None` once the final response has begun.
    respond: Option<SendResponse<Bytes>>,
    interim_count: usize,
}

impl Responder {
    pub(crate) fn new(respond: SendResponse<Bytes>) -> Self {
        Self(Arc::new(Mutex::new(ResponderState { respond: Some(respond), interim_count: 0 })))
    }

    pub(crate) fn interim_count(&self) -> usize {
        self.state().interim_count
    }

    /// Sends an interim response. Does nothing once the final response has begun.
    pub(crate) fn send_interim(&self, status: StatusCode, headers: HeaderMap) {
        let mut head = Response::new(());
        (*head.status_mut(), *head.headers_mut()) = (status, headers);
        let mut state = self.state();
        state.interim_count += 1;
        if let Some(respond) = &mut state.respond {
            // An error is ignored here, because sending the final response will fail in the same way.
            let _ = respond.send_informational(head);
        }
    }

    /// Ready when the client has reset the stream, or has disconnected.
    pub(crate) fn poll_reset(&self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.state().respond {
            Some(respond) => respond.poll_reset(cx).map(drop),
            None => Poll::Pending,
        }
    }

    /// Takes the handle for the final response. No interim response is sent after that.
    pub(crate) fn take(&self) -> Option<SendResponse<Bytes>> {
        self.state().respond.take()
    }

    fn state(&self) -> MutexGuard<'_, ResponderState> {
        self.0.lock()
    }
}
