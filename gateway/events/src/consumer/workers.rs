//! The worker tasks of a Kafka consumer. They take entries from the `RecordQueue`, and deliver them.
//!
//! An entry is a record, or a *gap*: records that a full queue has dropped, and that must be read again. A worker
//! takes the next entry as soon as it finishes one, so no other task has to be woken.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::deliver::{Delivery, Step};
use super::flow::{FlowControl, ReadState};
use super::queue::{Entry, Gap, OrderingKey, RecordQueue, Work};
use super::reread::Rereader;
use crate::kafka::{ReadError, Record};
use crate::metrics::{JobMetrics, Outcome};
use crate::progress::Progress;
use crate::settings::Consumer;

/// How often a new record is tried while all others fail.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after a gap could not be read.
const REREAD_DELAY: Duration = Duration::from_secs(5);

/// The state that the workers share with the reading task.
pub(super) struct Workers {
    delivery: Arc<Delivery>,
    rereader: Arc<Rereader>,
    /// To avoid a deadlock, lock `state` first if both are needed.
    progress: Arc<Mutex<Progress>>,
    job: JobMetrics,
    state: Mutex<WorkerState>,
    /// Notified when a worker finds no next record, if the reading task waits for that.
    idle: Notify,
}

struct WorkerState {
    queue: RecordQueue,
    flow: FlowControl,
    notify_when_idle: bool,
    next_probe: Instant,
    /// Delivered records that the metrics do not have yet.
    done: usize,
    /// The fatal error that stopped the workers.
    stopped: Option<String>,
}

impl Workers {
    /// At most `in_flight` workers run at a time.
    pub(super) fn new(
        consumer: &Arc<Consumer>,
        delivery: Arc<Delivery>,
        progress: Arc<Mutex<Progress>>,
        job: JobMetrics,
    ) -> Arc<Self> {
        let state = Mutex::new(WorkerState {
            // The queue gets three quarters of the memory. The rest is for the Kafka clients.
            queue: RecordQueue::new(consumer.in_flight, consumer.memory / 4 * 3),
            flow: FlowControl::default(),
            notify_when_idle: false,
            next_probe: Instant::now(),
            done: 0,
            stopped: None,
        });
        let rereader = Rereader::new(Arc::clone(consumer));
        Arc::new(Self { delivery, rereader, progress, job, state, idle: Notify::new() })
    }

    fn state(&self) -> MutexGuard<'_, WorkerState> {
        self.state.lock()
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    /// Queues a record, and starts a worker if one may run. Returns whether to read more.
    pub(super) fn take(self: &Arc<Self>, record: Record) -> bool {
        self.delivery.notice(&record);
        let mut state = self.state();
        state.queue.take(record, &mut self.progress());
        state.flow.has_read();
        self.start_workers(&mut state);
        !state.queue.is_busy() && !state.queue.is_full()
    }

    /// Keeps failing records from holding up others. Call it regularly.
    pub(super) fn unblock(self: &Arc<Self>) {
        let mut state = self.state();
        state.queue.make_gaps(&mut self.progress());
        if Instant::now() >= state.next_probe && !self.delivery.stop.is_cancelled() {
            state.next_probe = Instant::now() + PROBE_INTERVAL;
            if let Some(work) = state.queue.probe() {
                tokio::spawn(Arc::clone(self).work(work));
            }
        }
    }

    fn begin(&self, state: &mut WorkerState) -> Option<Work> {
        if self.delivery.stop.is_cancelled() { None } else { state.queue.begin() }
    }

    fn start_workers(self: &Arc<Self>, state: &mut WorkerState) {
        while let Some(work) = self.begin(state) {
            tokio::spawn(Arc::clone(self).work(work));
        }
    }

    async fn work(self: Arc<Self>, first: Work) {
        let mut next = Some(first);
        while let Some(Work { ordering_key, entry }) = next {
            match entry {
                Entry::Record(mut queued) => {
                    let step = self.delivery.step(&mut queued, &self.progress).await;
                    self.end(Work { ordering_key, entry: Entry::Record(queued) }, step);
                }
                Entry::Gap(gap) => self.fill(ordering_key, gap).await,
            }
            next = self.next();
        }
    }

    /// The next entry for a worker that has finished one.
    fn next(self: &Arc<Self>) -> Option<Work> {
        let mut state = self.state();
        let next = self.begin(&mut state);
        match next {
            Some(_) => self.start_workers(&mut state),
            None if state.notify_when_idle || state.stopped.is_some() => self.idle.notify_one(),
            None => {}
        }
        next
    }

    /// Reads the records of a gap again, and puts them back into the queue.
    async fn fill(self: &Arc<Self>, ordering_key: OrderingKey, gap: Gap) {
        if !self.progress().is_current(&gap.ticket) {
            return self.state().queue.abandon(Work { ordering_key, entry: Entry::Gap(gap) });
        }
        let step = match self.rereader.read(&gap).await {
            Ok((records, next)) => {
                return self.state().queue.fill(
                    ordering_key,
                    gap,
                    records,
                    next,
                    &mut self.progress(),
                );
            }
            Err(ReadError::Transient(reason)) => {
                tracing::warn!(
                    consumer = self.job.name,
                    "waiting records were not read again: {reason}"
                );
                Step::Wait(REREAD_DELAY)
            }
            Err(ReadError::Fatal(reason)) => Step::Stop { has_letter: false, reason },
            Err(ReadError::Lost(reason)) => {
                self.job.count_loss();
                Step::Stop { has_letter: false, reason }
            }
        };
        self.end(Work { ordering_key, entry: Entry::Gap(gap) }, step);
    }

    /// Notes the outcome of a step. A record is finished, so that its offset may be committed, only if it was
    /// delivered, skipped, or written as a dead letter.
    fn end(self: &Arc<Self>, work: Work, step: Step) {
        let mut state = self.state();
        let is_finished = match step {
            Step::Done => {
                state.done += 1;
                state.queue.has_delivered();
                true
            }
            Step::Skipped => true,
            Step::DeadLetter => {
                self.job.count(Outcome::parked, 1);
                true
            }
            Step::Wait(delay) => {
                self.job.count(Outcome::failed, 1);
                if !self.progress().is_current(work.entry.ticket()) {
                    return state.queue.abandon(work);
                }
                state.queue.suspend(work.ordering_key);
                return self.retry_after(delay, work);
            }
            Step::Revoked => return state.queue.abandon(work),
            Step::Interrupted => false,
            Step::Stop { has_letter, reason } => {
                state.stopped.get_or_insert(reason);
                self.delivery.stop.cancel();
                has_letter
            }
        };
        if is_finished {
            self.progress().finish(work.entry.ticket());
        }
        state.queue.end(work);
    }

    fn retry_after(self: &Arc<Self>, delay: Duration, work: Work) {
        let workers = Arc::clone(self);
        tokio::spawn(async move {
            sleep(delay).await;
            let mut state = workers.state();
            state.queue.retry(work);
            workers.start_workers(&mut state);
        });
    }

    /// Stops after a fatal error: running attempts finish, and no more start.
    pub(super) fn stop(&self, reason: String) {
        self.state().stopped.get_or_insert(reason);
        self.delivery.stop.cancel();
    }

    pub(super) fn has_failed(&self) -> bool {
        self.state().stopped.is_some()
    }

    /// The fatal error, if there was one.
    pub(super) fn reason(&self) -> Option<String> {
        self.state().stopped.clone()
    }

    pub(super) fn are_idle(&self) -> bool {
        self.state().queue.running == 0
    }

    /// What the reading task should do next.
    pub(super) fn reading(&self, is_stopping: bool) -> ReadState {
        let mut state = self.state();
        let WorkerState { queue, flow, notify_when_idle, .. } = &mut *state;
        let reading = flow.next(queue, is_stopping, Instant::now());
        *notify_when_idle = is_stopping || matches!(reading, ReadState::WaitingUntil(_));
        reading
    }

    /// Waits until a worker is idle. Workers signal that only while reading waits, or when
    /// stopping.
    pub(super) async fn idle(&self) {
        self.idle.notified().await;
    }

    /// Updates the metrics in a batch. Doing so for each record would cost more than queueing it.
    pub(super) fn report(&self) {
        let mut state = self.state();
        let done = mem::take(&mut state.done);
        let running = state.queue.running;
        drop(state);
        self.job.count(Outcome::done, done);
        self.job.set_in_flight(running);
    }
}
