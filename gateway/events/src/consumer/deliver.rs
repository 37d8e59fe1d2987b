//! One step in the delivery of a record: an attempt, or its dead letter.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::dead_letters::DeadLetterWriter;
use super::effect::Effect;
use super::identify::identify;
use super::letter::{is_receipt, was_written_by};
use super::queue::QueuedRecord;
use crate::backoff::backoff;
use crate::blame::{Blame, Decision};
use crate::gateway_client::LEARNING_TIME;
use crate::kafka::{Record, WriteError};
use crate::log_rate_limit::LogRateLimit;
use crate::metrics::Contact;
use crate::settings::{Consumer, Tombstones};
use crate::verdict::Verdict;

#[derive(Debug)]
pub(super) enum Step {
    /// It has had its effect.
    Done,
    /// It is no event for this consumer.
    Skipped,
    /// It was written to the dead-letter topic.
    DeadLetter,
    /// It has failed. The next step is due after this time.
    Wait(Duration),
    /// The consumer is stopping. The record will be read again.
    Interrupted,
    /// No record can be delivered.
    Stop { is_done: bool, reason: String },
}

/// What all records of a consumer share.
pub(super) struct Delivery {
    consumer: Arc<Consumer>,
    pub(super) effect: Effect,
    dead_letters: DeadLetterWriter,
    blame: Blame,
    /// With the destination.
    pub(super) contact: Contact,
    /// Fires when no new attempt may begin.
    pub(super) stop: CancellationToken,
    has_seen_an_id: AtomicBool,
    warnings: Mutex<LogRateLimit>,
}

impl Delivery {
    pub(super) fn new(
        consumer: Arc<Consumer>,
        contact: Contact,
        stop: &CancellationToken,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            effect: Effect::new(&consumer, LEARNING_TIME)?,
            dead_letters: DeadLetterWriter::new(Arc::clone(&consumer)),
            consumer,
            blame: Blame::default(),
            contact,
            stop: stop.child_token(),
            has_seen_an_id: AtomicBool::new(false),
            warnings: Mutex::default(),
        })
    }

    /// Looks at a record when it is read. Its id shows that the settings fit the topic, even while
    /// it waits behind a record without one.
    pub(super) fn notice(&self, record: &Record) {
        if !self.has_seen_an_id.load(Ordering::Relaxed)
            && identify(&self.consumer.identity, record).is_ok()
        {
            self.has_seen_an_id.store(true, Ordering::Relaxed);
        }
    }

    pub(super) async fn step(&self, queued: &mut QueuedRecord) -> Step {
        if self.is_skipped(&queued.record) {
            return Step::Skipped;
        }
        while !self.stop.is_cancelled() {
            if let Some(reason) = &queued.refusal {
                return match self.set_aside(&queued.record, reason).await {
                    Ok(()) => Step::DeadLetter,
                    Err(WriteError::Fatal(reason)) => Step::Stop { is_done: false, reason },
                    Err(error) => {
                        let both = format!(
                            "no dead letter yet: {error}. The record was refused: {reason}"
                        );
                        self.failed(queued, backoff(queued.failures), &both)
                    }
                };
            }
            let decision = self.attempt(queued).await;
            let noted = |reason| queued.doubt.noted(Some(reason)).unwrap_or_default();
            match decision {
                Decision::Done => return Step::Done,
                Decision::SetAside(reason) => queued.refusal = Some(noted(reason)),
                Decision::Stop(reason) => return Step::Stop { is_done: false, reason },
                Decision::SetAsideAndStop(reason) => {
                    return self.set_aside_and_stop(&queued.record, noted(reason)).await;
                }
                Decision::Wait(delay, reason) => return self.failed(queued, delay, &reason),
                // The service is working on it, so it keeps its place among those in flight.
                Decision::Running(delay) => drop(self.stop.run_until_cancelled(sleep(delay)).await),
            }
        }
        Step::Interrupted
    }

    /// The record is finished even without its letter, because it would run again at each startup.
    async fn set_aside_and_stop(&self, record: &Record, reason: String) -> Step {
        if let Err(error) = self.set_aside(record, &reason).await {
            let (consumer, record) = (&self.consumer.name, record.place());
            tracing::error!(consumer, record, "skipped without a dead letter ({error}): {reason}");
        }
        Step::Stop { is_done: true, reason }
    }

    /// A pattern can match the consumer's own dead-letter topic.
    fn is_skipped(&self, record: &Record) -> bool {
        let consumer = &self.consumer;
        record.payload.is_none() && consumer.tombstones == Tombstones::Skip
            || is_receipt(record)
            || was_written_by(record, &consumer.outgoing.consumer)
                && consumer.has_dead_letters_in(&record.topic)
    }

    async fn attempt(&self, queued: &mut QueuedRecord) -> Decision {
        let QueuedRecord { record, failures, doubt, .. } = queued;
        let found = identify(&self.consumer.identity, record);
        let route = found.as_ref().map_or("", |found| self.effect.route(&found.event_type));
        let attempt = self.blame.begin(route, *failures);
        let verdict = match found {
            Ok(found) => self.effect.attempt(record, &found, doubt).await,
            Err(reason) if record.payload.is_none() => {
                Verdict::Reject(format!("{reason}; `tombstones = \"skip\"` skips null values"))
            }
            Err(reason) if self.has_seen_an_id.load(Ordering::Relaxed) => Verdict::Reject(reason),
            // The producer or the settings may be wrong, and not this record.
            Err(reason) => Verdict::Suspect(reason),
        };
        verdict.report(&self.contact);
        // The age goes by the timestamp, which survives restarts.
        let age = || record.created().and_then(|created| created.elapsed().ok());
        let is_old =
            *failures > 0 && age().is_some_and(|age| age > self.consumer.dead_letter_after);
        self.blame.decide(attempt, verdict, is_old)
    }

    fn failed(&self, queued: &mut QueuedRecord, delay: Duration, reason: &str) -> Step {
        if self.warnings.lock().is_due() {
            let (consumer, record) = (&self.consumer.name, queued.record.place());
            tracing::warn!(consumer, record, "an event failed: {reason}");
        }
        queued.failures += 1;
        Step::Wait(delay)
    }

    async fn set_aside(&self, record: &Record, reason: &str) -> Result<(), WriteError> {
        self.dead_letters.write(record, reason).await?;
        let topic = self.consumer.dead_letters_of(&record.topic);
        let (from, partition, offset) = (&*record.topic, record.partition, record.offset);
        tracing::warn!(topic, from, partition, offset, "dead letter: {reason}");
        Ok(())
    }
}
