//! Detects keys that protect nothing, with fixed-size tables and without the store. Only a write that the upstream
//! has not refused is evidence.
//!
//! - An unprotected write that has a key or a webhook signature has an *unused key*. One is enough for a warning.
//! - A write that reaches the upstream twice with one key is a *missed retry*. It gets a warning too.
//! - The same request with a new key, or the same key in a new scope, may be a second operation. These are
//!   only counted.

mod executions;
mod keys;
mod report;
mod write;

use std::hash::{BuildHasher, Hash, RandomState};
use std::time::{Duration, Instant};

use oncegate_core::Identity;
use parking_lot::Mutex;

use self::executions::RecentExecutions;
pub(crate) use self::executions::{ExecutedWrite, RecordDigests, RetryCause};
pub(crate) use self::keys::is_client_key;
pub(crate) use self::report::KeyedWrite;
use self::report::{Missed, MissedRetries};

pub(crate) use self::write::body_digest;
pub(crate) use self::write::{BodyHasher, WriteHead, WriteKeys, digest_of};
use crate::base::clock;

/// On a hash collision, the new request replaces the old one.
const SLOTS: usize = 8192;
/// Retries come within seconds. An equal request a minute later may be a new operation.
const NEW_KEY_WINDOW: Duration = Duration::from_secs(10);
/// An equal key marks a retry also after a long timeout.
const NEW_SCOPE_WINDOW: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(crate) struct MisuseDetector {
    executions: RecentExecutions,
    pub(crate) missed_retries: MissedRetries,
    by_scope: RecentRequests,
    by_key: RecentRequests,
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
        write: KeyedWrite<'_>,
        execution: ExecutedWrite,
    ) -> Option<RetryCause> {
        let now = Instant::now();
        let mut found = None;
        for key in write.keys.iter() {
            let cause =
                key.request.and_then(|request| self.executions.add(request, execution, now));
            found = found.or(cause.map(|cause| (cause, key.header.as_ref())));
        }
        let (cause, header) = found?;
        self.missed_retries.add(&Missed { write, cause, header, is_retry: true }, clock::wall());
        Some(cause)
    }

    /// Reports a write that has succeeded without protection, if its sender expects protection.
    pub(crate) fn succeeded_unprotected(&self, write: KeyedWrite<'_>, cause: RetryCause) {
        if let Some(header) = write.keys.expectation() {
            let missed = Missed { write, cause, header, is_retry: false };
            self.missed_retries.add(&missed, clock::wall());
        }
    }

    /// Whether the same request came recently with another key. `request` has everything but the key, and is
    /// remembered for the next call.
    pub(crate) fn is_repeat_with_new_key(&self, request: impl Hash, identity: &Identity) -> bool {
        self.by_scope.had_other_identity(request, identity, NEW_KEY_WINDOW)
    }

    /// Whether the same request and key came recently in another scope. `request` has everything but the scope,
    /// and is remembered for the next call.
    pub(crate) fn is_repeat_with_new_scope(&self, request: impl Hash, identity: &Identity) -> bool {
        self.by_key.had_other_identity(request, identity, NEW_SCOPE_WINDOW)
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
        let one = Identity([1; 32]);
        let other = Identity([2; 32]);
        assert!(!misuse_detector.is_repeat_with_new_key("pay 5", &one));
        assert!(!misuse_detector.is_repeat_with_new_key("pay 5", &one), "a retry with its key");
        assert!(misuse_detector.is_repeat_with_new_key("pay 5", &other));
        assert!(!misuse_detector.is_repeat_with_new_key("pay 6", &one), "another request");
    }
}
