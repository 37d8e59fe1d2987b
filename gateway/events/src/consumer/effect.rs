//! The two destinations of a Kafka consumer behind one interface: an HTTP call through the gateway, or rows in a
//! database.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::identify::Identified;
use super::processed::ProcessedEvents;
use crate::event::Event;
use crate::gateway_client::Timing;
use crate::history::HistoryStore;
use crate::kafka::Record;
use crate::retention::DedupWindow;
use crate::sender::Sender;
use crate::settings::{Consumer, Destination, EventId};
use crate::verdict::Verdict;

/// Both kinds deduplicate events by their ids.
pub(super) enum Effect {
    Routes(Box<Sender>, Arc<Consumer>),
    Outbox(Box<ProcessedEvents>),
}

impl Effect {
    /// `learning` is how long after startup an event may wait until its route's retention is known. It is passed to
    /// [`Sender::new`].
    pub(super) fn new(consumer: &Arc<Consumer>, learning: Duration) -> anyhow::Result<Self> {
        Ok(match &consumer.destination {
            Destination::Routes { .. } => {
                let sender = Sender::new(&consumer.destination, &consumer.outgoing, learning)?;
                Self::Routes(Box::new(sender), Arc::clone(consumer))
            }
            Destination::Outbox(outbox) => {
                Self::Outbox(Box::new(ProcessedEvents::new(Arc::clone(consumer), outbox.clone())))
            }
            Destination::Topic { .. } => anyhow::bail!("a consumer does not write to a topic"),
        })
    }

    /// The configured path for events of this type, if there are paths.
    pub(super) fn route(&self, event_type: &str) -> &str {
        match self {
            Self::Routes(sender, _) => sender.route(&Event { event_type, ..Event::default() }),
            Self::Outbox(_) => "",
        }
    }

    /// Makes one attempt. All attempts for a record are identical. An outbox needs no history, because
    /// its database remembers what has run.
    pub(super) async fn attempt<S: HistoryStore>(
        &self,
        record: &Record,
        found: &Identified<'_>,
        store: &mut S,
    ) -> Result<Verdict, S::Error> {
        let Identified { id, event_type } = found;
        match self {
            Self::Outbox(processed) => Ok(processed.process(record, id, event_type).await),
            Self::Routes(sender, consumer) => {
                let event = Event {
                    id,
                    is_id_an_offset: consumer.identity.source == EventId::Offset,
                    event_type,
                    key: record.key.as_deref(),
                    payload: record.payload.as_ref(),
                    headers: &record.headers,
                    columns: &[],
                    topic: Some(&record.topic),
                    created: record.created(),
                };
                let timing =
                    Timing { now: SystemTime::now(), deadline: Instant::now() + consumer.deadline };
                sender.send(&event, timing, store).await
            }
        }
    }

    /// How long events are deduplicated, if that is known yet.
    pub(super) fn dedup_window(&self) -> Option<DedupWindow> {
        match self {
            Self::Outbox(processed) => Some(processed.dedup_window()),
            Self::Routes(sender, _) => sender.dedup_window(),
        }
    }

    /// Deletes one batch of old processed events. Returns whether there may be more.
    pub(super) async fn delete_old(&self) -> anyhow::Result<bool> {
        match self {
            Self::Outbox(processed) => processed.delete_old().await,
            Self::Routes(..) => Ok(false),
        }
    }
}
