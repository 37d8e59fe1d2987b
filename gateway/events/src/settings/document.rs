//! The schema of the configuration file. `make reference` turns the doc comments in `table!` into
//! the manual.

use std::net::SocketAddr;
use std::time::Duration;

use oncegate_config::layers::Section;
use oncegate_config::reader::{List, Named};
use oncegate_config::size::Size;
use oncegate_config::table::table;

use super::database::DatabaseDocument;
use super::gateway::GatewayDocument;
use super::kafka::KafkaDocument;
use super::layout::{ColumnsDocument, Mapping, StatusesDocument};
use super::routing::{RequestMethod, RequestPath, TopicName};
use super::topics::{EventId, RepeatedHeaders, Start, Subscription, Tombstones};
use super::values::{Edition, HeaderText};
use crate::template::Template;

table! {
    /// A whole file.
    FileDocument {
        /// Metrics and health.
        "admin" => admin: Section<AdminDocument> { absent "its defaults"; },
        /// The database with the outbox table.
        "database" => database: Section<DatabaseDocument> {},
        /// The gateway whose guarded routes are called.
        "gateway" => gateway: Section<GatewayDocument> {},
        /// The Kafka cluster.
        "kafka" => kafka: Section<KafkaDocument> {},
        /// The relays. Each one delivers the rows of one outbox table.
        "relay" => relays: Named<RelayDocument> {},
        /// The consumers. Each one delivers the records of one or more Kafka topics.
        "consumer" => consumers: Named<ConsumerDocument> {},
        /// Has no effect. Release 0.8.0 needs `edition = 2` to use today's defaults.
        "edition" => _edition: Edition {},
    }
}

/// The sections that the environment can set, too.
pub(crate) const SECTIONS: &[&str] = &["admin", "database", "gateway", "kafka"];

table! {
    /// `[admin]`
    AdminDocument {
        /// The address that serves `/metrics`, `/livez` and `/readyz`.
        "address" => address: SocketAddr { default "127.0.0.1:9901"; },
    }
}

table! {
    /// `[relay.NAME]`
    RelayDocument {
        /// The outbox table, with its schema if that is not on the search path.
        "table" => table: String { default "outbox_event"; example "shop.outbox_event"; },
        /// The tool that writes the table. It sets the defaults of `columns` and `statuses`.
        "mapping" => mapping: Mapping {
            see "[Mappings](../guide/events-postgres.md#mappings)";
            example "debezium";
        },
        /// The names of the table's columns, if they differ from the defaults.
        "columns" => columns: ColumnsDocument { absent "the usual names"; },
        /// The values that the table uses for each status.
        "statuses" => statuses: StatusesDocument { absent "the usual names"; },
        /// The guarded route to which each event is sent. It can have [placeholders](#placeholders), and can begin
        /// with a method and a space.
        "path" => path: RequestPath { absent "only events with a path in `paths` are sent"; example "/v1/charges"; },
        /// Routes for specific event types. They take precedence over the general route.
        "paths" => paths: Named<RequestPath> {},
        /// `POST`, `PUT`, `PATCH`, `DELETE` or a placeholder, for paths that do not begin with a
        /// method.
        "method" => method: RequestMethod { default "POST"; },
        /// Headers of the event that are passed on. A final `*` matches any suffix. `traceparent`
        /// and `tracestate` are always passed on.
        "pass_headers" => pass_headers: List<String> { absent "all"; example ["tenant", "x-*"]; },
        /// Additional headers, by name. Their values can have placeholders.
        "headers" => headers: Named<Template> {},
        /// The Kafka topic to which events are written, instead of a route. The record's key is the
        /// aggregate's id, and its header `event-id` is the event's id. It can have placeholders.
        "topic" => topic: TopicName { example "orders"; },
        /// The second part of each idempotency key, after the event's id. If you change it, the
        /// gateway treats all unfinished events as new.
        "consumer" => consumer: String { absent "the relay's name"; },
        /// The media type of the payloads.
        "content_type" => content_type: HeaderText { default "application/json"; },
        /// How many events one process sends at a time.
        "in_flight" => in_flight: usize {
            default 100;
            from 1 to 10_000;
        },
        /// How many bytes of events one process holds at a time. The last row of a claimed batch
        /// may exceed this limit.
        "memory" => memory: Size {
            default "16MiB";
            from "64KiB" to "4GiB";
        },
        /// The maximum size of a row, including its headers. A larger row is parked (set aside for
        /// an operator) without being read.
        "max_payload" => max_payload: Size {
            default "65MiB";
            from "1KiB" to "512MiB";
        },
        /// How long to wait before polling the table again when no row was due.
        "poll" => poll: Duration {
            default "200ms";
            from "10ms" to "1m";
        },
        /// How long a batch may take, from its claim to the last response. After SIGTERM, running
        /// batches may continue until this time is up.
        "deadline" => deadline: Duration {
            default "60s";
            from "1s" to "1h";
        },
        /// Rows that are `PUBLISHING` for longer than this go back to `PENDING`, because their
        /// relay is assumed to have died. Must be longer than `deadline`.
        "return_after" => return_after: Duration {
            default "5m";
            from "2s" to "7d";
        },
        /// A row that keeps failing is parked when it is older than this and other rows are being
        /// delivered.
        "park_after" => park_after: Duration {
            default "1d";
            from "1s" to "365d";
        },
        /// Published rows are deleted when they are older than this. You must set it if the table has rows that
        /// were published before the relay took it over.
        "delete_after" => delete_after: Duration {
            default "7d";
            from "1s" to "3650d";
        },
    }
}

table! {
    /// `[consumer.NAME]`
    ConsumerDocument {
        /// The topics to read. One that begins with `^` is a regular expression.
        "topics" => topics: List<Subscription> { required ""; example ["orders"]; },
        /// The consumer group. All processes with the same group share the partitions.
        "group" => group: String { absent "the consumer's name"; },
        /// Where a group starts that has never run with any of these topics. `committed` refuses to start
        /// such a group.
        "start" => start: Start {
            absent "`earliest`, with a warning of `check`";
            see "[Where a new group starts](../guide/events-kafka.md#where-a-new-group-starts)";
            example "latest";
        },
        /// The guarded route to which each event is sent. It can have [placeholders](#placeholders), and can begin
        /// with a method and a space.
        "path" => path: RequestPath { absent "only events with a path in `paths` are sent"; example "/v1/charges"; },
        /// Routes for specific event types. They take precedence over the general route.
        "paths" => paths: Named<RequestPath> {},
        /// `POST`, `PUT`, `PATCH`, `DELETE` or a placeholder, for paths that do not begin with a
        /// method.
        "method" => method: RequestMethod { default "POST"; },
        /// Headers of the event that are passed on. A final `*` matches any suffix. `traceparent`
        /// and `tracestate` are always passed on.
        "pass_headers" => pass_headers: List<String> { absent "none"; example ["tenant", "x-*"]; },
        /// Additional headers, by name. Their values can have placeholders.
        "headers" => headers: Named<Template> {},
        /// An outbox table to write events to, instead of sending them to a route. Each event is
        /// inserted there and into the `processed` table in one transaction. A relay then delivers
        /// it.
        "outbox" => outbox: String { example "outbox_event"; },
        /// The table that records which events were processed. It is used only with `outbox`.
        "processed" => processed: String { default "processed_event"; },
        /// How long processed events are remembered. Must be longer than the topics keep their
        /// records.
        "forget_after" => forget_after: Duration {
            default "30d";
            from "1s" to "3650d";
        },
        /// The second part of each idempotency key, after the event's id. If you change it, all
        /// events are treated as new.
        "consumer" => consumer: String { absent "the consumer's name"; },
        /// The media type of the payloads.
        "content_type" => content_type: HeaderText { default "application/json"; },
        /// Where the event's id comes from. `offset` builds an id from topic, partition and offset:
        /// an event that its producer has written twice then counts as two.
        "event_id" => event_id: EventId { default "header"; see "[Ids](../guide/events-kafka.md#ids)"; },
        /// The header of a record that holds the event's id.
        "event_id_header" => event_id_header: String { default "event-id"; },
        /// The header of a record that holds the event's type.
        "event_type_header" => event_type_header: String { default "event-type"; },
        /// For `event_id = "payload"`: the field of the JSON payload that holds the id.
        "event_id_field" => event_id_field: String { default "id"; example "meta.id"; },
        /// The field of the JSON payload that holds the type.
        "event_type_field" => event_type_field: String { absent "the type is in a header"; example "meta.type"; },
        /// Which value is used if a record has the header for the id, or for the type, more than
        /// once.
        "repeated_headers" => repeated_headers: RepeatedHeaders { default "last"; },
        /// What happens to a record with a null value. With `send`, a record that has no event id
        /// becomes a dead letter.
        "tombstones" => tombstones: Tombstones { default "send"; },
        /// How much memory the records of this consumer take, in its own queue and in the Kafka client's.
        /// Very repetitive records that are compressed with zstd can take several times as much.
        "memory" => memory: Size {
            default "64MiB";
            from "1MiB" to "2GiB";
            see "[Size limits](../guide/events-kafka.md#size-limits)";
        },
        /// How many events one process sends at a time.
        "in_flight" => in_flight: usize {
            default 100;
            from 1 to 10_000;
        },
        /// How long one attempt may take. After SIGTERM, running attempts may continue until this
        /// time is up.
        "deadline" => deadline: Duration {
            default "60s";
            from "1s" to "1h";
        },
        /// The topic for events that cannot be delivered.
        "dead_letters" => dead_letters: String { absent "the record's topic with `.dead-letters`"; },
        /// Accepts a dead-letter topic that deletes old records, or whose settings the consumer may not read. A
        /// dead letter that nobody delivers in time is then lost.
        "dead_letters_may_expire" => dead_letters_may_expire: bool {
            default false;
            see "[Dead letters](../guide/events-kafka.md#dead-letters)";
        },
        /// An event that keeps failing becomes a dead letter when it is older than this and other
        /// events are being delivered.
        "dead_letter_after" => dead_letter_after: Duration {
            default "1d";
            from "1s" to "365d";
        },
    }
}
