//! Records incoming requests for plugin authors. `oncegate record` gets them as lines that `oncegate
//! plugin run` reads.
//!
//! The gateway stores none of them, and never waits for the reader. Secrets are replaced before a line
//! leaves the gateway: see [`redact`].

mod line;
mod placeholders;
mod redact;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use http::response::Parts;
use oncegate_core::Key;
use oncegate_plugin_host::{Request, Response};
use oncegate_policy::routes::Route;
use tokio::sync::mpsc;

pub(crate) use self::line::LineWriter;
use crate::generation::Generation;

/// The length of the queue. Further requests are dropped.
const QUEUE_MAX: usize = 256;
/// The limit for all queued bodies together.
const QUEUE_BYTES_MAX: usize = 16 << 20;

/// The recording that runs, if one does.
#[derive(Default)]
pub(crate) struct Recordings {
    is_taken: AtomicBool,
    current: ArcSwapOption<Recorder>,
}

/// The sending end of the queue.
struct Recorder {
    /// Records only this operation.
    operation: Option<String>,
    sender: mpsc::Sender<Arc<Capture>>,
    queued_bytes: AtomicUsize,
    /// Requests dropped because the queue was full.
    left_out: AtomicU64,
}

/// The receiving end of the queue.
pub(crate) struct CaptureQueue {
    recorder: Arc<Recorder>,
    receiver: mpsc::Receiver<Arc<Capture>>,
}

impl CaptureQueue {
    pub(crate) async fn next(&mut self) -> Option<Arc<Capture>> {
        let capture = self.receiver.recv().await?;
        self.recorder.queued_bytes.fetch_sub(capture.bytes(), Ordering::Relaxed);
        Some(capture)
    }
}

/// One recorded request.
pub(crate) struct Capture {
    generation: Arc<Generation>,
    route: Arc<Route>,
    /// A copy, so that it does not keep the parsed body of the original in memory.
    request: Request,
    key: OnceLock<Key>,
    response: OnceLock<Response>,
    probe: OnceLock<Response>,
}

impl Capture {
    /// The size of its bodies.
    fn bytes(&self) -> usize {
        let response = self.response.get().and_then(|response| response.body.as_ref());
        self.request.body.len() + response.map_or(0, Bytes::len)
    }
}

/// The capture of a running request. Dropping it puts it into the queue.
pub(crate) struct PendingCapture {
    recorder: Arc<Recorder>,
    capture: Arc<Capture>,
}

impl PendingCapture {
    pub(crate) fn set_key(&self, key: &Key) {
        let _ = self.capture.key.set(key.clone());
    }

    /// `body` is `None` if the response's body is not kept.
    pub(crate) fn set_response(&self, head: &Parts, body: Option<&Bytes>) {
        let _ = self.capture.response.set(response_of(head, body));
    }

    pub(crate) fn probe_capture(&self) -> ProbeCapture {
        ProbeCapture(Arc::downgrade(&self.capture))
    }
}

impl Drop for PendingCapture {
    fn drop(&mut self) {
        let Recorder { sender, queued_bytes, left_out, .. } = &*self.recorder;
        let bytes = self.capture.bytes();
        let is_room = queued_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= QUEUE_BYTES_MAX;
        if !is_room || sender.try_send(Arc::clone(&self.capture)).is_err() {
            queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
            left_out.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Adds a probe's response to a capture, if that still exists.
#[derive(Clone, Default)]
pub(crate) struct ProbeCapture(Weak<Capture>);

impl ProbeCapture {
    pub(crate) fn set_response(&self, head: &Parts, body: Option<&Bytes>) {
        if let Some(capture) = self.0.upgrade() {
            let _ = capture.probe.set(response_of(head, body));
        }
    }
}

fn response_of(head: &Parts, body: Option<&Bytes>) -> Response {
    let status = head.status.as_u16();
    let headers = head.headers.clone();
    Response { status, headers, body: body.cloned(), ..Response::default() }
}

impl Recordings {
    /// Starts a recording, unless one is running.
    pub(crate) fn begin(&self, operation: Option<String>) -> Option<CaptureQueue> {
        if self.is_taken.swap(true, Ordering::AcqRel) {
            return None;
        }
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        let queued_bytes = AtomicUsize::new(0);
        let left_out = AtomicU64::new(0);
        let recorder = Arc::new(Recorder { operation, sender, queued_bytes, left_out });
        self.current.store(Some(Arc::clone(&recorder)));
        Some(CaptureQueue { recorder, receiver })
    }

    pub(crate) fn is_running(&self) -> bool {
        self.is_taken.load(Ordering::Relaxed)
    }

    /// Ends the recording. Returns the number of dropped requests.
    pub(crate) fn end(&self) -> u64 {
        let ended = self.current.swap(None);
        self.is_taken.store(false, Ordering::Release);
        ended.map_or(0, |recorder| recorder.left_out.load(Ordering::Relaxed))
    }

    /// Starts to capture a request, if a recording selects it.
    pub(crate) fn start_capture(
        &self,
        generation: &Arc<Generation>,
        route: &Arc<Route>,
        request: &Request,
    ) -> Option<Box<PendingCapture>> {
        let current = self.current.load();
        let recorder = current.as_ref()?;
        let operation = route.operation.as_str();
        if recorder.operation.as_deref().is_some_and(|wanted| wanted != operation) {
            return None;
        }
        let capture = Capture {
            generation: Arc::clone(generation),
            route: Arc::clone(route),
            request: request.with_route(&request.route),
            key: OnceLock::new(),
            response: OnceLock::new(),
            probe: OnceLock::new(),
        };
        Some(Box::new(PendingCapture {
            recorder: Arc::clone(recorder),
            capture: Arc::new(capture),
        }))
    }
}
