//! The Kafka client with which a consumer reads records and commits offsets, as a member of its consumer
//! group.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::consumer::{CommitMode, Consumer as _, StreamConsumer};
use rdkafka::message::Message as _;

use super::commit::PendingCommit;
use super::config;
use super::context::Context;
use super::epoch::{self, list};
use super::member::Member;
use super::message::record;
use super::types::{ReadError, Record};
use crate::progress::{Position, Progress};
use crate::settings::{Consumer, Subscription};

/// The client handles a seek without asking the broker, so this timeout is never reached.
const SEEK_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads topics as a member of a group.
pub(crate) struct Reader {
    consumer: Arc<StreamConsumer<Member>>,
    /// The topic names, shared by all records.
    topics: Vec<Arc<str>>,
}

impl Reader {
    /// Joins a group. Rebalances are recorded in `progress`.
    pub(crate) fn join(
        settings: &Consumer,
        progress: Arc<Mutex<Progress>>,
    ) -> anyhow::Result<Self> {
        let member = Member::new(Context::new(&settings.kafka)?, progress);
        let consumer = config::member(settings).create_with_context(member);
        let consumer: Arc<StreamConsumer<Member>> =
            Arc::new(consumer.context("the Kafka client cannot be set up")?);
        consumer.context().set_consumer(&consumer);
        let names: Vec<&str> = settings.topics.iter().map(Subscription::as_str).collect();
        consumer.subscribe(&names)?;
        Ok(Self { consumer, topics: names.into_iter().map(Arc::from).collect() })
    }

    /// The next record. Cancel-safe.
    pub(crate) async fn next(&self) -> Result<Record, ReadError> {
        let member = self.consumer.context();
        loop {
            let message = self.consumer.recv().await;
            let message = message.map_err(|error| member.client.read_error(&error))?;
            let topic = self.name(message.topic());
            let partition = message.partition();
            let next = message.offset();
            let epoch = epoch::of_message(&message);
            let position = Position {
                topic: Arc::clone(&topic),
                partition,
                next,
                epoch,
                note: Default::default(),
            };
            // `Some` means that the partition may have lost records since the group's last commit. The
            // message is then dropped, and reading starts again at the committed position.
            let start = member.progress.lock().fetched(position);
            match start {
                Some(start) => self.verify(start)?,
                None => return Ok(record(topic, &message)),
            }
        }
    }

    /// Reads a partition from this position again. Unlike an assignment, a seek always makes the client
    /// ask the broker whether the position still exists. If not, [`Reader::next`] reports a loss.
    fn verify(&self, start: Position) -> Result<(), ReadError> {
        let sought = self.consumer.seek_partitions(list(&[start]), SEEK_TIMEOUT);
        let sought = sought.and_then(|partitions| {
            partitions.elements().iter().try_for_each(|partition| partition.error())
        });
        sought.map_err(|error| {
            ReadError::Fatal(format!("the group's offset cannot be verified: {error}"))
        })
    }

    /// The shared copy of a topic's name. A topic that matched a pattern has none, so its name is
    /// allocated.
    fn name(&self, topic: &str) -> Arc<str> {
        let known = self.topics.iter().find(|known| ***known == *topic);
        known.map_or_else(|| topic.into(), Arc::clone)
    }

    /// How far [`Reader::next`] has come in each partition. That can be beyond the last record:
    /// the markers of transactions, and aborted records, take offsets too.
    pub(crate) fn positions(&self) -> Vec<Position> {
        self.consumer.position().map(|list| epoch::positions(&list)).unwrap_or_default()
    }

    /// Commits offsets without waiting.
    pub(crate) fn begin_commit(&self, positions: &[Position]) -> PendingCommit {
        PendingCommit::begin(Arc::clone(&self.consumer), &list(positions))
    }

    /// Commits offsets, and blocks until the broker has responded.
    pub(crate) fn commit(&self, positions: &[Position]) {
        if let Err(error) = self.consumer.commit(&list(positions), CommitMode::Sync) {
            tracing::warn!(%error, "offsets were not committed; their records will be repeated");
        }
    }

    /// Pauses or resumes the partitions that are assigned now. [`Reader::next`] must still be called, to
    /// keep the group membership.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        let done = self.consumer.assignment().and_then(|partitions| match is_paused {
            true => self.consumer.pause(&partitions),
            false => self.consumer.resume(&partitions),
        });
        if let Err(error) = done {
            tracing::warn!(%error, "partitions could not be paused or resumed");
        }
    }
}

impl Drop for Reader {
    /// The client leaves its group only after it has accepted a pending assignment.
    fn drop(&mut self) {
        self.consumer.context().assign_pending(&*self.consumer);
    }
}
