//! Background checks of a consumer: whether its broker responds, records that it never receives, and
//! a deduplication window that is too short for its topics.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::deliver::Delivery;
use crate::kafka::{Inspector, Record, Scanner};
use crate::metrics::{JobMetrics, Peer};
use crate::progress::{PendingRecord, Progress};
use crate::retention::DedupWindow;
use crate::settings::Consumer;

/// One record of each partition is enough.
const PREFETCH_BYTES: usize = 256 << 10;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A consumer that has not joined its group after this time is cut off.
const JOIN_TIME_MAX: Duration = Duration::from_secs(120);
/// How often a warning is repeated while it applies.
const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// Asks the broker regularly, because a consumer that is cut off looks like an idle one. The thread is
/// not joined, because a request takes long without a broker.
pub(super) fn watch_broker(
    consumer: Arc<Consumer>,
    progress: Arc<Mutex<Progress>>,
    job: JobMetrics,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let scanner = Scanner::new(&consumer, PREFETCH_BYTES)?;
    let (contact, started) = (job.contact(Peer::broker), Instant::now());
    let watch = BrokerWatch { consumer, scanner, progress };
    thread::spawn(move || {
        while !stop.is_cancelled() {
            match watch.look() {
                Err(error) => contact.failed(&format!("{error:#}")),
                Ok(()) if !watch.progress.lock().is_member && started.elapsed() > JOIN_TIME_MAX => {
                    contact.failed("it has not joined its group");
                }
                Ok(()) => contact.reached(),
            }
            thread::sleep(CHECK_INTERVAL);
        }
    });
    Ok(())
}

struct BrokerWatch {
    consumer: Arc<Consumer>,
    scanner: Scanner,
    progress: Arc<Mutex<Progress>>,
}

impl BrokerWatch {
    /// Asks for uncommitted records, so that their age is known even if they are never fetched.
    fn look(&self) -> anyhow::Result<()> {
        let owned = self.progress.lock().owned();
        if owned.is_empty() {
            self.scanner.ping(&self.consumer.topics)?;
        }
        let mut pending = Vec::new();
        self.scanner.pending(
            &owned,
            |Record { topic, partition, offset, timestamp, .. }| {
                pending.push(PendingRecord { topic, partition, offset, timestamp });
            },
        )?;
        self.progress.lock().set_pending(pending);
        Ok(())
    }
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
