//! A streamed request body that can be resent while little of it has been read. Most bodies are
//! small, so they survive a dead pooled connection.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;

/// The most bytes that are kept for resending.
const BUFFER_MAX: usize = 64 << 10;
/// The most chunks that are kept. Each may keep its whole read buffer alive.
const CHUNKS_MAX: usize = 16;

const SUPERSEDED: &str = "another attempt has taken over the request body";
const NOT_KEPT: &str = "the start of the request body is no longer kept";

/// The handle that can start the body again.
pub(super) struct RewindableBody(Arc<Mutex<RewindState>>);

/// The body of one attempt.
struct BodyReader {
    state: Arc<Mutex<RewindState>>,
    attempt: u32,
}

struct RewindState {
    /// The chunks that were read from the client. `None` if they exceeded a limit.
    sent: Option<Vec<Bytes>>,
    /// The number of the current attempt.
    attempt: u32,
    /// How many chunks the current attempt has sent.
    position: usize,
    rest: Body,
}

impl RewindableBody {
    pub(super) fn new(rest: Body) -> Self {
        let state = RewindState { sent: Some(Vec::new()), attempt: 0, position: 0, rest };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Whether the body can still be sent from its start.
    pub(super) fn is_rewindable(&self) -> bool {
        self.0.lock().sent.is_some()
    }

    /// Returns the body from its start. From then on, the reader of an earlier attempt fails: it would take
    /// chunks away from this one. This one fails too if the start of the body is no longer kept.
    pub(super) fn send(&self) -> Body {
        let mut state = self.0.lock();
        state.attempt += 1;
        state.position = 0;
        if state.sent.is_none() {
            return Body::from_stream(futures::stream::iter([Err::<Bytes, _>(NOT_KEPT)]));
        }
        Body::new(BodyReader { state: Arc::clone(&self.0), attempt: state.attempt })
    }
}

impl RewindState {
    fn to_resend(&self) -> &[Bytes] {
        self.sent.as_deref().and_then(|sent| sent.get(self.position..)).unwrap_or_default()
    }

    fn buffer(&mut self, frame: &Frame<Bytes>) {
        let Some(sent) = &mut self.sent else { return };
        let size: usize = sent.iter().map(Bytes::len).sum();
        match frame.data_ref() {
            Some(data) if sent.len() < CHUNKS_MAX && size + data.len() <= BUFFER_MAX => {
                sent.push(data.clone());
                self.position = sent.len();
            }
            // Too large, or trailers. Trailers are rare, so they are not kept.
            Some(_) | None => self.sent = None,
        }
    }
}

impl hyper::body::Body for BodyReader {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let mut state = self.state.lock();
        if state.attempt != self.attempt {
            return Poll::Ready(Some(Err(axum::Error::new(SUPERSEDED))));
        }

        if let Some(data) = state.to_resend().first().cloned() {
            state.position += 1;
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        let frame = ready!(Pin::new(&mut state.rest).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => state.buffer(frame),
            // A body that has failed cannot be resent.
            Some(Err(_)) => state.sent = None,
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        let state = self.state.lock();
        state.attempt == self.attempt && state.to_resend().is_empty() && state.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let state = self.state.lock();
        let to_resend: u64 = state.to_resend().iter().map(|data| data.len() as u64).sum();
        let mut hint = state.rest.size_hint();
        if let Some(upper) = hint.upper() {
            hint.set_upper(upper + to_resend);
        }
        hint.set_lower(hint.lower() + to_resend);
        hint
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    fn chunks(sizes: &[usize]) -> RewindableBody {
        let chunks: Vec<_> =
            sizes.iter().map(|size| Ok::<_, std::io::Error>(vec![b'x'; *size])).collect();
        RewindableBody::new(Body::from_stream(futures::stream::iter(chunks)))
    }

    #[tokio::test]
    async fn buffered_chunks_are_resent_before_the_rest() {
        let upload = chunks(&[5, 6, 7]);
        let mut first = upload.send();
        let chunk = first.frame().await.expect("a piece").expect("no error");
        assert_eq!(chunk.data_ref().map(Bytes::len), Some(5));
        drop(first);
        for _ in 0..2 {
            let whole = upload.send().collect().await.expect("whole").to_bytes();
            assert_eq!(whole.len(), 18);
            assert!(upload.is_rewindable());
        }
    }

    #[tokio::test]
    async fn a_large_body_cannot_be_rewound() {
        let upload = chunks(&[BUFFER_MAX, 1]);
        let mut first = upload.send();
        first.frame().await.expect("a piece").expect("no error");
        assert!(upload.is_rewindable());
        first.frame().await.expect("a piece").expect("no error");
        assert!(!upload.is_rewindable());
        assert!(upload.send().collect().await.is_err());
    }

    #[tokio::test]
    async fn an_earlier_attempt_cannot_take_chunks_from_the_current_one() {
        let upload = chunks(&[5, 6]);
        let earlier = upload.send();
        let current = upload.send();
        assert!(earlier.collect().await.is_err());
        assert_eq!(current.collect().await.expect("whole").to_bytes().len(), 11);
    }
}
