//! Background checks of a consumer: records that it never receives, and a deduplication window that
//! is too short for its topics.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::deliver::Delivery;
use crate::kafka::{Inspector, Record, Scanner};
use crate::progress::{PendingRecord, Progress};
use crate::retention::DedupWindow;
use crate::settings::Consumer;

/// One record of each partition is enough.
const PREFETCH_BYTES: usize = 256 << 10;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How often a warning is repeated while it applies.
const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// Asks the broker for uncommitted records, so that their age is known even if they are never
/// fetched. The thread is not joined, because a request takes long without a broker.
pub(super) fn watch_pending(
    consumer: &Consumer,
    progress: Arc<Mutex<Progress>>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let scanner = Scanner::new(consumer, PREFETCH_BYTES)?;
    let name = consumer.name.clone();
    thread::spawn(move || {
        while !stop.is_cancelled() {
            let owned = progress.lock().owned();
            let mut pending = Vec::new();
            let read = scanner.pending(
                &owned,
                |Record { topic, partition, offset, timestamp, .. }| {
                    pending.push(PendingRecord { topic, partition, offset, timestamp });
                },
            );
            match read {
                Ok(()) => {
                    let mut progress = progress.lock();
                    progress.set_pending(pending);
                }
                Err(error) => {
                    tracing::debug!(consumer = name, "no look at waiting records: {error:#}");
                }
            }
            thread::sleep(CHECK_INTERVAL);
        }
    });
    Ok(())
}

/// Warns if a topic keeps records for longer than the gateway or the database deduplicates them.
/// The gateway's retention is learned from its responses.
pub(super) async fn watch_retention(
    consumer: Arc<Consumer>,
    delivery: Arc<Delivery>,
    stop: CancellationToken,
) {
    while !stop.is_cancelled() {
        let mut pause = CHECK_INTERVAL;
        if let Some(dedup_window) = delivery.effect.dedup_window() {
            let own = Arc::clone(&consumer);
            match spawn_blocking(move || warn_of_shortfalls(&own, &dedup_window)).await {
                Ok(Ok(())) => pause = WARNING_INTERVAL,
                Ok(Err(error)) => tracing::debug!(consumer = consumer.name, "{error:#}"),
                Err(_) => return,
            }
        }
        stop.run_until_cancelled(sleep(pause)).await;
    }
}

fn warn_of_shortfalls(consumer: &Consumer, dedup_window: &DedupWindow) -> anyhow::Result<()> {
    let inspector = Inspector::connect(&consumer.kafka, None)?;
    for (topic, _) in inspector.matching(&consumer.topics) {
        // `oncegate-events check` reports topics whose retention is unknown.
        let retention = inspector.topic_settings(&topic).retention();
        if let Some(shortfall) =
            retention.and_then(|retention| dedup_window.shortfall(&topic, retention))
        {
            tracing::warn!(consumer = consumer.name, "{shortfall}");
        }
    }
    Ok(())
}
