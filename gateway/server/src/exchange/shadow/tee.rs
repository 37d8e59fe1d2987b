//! For shadow mode: streams the upstream's response to the client, and keeps a copy for the store.
//!
//! The client gets each frame at once. If it disconnects, the copy is still completed.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use http::response::Parts;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use oncegate_core::UnknownReason;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use crate::exchange::execution::stage::CallOutcome;
use crate::records::overload::Charge;

/// The body that the client reads.
pub(super) struct Tee {
    from: Body,
    /// `None` once the copy, or the reason why there is none, has been sent.
    copy: Option<ResponseCopy>,
    tasks: TaskTracker,
    drain_limit: DrainLimit,
}

/// How long the rest of a response is read after its client has left.
#[derive(Clone, Copy)]
pub(super) enum DrainLimit {
    Until(Instant),
    For(Duration),
}

/// The copy so far. `charge` counts it against the memory budget, and `sender` gets the result.
struct ResponseCopy {
    head: Box<Parts>,
    bytes: BytesMut,
    limit: usize,
    charge: Option<Charge>,
    sender: oneshot::Sender<CallOutcome>,
}

impl ResponseCopy {
    fn whole(self, trailers: Option<&HeaderMap>) {
        let Self { head, bytes, sender, .. } = self;
        let trailers = trailers.cloned().map(Box::new);
        drop(sender.send(CallOutcome::Whole { head, body: bytes.freeze(), trailers }));
    }

    fn too_large(self) {
        drop(self.sender.send(CallOutcome::TooLarge { head: self.head, body: Body::empty() }));
    }

    fn broken(self) {
        drop(self.sender.send(CallOutcome::Ambiguous(UnknownReason::BrokenAnswer)));
    }
}

impl Tee {
    /// `sender` gets one result: the whole response if it has at most `limit` bytes and fits the memory
    /// budget, or why there is none.
    pub(super) fn new(
        tasks: &TaskTracker,
        head: &Parts,
        from: Body,
        limit: usize,
        charge: Option<Charge>,
        drain_limit: DrainLimit,
        sender: oneshot::Sender<CallOutcome>,
    ) -> Self {
        let copy = ResponseCopy {
            head: Box::new(head.clone()),
            bytes: BytesMut::new(),
            limit,
            charge,
            sender,
        };
        let mut tee = Self { from, copy: Some(copy), tasks: tasks.clone(), drain_limit };
        if tee.from.size_hint().lower() > limit as u64 {
            tee.end(ResponseCopy::too_large);
        } else if tee.from.is_end_stream() {
            tee.end(|copy| copy.whole(None));
        }
        tee
    }

    fn end(&mut self, how: impl FnOnce(ResponseCopy)) {
        if let Some(copy) = self.copy.take() {
            how(copy);
        }
    }

    fn copy_frame(&mut self, frame: &Frame<Bytes>) {
        let Some(copy) = &mut self.copy else { return };
        match frame.data_ref() {
            Some(data) => {
                let bytes = copy.bytes.len() + data.len();
                let fits = |charge: &mut Charge| charge.try_set_with_reserve(bytes);
                match bytes <= copy.limit && copy.charge.as_mut().is_none_or(fits) {
                    true => copy.bytes.extend_from_slice(data),
                    false => self.end(ResponseCopy::too_large),
                }
            }
            None => self.end(|copy| copy.whole(frame.trailers_ref())),
        }
    }
}

impl HttpBody for Tee {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.from).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => {
                self.copy_frame(frame);
                // A reader that knows the length may not poll again.
                if self.from.is_end_stream() {
                    self.end(|copy| copy.whole(None));
                }
            }
            Some(Err(_)) => self.end(ResponseCopy::broken),
            None => self.end(|copy| copy.whole(None)),
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.from.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.from.size_hint()
    }
}

/// After a disconnect, reads the rest in the background. A retry then finds the same record as on
/// an enforced route.
impl Drop for Tee {
    fn drop(&mut self) {
        let Some(copy) = self.copy.take() else { return };
        let from = std::mem::take(&mut self.from);
        let drain_limit = self.drain_limit;
        let deadline = match drain_limit {
            DrainLimit::Until(deadline) => deadline,
            DrainLimit::For(span) => Instant::now() + span,
        };
        let tasks = self.tasks.clone();
        let tracker = self.tasks.clone();
        tasks.spawn(async move {
            let mut rest = Self { from, copy: Some(copy), tasks: tracker, drain_limit };
            let reading = async { while rest.copy.is_some() && rest.frame().await.is_some() {} };
            drop(tokio::time::timeout_at(deadline, reading).await);
            // A copy that is still here has timed out.
            rest.end(ResponseCopy::broken);
        });
    }
}
