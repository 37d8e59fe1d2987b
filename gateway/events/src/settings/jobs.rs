//! Validates the sections `[relay.NAME]` and `[consumer.NAME]`, and combines each with the shared sections
//! that it needs. Relays and consumers are both called *jobs*.

use std::collections::BTreeSet;

use http::HeaderValue;
use oncegate_config::error::Place;
use oncegate_config::layers::Layers;
use oncegate_config::name::check_name;
use oncegate_config::reader::Report;
use oncegate_postgres::Database;

use super::database::database;
use super::document::{ConsumerDocument, FileDocument, RelayDocument};
use super::gateway::{Gateway, gateway};
use super::kafka::{Kafka, kafka};
use super::layout::Layout;
use super::routing::{HeaderFields, Paths, named_fields};
use super::topics::{EventId, Identity};
use super::types::{Consumer, Destination, OutboxTables, Relay};
use crate::template::EventField;

/// The shared sections and the error report, which every job needs. A section is `None` if it is
/// missing or invalid.
pub(super) struct Jobs<'a> {
    database: Option<Database>,
    gateway: Option<Gateway>,
    kafka: Option<Kafka>,
    report: &'a Report,
}

impl<'a> Jobs<'a> {
    pub(super) fn new(layers: &Layers<'a>) -> Self {
        Self {
            database: database(layers.section("database"), layers.report),
            gateway: gateway(layers.section("gateway"), layers.report),
            kafka: kafka(layers.section("kafka"), layers.report),
            report: layers.report,
        }
    }

    pub(super) fn read(&self, document: FileDocument) -> (Vec<Relay>, Vec<Consumer>) {
        let relays = document.relays.value().map(|named| named.0).unwrap_or_default();
        let consumers = document.consumers.value().map(|named| named.0).unwrap_or_default();
        let mut names = BTreeSet::new();
        let relay_names = relays.iter().map(|(name, place, _)| (name, place));
        for (name, place) in
            relay_names.chain(consumers.iter().map(|(name, place, _)| (name, place)))
        {
            if let Err(rule) = check_name(name) {
                self.report.problem(place, rule);
            }
            if !names.insert(name.clone()) {
                self.report.problem(place, "must have a name of its own: a relay has this one");
            }
        }
        let mut valid_relays = Vec::new();
        for (name, place, relay) in relays {
            let Some(relay) = relay.and_then(|relay| self.relay(name, &place, relay)) else {
                continue;
            };
            self.check_own_table(&relay, &valid_relays, &place);
            valid_relays.push(relay);
        }
        let consumer = |(name, place, consumer)| self.consumer(name, &place, consumer?);
        let mut consumers: Vec<Consumer> = consumers.into_iter().filter_map(consumer).collect();
        // A consumer that writes to a relay's table must use that relay's names for columns and statuses.
        for consumer in &mut consumers {
            if let Destination::Outbox(outbox) = &mut consumer.destination
                && let Some(relay) =
                    valid_relays.iter().find(|relay| relay.has_table(&outbox.table))
            {
                *outbox.layout = relay.layout.clone();
            }
        }
        (valid_relays, consumers)
    }

    /// Reports a relay that shares its table with an earlier relay that has another destination. Relays on
    /// one table divide its rows among them, unless they use different status columns or pending statuses.
    fn check_own_table(&self, relay: &Relay, earlier: &[Relay], place: &Place) {
        let shares_rows = |other: &&Relay| {
            let own = &relay.layout;
            let theirs = &other.layout;
            other.has_table(&relay.table)
                && own.column("status") == theirs.column("status")
                && own.pending == theirs.pending
        };
        if let Some(other) =
            earlier.iter().filter(shares_rows).find(|other| other.goal() != relay.goal())
        {
            let rule = format!(
                "must have its own `table`: the relay {} takes rows from the same table, {}, and each \
                 row would reach only one destination",
                other.name, other.table
            );
            self.report.problem(place, rule);
        }
    }

    /// Returns a section that a job needs, or reports it as missing. An invalid one has its own
    /// error.
    fn needed<T: Clone>(&self, section: &Option<T>, field: &str, place: &Place) -> Option<T> {
        if section.is_none() && self.report.is_valid() {
            self.report.problem(&Place::program(field), format!("is required by {place}"));
        }
        section.clone()
    }

    /// A job's destination: either routes, or its `other` option (a topic or an outbox).
    fn destination(
        &self,
        place: &Place,
        paths: Paths,
        other: Option<(&str, Option<Destination>)>,
    ) -> Option<Destination> {
        match (paths.is_empty(), other) {
            (true, Some((_, destination))) => destination,
            (false, None) => {
                let gateway = self.needed(&self.gateway, "gateway.url", place)?;
                Some(Destination::Routes { gateway, paths })
            }
            (true, None) => {
                if self.report.is_valid() {
                    self.report.problem(place, "must say where events go: `path`, for example");
                }
                None
            }
            (false, Some((field, _))) => {
                let rule = format!("must have either `path` and `paths`, or `{field}`");
                self.report.problem(place, rule);
                None
            }
        }
    }

    fn relay(&self, name: String, place: &Place, document: RelayDocument) -> Option<Relay> {
        self.check_times(&document, place);
        let database = self.needed(&self.database, "database.url", place);
        let topic = document.topic.value().map(|topic| {
            let kafka = self.needed(&self.kafka, "kafka.brokers", place);
            ("topic", kafka.map(|kafka| Destination::Topic { kafka, topic: topic.0 }))
        });
        let paths = Paths::new(document.path, document.paths, &document.method.value);
        let destination = self.destination(place, paths, topic)?;
        let consumer = document.consumer.value().unwrap_or_else(|| name.clone());
        let content_type = HeaderValue::from_str(&document.content_type.value.0).ok()?;
        let outgoing = HeaderFields { passed: document.pass_headers, added: document.headers }
            .outgoing((consumer, content_type), &["*"], destination.gateway(), self.report);
        if named_fields(destination.templates(), &outgoing).any(|field| *field == EventField::Topic)
        {
            self.report.problem(place, "must not use {topic}: only a consumer's events have one");
        }
        Some(Relay {
            database: database?,
            destination,
            table: document.table.value,
            layout: Layout::new(
                document.mapping.value(),
                document.columns,
                document.statuses,
                self.report,
            ),
            outgoing,
            in_flight: document.in_flight.value,
            memory: document.memory.value.0,
            max_payload: document.max_payload.value.0,
            poll: document.poll.value,
            deadline: document.deadline.value,
            return_after: document.return_after.value,
            park_after: document.park_after.value,
            may_delete_history: !document.delete_after.is_absent(),
            delete_after: document.delete_after.value,
            name,
        })
    }

    /// A row that is returned while its relay still works on it would be sent twice.
    fn check_times(&self, document: &RelayDocument, place: &Place) {
        let deadline = &document.deadline;
        let return_after = &document.return_after;
        if deadline.is_valid() && return_after.is_valid() && return_after.value <= deadline.value {
            let place = return_after.place().or(deadline.place()).unwrap_or(place);
            self.report.problem(place, "`return_after` must be longer than `deadline`");
        }
    }

    fn consumer(
        &self,
        name: String,
        place: &Place,
        document: ConsumerDocument,
    ) -> Option<Consumer> {
        let kafka = self.needed(&self.kafka, "kafka.brokers", place);
        let processed = document.processed.value;
        let forget_after = document.forget_after.value;
        let outbox = document.outbox.value().map(|table| {
            let database = self.needed(&self.database, "database.url", place);
            let layout = Box::default();
            let outbox =
                |database| OutboxTables { database, table, layout, processed, forget_after };
            ("outbox", database.map(outbox).map(Destination::Outbox))
        });
        let paths = Paths::new(document.path, document.paths, &document.method.value);
        let destination = self.destination(place, paths, outbox);
        let topics = document.topics.items();
        if topics.is_empty() && self.report.is_valid() {
            self.report.problem(place, "must have at least one topic in `topics`");
        }
        let destination = destination?;
        let consumer = document.consumer.value().unwrap_or_else(|| name.clone());
        let content_type = HeaderValue::from_str(&document.content_type.value.0).ok()?;
        let mut outgoing = HeaderFields { passed: document.pass_headers, added: document.headers }
            .outgoing((consumer, content_type), &[], destination.gateway(), self.report);
        let is_column = |field: &EventField| matches!(field, EventField::Column(_));
        if named_fields(destination.templates(), &outgoing).any(is_column) {
            self.report
                .problem(place, "must not use {column.NAME}: only a relay's events have columns");
        }
        let source = document.event_id.value;
        if let (Some(place), false) = (document.event_id_field.place(), source == EventId::Payload)
        {
            self.report.problem(place, "needs `event_id = \"payload\"`");
        }
        let identity = Identity {
            source,
            id_header: document.event_id_header.value,
            id_field: document.event_id_field.value,
            type_header: document.event_type_header.value,
            type_field: document.event_type_field.value(),
            repeated_headers: document.repeated_headers.value,
            unquotes: destination.gateway().is_some(),
        };
        outgoing.is_cloudevents = source == EventId::CloudEvents;
        Some(Consumer {
            kafka: kafka?,
            destination,
            topics,
            group: document.group.value().unwrap_or_else(|| name.clone()),
            outgoing,
            start: document.start.value(),
            identity,
            tombstones: document.tombstones.value,
            memory: document.memory.value.0,
            in_flight: document.in_flight.value,
            deadline: document.deadline.value,
            dead_letters: document.dead_letters.value(),
            dead_letters_may_expire: document.dead_letters_may_expire.value,
            dead_letter_after: document.dead_letter_after.value,
            name,
        })
    }
}
