//! Delivers a Kafka consumer's events into a database. One transaction inserts a row into the outbox table, and the
//! event's id into the table of *processed events*. A duplicate finds its id there, and inserts nothing.
//!
//! One task owns the connection, and events that wait at the same time share a transaction. A relay delivers the
//! outbox rows later, so a slow HTTP call holds no lock here.

mod tables;
mod values;

use std::sync::{Arc, OnceLock};

use tokio::sync::{mpsc, oneshot};
use tokio_postgres::types::Type;

use self::tables::Tables;
pub(crate) use self::tables::definition;
use self::values::Values;
use crate::database::finding::{SchemaError, TableFindings};
use crate::database::{DatabaseError, Parameter, Statement};
use crate::kafka::Record;
use crate::retention::DedupWindow;
use crate::reused_offsets::ADVICE;
use crate::settings::{Consumer, EventId, OutboxTables};
use crate::verdict::Verdict;

/// How many old rows one statement deletes.
const DELETE_STEP: i64 = 1_000;
/// The limits of one transaction. Its last event may exceed the bytes.
const BATCH_EVENTS_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 4 << 20;

const SAME_ID: &str = "an event with another topic, key, type or payload had the same id";

/// Access to both tables, over one connection.
pub(crate) struct ProcessedEvents {
    consumer: Arc<Consumer>,
    outbox: OutboxTables,
    /// The channel to the `TableWriter`. It needs no bound, because the setting `in_flight` limits the events.
    requests: OnceLock<mpsc::UnboundedSender<TableRequest>>,
}

enum TableRequest {
    Process(Values, oneshot::Sender<Verdict>),
    DeleteOld(oneshot::Sender<anyhow::Result<bool>>),
}

impl ProcessedEvents {
    pub(crate) fn new(consumer: Arc<Consumer>, outbox: OutboxTables) -> Self {
        Self { consumer, outbox, requests: OnceLock::new() }
    }

    /// How long this table deduplicates events.
    pub(crate) fn dedup_window(&self) -> DedupWindow {
        DedupWindow {
            name: format!("the table {}", self.outbox.processed),
            field: "forget_after",
            duration: self.outbox.forget_after,
        }
    }

    /// Tries both tables with an invented event. A [`SchemaError`] has the SQL that mends them.
    pub(crate) async fn examine(&self) -> anyhow::Result<TableFindings> {
        let (tables, mut findings) = Tables::open(&self.consumer, &self.outbox).await?;
        tables.trial(&self.consumer, &mut findings).await?;
        Ok(findings)
    }

    /// Sends a request to the `TableWriter`, which is started on first use. `None` if that task has ended.
    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> TableRequest) -> Option<T> {
        let requests = self.requests.get_or_init(|| {
            let (requests, received) = mpsc::unbounded_channel();
            let consumer = Arc::clone(&self.consumer);
            let outbox = self.outbox.clone();
            tokio::spawn(
                TableWriter { consumer, outbox, tables: None, has_begun: false }.run(received),
            );
            requests
        });
        let (response, answered) = oneshot::channel();
        requests.send(request(response)).ok()?;
        answered.await.ok()
    }

    /// Writes the rows for an event. A duplicate counts as a success.
    pub(crate) async fn process(&self, record: &Record, id: &str, event_type: &str) -> Verdict {
        let values = Values::new(&self.consumer, record, id, event_type);
        let verdict = self.ask(|response| TableRequest::Process(values, response)).await;
        if self.consumer.identity.source == EventId::Offset
            && matches!(&verdict, Some(Verdict::Reject(reason)) if reason == SAME_ID)
        {
            return Verdict::Reject(format!("{SAME_ID}. {ADVICE}"));
        }
        verdict.unwrap_or_else(|| Verdict::Unreachable(None, "the process is ending".to_owned()))
    }

    /// Deletes one batch of old events. Returns whether there may be more.
    pub(crate) async fn delete_old(&self) -> anyhow::Result<bool> {
        self.ask(TableRequest::DeleteOld).await.unwrap_or(Ok(false))
    }
}

/// The task that has the connection. It sends one transaction at a time, as a pooler expects.
struct TableWriter {
    consumer: Arc<Consumer>,
    outbox: OutboxTables,
    tables: Option<Tables>,
    /// Whether the tables were found safe once. If they do not fit later, a migration may be under
    /// way, so the consumer waits.
    has_begun: bool,
}

impl TableWriter {
    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<TableRequest>) {
        while let Some(first) = requests.recv().await {
            let mut events = Vec::new();
            let mut responses = Vec::new();
            let mut bytes = 0;
            let mut next = Some(first);
            while let Some(request) = next.take() {
                match request {
                    TableRequest::DeleteOld(response) => {
                        drop(response.send(self.delete_old().await))
                    }
                    TableRequest::Process(values, response) => {
                        bytes += values.size();
                        events.push(values);
                        responses.push(response);
                    }
                }
                if events.len() < BATCH_EVENTS_MAX && bytes < BATCH_BYTES_MAX {
                    next = requests.try_recv().ok();
                }
            }
            if !events.is_empty() {
                for (response, verdict) in responses.into_iter().zip(self.process(&events).await) {
                    // The record's partition may have been taken away meanwhile.
                    let _ = response.send(verdict);
                }
            }
        }
    }

    /// Takes the connection. The caller puts it back only after a success: the server may have become
    /// a standby.
    async fn take(&mut self) -> anyhow::Result<Tables> {
        if let Some(tables) = self.tables.take().filter(|tables| !tables.session.is_closed()) {
            return Ok(tables);
        }
        let (tables, findings) = Tables::open(&self.consumer, &self.outbox).await?;
        if !std::mem::replace(&mut self.has_begun, true) {
            findings.log(&self.consumer.name);
        }
        Ok(tables)
    }

    async fn process(&mut self, events: &[Values]) -> Vec<Verdict> {
        let verdict = match self.try_process(events).await {
            Ok(verdicts) => return verdicts,
            Err(error) if error.is::<SchemaError>() && !self.has_begun => {
                Verdict::Misconfigured(format!("{error:#}"))
            }
            Err(error) => Verdict::Unreachable(None, format!("the database failed: {error:#}")),
        };
        vec![verdict; events.len()]
    }

    async fn try_process(&mut self, events: &[Values]) -> anyhow::Result<Vec<Verdict>> {
        let mut tables = self.take().await?;
        let verdicts = match write(&tables, events).await {
            // One event has undone the whole transaction, or two consumers were in a deadlock. Write the events one
            // by one, so that only the faulty one fails.
            Err(error) if error.is_about_a_row() || error.is_deadlock() => {
                // A migration may be the cause, so the tables are inspected again.
                drop(tables);
                tables = self.take().await?;
                let mut verdicts = Vec::new();
                for event in events.chunks(1) {
                    match write(&tables, event).await {
                        Err(error) if error.is_about_a_row() => {
                            verdicts.push(refusal(&tables, &error).await)
                        }
                        written => verdicts.extend(written?),
                    }
                }
                verdicts
            }
            written => written?,
        };
        self.tables = Some(tables);
        Ok(verdicts)
    }

    async fn delete_old(&mut self) -> anyhow::Result<bool> {
        let tables = self.take().await?;
        let age = self.outbox.forget_after.as_secs_f64();
        let parameters: [Parameter<'_>; 2] = [(&age, Type::FLOAT8), (&DELETE_STEP, Type::INT8)];
        let deleted = tables.session.run(&tables.delete_old, &parameters).await?;
        self.tables = Some(tables);
        Ok(deleted.len() as u64 >= DELETE_STEP.unsigned_abs())
    }
}

/// The verdict for an event that the database has refused. It is final only if the error is about a value, and a
/// sample event does not get it too. A missing partition, a trigger or a new constraint may refuse every event.
async fn refusal(tables: &Tables, error: &DatabaseError) -> Verdict {
    let reason = format!("the outbox table refuses it: {error}");
    if !error.is_about_a_value() {
        return Verdict::Failed(None, reason);
    }
    match tables.try_sample().await {
        Err(other) if other.is_like(error) => Verdict::Suspect(reason),
        Err(other) if !other.is_about_a_row() => Verdict::Failed(None, reason),
        Ok(()) | Err(_) => Verdict::Reject(reason),
    }
}

/// Writes events in one transaction, and returns the verdict of each.
async fn write(tables: &Tables, events: &[Values]) -> Result<Vec<Verdict>, DatabaseError> {
    let mut parameters = Vec::new();
    for event in events {
        parameters.push(event.list());
    }
    let mut statements = Vec::<Statement<'_>>::new();
    for parameters in &parameters {
        statements.push((&tables.process, parameters));
    }
    let written = tables.session.commit(&statements).await?;
    let mut verdicts = vec![Verdict::Done; events.len()];
    let Some(compare) = &tables.compare else { return Ok(verdicts) };
    // An event that inserted nothing had a known id. Compare digests to see whether it is really the same event.
    let repeated: Vec<usize> =
        (0..events.len()).filter(|index| written[*index].is_empty()).collect();
    if repeated.is_empty() {
        return Ok(verdicts);
    }
    statements.clear();
    for index in &repeated {
        statements.push((compare, &parameters[*index][..Values::IDENTITY]));
    }
    for (index, others) in repeated.iter().zip(tables.session.commit(&statements).await?) {
        if !others.is_empty() {
            verdicts[*index] = Verdict::Reject(SAME_ID.to_owned());
        }
    }
    Ok(verdicts)
}
