//! Collects what is counted, logged and traced for one request. Steps that continue after a
//! disconnect also write to it.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use http::request::Parts;
use oncegate_core::{Fence, Identity};
use oncegate_policy::routes::Route;

use crate::telemetry::metrics::{KeyMisuse, OperationMetrics, TimedStep};
use crate::telemetry::protected_endpoints::Endpoint;
use crate::telemetry::traces::{Trace, UpstreamSpan};

/// The telemetry of one request.
pub(crate) struct Telemetry {
    pub(crate) started: Instant,
    pub(crate) trace: Option<Trace>,
    found: OnceLock<(Arc<Route>, Arc<OperationMetrics>)>,
    endpoint: OnceLock<Endpoint>,
    identity: OnceLock<Identity>,
    is_protected_without_caller: AtomicBool,
    key_without_caller: OnceLock<String>,
    attributes: OnceLock<Vec<(String, String)>>,
    /// 0 until the request is sent upstream.
    fence: AtomicU64,
    /// The duration of each step, in microseconds plus one. 0 means that the step did not run.
    steps: [AtomicU32; TimedStep::ALL.len()],
    has_ended: AtomicBool,
    is_credential_blamed: AtomicBool,
}

impl Telemetry {
    pub(crate) fn new(trace: Option<Trace>) -> Self {
        Self {
            started: Instant::now(),
            trace,
            found: OnceLock::new(),
            endpoint: OnceLock::new(),
            identity: OnceLock::new(),
            is_protected_without_caller: AtomicBool::new(false),
            key_without_caller: OnceLock::new(),
            attributes: OnceLock::new(),
            fence: AtomicU64::new(0),
            steps: Default::default(),
            has_ended: AtomicBool::new(false),
            is_credential_blamed: AtomicBool::new(false),
        }
    }

    /// Notes that the authentication service fails for this credential, and works for others.
    pub(crate) fn blame_credential(&self) {
        self.is_credential_blamed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_credential_blamed(&self) -> bool {
        self.is_credential_blamed.load(Ordering::Relaxed)
    }

    /// Called once, by the route step.
    pub(crate) fn set_route(&self, route: &Arc<Route>, metrics: Arc<OperationMetrics>) {
        let _ = self.found.set((Arc::clone(route), metrics));
    }

    pub(crate) fn route(&self) -> Option<&Arc<Route>> {
        self.found.get().map(|(route, _)| route)
    }

    pub(crate) fn metrics(&self) -> Option<&OperationMetrics> {
        self.found.get().map(|(_, metrics)| &**metrics)
    }

    /// Counts a sign that the client uses keys wrongly.
    pub(crate) fn key_misused(&self, how: KeyMisuse) {
        if let Some(metrics) = self.metrics() {
            metrics.key_misused(how);
        }
    }

    /// Called by the route step, for a write that a guarded route enforces.
    pub(crate) fn set_endpoint(&self, endpoint: Endpoint) {
        let _ = self.endpoint.set(endpoint);
    }

    pub(crate) fn endpoint(&self) -> Option<Endpoint> {
        self.endpoint.get().copied()
    }

    pub(crate) fn set_identity(&self, identity: Identity) {
        let _ = self.identity.set(identity);
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        self.identity.get().copied()
    }

    /// Notes that the request is protected by its key alone.
    pub(crate) fn set_protected_without_caller(&self) {
        self.is_protected_without_caller.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_protected_without_caller(&self) -> bool {
        self.is_protected_without_caller.load(Ordering::Relaxed)
    }

    /// Keeps the key of a request that gets no identity, to recognise its retry. It is never shown.
    pub(crate) fn set_key_without_caller(&self, key: String) {
        let _ = self.key_without_caller.set(key);
    }

    pub(crate) fn key_without_caller(&self) -> Option<&str> {
        self.key_without_caller.get().map(String::as_str)
    }

    /// Only the first call counts. That is usually from the plugin that found the key.
    pub(crate) fn set_attributes(&self, attributes: &[(String, String)]) {
        let _ = self.attributes.set(attributes.to_vec());
    }

    pub(crate) fn attributes(&self) -> &[(String, String)] {
        self.attributes.get().map(Vec::as_slice).unwrap_or_default()
    }

    pub(crate) fn set_fence(&self, fence: Fence) {
        self.fence.store(fence.0, Ordering::Relaxed);
    }

    pub(crate) fn fence(&self) -> Option<u64> {
        Some(self.fence.load(Ordering::Relaxed)).filter(|fence| *fence > 0)
    }

    /// The client has its response, or has disconnected.
    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    /// Whether a step that still runs has no client for its reply.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }

    /// Starts the span of an upstream call, and adds its trace context to the headers.
    pub(crate) fn start_upstream_span(&self, parts: &mut Parts) -> Option<UpstreamSpan> {
        let upstream = &self.route()?.upstream.name;
        Some(self.trace.as_ref()?.call(&parts.method, upstream, &mut parts.headers))
    }

    /// Measures a step that began at `since`, whatever its result. Moves `since` to its end, where the
    /// next step begins.
    ///
    /// The caller pins the step: an async function that takes a future by value reserves space for it twice, and
    /// the future of a step has a size of kilobytes.
    pub(crate) async fn timed<T>(
        &self,
        step: TimedStep,
        since: &mut Instant,
        work: Pin<&mut impl Future<Output = T>>,
    ) -> T {
        let done = work.await;
        let began = std::mem::replace(since, Instant::now());
        let took = *since - began;
        if let Some(metrics) = self.metrics() {
            metrics.step_ended(step, took);
        }
        let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        self.steps[step as usize].store(micros.saturating_add(1), Ordering::Relaxed);
        done
    }

    /// The durations, indexed by [`TimedStep`].
    pub(crate) fn steps(&self) -> [Option<Duration>; TimedStep::ALL.len()] {
        TimedStep::ALL.map(|step| {
            let micros = self.steps[step as usize].load(Ordering::Relaxed).checked_sub(1)?;
            Some(Duration::from_micros(micros.into()))
        })
    }
}
