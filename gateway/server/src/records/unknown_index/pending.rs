//! This gateway's queue of *checks*. A check reads a record, and updates its entry in the index of unknown
//! outcomes. `fleet::unknown::write` makes the checks that are due.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use oncegate_core::Identity;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Beyond this, the gateway asks for a scan instead.
const PENDING_MAX: usize = 200_000;

/// When and why a record is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Check {
    /// `None`: at once, because this gateway has changed the record.
    pub(crate) at: Option<Instant>,
    /// Whether the index already has the entry, so that the check only confirms it.
    pub(crate) is_repeat: bool,
}

impl Check {
    pub(crate) const NOW: Self = Self { at: None, is_repeat: false };
}

#[derive(Default)]
pub(crate) struct Pending {
    checks: Mutex<HashMap<Identity, Check>>,
    /// Lets the usual request pass without the lock.
    has_any: AtomicBool,
    /// Whether a check was dropped because the queue was full.
    pub(crate) has_overflowed: AtomicBool,
    /// Notified when a check is due at once.
    pub(crate) due: Notify,
}

impl Pending {
    fn lock(&self) -> MutexGuard<'_, HashMap<Identity, Check>> {
        self.checks.lock()
    }

    /// Of two checks of one record, the earlier one stays.
    pub(crate) fn add(&self, identity: Identity, check: Check) {
        let mut checks = self.lock();
        if checks.len() >= PENDING_MAX && !checks.contains_key(&identity) {
            self.has_overflowed.fetch_or(!check.is_repeat, Ordering::Relaxed);
            return;
        }
        let queued = checks.entry(identity).or_insert(check);
        if check.at < queued.at {
            *queued = check;
        }
        self.has_any.store(true, Ordering::Relaxed);
        if check.at.is_none() {
            self.due.notify_one();
        }
    }

    pub(crate) fn contains(&self, identity: &Identity) -> bool {
        self.has_any.load(Ordering::Relaxed) && self.lock().contains_key(identity)
    }

    /// Returns the checks that are due at `now`, or all of them if `now` is `None`. They stay pending,
    /// postponed to `retry_at`, until [`Pending::finish`]. So a change during the check is noticed, and a
    /// cancelled check is repeated.
    pub(crate) fn start(&self, now: Option<Instant>, retry_at: Instant) -> Vec<(Identity, Check)> {
        let mut checks = self.lock();
        let due = checks.iter_mut().filter(|(_, check)| now.is_none() || check.at <= now);
        due.map(|(identity, check)| {
            let before = *check;
            *check = Check { at: Some(retry_at), is_repeat: false };
            (*identity, before)
        })
        .collect()
    }

    /// Ends a check, unless the record has changed meanwhile. `next` is a later check of it.
    pub(crate) fn finish(&self, identity: Identity, next: Option<Check>) {
        let mut checks = self.lock();
        if checks.get(&identity).is_some_and(|check| check.at.is_some()) {
            checks.remove(&identity);
        }
        if checks.is_empty() {
            self.has_any.store(next.is_some(), Ordering::Relaxed);
            checks.shrink_to_fit();
        }
        drop(checks);
        if let Some(next) = next {
            self.add(identity, next);
        }
    }

    /// Whether the index may lack something that only this gateway knows.
    pub(crate) fn has_news(&self) -> bool {
        self.lock().values().any(|check| !check.is_repeat)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const ONE: Identity = Identity([1; 32]);

    #[test]
    fn a_change_during_a_check_is_checked_again() {
        let pending = Pending::default();
        let now = Instant::now();
        let later = now + Duration::from_secs(1);
        pending.add(ONE, Check::NOW);
        assert_eq!(pending.start(Some(now), later), [(ONE, Check::NOW)]);
        assert_eq!(pending.start(Some(now), later), []);
        pending.add(ONE, Check::NOW);
        pending.finish(ONE, Some(Check { at: Some(later), is_repeat: true }));
        assert_eq!(pending.start(Some(now), later), [(ONE, Check::NOW)]);
        pending.finish(ONE, None);
        assert!(!pending.contains(&ONE));
    }

    #[test]
    fn a_check_that_fails_is_repeated() {
        let pending = Pending::default();
        let now = Instant::now();
        let later = now + Duration::from_secs(1);
        pending.add(ONE, Check::NOW);
        pending.start(Some(now), later);
        assert!(pending.has_news());
        assert_eq!(pending.start(Some(later), later).len(), 1);
    }
}
