//! Passes each request of a client connection to the handler, and decides whether the connection
//! closes after the response.

use std::sync::Arc;

use axum::body::Body;
use http::{HeaderValue, Request, Response, StatusCode, Version, header};
use tokio::time::sleep_until;

use super::back_off::BackOff;
use super::expect_continue::{self, BodyProgress};
use super::half_closed::FinWatch;
use super::http2;
use super::limiter::Pressure;
use super::observer::RefusalObserver;
use super::refusal::Refusal;
use super::server::{LastResponse, Server};
use super::state::ConnectionState;
use super::tracked_body::TrackedBody;
use crate::peer::Peer;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientProtocol {
    Http1,
    Http2,
}

/// What the requests of one connection share.
pub(super) struct ClientConnection {
    pub(super) server: Arc<Server>,
    pub(super) observer: Option<Arc<dyn RefusalObserver>>,
    pub(super) pressure: Pressure,
    pub(super) peer: Arc<Peer>,
    pub(super) protocol: ClientProtocol,
    pub(super) state: Arc<ConnectionState>,
}

impl ClientConnection {
    pub(super) async fn handle(&self, mut request: Request<Body>) -> Response<TrackedBody> {
        let (number, guard) = self.state.start_request();
        let refusal = match self.protocol {
            ClientProtocol::Http1 => self.state.refusal(number),
            ClientProtocol::Http2 => http2::refusal(&request, &self.server.limits.head),
        };
        request.extensions_mut().insert(Arc::clone(&self.peer));
        if let Some(refusal) = refusal {
            if let Some(observer) = &self.observer {
                // In HTTP/1, a placeholder has replaced the refused head.
                let parsed = (self.protocol == ClientProtocol::Http2).then_some(&request);
                observer.head_refused(refusal, &self.peer, parsed);
            }
            return self.refusal_response(refusal).map(|body| TrackedBody::new(body, guard));
        }
        let version = request.version();
        let wants_upgrade =
            version == Version::HTTP_11 && request.headers().contains_key(header::UPGRADE);
        if version == Version::HTTP_11 {
            request.extensions_mut().insert(self.state.interims.begin(number));
        }
        let body_progress = match self.protocol {
            ClientProtocol::Http1 => expect_continue::observe(&mut request).await,
            ClientProtocol::Http2 => BodyProgress::UNTRACKED,
        };
        // If the client cancels the request, this future is dropped, and the guard counts a reset.
        let mut reset_guard = ResetGuard(Some(self));
        self.state.set_response_pending(true);
        if let Some(end) = self.state.delays.take() {
            Box::pin(sleep_until(end)).await;
        }
        let mut response = (self.server.response)(request).await;
        if let Some(back_off) = response.extensions().get::<BackOff>() {
            self.state.delays.add(*back_off);
        }
        if let Some(watch) = response.extensions_mut().remove::<FinWatch>() {
            *self.state.fin_watch.lock() = Some(watch);
        }
        self.state.interims.end().await;
        self.state.set_response_pending(false);
        reset_guard.0 = None;
        let upgraded = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        if wants_upgrade {
            self.state.resolve_upgrade(upgraded);
        }
        if response.status().is_server_error()
            && let Some(refusal) = self.state.body_error()
        {
            // The client's body was malformed, so this is not the upstream's error.
            response = self.refusal_response(refusal);
        }
        let must_close = self.protocol == ClientProtocol::Http1
            && (body_progress.is_unfinished()
                || response.extensions().get::<LastResponse>().is_some());
        let is_last = number >= self.server.limits.requests || self.server.closing.is_cancelled();
        if !upgraded && (must_close || is_last || version == Version::HTTP_10) {
            self.close_after(&mut response);
        }
        response.map(|body| TrackedBody::new(body, guard))
    }

    fn refusal_response(&self, refusal: Refusal) -> Response<Body> {
        let mut response = (self.server.refuse)(refusal);
        if self.protocol == ClientProtocol::Http1 {
            // The start of the next request is unknown.
            self.close_after(&mut response);
        }
        response
    }

    /// Closes the connection after this response: `Connection: close` for HTTP/1, GOAWAY for
    /// HTTP/2.
    fn close_after<B>(&self, response: &mut Response<B>) {
        match self.protocol {
            ClientProtocol::Http1 => {
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(header::CONNECTION, close);
            }
            ClientProtocol::Http2 => self.state.close_requested.notify_one(),
        }
    }
}

/// Counts a reset if it is dropped before the handler returns: the client has cancelled the
/// request.
struct ResetGuard<'a>(Option<&'a ClientConnection>);

impl Drop for ResetGuard<'_> {
    fn drop(&mut self) {
        if let Some(client) = self.0 {
            client.state.count_reset(client.server.limits.resets);
        }
    }
}
