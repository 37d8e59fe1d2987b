//! Reads how many writes each operation has protected, and why it has missed the others.

use std::array::from_fn;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::Metrics;
use super::operation::{Miss, OperationMetrics, counted};
use crate::base::outcome::Outcome;

/// The outcomes that do not show that a request had a key and a caller. Any other does.
const WITHOUT_KEY: [Outcome; 11] = [
    Outcome::Invalid,
    Outcome::Unprotected,
    Outcome::PluginError,
    Outcome::AuthError,
    Outcome::Refused,
    Outcome::ClientGone,
    Outcome::Passed,
    Outcome::PassFailed,
    Outcome::NoRoute,
    Outcome::Overloaded,
    Outcome::Internal,
];

/// The writes of one operation.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Writes {
    pub(crate) protected: u64,
    /// By [`Miss`].
    pub(crate) missed: [u64; Miss::ALL.len()],
    /// Why a recent one was not authenticated.
    pub(crate) auth_failure: &'static str,
}

impl Writes {
    fn of(operation: &OperationMetrics) -> Self {
        let [enforced, _shadow] = &operation.requests;
        let outcomes = Outcome::ALL.iter().zip(enforced);
        let with_key = outcomes.filter(|(outcome, _)| !WITHOUT_KEY.contains(outcome));
        Self {
            protected: with_key.map(|(_, counter)| counted(counter)).sum(),
            missed: from_fn(|at| operation.missed[at].load(Ordering::Relaxed)),
            auth_failure: *operation.auth_failure.lock(),
        }
    }

    pub(crate) fn since(&self, before: &Self) -> Self {
        Self {
            protected: self.protected.saturating_sub(before.protected),
            missed: from_fn(|at| self.missed[at].saturating_sub(before.missed[at])),
            auth_failure: self.auth_failure,
        }
    }
}

impl Metrics {
    /// The writes of each operation since the start.
    pub(crate) fn writes_by_operation(&self) -> BTreeMap<String, Writes> {
        let mut all = BTreeMap::new();
        self.operations.each(|operation| {
            all.insert(operation.name.clone(), Writes::of(operation));
        });
        all
    }
}
