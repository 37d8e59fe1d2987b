//! Detects retries that do not find their record, with fixed-size tables and without the store.
//!
//! - A write that reaches the upstream twice with one key is a *missed retry*. It gets a warning.
//! - The same request with a new key, or the same key in a new scope, may be a second operation. These are
//!   only counted.

mod executions;
mod keys;
mod report;
mod sender;
mod write;

use std::hash::{BuildHasher, Hash, RandomState};
use std::time::{Duration, Instant, SystemTime};

use http::Method;
use oncegate_core::Identity;
use oncegate_policy::routes::Route;
use parking_lot::Mutex;

use self::executions::RecentExecutions;
pub(crate) use self::executions::{ExecutedWrite, RecordDigests, RetryCause};
use self::report::{MissedRetries, MissedRetry};
pub(crate) use self::write::{BodyHasher, WriteHead, WriteKeys, body_digest, digest_of};

/// On a hash collision, the new request replaces the old one.
const SLOTS: usize = 8192;
/// Retries come within seconds. An equal request a minute later may be a new operation.
const NEW_KEY_WINDOW: Duration = Duration::from_secs(10);
/// An equal key marks a retry also after a long timeout.
const NEW_SCOPE_WINDOW: Duration = Duration::from_secs(300);
/// The least time between two log lines about a new scope.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct MisuseDetector {
    executions: RecentExecutions,
    pub(crate) missed_retries: MissedRetries,
    by_scope: RecentRequests,
    by_key: RecentRequests,
    logged_at: Mutex<Option<Instant>>,
}

struct RecentRequests {
    /// Randomly seeded, so that an attacker cannot force collisions.
    hasher: RandomState,
    slots: Box<[Mutex<Option<RecentRequest>>]>,
}

struct RecentRequest {
    request: u64,
    identity: Identity,
    at: Instant,
}

impl MisuseDetector {
    /// Remembers a write that may have run. If it is a missed retry, reports it and returns the cause.
    pub(crate) fn executed(
        &self,
        route: &Route,
        (method, path): (&Method, &str),
        keys: &WriteKeys,
        execution: ExecutedWrite,
    ) -> Option<RetryCause> {
        let (now, mut found) = (Instant::now(), None);
        for key in keys.iter() {
            let cause = self.executions.add(key.request, execution, now);
            found = found.or(cause.map(|cause| (cause, key.header.as_ref())));
        }
        let (cause, header) = found?;
        self.missed_retries
            .add(&MissedRetry { route, cause, method, path, keys, header }, SystemTime::now());
        Some(cause)
    }

    /// `request` is all but the key. It is also remembered.
    pub(crate) fn is_repeat_with_new_key(&self, request: impl Hash, identity: &Identity) -> bool {
        self.by_scope.had_other_identity(request, identity, NEW_KEY_WINDOW)
    }

    /// `request` is all but the scope. It is also remembered.
    pub(crate) fn is_repeat_with_new_scope(&self, request: impl Hash, identity: &Identity) -> bool {
        self.by_key.had_other_identity(request, identity, NEW_SCOPE_WINDOW)
    }

    /// Whether a log line about a new scope is due. If so, it counts as written.
    pub(crate) fn may_log(&self) -> bool {
        let mut logged_at = self.logged_at.lock();
        let is_due = logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
        if is_due {
            *logged_at = Some(Instant::now());
        }
        is_due
    }
}

impl Default for RecentRequests {
    fn default() -> Self {
        let slots = (0..SLOTS).map(|_| Mutex::new(None)).collect();
        Self { hasher: RandomState::new(), slots }
    }
}

impl RecentRequests {
    fn had_other_identity(
        &self,
        request: impl Hash,
        identity: &Identity,
        window: Duration,
    ) -> bool {
        let request = self.hasher.hash_one(request);
        let now = Instant::now();
        let slot = &self.slots[(request % SLOTS as u64) as usize];
        let mut slot = slot.lock();
        let earlier = slot.replace(RecentRequest { request, identity: *identity, at: now });
        earlier.is_some_and(|earlier| {
            earlier.request == request
                && earlier.identity != *identity
                && now.duration_since(earlier.at) < window
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_request_with_another_key_is_misuse() {
        let misuse_detector = MisuseDetector::default();
        let (one, other) = (Identity([1; 32]), Identity([2; 32]));
        assert!(!misuse_detector.is_repeat_with_new_key("pay 5", &one));
        assert!(!misuse_detector.is_repeat_with_new_key("pay 5", &one), "a retry with its key");
        assert!(misuse_detector.is_repeat_with_new_key("pay 5", &other));
        assert!(!misuse_detector.is_repeat_with_new_key("pay 6", &one), "another request");
    }
}
