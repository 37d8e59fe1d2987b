//! Calls the route's *protocol plugin*, which adds support for an application protocol such as JSON-RPC.
//!
//! It is the first plugin in the route's `key` list that interprets responses, writes the gateway's errors, or
//! adapts replays to the retry.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::response::Parts;
use http::{HeaderMap, Response};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::Frame;
use oncegate_core::Operation;
use oncegate_plugin_host::{
    self as plugin_host, Adapted, AdaptedMessage, DeriveError, GatewayRefusal, Interpretation,
    Plugin, Replay, Request,
};
use oncegate_policy::routes::{Guard, Route};

use super::plain::decompressed;
use crate::base::blocking_pool::{is_large, may_be_large};
use crate::base::framing::text::Splitter;
use crate::base::framing::{Break, Framing, is_compressed};
use crate::base::problem::Problem;
use crate::exchange::gateway::Gateway;
use crate::generation::Generation;
use crate::records::overload::{Charge, content_bytes};

/// The largest message that is adapted: the highest `max_answer`. A stored response may be from a policy
/// with a higher limit than today's.
const MESSAGE_MAX: usize = 64 << 20;

/// A protocol plugin with the request that it is asked about.
#[derive(Clone)]
pub(crate) struct ProtocolPlugin(Arc<Inner>);

struct Inner {
    gateway: Arc<Gateway>,
    operation: Operation,
    name: String,
    plugin: Arc<Plugin>,
    /// The request as the client sent it.
    request: Arc<Request>,
    max_body: usize,
    /// The plugin's view of a large or compressed request.
    kept: OnceLock<(Arc<Request>, Charge)>,
    /// What the plugin has extracted from the request for later replays.
    remembered: OnceLock<Vec<u8>>,
}

impl Inner {
    /// The request as the plugin wants it. A large content is kept for the next call only if the budget has
    /// room: the operation may run for long.
    fn view(&self) -> Arc<Request> {
        let Self { gateway, plugin, request, max_body, kept, .. } = self;
        if let Some((view, _)) = kept.get() {
            return Arc::clone(view);
        }
        if !is_large(&request.body) && !oncegate_plugin_host::is_compressed(request) {
            return plugin.manifest().view(request, *max_body);
        }
        let view = plugin.manifest().view(&Arc::new(request.with_route(&request.route)), *max_body);
        // A view that points into the request's own body needs no further memory.
        let is_shared = request.body.as_ptr_range().contains(&view.body.as_ptr());
        if let Some(charge) =
            gateway.overload.room_to_keep(if is_shared { 0 } else { view.body.len() })
        {
            let _ = kept.set((Arc::clone(&view), charge));
        }
        view
    }
}

impl ProtocolPlugin {
    pub(crate) fn find(
        gateway: &Arc<Gateway>,
        generation: &Generation,
        route: &Route,
        request: &Arc<Request>,
    ) -> Option<Self> {
        let Guard { plugins, max_body, .. } = route.guard.as_ref()?;
        let mut loaded = plugins.iter().filter_map(|name| Some((name, generation.plugin(name)?)));
        let (name, plugin) = loaded.find(|(_, plugin)| plugin.protocol_exports().any())?;
        Some(Self(Arc::new(Inner {
            gateway: Arc::clone(gateway),
            operation: route.operation.clone(),
            name: name.clone(),
            plugin: Arc::clone(plugin),
            request: Arc::clone(request),
            max_body: *max_body,
            kept: OnceLock::new(),
            remembered: OnceLock::new(),
        })))
    }

    pub(super) fn reads_responses(&self) -> bool {
        self.interprets() || self.adapts()
    }

    pub(super) fn interprets(&self) -> bool {
        self.0.plugin.protocol_exports().interpret
    }

    pub(crate) fn adapts(&self) -> bool {
        self.0.plugin.protocol_exports().adapt
    }

    /// Runs one call of the plugin, and counts it. It may parse the request and `message`, so large ones
    /// go to the blocking pool.
    async fn call<T, F>(
        &self,
        message: Option<&Bytes>,
        call: impl FnOnce(Arc<Inner>) -> F,
    ) -> Result<T, Problem>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, DeriveError>> + Send + 'static,
    {
        let Inner { gateway, operation, name, request, kept, .. } = &*self.0;
        let began = Instant::now();
        let call = Box::pin(call(Arc::clone(&self.0)));
        let is_large_request =
            kept.get().map_or_else(|| may_be_large(request), |(view, _)| is_large(&view.body));
        let result = if is_large_request || message.is_some_and(|body| is_large(body)) {
            let inner = Arc::clone(&self.0);
            let message_bytes = message.map_or(0, Bytes::len);
            let reading = async move {
                let request = inner.kept.get().map_or(&inner.request, |(view, _)| view);
                let bytes_to_parse = || message_bytes + content_bytes(request, inner.max_body);
                let _room = inner.gateway.overload.response_readers.room(bytes_to_parse).await;
                call.await
            };
            gateway.response_pool.run(reading).await
        } else {
            call.await
        };
        gateway.metrics.plugin_called(name, began.elapsed());
        result.map_err(|error| {
            gateway.plugin_failed(operation, name, &error);
            Problem::from(&error)
        })
    }

    /// Asks what replays will need of this request. Call it before the request is executed.
    pub(crate) async fn remember(&self) -> Result<(), Problem> {
        if self.0.plugin.protocol_exports().remember {
            let call =
                |inner: Arc<Inner>| async move { inner.plugin.remember(&inner.view()).await };
            let _ = self.0.remembered.set(self.call(None, call).await?);
        }
        Ok(())
    }

    pub(crate) fn remembered(&self) -> &[u8] {
        self.0.remembered.get().map_or(&[], Vec::as_slice)
    }

    /// What one message of the upstream means. `message` is `None` if it is too large.
    pub(super) async fn interpret(
        &self,
        head: &Parts,
        message: Option<Bytes>,
    ) -> Result<Option<Interpretation>, Problem> {
        let response = response_of(head, message.clone());
        let call = |inner: Arc<Inner>| async move {
            inner.plugin.interpret(&inner.view(), &response).await
        };
        self.call(message.as_ref(), call).await
    }

    /// `None` leaves the refusal to the gateway, also if the plugin fails.
    pub(super) async fn refuse(&self, why: &GatewayRefusal) -> Option<Response<Bytes>> {
        let why = self.0.plugin.protocol_exports().refuse.then(|| why.clone())?;
        let call =
            |inner: Arc<Inner>| async move { inner.plugin.refuse(&inner.view(), &why).await };
        self.call(None, call).await.ok()?
    }

    async fn adapt_message(
        &self,
        head: &Parts,
        message: &Bytes,
        about: &Arc<Replay>,
    ) -> Result<Adapted, Problem> {
        let response = response_of(head, Some(message.clone()));
        let about = Arc::clone(about);
        let call = |inner: Arc<Inner>| async move {
            inner.plugin.adapt(&inner.view(), &response, &about).await
        };
        self.call(Some(message), call).await
    }

    /// Adapts a stored response or a joined stream to the retry. In a stream of text each message is
    /// adapted when it has arrived. Any other stream is one message.
    pub(crate) async fn adapt(
        &self,
        response: Response<Body>,
        about: Replay,
    ) -> Result<Response<Body>, Problem> {
        let (mut head, mut body) = response.into_parts();
        let about = Arc::new(about);
        let mut whole = Bytes::new();
        let mut trailers = None;
        let framing = Framing::of(&head.headers);
        let overload = &self.0.gateway.overload;
        if is_compressed(&head.headers) || !matches!(framing, Some(Framing::Text(_))) {
            let too_large = Problem::PluginFailed("answer-unreadable");
            let collected = Limited::new(body, MESSAGE_MAX).collect().await.or(Err(too_large))?;
            trailers = collected.trailers().cloned();
            whole = collected.to_bytes();
            whole = decompressed(overload, &mut head.headers, &whole).unwrap_or(whole);
            body = Body::from(whole.clone());
        }
        // For a stream of text, this first call gets an empty message, and adapts only the headers.
        let is_text = matches!(framing, Some(Framing::Text(_)));
        let first = if is_text { Bytes::new() } else { whole };
        let Adapted { headers, message } = self.adapt_message(&head, &first, &about).await?;
        let body = match (framing, message) {
            (Some(Framing::Text(format)), _) => {
                let plugin = self.clone();
                let splitter = Splitter::new(format);
                let adapter = StreamAdapter { plugin, head: head.clone(), about, splitter, body };
                Body::new(StreamBody::new(stream::try_unfold(Some(adapter), StreamAdapter::next)))
            }
            (_, AdaptedMessage::Unchanged) => with_trailers(body, trailers),
            (_, AdaptedMessage::Replaced(message)) => {
                with_trailers(overload.fresh(message).into(), trailers)
            }
            (_, AdaptedMessage::Dropped) => with_trailers(Body::empty(), trailers),
        };
        if let Some(headers) = headers {
            head.headers = headers;
        }
        Ok(Response::from_parts(head, body))
    }
}

/// An upstream's response as plugins see it.
pub(crate) fn response_of(head: &Parts, body: Option<Bytes>) -> Arc<plugin_host::Response> {
    let status = head.status.as_u16();
    let headers = head.headers.clone();
    Arc::new(plugin_host::Response { status, headers, body, ..plugin_host::Response::default() })
}

/// A body, followed by the trailers if there are any.
pub(crate) fn with_trailers(body: Body, trailers: Option<HeaderMap>) -> Body {
    let Some(trailers) = trailers else { return body };
    let data = body.into_data_stream().map(|data| data.map(Frame::data));
    Body::new(StreamBody::new(data.chain(stream::iter([Ok(Frame::trailers(trailers))]))))
}

/// Adapts each message of a stream of text.
struct StreamAdapter {
    plugin: ProtocolPlugin,
    head: Parts,
    about: Arc<Replay>,
    splitter: Splitter,
    body: Body,
}

impl StreamAdapter {
    /// The next frame, and the adapter unless that frame is the last.
    async fn next(adapter: Option<Self>) -> Result<Option<(Frame<Bytes>, Option<Self>)>, Break> {
        let Some(mut adapter) = adapter else { return Ok(None) };
        let piece = loop {
            if let Some(piece) = adapter.splitter.next_piece() {
                break piece;
            }
            if adapter.splitter.pending() > MESSAGE_MAX {
                return Err(Break::Interrupted);
            }
            let frame = adapter.body.frame().await.transpose().or(Err(Break::Interrupted))?;
            match frame.map(Frame::into_data) {
                Some(Ok(data)) => adapter.splitter.push(&data),
                Some(Err(trailers)) if adapter.splitter.pending() == 0 => {
                    return Ok(Some((trailers, None)));
                }
                None if adapter.splitter.pending() == 0 => return Ok(None),
                // The last piece has no ending. The trailers come again after it.
                end => {
                    let trailers = end.and_then(|frame| frame.err()?.into_trailers().ok());
                    adapter.body = with_trailers(Body::empty(), trailers);
                    break adapter.splitter.take_pending();
                }
            }
        };
        let format = adapter.splitter.format;
        let Self { plugin, head, about, .. } = &mut adapter;
        let adapted = match format.message(&piece) {
            Some(message) => {
                plugin
                    .adapt_message(head, &message, about)
                    .await
                    .or(Err(Break::Interrupted))?
                    .message
            }
            None => AdaptedMessage::Unchanged,
        };
        let piece = match adapted {
            AdaptedMessage::Unchanged => piece,
            AdaptedMessage::Replaced(message) => format.with_message(&piece, &message),
            AdaptedMessage::Dropped => Bytes::new(),
        };
        Ok(Some((Frame::data(piece), Some(adapter))))
    }
}
