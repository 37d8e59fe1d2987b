//! What the parts of one connection tell each other: the socket's side knows what has arrived,
//! the service's side which requests run and what was answered.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::task::AtomicWaker;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::refusal::Refusal;
use super::wire::Socket;
use crate::interim::Interims;

/// How long a connection that was busy is left alone. There may be thousands of them.
pub(super) const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Debug)]
pub(super) struct Conversation {
    /// Requests so far.
    begun: AtomicU64,
    /// Requests whose answer has not been taken whole.
    running: AtomicUsize,
    /// Waits until none runs.
    keeper: AtomicWaker,
    /// The request that runs has no answer yet, not even its beginning.
    awaited: AtomicBool,
    /// A head has begun to arrive.
    arriving: AtomicBool,
    /// When the last answer ended.
    quiet_since: Mutex<Instant>,
    /// The client has been quiet, and its stream is to be put aside.
    rests: AtomicBool,
    aside: Mutex<Option<Box<dyn Socket>>>,
    /// What is not taken, and after how many requests it came.
    refusal: OnceLock<(u64, Refusal)>,
    /// Why the body under way cannot be read to its end.
    broken_body: OnceLock<Refusal>,
    /// The answer to an upgrade: one of the three below.
    decision: AtomicU8,
    reader: AtomicWaker,
    /// What is said ahead of the answer.
    pub(super) interims: Arc<Interims>,
    /// Requests that the client took back within the minute that began then.
    resets: Mutex<(Instant, usize)>,
    /// The connection has had its share: it ends after what runs.
    pub(super) enough: Notify,
    /// The client wastes our time: the connection ends now.
    pub(super) abused: Notify,
}

const OPEN: u8 = 0;
const DECLINED: u8 = 1;
const UPGRADED: u8 = 2;

impl Conversation {
    pub(super) fn new() -> Arc<Self> {
        let now = Instant::now();
        Arc::new(Self {
            begun: AtomicU64::new(0),
            running: AtomicUsize::new(0),
            keeper: AtomicWaker::new(),
            awaited: AtomicBool::new(false),
            arriving: AtomicBool::new(false),
            quiet_since: Mutex::new(now),
            rests: AtomicBool::new(false),
            aside: Mutex::default(),
            refusal: OnceLock::new(),
            broken_body: OnceLock::new(),
            decision: AtomicU8::new(OPEN),
            reader: AtomicWaker::new(),
            interims: Arc::default(),
            resets: Mutex::new((now, 0)),
            enough: Notify::new(),
            abused: Notify::new(),
        })
    }

    /// A request begins. Returns its number, from 1 on, and what lasts until its answer was taken.
    pub(super) fn begin(self: &Arc<Self>) -> (u64, Running) {
        self.running.fetch_add(1, Ordering::Relaxed);
        self.rests.store(false, Ordering::Relaxed);
        let number = self.begun.fetch_add(1, Ordering::Relaxed) + 1;
        (number, Running(Arc::clone(self)))
    }

    /// Whether an answer is awaited, or not any more, since it begins.
    pub(super) fn awaiting(&self, awaited: bool) {
        self.awaited.store(awaited, Ordering::Relaxed);
    }

    /// See [`Conversation::awaiting`].
    pub(super) fn is_awaited(&self) -> bool {
        self.awaited.load(Ordering::Relaxed)
    }

    /// Whether something is still to be said to the client, of which so many heads have arrived. The
    /// reader is woken when that may have changed.
    pub(super) fn is_owed(&self, heads: u64, cx: &Context<'_>) -> bool {
        self.reader.register(cx.waker());
        self.begun() != heads || self.is_running()
    }

    /// How many requests there were.
    pub(super) fn begun(&self) -> u64 {
        self.begun.load(Ordering::Relaxed)
    }

    /// Whether a head has begun to arrive, or not any more.
    pub(super) fn arriving(&self, arriving: bool) {
        self.arriving.store(arriving, Ordering::Relaxed);
    }

    /// Whether the client is owed something: an answer, or the end of what it is sending.
    fn is_busy(&self) -> bool {
        self.is_running() || self.arriving.load(Ordering::Relaxed)
    }

    /// Whether a request runs.
    pub(super) fn is_running(&self) -> bool {
        self.running.load(Ordering::Relaxed) > 0
    }

    /// Ready when no request runs. For one waiter.
    pub(super) fn poll_answered(&self, cx: &Context<'_>) -> Poll<()> {
        self.keeper.register(cx.waker());
        if self.is_running() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// When to look whether it has been idle for so long; `None` when it has.
    pub(super) fn idle_until(&self, limit: Duration) -> Option<Instant> {
        let now = Instant::now();
        if self.is_busy() {
            return Some(now + limit.max(LOOK_AGAIN));
        }
        let since = *self.quiet_since.lock().unwrap_or_else(PoisonError::into_inner);
        Some(since + limit).filter(|until| *until > now)
    }

    /// The connection is to rest as soon as nothing is under way.
    pub(super) fn rest(&self) {
        self.rests.store(true, Ordering::Relaxed);
    }

    /// See [`Conversation::rest`]. So many heads have arrived: a request may have no service yet.
    pub(super) fn is_to_rest(&self, heads: u64) -> bool {
        self.rests.load(Ordering::Relaxed) && self.begun() == heads && !self.is_busy()
    }

    /// Keeps the stream of a connection that rests, which the library takes for closed.
    pub(super) fn put_aside(&self, stream: Option<Box<dyn Socket>>) {
        *self.aside.lock().unwrap_or_else(PoisonError::into_inner) = stream;
    }

    /// The stream, if the connection rests.
    pub(super) fn rested(&self) -> Option<Box<dyn Socket>> {
        self.aside.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// The head after `before` requests is not taken. The connection's last word.
    pub(super) fn refuse(&self, before: u64, refusal: Refusal) {
        // There is one, since nothing is read after it.
        let _ = self.refusal.set((before, refusal));
    }

    /// Why the request of this number is refused, if it is.
    pub(super) fn refusal(&self, number: u64) -> Option<Refusal> {
        self.refusal.get().filter(|(before, _)| before + 1 == number).map(|(_, refusal)| *refusal)
    }

    /// The body under way breaks a rule. Nothing is read after it.
    pub(super) fn break_body(&self, refusal: Refusal) {
        let _ = self.broken_body.set(refusal);
    }

    /// See [`Conversation::break_body`].
    pub(super) fn broken_body(&self) -> Option<Refusal> {
        self.broken_body.get().copied()
    }

    /// A request for another protocol was answered.
    pub(super) fn decide(&self, upgraded: bool) {
        self.decision.store(if upgraded { UPGRADED } else { DECLINED }, Ordering::Release);
        self.reader.wake();
    }

    /// How a request for another protocol was answered.
    pub(super) fn poll_decision(&self, cx: &Context<'_>) -> Poll<bool> {
        self.reader.register(cx.waker());
        match self.decision.swap(OPEN, Ordering::Acquire) {
            OPEN => Poll::Pending,
            decision => Poll::Ready(decision == UPGRADED),
        }
    }

    /// The client took a request back before it was answered.
    pub(super) fn taken_back(&self, limit: usize) {
        const WINDOW: Duration = Duration::from_secs(60);
        let mut resets = self.resets.lock().unwrap_or_else(PoisonError::into_inner);
        if resets.0.elapsed() > WINDOW {
            *resets = (Instant::now(), 0);
        }
        resets.1 += 1;
        if resets.1 > limit {
            self.abused.notify_one();
        }
    }
}

/// A request that has not been answered whole.
#[derive(Debug)]
pub(super) struct Running(Arc<Conversation>);

impl Drop for Running {
    fn drop(&mut self) {
        *self.0.quiet_since.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        if self.0.running.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.keeper.wake();
        }
        self.0.reader.wake();
    }
}
