//! Reads the records of a [`Gap`] from their topic again. A gap stands for records of one key that a full queue has
//! dropped from memory, because they were waiting behind a failing record.

use std::ops::ControlFlow;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use super::queue::Gap;
use crate::kafka::{ReadError, Record, Scanner};
use crate::settings::Consumer;

/// The most records of one batch.
const RECORDS_MAX: usize = 1_000;

pub(super) struct Rereader {
    consumer: Arc<Consumer>,
    /// Created for the first gap.
    scanner: Mutex<Option<Scanner>>,
}

impl Rereader {
    pub(super) fn new(consumer: Arc<Consumer>) -> Arc<Self> {
        Arc::new(Self { consumer, scanner: Mutex::default() })
    }

    /// Returns the first batch of the gap's records, and the offset at which the next batch begins.
    pub(super) async fn read(self: &Arc<Self>, gap: &Gap) -> Result<(Vec<Record>, i64), ReadError> {
        let this = Arc::clone(self);
        let ticket = gap.ticket.clone();
        let last = gap.last;
        let key = gap.key.clone();
        let read = spawn_blocking(move || {
            let mut scanner = this.scanner.lock();
            let bytes_max = this.consumer.memory / 64;
            let scanner = match &mut *scanner {
                Some(scanner) => scanner,
                None => scanner.insert(
                    Scanner::new(&this.consumer, this.consumer.memory / 16)
                        .map_err(|error| ReadError::Fatal(format!("{error:#}")))?,
                ),
            };
            let mut records = Vec::new();
            let mut bytes = 0;
            let mut next = ticket.offset;
            let (topic, partition) = &ticket.topic_partition;
            scanner.scan((topic, *partition), Some(ticket.offset), |record| {
                next = record.offset + 1;
                if record.offset <= last && record.key == key {
                    bytes += record.size();
                    records.push(record);
                }
                match next > last || records.len() >= RECORDS_MAX || bytes >= bytes_max {
                    true => ControlFlow::Break(()),
                    false => ControlFlow::Continue(()),
                }
            })?;
            // Reading nothing does not mean that the gap is empty: the broker may be a replica that lags.
            match next > ticket.offset {
                true => Ok((records, next)),
                false => {
                    Err(ReadError::Transient("the broker does not have the records yet".to_owned()))
                }
            }
        });
        read.await.unwrap_or_else(|error| Err(ReadError::Fatal(error.to_string())))
    }
}
