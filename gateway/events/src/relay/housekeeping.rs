//! A relay's periodic work on its outbox table. It makes rows pending again whose relay has died, deletes
//! old published rows, and updates the table's metrics.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::outbox::Outbox;
use crate::log_rate_limit::LogRateLimit;
use crate::metrics::{JobMetrics, Peer};
use crate::settings::Relay;

const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// How many batches of old rows are deleted before the other work has its turn again.
const DELETE_BATCHES_MAX: usize = 100;

/// Runs until `stop` fires. It begins when the relay has accepted its table.
pub(super) async fn run(relay: Arc<Relay>, stop: CancellationToken, job: JobMetrics) {
    let interval = (relay.return_after / 4).min(INTERVAL_MAX);
    let mut outbox = Outbox::new(Arc::clone(&relay));
    let mut warnings = LogRateLimit::default();
    loop {
        let cleaned = clean(&mut outbox, &relay, &stop, &job).await;
        if let Err(error) = &cleaned
            && warnings.is_due()
        {
            tracing::warn!(relay = relay.name, "housekeeping failed: {error:#}");
        }
        let pause = if matches!(cleaned, Ok(true)) { Duration::ZERO } else { interval };
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Does one round of housekeeping. Returns whether old rows are left to delete.
async fn clean(
    outbox: &mut Outbox,
    relay: &Relay,
    stop: &CancellationToken,
    job: &JobMetrics,
) -> anyhow::Result<bool> {
    let returned = outbox.return_stuck().await?;
    if returned > 0 {
        tracing::warn!(relay = relay.name, returned, "rows of a relay that is gone are due again");
        job.returned(returned);
    }
    let stats = outbox.stats().await?;
    job.set_table_stats(stats.oldest, stats.oldest_publishing, stats.parked);
    // No row is unfinished, so no retry will come that could clear an earlier failure of the destination.
    if stats.oldest <= 0.0 {
        job.contact(Peer::of(&relay.destination)).forget_failure();
    }
    if stats.has_other_goal {
        tracing::warn!(relay = relay.name, "{OTHER_GOAL}");
    }
    outbox.park_without_id().await?;
    for _ in 0..DELETE_BATCHES_MAX {
        if !outbox.delete_old().await? || stop.is_cancelled() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The warning for relays in different processes that share a table.
pub(crate) const OTHER_GOAL: &str = "a relay with another destination or name takes rows from the \
                                     same table, and each row reaches only one of the two";
