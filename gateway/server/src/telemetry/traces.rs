//! OpenTelemetry traces: a span for each request and each upstream call, exported by OTLP over HTTP.
//!
//! The standard `OTEL_…` variables configure it. Without a collector, tracing is off, and a client's
//! trace context passes through unchanged.
//!
//! The span of a replay links to the request that was executed. That request's trace context is stored in the header
//! [`TRACE`](crate::base::headers::TRACE) of the response. So tracing does not change the format of records,
//! and the previous and the next release can read them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use axum::body::Body;
use futures::future::BoxFuture;
use http::{HeaderMap, Method, Request, Response};
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{
    Span as _, SpanBuilder, SpanContext, SpanKind, Status, TraceContextExt, TracerProvider,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_http::hyper::HyperClient;
use opentelemetry_http::{Bytes, HeaderExtractor, HeaderInjector, HttpClient, HttpError};
use opentelemetry_otlp::{SpanExporter, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider, Span};
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::counter::Counter;
use tokio::runtime::Handle;

use super::decision::Decision;

const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Traces {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
    propagator: TraceContextPropagator,
}

impl Traces {
    /// `None` if the environment names no collector. `dropped` counts failed batches. Must be called
    /// inside a tokio runtime.
    pub(crate) fn of_environment(dropped: Counter) -> anyhow::Result<Option<Arc<Self>>> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let is_off = variable("OTEL_SDK_DISABLED")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
            || variable("OTEL_TRACES_EXPORTER").is_some_and(|value| value == "none");
        let names = ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"];
        let named = names.into_iter().find_map(|name| Some((name, variable(name)?)));
        let Some((name, endpoint)) = named.filter(|_| !is_off) else { return Ok(None) };
        if !endpoint.starts_with("http://") {
            bail!("{name}: must begin with http://, not {endpoint:?}; TLS is a collector's work");
        }
        let client = OnRuntime {
            client: HyperClient::with_default_connector(EXPORT_TIMEOUT, None),
            runtime: Handle::current(),
            dropped,
        };
        let exporter = SpanExporter::builder().with_http().with_http_client(client).build();
        let resource = match variable("OTEL_SERVICE_NAME") {
            Some(_) => Resource::builder().build(),
            None => Resource::builder().with_service_name("oncegate").build(),
        };
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter.with_context(|| name.to_owned())?)
            .with_resource(resource)
            .build();
        let tracer = provider.tracer("oncegate");
        Ok(Some(Arc::new(Self { provider, tracer, propagator: TraceContextPropagator::new() })))
    }

    /// Starts a request's span, as a child of the client's span if there is one.
    pub(crate) fn begin(self: &Arc<Self>, request: &Request<Body>) -> Trace {
        let client = self.propagator.extract(&HeaderExtractor(request.headers()));
        let method = request.method();
        let builder = SpanBuilder::from_name(method.to_string()).with_kind(SpanKind::Server);
        let span = builder.start_with_context(&self.tracer, &client);
        let own = span.span_context().clone();
        Trace { traces: Arc::clone(self), own, span: Mutex::new(span) }
    }

    /// Flushes the remaining spans. Blocks.
    pub(crate) fn shut_down(&self) {
        if let Err(error) = self.provider.shutdown() {
            tracing::warn!(%error, "the last trace spans were not sent");
        }
    }
}

/// The span of one request.
pub(crate) struct Trace {
    traces: Arc<Traces>,
    /// The ids of `span`, which can be read here without its lock.
    own: SpanContext,
    span: Mutex<Span>,
}

impl Trace {
    fn span(&self) -> MutexGuard<'_, Span> {
        self.span.lock()
    }

    /// The trace id, if the trace is sampled.
    pub(crate) fn id(&self) -> Option<[u8; 16]> {
        self.own.is_sampled().then(|| self.own.trace_id().to_bytes())
    }

    /// The `traceparent` to store with the response.
    pub(crate) fn origin(&self) -> Option<String> {
        let trace = self.own.trace_id();
        let span = self.own.span_id();
        self.own.is_sampled().then(|| format!("00-{trace}-{span}-01"))
    }

    /// Links a replay to the executed request.
    pub(crate) fn link_to(&self, origin: &str) {
        let header = HashMap::from([("traceparent".to_owned(), origin.to_owned())]);
        let executed = self.traces.propagator.extract(&header).span().span_context().clone();
        if executed.is_valid() {
            self.span().add_link(executed, Vec::new());
        }
    }

    /// Starts the span of an upstream call, and injects its context into `headers`.
    pub(crate) fn call(
        &self,
        method: &Method,
        upstream: &str,
        headers: &mut HeaderMap,
    ) -> UpstreamSpan {
        let parent = Context::new().with_remote_span_context(self.own.clone());
        let span = SpanBuilder::from_name(method.to_string())
            .with_kind(SpanKind::Client)
            .with_attributes([
                KeyValue::new("http.request.method", method.to_string()),
                KeyValue::new("peer.service", upstream.to_owned()),
            ])
            .start_with_context(&self.traces.tracer, &parent);
        let call_context = Context::new().with_remote_span_context(span.span_context().clone());
        self.traces.propagator.inject_context(&call_context, &mut HeaderInjector(headers));
        UpstreamSpan(span)
    }

    pub(crate) fn end(&self, decision: &Decision) {
        let mut span = self.span();
        if !span.is_recording() {
            return;
        }
        let method = decision.method.as_str();
        if let Some(route) = &decision.route {
            let path = route.matcher.path.to_string();
            span.update_name(format!("{method} {path}"));
            span.set_attribute(KeyValue::new("http.route", path));
            let operation = route.operation.as_str().to_owned();
            span.set_attribute(KeyValue::new("oncegate.operation", operation));
        }
        span.set_attribute(KeyValue::new("http.request.method", method.to_owned()));
        let outcome = decision.outcome.name(decision.is_shadow);
        span.set_attribute(KeyValue::new("oncegate.outcome", outcome));
        if let Some(reason) = decision.reason {
            span.set_attribute(KeyValue::new("oncegate.reason", reason));
        }
        if let Some(identity) = decision.identity {
            span.set_attribute(KeyValue::new("oncegate.identity", identity.short()));
        }
        for (name, value) in &decision.attributes {
            let name = format!("oncegate.attribute.{name}");
            span.set_attribute(KeyValue::new(name, value.clone()));
        }
        set_status_attributes(&mut span, decision.status, 500);
        span.end();
    }
}

/// The span of an upstream call. Dropping it ends the span.
pub(crate) struct UpstreamSpan(Span);

impl UpstreamSpan {
    pub(crate) fn end<B, E>(call: Option<Self>, answered: &Result<Response<B>, E>) {
        if let Some(Self(mut span)) = call {
            let status = answered.as_ref().ok().map(|response| response.status().as_u16());
            set_status_attributes(&mut span, status, 400);
        }
    }
}

/// Records the HTTP status. The span counts as an error if there is no status, or it is at least `error_status_min`.
fn set_status_attributes(span: &mut Span, status: Option<u16>, error_status_min: u16) {
    if let Some(status) = status {
        span.set_attribute(KeyValue::new("http.response.status_code", i64::from(status)));
    }
    if status.is_none_or(|status| status >= error_status_min) {
        let kind = status.map_or_else(|| "no-answer".to_owned(), |status| status.to_string());
        span.set_attribute(KeyValue::new("error.type", kind));
        span.set_status(Status::error(""));
    }
}

/// The exporter's HTTP client. It sends on the gateway's tokio runtime, because the exporter's thread has none.
#[derive(Debug)]
struct OnRuntime {
    client: HyperClient,
    runtime: Handle,
    dropped: Counter,
}

impl HttpClient for OnRuntime {
    fn send_bytes<'a, 'b>(
        &'a self,
        request: Request<Bytes>,
    ) -> BoxFuture<'b, Result<Response<Bytes>, HttpError>>
    where
        'a: 'b,
        Self: 'b,
    {
        let client = self.client.clone();
        let sent = self.runtime.spawn(async move { client.send_bytes(request).await });
        let dropped = self.dropped.clone();
        Box::pin(async move {
            let answered = sent.await?;
            if !answered.as_ref().is_ok_and(|response| response.status().is_success()) {
                dropped.inc();
            }
            answered
        })
    }
}
