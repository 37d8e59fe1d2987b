//! Whether an endpoint is available: it is ejected after failed calls, and unhealthy after failed
//! health checks.
//!
//! An unavailable endpoint is skipped while another one is available. If none is, all are tried,
//! because an attempt that is never sent does no harm.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oncegate_policy::definitions::Upstream;
use parking_lot::Mutex;
use tokio::time::Instant;

pub(super) struct EndpointHealth {
    eject_after: usize,
    eject_for: Duration,
    failures: Mutex<Failures>,
    /// The result of the health checks. `true` until they say otherwise.
    is_healthy: AtomicBool,
}

#[derive(Default)]
struct Failures {
    /// Failures since the last response.
    count: usize,
    ejected_until: Option<Instant>,
}

impl EndpointHealth {
    pub(super) fn new(upstream: &Upstream) -> Self {
        Self {
            eject_after: upstream.eject_after,
            eject_for: upstream.eject_for,
            failures: Mutex::default(),
            is_healthy: AtomicBool::new(true),
        }
    }

    pub(super) fn is_available(&self) -> bool {
        let failures = self.failures.lock();
        let is_ejected = failures.ejected_until.is_some_and(|until| Instant::now() < until);
        !is_ejected && self.is_healthy()
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.is_healthy.load(Ordering::Relaxed)
    }

    pub(super) fn set_healthy(&self, is_healthy: bool) {
        self.is_healthy.store(is_healthy, Ordering::Relaxed);
    }

    /// Any response counts as a success: its status depends on the request, not on the endpoint.
    pub(super) fn record_response(&self) {
        *self.failures.lock() = Failures::default();
    }

    /// Records that connecting failed, or that no response came. Returns `true` if this ejects the
    /// endpoint. After an ejection, the next failure ejects it again.
    pub(super) fn record_failure(&self) -> bool {
        let mut failures = self.failures.lock();
        failures.count += 1;
        let now = Instant::now();
        let was_available = failures.ejected_until.is_none_or(|until| until <= now);
        let ejects = was_available && self.eject_after > 0 && failures.count >= self.eject_after;
        if ejects {
            failures.ejected_until = Some(now + self.eject_for);
        }
        ejects
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn consecutive_failures_eject_an_endpoint_for_a_while() {
        let health = EndpointHealth {
            eject_after: 2,
            eject_for: Duration::from_secs(10),
            failures: Mutex::default(),
            is_healthy: AtomicBool::new(true),
        };
        assert!(!health.record_failure());
        health.record_response();
        assert!(!health.record_failure());
        assert!(health.is_available(), "not in a row");
        assert!(health.record_failure());
        assert!(!health.record_failure(), "it is out already");
        assert!(!health.is_available());
        sleep(Duration::from_secs(10)).await;
        assert!(health.is_available());
        assert!(health.record_failure(), "it has not answered since");
        health.record_response();
        assert!(health.is_available(), "an answer counts at once");
    }
}
