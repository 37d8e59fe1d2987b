//! Starts and stops all background work, which no request waits for.
//!
//! | work | ends |
//! |---|---|
//! | probes | when the drain begins |
//! | reloads | when the listener closes |
//! | the fleet's work, the samples of activity and refusals, and the search for routes that protect nothing | when the drain has ended, which can take long |

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::watch::PolicyWatch;
use crate::admin::{ActivitySamples, sample_activity};
use crate::base::periodic;
use crate::exchange::gateway::Gateway;
use crate::exchange::schedule_probes;
use crate::fleet::membership::sealing::SealingGate;
use crate::generation::kept_components::KEEP_EVERY;
use crate::telemetry::protection_watch::CHECK_EVERY;
use crate::telemetry::refusal_watch::SAMPLE_EVERY;

/// The timeout of each step of the shutdown after the drain, such as the last writes to the store.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// The store counts evictions by itself, so looking at its count costs no call.
const EVICTIONS_EVERY: Duration = Duration::from_secs(1);
/// A connection to Redis can stay open for months, so its certificate's files are also read for the metrics.
const CERTIFICATE_EVERY: Duration = Duration::from_secs(2);

/// Call it before the first request. Returns the samples for the console.
pub(super) async fn start(
    gateway: &Arc<Gateway>,
    policy_watch: Option<PolicyWatch>,
    sealing: SealingGate,
    listener_closes: &CancellationToken,
) -> Arc<ActivitySamples> {
    if let Some(policy_watch) = policy_watch {
        tokio::spawn(policy_watch.run(listener_closes.clone()));
    }
    gateway.fleet.start(sealing, &gateway.drained).await;
    gateway.generation.load_full().components.keep().await;
    periodic::spawn(&gateway.drained, gateway, KEEP_EVERY, |gateway| async move {
        gateway.generation.load_full().components.keep().await;
        KEEP_EVERY
    });
    tokio::spawn(schedule_probes(Arc::clone(gateway)));
    periodic::spawn(&gateway.drained, gateway, Duration::ZERO, |gateway| {
        gateway.protection_watch.check(&gateway.metrics, &gateway.generation.load());
        std::future::ready(CHECK_EVERY)
    });
    periodic::spawn(&gateway.drained, gateway, SAMPLE_EVERY, |gateway| {
        gateway.refusal_watch.sample(&gateway.metrics);
        gateway.connection_watch.sample(&gateway.metrics);
        std::future::ready(SAMPLE_EVERY)
    });
    if let Some(certificate) = &gateway.store_certificate {
        periodic::spawn(&gateway.drained, certificate, CERTIFICATE_EVERY, |certificate| async {
            drop(tokio::task::spawn_blocking(move || certificate.reload()).await);
            CERTIFICATE_EVERY
        });
    }
    periodic::spawn(&gateway.drained, gateway, EVICTIONS_EVERY, |gateway| async move {
        gateway.fleet.history.check_evictions().await;
        EVICTIONS_EVERY
    });
    sample_activity(Arc::clone(gateway), &gateway.drained)
}

/// Call it after `drained` has fired. Makes the last writes, and closes the store.
pub(super) async fn stop(gateway: &Gateway) {
    gateway.fleet.stop(SHUTDOWN_TIMEOUT).await;
    gateway.store.close().await;
    if let Some(log) = &gateway.access_log {
        log.flush(SHUTDOWN_TIMEOUT).await;
    }
    if let Some(traces) = gateway.traces.clone() {
        let sending = tokio::task::spawn_blocking(move || traces.shut_down());
        drop(timeout(SHUTDOWN_TIMEOUT, sending).await);
    }
}
