//! Serves HTTP/2 with the `h2` crate directly.
//!
//! hyper's HTTP/2 server cannot send interim responses, so a client that waits for `100 Continue`
//! would never send its body. It also resets a stream whose response is sent before the request
//! body is read, and many clients treat that as a failure.

mod head;
mod request_body;

use std::future::{Future, pending, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use bytes::Bytes;
use h2::server::Builder;
use h2::{Ping, PingPong, Reason, RecvStream, SendStream};
use http::{HeaderName, HeaderValue, Method, Request, Response, header};
use http_body::Body as _;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

pub(super) use self::head::refusal;
use self::request_body::{RequestBody, UnreadBody};
use super::server::Limits;
use super::stream::Transport;
use super::tracked_body::TrackedBody;
use crate::flow_control::send_all;
use crate::headers::remove_all;
use crate::interim::Interim;
use crate::responder::Responder;

/// How often the client gets a PING, and how long it has to answer.
const PING_INTERVAL: Duration = Duration::from_secs(20);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// Serves a connection to its end. `close` starts a graceful shutdown with GOAWAY.
pub(super) async fn serve<A>(
    stream: Box<dyn Transport>,
    limits: &Limits,
    close: &Notify,
    handler: impl Fn(Request<Body>) -> A,
) -> Result<(), h2::Error>
where
    A: Future<Output = Response<TrackedBody>> + Send + 'static,
{
    let mut connection = settings(limits).handshake(stream).await?;
    let mut ping_timeout = pin!(ping_timeout(connection.ping_pong()));
    loop {
        tokio::select! {
                    biased;
                    () = close.notified() => connection.graceful_shutdown(),
                    () = &mut ping_timeout => return Ok(()),
                    accepted = connection.accept() => {
                        let Some(accepted) = accepted else { return Ok(()) };
                        let (request, respond) = accepted?;
        let responder = Responder::new(respond);
        let unread = UnreadBody::default();
                        let is_head = *request.method() == Method::HEAD;
                        let responding = handler(with_body(request, &responder, &unread));
                        tokio::spawn(serve_stream(responding, responder, unread, is_head, limits.write));
                    }
                }
    }
}

fn settings(limits: &Limits) -> Builder {
    let mut builder = Builder::new();
    builder
        .max_concurrent_streams(limits.streams)
        .initial_window_size(64 * 1024)
        .initial_connection_window_size(1024 * 1024)
        .max_header_list_size(head::list_size(&limits.head))
        .max_pending_accept_reset_streams(20)
        .max_local_error_reset_streams(Some(1024))
        .max_send_buffer_size(400 * 1024);
    builder
}

/// Completes when the client does not answer a PING in time.
async fn ping_timeout(pings: Option<PingPong>) {
    let Some(mut pings) = pings else { return pending().await };
    loop {
        sleep(PING_INTERVAL).await;
        match timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await {
            Ok(Ok(_)) => {}
            // The connection has failed, and reports that itself.
            Ok(Err(_)) => return pending().await,
            Err(_elapsed) => return,
        }
    }
}

/// Converts h2's request into the one that the handler gets.
fn with_body(
    request: Request<RecvStream>,
    responder: &Responder,
    unread: &UnreadBody,
) -> Request<Body> {
    let (mut parts, stream) = request.into_parts();
    let request_body = RequestBody::new(stream, &parts.headers, responder, unread);
    parts.extensions.insert(Interim::over_http2(responder.clone()));
    Request::from_parts(parts, Body::new(request_body))
}

/// Serves one request, until its response has been sent.
async fn serve_stream(
    responding: impl Future<Output = Response<TrackedBody>>,
    responder: Responder,
    unread: UnreadBody,
    is_head: bool,
    write_timeout: Duration,
) {
    let response = {
        let mut responding = pin!(responding);
        poll_fn(|cx| match responding.as_mut().poll(cx) {
            Poll::Ready(response) => Poll::Ready(Some(response)),
            Poll::Pending => responder.poll_reset(cx).map(|()| None),
        })
        .await
    };
    let (Some(response), Some(mut respond)) = (response, responder.take()) else { return };
    if response.status().is_client_error() || response.status().is_server_error() {
        // Many clients read nothing until their upload is complete, and treat an earlier error
        // response as a broken connection. Other responses must not wait: they may be part of a
        // bidirectional stream.
        unread.drain_before_response().await;
    }
    let (mut head, body) = response.into_parts();
    remove_all(&mut head.headers, is_connection_specific);
    if !head.headers.contains_key(header::DATE)
        && let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()))
    {
        head.headers.insert(header::DATE, now);
    }
    let is_head_only = is_head || body.is_end_stream();
    if let (false, Some(length)) = (body.is_end_stream(), body.size_hint().exact()) {
        head.headers.entry(header::CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    match respond.send_response(Response::from_parts(head, ()), is_head_only) {
        Ok(_) if is_head_only => drop(body),
        Ok(mut stream) => send_body(body, &mut stream, write_timeout).await,
        Err(error) => {
            tracing::debug!(%error, "a response could not be sent");
            return respond.send_reset(Reason::INTERNAL_ERROR);
        }
    }
    unread.drain_after_response().await;
}

/// Headers that HTTP/2 forbids (RFC 9113, 8.2.2).
fn is_connection_specific(name: &HeaderName) -> bool {
    let names = ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"];
    names.contains(&name.as_str())
}

/// Sends a body under flow control. Resets the stream if the client takes nothing for
/// `write_timeout`. The connection's own write timeout would miss that while other streams move.
async fn send_body(body: TrackedBody, stream: &mut SendStream<Bytes>, write_timeout: Duration) {
    let mut body = pin!(body);
    loop {
        let next = poll_fn(|cx| match stream.poll_reset(cx) {
            Poll::Ready(_) => Poll::Ready(None),
            Poll::Pending => body.as_mut().poll_frame(cx).map(Some),
        });
        // `None` means that the client has reset the stream, and `Some(None)` that the body has ended.
        let sent = match next.await {
            None => return,
            Some(None) => return drop(stream.send_data(Bytes::new(), true)),
            Some(Some(Err(_))) => return stream.send_reset(Reason::INTERNAL_ERROR),
            Some(Some(Ok(frame))) => match frame.into_data() {
                Ok(data) => {
                    let is_last = body.is_end_stream();
                    match timeout(write_timeout, send_all(data, is_last, stream)).await {
                        Ok(Some(())) if is_last => return,
                        Ok(sent) => sent,
                        Err(_elapsed) => return stream.send_reset(Reason::CANCEL),
                    }
                }
                Err(frame) => match frame.into_trailers() {
                    Ok(trailers) => return drop(stream.send_trailers(trailers)),
                    Err(_) => Some(()),
                },
            },
        };
        if sent.is_none() {
            return;
        }
    }
}
