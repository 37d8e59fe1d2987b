//! Limits on concurrency and memory for all guarded requests together. A request over a limit is refused before
//! its reservation, and may be retried with the same key.
//!
//! Request bodies and responses each have a memory *budget*. A `Charge` holds some bytes of a
//! budget until it is dropped.
//!
//! The size of a response is known only when its operation has run. So with `overload.memory`, a large response
//! stays in its upstream connection until there is room for it, and no new operation starts meanwhile. The
//! exception is a wait that the gateway causes itself, by parsing responses: a few new operations may then
//! *overtake* the waiting responses.

mod budget;
mod readers;
mod scopes;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oncegate_policy::process;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use self::budget::Budget;
pub(crate) use self::budget::Charge;
use self::readers::Readers;
pub(crate) use self::readers::{Room, content_bytes};
use self::scopes::Scopes;
pub(crate) use self::scopes::{ScopeDigest, scope_digest};

/// A response of up to this size never waits for memory. `overload.max_running` bounds these.
const SMALL_BYTES: usize = 16 << 10;
/// How long a larger response waits for memory. Servers commonly close a connection from which nothing was read
/// for a minute.
const ROOM_TIMEOUT: Duration = Duration::from_secs(30);
/// The most bytes of responses that are being written to the store at a time. Encoding, sealing and sending copy
/// each about six times. The limit also keeps a slow store from timing out on all of them together.
const WRITING_BYTES: usize = 4 << 20;
/// How many operations at a time may overtake responses that wait for memory. Each may add its own response to those.
const OVERTAKING_MAX: usize = 16;

/// The permit to execute one operation.
#[derive(Debug)]
pub(crate) struct ExecutionSlot {
    _running: OwnedSemaphorePermit,
    _overtaking: Option<OwnedSemaphorePermit>,
}

/// The permit to hand one large response to the store.
pub(crate) type WritingTurn = OwnedSemaphorePermit;

#[derive(Debug)]
pub(crate) struct Overload {
    running: Arc<Semaphore>,
    overtaking: Arc<Semaphore>,
    waiting: Semaphore,
    max_wait: Duration,
    bodies: Arc<Budget>,
    responses: Arc<Budget>,
    /// Whether `overload.memory` is set.
    has_one_budget: bool,
    writing: Arc<Semaphore>,
    /// Memory for parsing request bodies, to compute keys and fingerprints.
    pub(crate) request_readers: Readers,
    /// Memory for parsing responses and for protocol plugins, which must not wait behind new requests.
    pub(crate) response_readers: Readers,
    /// Memory for the content of compressed responses, which is held while it waits for `response_readers`.
    pub(crate) response_contents: Readers,
    /// What a recording may keep until it ends.
    pub(crate) recording_bytes: usize,
    pub(crate) scopes: Scopes,
}

impl Overload {
    pub(crate) fn new(settings: &process::Overload) -> Self {
        let responses = Budget::new(settings.answer_memory);
        let share = settings.answer_memory / 8;
        let readers = || Readers::new(settings.memory.map(|_| Arc::clone(&responses)), share);
        Self {
            request_readers: readers(),
            response_readers: readers(),
            response_contents: readers(),
            recording_bytes: share,
            overtaking: Arc::new(Semaphore::new(OVERTAKING_MAX)),
            running: Arc::new(Semaphore::new(settings.max_running)),
            waiting: Semaphore::new(settings.max_waiting),
            max_wait: settings.max_wait,
            bodies: Budget::new(settings.body_memory),
            responses,
            has_one_budget: settings.memory.is_some(),
            writing: Arc::new(Semaphore::new(WRITING_BYTES)),
            scopes: Scopes::new(settings),
        }
    }

    /// Waits for a slot, behind the responses that wait for memory. `None` if the queue is full or the wait
    /// times out. Also `None` while responses exceed their budget, because the response of an execution cannot be refused.
    pub(crate) async fn acquire_slot(&self) -> Option<ExecutionSlot> {
        if let Some(slot) = self.slot_at_once() {
            return Some(slot);
        }
        if self.is_exceeded() {
            return None;
        }
        let _place = self.waiting.try_acquire().ok()?;
        let waiting = async {
            self.responses.after_waiters().await;
            Arc::clone(&self.running).acquire_owned().await
        };
        match Box::pin(timeout(self.max_wait, waiting)).await {
            Ok(running) => Some(ExecutionSlot { _running: running.ok()?, _overtaking: None }),
            Err(_elapsed) => self.slot_at_once(),
        }
    }

    fn slot_at_once(&self) -> Option<ExecutionSlot> {
        let overtaking = match self.responses.has_waiter() || self.is_exceeded() {
            false => None,
            // No response is being parsed, so slow clients or a slow store hold the memory. They may hold it for
            // so long that a new response could not be stored.
            true if !self.response_readers.is_busy() => return None,
            true => Some(Arc::clone(&self.overtaking).try_acquire_owned().ok()?),
        };
        let running = Arc::clone(&self.running).try_acquire_owned().ok()?;
        Some(ExecutionSlot { _running: running, _overtaking: overtaking })
    }

    fn is_exceeded(&self) -> bool {
        let excess = self.responses.excess();
        excess > 0 && excess > self.parsing_bytes()
    }

    /// The bytes of the budget that are in use for parsing. They are soon free again, so they delay large
    /// responses, but cause no request to be refused.
    fn parsing_bytes(&self) -> usize {
        self.request_readers.taken()
            + self.response_readers.taken()
            + self.response_contents.taken()
    }

    /// A buffer for a request body. `declared` is its `Content-Length`.
    pub(crate) fn body(&self, declared: Option<usize>) -> BodyBuffer {
        let declared = declared.unwrap_or_default();
        BodyBuffer { bytes: Vec::new(), declared, charge: self.bodies.charge() }
    }

    /// The memory to keep the decompressed content of a request, if there is plenty.
    pub(crate) fn room_to_keep(&self, bytes: usize) -> Option<Charge> {
        let mut charge = self.bodies.charge();
        (bytes == 0 || charge.try_set_with_reserve(bytes)).then_some(charge)
    }

    /// Charges a replayed body to the budget, or returns `None` if it does not fit. If the budget is
    /// unused, any size fits: otherwise a stored response above the limit could never be replayed.
    pub(crate) fn replay(&self, body: Vec<u8>) -> Option<Bytes> {
        let mut charge = self.charge();
        let fits = charge.try_set(body.capacity())
            || charge.try_set_ignoring(body.capacity(), self.parsing_bytes());
        fits.then(|| Bytes::from_owner(CountedBody { body, _charge: charge }))
    }

    /// Charges the response of an execution to the budget, even beyond the limit.
    pub(crate) fn fresh(&self, body: Bytes) -> Bytes {
        let mut charge = self.charge();
        charge.set(body.len());
        Bytes::from_owner(CountedBody { body, _charge: charge })
    }

    /// An empty charge in the budget for responses.
    pub(crate) fn charge(&self) -> Charge {
        self.responses.charge()
    }

    /// How much of an upstream's response may be read without [`Overload::room_for`].
    pub(crate) fn unasked_bytes(&self) -> usize {
        if self.has_one_budget { SMALL_BYTES } else { usize::MAX }
    }

    /// The memory to read a response of this size, and to keep a copy until it is stored. The last quarter
    /// of the budget is left to [`Overload::room_for`], so those who wait there cannot starve.
    pub(crate) fn room_at_once(&self, bytes: usize) -> Option<Charge> {
        let mut charge = self.charge();
        charge.try_set_with_reserve(2 * bytes).then_some(charge)
    }

    /// Waits for the memory that `room_at_once` describes. `None` after [`ROOM_TIMEOUT`].
    pub(crate) async fn room_for(&self, bytes: usize) -> Option<Charge> {
        timeout(ROOM_TIMEOUT, self.responses.wait_for(2 * bytes)).await.ok()
    }

    /// The longest time in [`Overload::room_for`].
    pub(crate) fn room_timeout(&self) -> Duration {
        if self.has_one_budget { ROOM_TIMEOUT } else { Duration::ZERO }
    }

    /// An empty charge for the copy of a response in shadow mode, or for a recording. Only `overload.memory` bounds those.
    pub(crate) fn optional_charge(&self) -> Option<Charge> {
        self.has_one_budget.then(|| self.charge())
    }

    /// Charges a copy of a response that exists already, even beyond the limit.
    pub(crate) fn copy_of(&self, bytes: usize) -> Option<Charge> {
        (bytes > self.unasked_bytes()).then(|| {
            let mut charge = self.charge();
            charge.set(bytes);
            charge
        })
    }

    /// Waits until a response of this size may be handed to the store. Hold the result during that call.
    pub(crate) async fn writing(&self, bytes: usize) -> Option<WritingTurn> {
        Arc::clone(&self.writing).acquire_many_owned(bytes.min(WRITING_BYTES) as u32).await.ok()
    }
}

/// An unsent response. Dropping it refunds the budget.
struct CountedBody<B> {
    body: B,
    _charge: Charge,
}

impl<B: AsRef<[u8]>> AsRef<[u8]> for CountedBody<B> {
    fn as_ref(&self) -> &[u8] {
        self.body.as_ref()
    }
}

/// A request body in memory. Dropping it refunds the budget.
#[derive(Debug)]
pub(crate) struct BodyBuffer {
    bytes: Vec<u8>,
    declared: usize,
    charge: Charge,
}

impl BodyBuffer {
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Appends a chunk, unless that exceeds the budget. It is copied, because even a chunk of one byte
    /// keeps its whole read buffer alive.
    pub(crate) fn add(&mut self, chunk: &[u8]) -> bool {
        let capacity = self.bytes.capacity();
        let needed = self.bytes.len() + chunk.len();
        if needed > capacity {
            // Trust the declared length only up to four times what has arrived.
            let expected = self.declared.min(needed * 4);
            let grown = if expected >= needed { expected } else { needed.max(capacity * 2) };
            if !self.charge.try_set(grown) {
                return false;
            }
            self.bytes.reserve_exact(grown - self.bytes.len());
        }
        self.bytes.extend_from_slice(chunk);
        true
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for BodyBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A charge in a budget of its own.
    pub(crate) fn stream_charge(limit: usize) -> Charge {
        Budget::new(limit).charge()
    }

    fn overload(max_running: usize, max_waiting: usize, body_memory: usize) -> Overload {
        Overload::new(&limits(max_running, max_waiting, body_memory))
    }

    fn limits(max_running: usize, max_waiting: usize, body_memory: usize) -> process::Overload {
        process::Overload {
            max_running,
            max_waiting,
            max_wait: Duration::from_secs(1),
            memory: None,
            body_memory,
            answer_memory: 100,
            memory_limit: None,
            new_keys_per_second: 0,
            live_keys: 0,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiter_gets_a_slot_and_a_full_queue_refuses() {
        let overload = Arc::new(overload(1, 1, 1));
        let first = overload.acquire_slot().await.expect("a turn");
        let waiting = tokio::spawn({
            let overload = Arc::clone(&overload);
            async move { overload.acquire_slot().await.is_some() }
        });
        tokio::task::yield_now().await;
        assert!(overload.acquire_slot().await.is_none(), "one waits already");
        drop(first);
        assert!(waiting.await.expect("no panic"));
        let held = overload.acquire_slot().await.expect("a turn");
        assert!(overload.acquire_slot().await.is_none(), "no longer than a second");
        drop(held);
        assert!(overload.acquire_slot().await.is_some(), "it recovers");
    }

    #[tokio::test]
    async fn answers_count_until_their_clients_have_them() {
        let overload = overload(1, 0, 1);
        let first = overload.replay(vec![1; 60]).expect("room");
        assert!(overload.replay(vec![2; 41]).is_none());
        // An execution is always answered, but no new one starts.
        let fresh = overload.fresh(Bytes::from_static(&[3; 60]));
        assert!(overload.acquire_slot().await.is_none());
        drop(first);
        assert!(overload.acquire_slot().await.is_some());
        assert!(overload.replay(vec![2; 41]).is_none());
        drop(fresh);
        assert!(overload.replay(vec![2; 41]).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_waits_for_room_and_no_operation_starts_meanwhile() {
        let overload = overload(1, 1, 1);
        let first = overload.room_for(45).await.expect("room");
        let mut second = Box::pin(overload.room_for(10));
        assert!(futures::poll!(&mut second).is_pending());
        assert!(overload.acquire_slot().await.is_none());
        drop(first);
        assert!(second.await.is_some());
        assert!(overload.acquire_slot().await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_room_ends_and_then_blocks_nobody() {
        let overload = overload(1, 0, 1);
        let _unread = overload.replay(vec![1; 90]).expect("room");
        assert!(overload.room_for(10).await.is_none());
        assert!(overload.acquire_slot().await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_of_any_size_gets_room_beside_streams_but_only_one_at_a_time() {
        let overload = overload(1, 0, 1);
        let mut stream = overload.charge();
        assert!(stream.try_set_with_reserve(75) && !overload.charge().try_set_with_reserve(1));
        let huge = overload.room_for(1000).await.expect("room");
        assert!(overload.room_for(1000).await.is_none());
        drop(huge);
        assert!(overload.room_for(1000).await.is_some());
    }

    #[test]
    fn a_response_above_the_limit_is_replayed_when_no_other_is_on_its_way() {
        let overload = overload(1, 0, 1);
        let other = overload.replay(vec![1]).expect("room");
        assert!(overload.replay(vec![2; 101]).is_none());
        drop(other);
        assert_eq!(overload.replay(vec![2; 101]).expect("alone").len(), 101);
        assert!(overload.replay(vec![1]).is_some(), "its room is free again");
    }

    #[test]
    fn bodies_are_held_up_to_the_limit_and_not_one_byte_more() {
        let overload = overload(1, 1, 100);
        let mut one = overload.body(None);
        assert!(one.add(&[1; 60]));
        let mut other = overload.body(None);
        assert!(!other.add(&[2; 41]));
        assert!(other.add(&[2; 40]));
        let (one, copy) = {
            let whole = one.into_bytes();
            (whole.clone(), whole)
        };
        assert_eq!(one.len(), 60);
        drop(one);
        assert!(!overload.body(None).add(&[3]), "the copy is still there");
        drop(copy);
        assert!(overload.body(None).add(&[3; 60]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_operations_and_small_replays_overtake_responses_that_are_parsed() {
        let overload = Overload::new(&process::Overload { memory: Some(101), ..limits(99, 1, 1) });
        let _first = overload.room_for(45).await.expect("room");
        let mut second = Box::pin(overload.room_for(10));
        assert!(futures::poll!(&mut second).is_pending());
        let parsing = overload.response_readers.take(12).await;
        assert!(overload.replay(vec![1; 10]).is_some() && overload.replay(vec![1; 11]).is_none());
        let mut slots = Vec::new();
        while let Some(slot) = overload.acquire_slot().await {
            slots.push(slot);
        }
        assert_eq!(slots.len(), OVERTAKING_MAX);
        drop((slots, parsing));
        tokio::time::advance(readers::PAUSE_MAX).await;
        assert!(overload.acquire_slot().await.is_none());
    }
}
