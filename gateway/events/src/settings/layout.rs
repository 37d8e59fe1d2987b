//! What the columns and statuses of an outbox table are called, and the mappings for known tables.

use oncegate_config::reader::{Field, Report, WithDefault};
use oncegate_config::scalar::choices;
use oncegate_config::table::{constant, table};
use serde_json::json;

table! {
    /// `[relay.NAME.columns]`
    ColumnsDocument {
        /// The event's own id, unique in the table.
        "id" => id: String { default "id"; },
        /// The id of the aggregate, which is the entity that the event is about, such as an order.
        /// Events of one aggregate keep their order.
        "aggregate_id" => aggregate_id: String { default "aggregate_id"; },
        /// The kind of event.
        "event_type" => event_type: String { default "event_type"; },
        /// The payload, of type `json`, `jsonb`, `text` or `bytea`. NULL is sent to a topic as a
        /// tombstone, and to a route as an empty body.
        "payload" => payload: String { default "payload"; },
        /// The row's status, which is one of the values in `statuses`. The column can be text, an
        /// enumeration or a number.
        "status" => status: String { default "status"; },
        /// When the row was written.
        "created_at" => created_at: String { default "created_at"; },
        /// When a relay claimed it.
        "locked_at" => locked_at: String { default "locked_at"; },
        /// When it was published.
        "published_at" => published_at: String { default "published_at"; },
        /// A number that increases with each row. It determines the order of delivery.
        "seq" => seq: String { default "seq"; },
        /// Which claim the row belongs to.
        "claim" => claim: String { default "claim"; },
        /// How often sending it has failed.
        "attempts" => attempts: String { default "attempts"; },
        /// The earliest time of the next attempt. NULL means immediately.
        "next_at" => next_at: String { default "next_at"; },
        /// Why the last attempt failed.
        "last_error" => last_error: String { default "last_error"; },
        /// The event's headers, as a JSON object.
        "headers" => headers: String { example "headers"; },
        /// The event's trace context: a `traceparent` value, a JSON object, or lines of `name=value`.
        "trace_context" => trace_context: String { example "tracingspancontext"; },
    }
}

table! {
    /// `[relay.NAME.statuses]`
    StatusesDocument {
        /// The row waits to be sent.
        "pending" => pending: String { default "PENDING"; },
        /// A relay has claimed it.
        "publishing" => publishing: String { default "PUBLISHING"; },
        /// It was sent.
        "published" => published: String { default "PUBLISHED"; },
        /// It was set aside, and waits for an operator.
        "parked" => parked: String { default "PARKED"; },
    }
}

/// The outbox table of another tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mapping {
    Debezium,
    EventuateTram,
    Watermill,
}

choices! {
    Mapping { "debezium" => Debezium, "eventuate-tram" => EventuateTram, "watermill" => Watermill }
}

impl Mapping {
    /// What this tool calls a column or status, where that differs from the default.
    fn name(self, default: &str) -> Option<&'static str> {
        let names: &[(&str, &'static str)] = match self {
            Self::Debezium => &[("aggregate_id", "aggregateid"), ("event_type", "type")],
            Self::EventuateTram => &[
                ("status", "published"),
                ("headers", "headers"),
                ("PENDING", "0"),
                ("PUBLISHED", "1"),
                ("PUBLISHING", "2"),
                ("PARKED", "3"),
            ],
            Self::Watermill => &[("id", "uuid"), ("seq", "offset"), ("headers", "metadata")],
        };
        names.iter().find(|(usual, _)| *usual == default).map(|(_, mapped)| *mapped)
    }
}

/// The names in one outbox table.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub(crate) mapping: Option<Mapping>,
    /// The default name of each required column, with its name in this table.
    pub(crate) columns: [(&'static str, String); 13],
    pub(crate) headers: Option<String>,
    pub(crate) trace_context: Option<String>,
    pub(crate) pending: String,
    pub(crate) publishing: String,
    pub(crate) published: String,
    pub(crate) parked: String,
}

impl Layout {
    /// Names that the file gives take precedence over those of the mapping.
    pub(super) fn new(
        mapping: Option<Mapping>,
        columns: Field<ColumnsDocument>,
        statuses: Field<StatusesDocument>,
        report: &Report,
    ) -> Self {
        let place = statuses.place().cloned();
        let columns: ColumnsDocument = columns.value().unwrap_or_else(|| constant(&json!({})));
        let statuses: StatusesDocument = statuses.value().unwrap_or_else(|| constant(&json!({})));
        let mapped = |default: &str| Some(mapping?.name(default)?.to_owned());
        let name = |field: WithDefault<String>| {
            mapped(&field.value).filter(|_| field.is_absent()).unwrap_or(field.value)
        };
        let layout = Self {
            mapping,
            columns: [
                ("id", name(columns.id)),
                ("aggregate_id", name(columns.aggregate_id)),
                ("event_type", name(columns.event_type)),
                ("payload", name(columns.payload)),
                ("status", name(columns.status)),
                ("created_at", name(columns.created_at)),
                ("locked_at", name(columns.locked_at)),
                ("published_at", name(columns.published_at)),
                ("seq", name(columns.seq)),
                ("claim", name(columns.claim)),
                ("attempts", name(columns.attempts)),
                ("next_at", name(columns.next_at)),
                ("last_error", name(columns.last_error)),
            ],
            headers: columns.headers.value().or_else(|| mapped("headers")),
            trace_context: columns.trace_context.value(),
            pending: name(statuses.pending),
            publishing: name(statuses.publishing),
            published: name(statuses.published),
            parked: name(statuses.parked),
        };
        let status_names = layout.statuses();
        if let Some(place) = place.filter(|_| {
            (1..status_names.len())
                .any(|index| status_names[..index].contains(&status_names[index]))
        }) {
            report.problem(&place, "must have four different names");
        }
        layout
    }

    /// The name of a required column in this table.
    pub(crate) fn column(&self, default: &str) -> &str {
        let found = self.columns.iter().find(|(usual, _)| *usual == default);
        let (_, name) = found.expect("the code names only required columns");
        name
    }

    pub(crate) fn statuses(&self) -> [&str; 4] {
        [&self.pending, &self.publishing, &self.published, &self.parked].map(String::as_str)
    }
}

impl Default for Layout {
    fn default() -> Self {
        Self::new(None, Field::Absent, Field::Absent, &Report::default())
    }
}
