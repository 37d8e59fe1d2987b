//! Handles `Expect: 100-continue`.
//!
//! Over HTTP/1.1, hyper sends `100 Continue` when the body is first polled. If the handler does not
//! read the whole body, the client may or may not send the rest. Then the start of its next request
//! is unknown, and the connection must be closed.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, Request, header};
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt;
use tokio::time::timeout;

use super::linger::LINGER_IDLE_MAX;

/// Whether the client hangs if it gets any other response than `100 Continue`. Java's `HttpClient`
/// does before Java 20 (JDK-8286171). Such a client gets `100 Continue` at once, and any refusal
/// after its upload.
pub(super) fn needs_immediate_continue(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    let version = agent.and_then(|agent| agent.strip_prefix("Java-http-client/"));
    let release = version.and_then(|version| version.split(['.', '-', '+']).next()?.parse().ok());
    release.is_some_and(|release: u32| release < 20)
}

/// Whether a request body has been read to its end.
pub(super) struct BodyProgress(Option<Arc<AtomicBool>>);

impl BodyProgress {
    /// For a body whose client does not wait for `100 Continue`.
    pub(super) const UNTRACKED: Self = Self(None);

    /// Whether a part is unread, which the client may or may not send.
    pub(super) fn is_unfinished(&self) -> bool {
        self.0.as_ref().is_some_and(|is_finished| !is_finished.load(Ordering::Relaxed))
    }
}

/// Tracks the request's body if the client waits for `100 Continue`.
pub(super) async fn observe(request: &mut Request<Body>) -> BodyProgress {
    if !request.headers().contains_key(header::EXPECT) || request.body().is_end_stream() {
        return BodyProgress::UNTRACKED;
    }
    let is_finished = Arc::new(AtomicBool::new(false));
    let progress = BodyProgress(Some(Arc::clone(&is_finished)));
    let body = std::mem::take(request.body_mut());
    let mut body = ObservedBody { body, first: None, is_finished };
    if needs_immediate_continue(request.headers()) {
        // hyper sends no `100 Continue` once it has a response, so poll the body before that.
        body.first = Box::pin(timeout(LINGER_IDLE_MAX, body.frame())).await.ok().flatten();
    }
    *request.body_mut() = Body::new(body);
    progress
}

struct ObservedBody {
    body: Body,
    /// A frame that was read early, to trigger `100 Continue`.
    first: Option<Result<Frame<Bytes>, axum::Error>>,
    is_finished: Arc<AtomicBool>,
}

impl HttpBody for ObservedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(first));
        }
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if matches!(polled, Poll::Ready(None)) || self.body.is_end_stream() {
            self.is_finished.store(true, Ordering::Relaxed);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let first = self.first.as_ref().and_then(|first| first.as_ref().ok()?.data_ref());
        let first = first.map_or(0, |data| data.len() as u64);
        let mut hint = self.body.size_hint();
        if let Some(upper) = hint.upper() {
            hint.set_upper(upper + first);
        }
        hint.set_lower(hint.lower() + first);
        hint
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_java_before_20_needs_an_immediate_continue() {
        let check = |agent: &str, expected: bool| {
            let mut headers = HeaderMap::new();
            headers.insert(header::USER_AGENT, agent.parse().expect("a value"));
            assert_eq!(needs_immediate_continue(&headers), expected, "{agent}");
        };
        check("Java-http-client/11.0.22", true);
        check("Java-http-client/17.0.15", true);
        check("Java-http-client/19-ea", true);
        check("Java-http-client/20", false);
        check("Java-http-client/21.0.2", false);
        check("Java/17.0.15", false);
        check("curl/7.88.1", false);
        assert!(!needs_immediate_continue(&HeaderMap::new()));
    }
}
