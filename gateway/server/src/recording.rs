//! Requests as they come, for those who write plugins: an operator asks for them (`oncegate record`),
//! and gets them as lines that `oncegate plugin run` reads.
//!
//! The gateway keeps nothing of them. Each request is handed to whoever asked, who is never waited
//! for. What is secret in it has been replaced before it leaves the gateway: see [`secrets`].

mod line;
mod secrets;
mod stand_ins;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use http::response::Parts;
use oncegate_core::Key;
use oncegate_plugin_host::{Answer, Request};
use oncegate_policy::Route;
use tokio::sync::mpsc;

pub(crate) use self::line::Scribe;
use crate::generation::Generation;

/// Requests that wait to be written down. Further ones are left out.
const WAITING_MAX: usize = 256;
/// The bodies of all of them together.
const WAITING_BYTES_MAX: usize = 16 << 20;

/// The recording that runs, if one does.
#[derive(Default)]
pub(crate) struct Recordings {
    is_taken: AtomicBool,
    current: ArcSwapOption<Recorder>,
}

/// Where requests are handed to.
struct Recorder {
    /// The only operation that is wanted.
    operation: Option<String>,
    tell: mpsc::Sender<Arc<Seen>>,
    waiting_bytes: AtomicUsize,
    /// Requests that found no room.
    left_out: AtomicU64,
}

/// Requests that wait to be written down.
pub(crate) struct Waiting {
    recorder: Arc<Recorder>,
    seen: mpsc::Receiver<Arc<Seen>>,
}

impl Waiting {
    /// The next one.
    pub(crate) async fn next(&mut self) -> Option<Arc<Seen>> {
        let seen = self.seen.recv().await?;
        self.recorder.waiting_bytes.fetch_sub(seen.bytes(), Ordering::Relaxed);
        Some(seen)
    }
}

/// What was seen of one request.
pub(crate) struct Seen {
    generation: Arc<Generation>,
    route: Arc<Route>,
    /// A copy, so that it does not keep the parsed body of the original in memory.
    request: Request,
    key: OnceLock<Key>,
    answer: OnceLock<Answer>,
    probe: OnceLock<Answer>,
}

impl Seen {
    /// The bodies that it holds.
    fn bytes(&self) -> usize {
        let answer = self.answer.get().and_then(|answer| answer.body.as_ref());
        self.request.body.len() + answer.map_or(0, Bytes::len)
    }
}

/// A request on its way. It is handed over when its last step lets go of it.
pub(crate) struct Draft {
    recorder: Arc<Recorder>,
    seen: Arc<Seen>,
}

impl Draft {
    /// The key that it turned out to have.
    pub(crate) fn found(&self, key: &Key) {
        let _ = self.seen.key.set(key.clone());
    }

    /// The upstream's answer to it; without a body where that is not kept.
    pub(crate) fn answered(&self, head: &Parts, body: Option<&Bytes>) {
        let _ = self.seen.answer.set(answer_of(head, body));
    }

    /// For what the upstream says of its key.
    pub(crate) fn probed(&self) -> Probed {
        Probed(Arc::downgrade(&self.seen))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        let Recorder { tell, waiting_bytes, left_out, .. } = &*self.recorder;
        let bytes = self.seen.bytes();
        let is_room =
            waiting_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= WAITING_BYTES_MAX;
        if !is_room || tell.try_send(Arc::clone(&self.seen)).is_err() {
            waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
            left_out.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Takes the answer to a probe, as long as its request is followed.
#[derive(Clone, Default)]
pub(crate) struct Probed(Weak<Seen>);

impl Probed {
    pub(crate) fn answered(&self, head: &Parts, body: Option<&Bytes>) {
        if let Some(seen) = self.0.upgrade() {
            let _ = seen.probe.set(answer_of(head, body));
        }
    }
}

fn answer_of(head: &Parts, body: Option<&Bytes>) -> Answer {
    let (status, headers) = (head.status.as_u16(), head.headers.clone());
    Answer { status, headers, body: body.cloned(), ..Answer::default() }
}

impl Recordings {
    /// Begins one, unless another one runs.
    pub(crate) fn begin(&self, operation: Option<String>) -> Option<Waiting> {
        if self.is_taken.swap(true, Ordering::AcqRel) {
            return None;
        }
        let (tell, seen) = mpsc::channel(WAITING_MAX);
        let (waiting_bytes, left_out) = (AtomicUsize::new(0), AtomicU64::new(0));
        let recorder = Arc::new(Recorder { operation, tell, waiting_bytes, left_out });
        self.current.store(Some(Arc::clone(&recorder)));
        Some(Waiting { recorder, seen })
    }

    /// Ends the one that [`Recordings::begin`] began. Says how many requests it has left out.
    pub(crate) fn end(&self) -> u64 {
        let ended = self.current.swap(None);
        self.is_taken.store(false, Ordering::Release);
        ended.map_or(0, |recorder| recorder.left_out.load(Ordering::Relaxed))
    }

    /// Follows a request, if somebody wants it.
    pub(crate) fn follow(
        &self,
        generation: &Arc<Generation>,
        route: &Arc<Route>,
        request: &Request,
    ) -> Option<Box<Draft>> {
        let current = self.current.load();
        let recorder = current.as_ref()?;
        let operation = route.operation.as_str();
        if recorder.operation.as_deref().is_some_and(|wanted| wanted != operation) {
            return None;
        }
        let seen = Seen {
            generation: Arc::clone(generation),
            route: Arc::clone(route),
            request: request.with_route(&request.route),
            key: OnceLock::new(),
            answer: OnceLock::new(),
            probe: OnceLock::new(),
        };
        Some(Box::new(Draft { recorder: Arc::clone(recorder), seen: Arc::new(seen) }))
    }
}
