//! Tracks whether the authenticators that a reload has introduced have ever worked.
//!
//! Changing an authenticator can change who the callers are, so it usually needs an *overlap*: a period in
//! which records are also looked up under the old settings. But one that could not check a single credential,
//! as with a mistyped issuer, has made no record. Correcting it then needs no further overlap.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use oncegate_policy::routes::PolicySet;

use crate::base::problem::Problem;

/// The results of each new authenticator, by its name. Those that were loaded at startup are not listed,
/// because they may have worked before it.
#[derive(Default)]
pub(crate) struct NewAuths(HashMap<String, Arc<Results>>);

#[derive(Default)]
struct Results {
    was_unavailable: AtomicBool,
    has_checked: AtomicBool,
}

impl NewAuths {
    /// The list after a reload from the policy `before` to `after`. `self` is the list of `before`.
    pub(crate) fn after_reload(&self, before: &PolicySet, after: &PolicySet) -> Self {
        let watched = after.auths.values().filter_map(|auth| {
            let principal = auth.proof.principal();
            let mut same =
                before.auths.values().filter(|other| other.proof.principal() == principal);
            // Without a predecessor that finds the same principals, it is new. With one, it inherits that one's
            // results, if there are any. With several, it is not tracked.
            let results = match (same.next(), same.next()) {
                (None, _) => Arc::default(),
                (Some(earlier), None) => Arc::clone(self.0.get(&earlier.name)?),
                (Some(_), Some(_)) => return None,
            };
            Some((auth.name.clone(), results))
        });
        Self(watched.collect())
    }

    /// Notes the result of one authentication. A refused credential counts neither as a success nor as an outage.
    pub(crate) fn note(&self, name: &str, error: Option<&Problem>) {
        let Some(results) = self.0.get(name) else { return };
        let flag = match error {
            None => &results.has_checked,
            Some(Problem::AuthUnavailable) => &results.was_unavailable,
            Some(_) => return,
        };
        // Reading first keeps the cache line shared between cores.
        if !flag.load(Ordering::Relaxed) {
            flag.store(true, Ordering::Relaxed);
        }
    }

    /// Whether it has been tried, and has never identified anybody.
    pub(crate) fn has_never_worked(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|results| {
            results.was_unavailable.load(Ordering::Relaxed)
                && !results.has_checked.load(Ordering::Relaxed)
        })
    }
}
