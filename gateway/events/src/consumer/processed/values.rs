//! Converts a Kafka record to the SQL parameters that insert it into the outbox and the table of processed events.

use bytes::Bytes;
use oncegate_core::hex;
use sha2::{Digest as _, Sha256};
use tokio_postgres::types::{IsNull, ToSql, Type, to_sql_checked};

use crate::consumer::identify::text;
use crate::database::Parameter;
use crate::kafka::Record;
use crate::settings::Consumer;

/// The parameters of the statement that writes an event.
#[derive(Debug, Default)]
pub(super) struct Values {
    pub(super) id: String,
    pub(super) consumer: String,
    /// Tells a repeated event from another event with the same id.
    digest: Vec<u8>,
    pub(super) key: Option<String>,
    pub(super) event_type: String,
    pub(super) payload: Option<Payload>,
    /// A JSON object.
    headers: Option<String>,
    /// See [`row_id`].
    pub(super) row_id: String,
}

/// A payload as a parameter, without a copy.
#[derive(Debug)]
pub(super) struct Payload(pub(super) Bytes);

impl ToSql for Payload {
    fn to_sql(
        &self,
        kind: &Type,
        out: &mut bytes::BytesMut,
    ) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        self.0.as_ref().to_sql(kind, out)
    }

    fn accepts(kind: &Type) -> bool {
        *kind == Type::BYTEA
    }

    to_sql_checked!();
}

impl Values {
    /// How many of the first parameters identify the event: id, consumer and digest.
    pub(super) const IDENTITY: usize = 3;
    /// The parameters with its key, its type and its payload.
    pub(super) const CONTENTS: [&str; 3] = ["$4", "$5", "$6"];

    pub(super) fn new(consumer: &Consumer, record: &Record, id: &str, event_type: &str) -> Self {
        let mut digest = Sha256::new();
        let topic = record.topic.as_bytes();
        let kind = event_type.as_bytes();
        for part in [Some(topic), Some(kind), record.key.as_deref(), record.payload.as_deref()] {
            // The length separates the parts. `u64::MAX` stands for null, which differs from empty.
            digest.update(part.map_or(u64::MAX, |part| part.len() as u64).to_le_bytes());
            digest.update(part.unwrap_or_default());
        }
        let mut headers = serde_json::Map::new();
        for (name, value) in consumer.outgoing.passed(&record.headers) {
            headers.insert(text(name.as_bytes()).into_owned(), value.as_deref().map(text).into());
        }
        Self {
            id: id.to_owned(),
            consumer: consumer.outgoing.consumer.clone(),
            digest: digest.finalize()[..16].to_vec(),
            key: record.key.as_deref().map(|key| text(key).into_owned()),
            event_type: event_type.to_owned(),
            payload: record.payload.clone().map(Payload),
            headers: (!headers.is_empty()).then(|| serde_json::Value::Object(headers).to_string()),
            row_id: row_id(&consumer.outgoing.consumer, id),
        }
    }

    pub(super) fn size(&self) -> usize {
        self.payload.as_ref().map_or(0, |payload| payload.0.len())
    }

    pub(super) fn list(&self) -> [Parameter<'_>; 8] {
        [
            (&self.id, Type::TEXT),
            (&self.consumer, Type::TEXT),
            (&self.digest, Type::BYTEA),
            (&self.key, Type::TEXT),
            (&self.event_type, Type::TEXT),
            (&self.payload, Type::BYTEA),
            (&self.headers, Type::TEXT),
            (&self.row_id, Type::TEXT),
        ]
    }
}

/// The id of an event's outbox row, from which a relay makes the idempotency key. It depends only on
/// the event and its consumer, so a row that a restore has lost gets the same key when it is written
/// again.
///
/// It is a UUID of version 8 (RFC 9562). Changing this function would give events new keys.
fn row_id(consumer: &str, event_id: &str) -> String {
    let mut digest = Sha256::new();
    for part in ["oncegate-events row", consumer, event_id] {
        digest.update((part.len() as u64).to_be_bytes());
        digest.update(part);
    }
    let mut bytes = digest.finalize();
    // Set the version and variant bits.
    bytes[6] = bytes[6] & 0x0f | 0x80;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex(&bytes[group])).join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_a_row_follows_from_its_event_and_its_consumer_and_never_changes() {
        assert_eq!(row_id("billing", "e-1"), "cece8f6f-4845-855f-9c21-61dea26ee8c2");
        assert_ne!(row_id("billing", "e-1"), row_id("mail", "e-1"));
        assert_ne!(row_id("ab", "c"), row_id("a", "bc"));
    }

    #[test]
    fn a_binary_key_becomes_hex() {
        assert_eq!(text(&7_i64.to_be_bytes()), "\\x0000000000000007");
        assert_eq!(text(b"\xff"), "\\xff");
        assert_eq!(text("é-7".as_bytes()), "é-7");
    }
}
