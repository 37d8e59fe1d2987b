//! Distinguishes two cases in which an authentication service fails: it is down for everybody, or it keeps
//! failing for one credential while it works for others.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use http::HeaderMap;
use parking_lot::Mutex;

/// More failing credentials than this are an outage.
const CREDENTIALS_MAX: usize = 16;
/// How long one identified user shows that the service works.
const WORKS_FOR: Duration = Duration::from_secs(60);

/// The credentials for which the service has failed, and has not worked since.
#[derive(Default)]
pub(super) struct FailingCredentials {
    hasher: RandomState,
    /// For the digest of each failing credential: when the service last worked for another credential. `None`
    /// if it has not worked since this credential's first failure.
    others_worked: Mutex<HashMap<u64, Option<Instant>>>,
}

impl FailingCredentials {
    /// A digest of these headers.
    pub(super) fn credential(&self, names: &[String], headers: &HeaderMap) -> u64 {
        let lines: Vec<_> = names.iter().flat_map(|name| headers.get_all(name)).collect();
        self.hasher.hash_one(lines)
    }

    pub(super) fn worked(&self, credential: u64, now: Instant) {
        let mut failing = self.others_worked.lock();
        failing.remove(&credential);
        failing.values_mut().for_each(|worked| *worked = Some(now));
    }

    pub(super) fn failed(&self, credential: u64) {
        let mut failing = self.others_worked.lock();
        if failing.len() == CREDENTIALS_MAX && !failing.contains_key(&credential) {
            failing.clear();
        }
        failing.entry(credential).or_default();
    }

    /// Whether the service keeps failing for this credential while it works for others.
    pub(super) fn fails_alone(&self, credential: u64, now: Instant) -> bool {
        let worked = self.others_worked.lock().get(&credential).copied().flatten();
        worked.is_some_and(|worked| now.duration_since(worked) < WORKS_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_fails_alone_only_while_others_work() {
        let failing = FailingCredentials::default();
        let now = Instant::now();
        failing.worked(2, now);
        failing.failed(1);
        assert!(!failing.fails_alone(1, now), "an outage may have begun");
        failing.worked(2, now);
        failing.failed(1);
        assert!(failing.fails_alone(1, now));
        assert!(!failing.fails_alone(1, now + WORKS_FOR));
        failing.worked(1, now);
        failing.failed(1);
        assert!(!failing.fails_alone(1, now), "the service fails now and then");
    }
}
