//! Collects warnings about the overlaps of the current policies. An *overlap* keeps a route's old key settings
//! (its old *rule*) in effect for a while after a change, so that retries still find their records.
//!
//! It records on which overlaps clients still depend: their new requests are protected only by the old rule,
//! and lose that protection when the overlap ends.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use oncegate_core::Operation;
use oncegate_policy::routes::PolicySet;
use parking_lot::Mutex;

use crate::base::clock;

/// How long the last operation that depended on an overlap is reported. A client that calls once a day keeps it there.
const REPORTED_FOR: Duration = Duration::from_secs(25 * 60 * 60);

#[derive(Default)]
pub(crate) struct OverlapWatch {
    /// At most one entry for each route.
    dependents: Mutex<HashMap<Operation, Dependents>>,
}

/// The new operations of a route that only an old rule has protected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dependents {
    pub(crate) count: u64,
    pub(crate) latest: SystemTime,
    /// When such requests lose their protection.
    pub(crate) until: SystemTime,
}

impl OverlapWatch {
    /// Counts a new operation that is protected only by an overlap that ends at the time `until`.
    pub(crate) fn count(&self, operation: &Operation, until: SystemTime) {
        let mut dependents = self.dependents.lock();
        let count = dependents.get(operation).map_or(0, |known| known.count) + 1;
        dependents.insert(operation.clone(), Dependents { count, latest: clock::wall(), until });
    }

    /// The recent dependents of each route.
    pub(crate) fn dependents(&self, now: SystemTime) -> Vec<(Operation, Dependents)> {
        let mut dependents = self.dependents.lock();
        dependents.retain(|_, known| now < known.latest + REPORTED_FOR);
        let mut recent = Vec::from_iter(dependents.clone());
        recent.sort_by(|one, other| one.0.as_str().cmp(other.0.as_str()));
        recent
    }

    /// Takes over the dependents of the routes that a reload leaves as they are. Any other may have been corrected.
    pub(crate) fn inherit(&mut self, earlier: &Self, before: &PolicySet, after: &PolicySet) {
        let is_unchanged = |operation: &Operation| {
            let guards = before.guard_of(operation).zip(after.guard_of(operation));
            guards.is_some_and(|(old, new)| {
                old == new
                    && new
                        .plugins
                        .iter()
                        .all(|name| before.plugins.get(name) == after.plugins.get(name))
            })
        };
        let mut dependents = earlier.dependents.lock().clone();
        dependents.retain(|operation, _| is_unchanged(operation));
        self.dependents = Mutex::new(dependents);
    }
}
