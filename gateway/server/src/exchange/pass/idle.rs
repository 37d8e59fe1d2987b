//! Idle timeouts for streams. An upload or an event stream may take hours, so only the time without
//! data is limited.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::BoxError;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

/// The time of the last data in either direction. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct LastData(Arc<Mutex<Instant>>);

impl LastData {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub(super) fn touch(&self) {
        *self.0.lock() = Instant::now();
    }

    fn at(&self) -> Instant {
        *self.0.lock()
    }

    /// Waits until there has been no data for `span`.
    pub(super) async fn idle_for(&self, span: Duration) {
        loop {
            let at = self.at();
            sleep_until(at + span).await;
            if self.at() == at {
                return;
            }
        }
    }
}

/// A body that reports its activity, and can have an idle timeout.
pub(super) struct ActivityBody<B> {
    body: B,
    activity: LastData,
    idle_timeout: Option<Duration>,
    /// Created when the body first has to wait. A small body usually arrives with its head, and needs no timer.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<B> ActivityBody<B> {
    /// A body without a timeout.
    pub(super) fn new(body: B, activity: LastData) -> Self {
        Self { body, activity, idle_timeout: None, timer: None }
    }

    /// A body that fails after `span` without data.
    pub(super) fn with_idle_timeout(body: B, activity: LastData, span: Duration) -> Self {
        Self { body, activity, idle_timeout: Some(span), timer: None }
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for ActivityBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            self.activity.touch();
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        let Some(span) = self.idle_timeout else { return Poll::Pending };
        let deadline = self.activity.at() + span;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if timer.deadline() < deadline {
            timer.as_mut().reset(deadline);
        }
        match timer.as_mut().poll(context) {
            Poll::Ready(()) => {
                Poll::Ready(Some(Err("the connection was idle for too long".into())))
            }
            Poll::Pending => Poll::Pending,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
