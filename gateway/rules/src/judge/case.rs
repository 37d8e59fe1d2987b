//! Holds what the judge of policy changes needs to know about one request: its route in the new policy, and the
//! routes that have guarded it before.
//!
//! A *rule* is one set of key settings. A route has its *own rule*, and an old rule for each of its overlaps. The
//! modules `request`, `accepted`, `kept` and `shadow` add the steps of the judgement as methods of `Case`.

use std::time::SystemTime;

use oncegate_policy::matching::Sample;
use oncegate_policy::routes::Guard;

use crate::history::{EarlierRoute, History, RequestHistory};
use crate::route::RouteRules;
use crate::rule::Rule;

/// One request, before and after the change.
pub(super) struct Case<'a, 'r> {
    /// The policies that have served.
    pub(super) history: &'a History,
    /// The guard of the *new route*, which is the route that gets the request in the new policy.
    pub(super) guard: &'a Guard,
    /// The new route's own rule, and its overlaps.
    pub(super) rules: &'r RouteRules,
    /// A host, method and path that stand for all requests which the policies treat in the same way.
    pub(super) request: &'r Sample,
    /// All routes that have guarded the request.
    pub(super) before: RequestHistory<'a, 'r>,
    /// Those of them that guard it now, or have guarded it last. The new route replaces them. During a roll-out
    /// there are several, because gateways have different policies.
    pub(super) latest: Vec<EarlierRoute<'a>>,
    pub(super) now: SystemTime,
}

impl Case<'_, '_> {
    /// Whether an earlier route looks the request up by the same rules as the new one.
    pub(super) fn has_same_rules_as(&self, earlier: &EarlierRoute<'_>) -> bool {
        let [new_rules, old_rules] =
            [self.rules, earlier.rules].map(|route| route.rules_for(self.request, self.now));
        new_rules.len() == old_rules.len()
            && new_rules.iter().zip(old_rules).all(|(new, old)| new.is_unchanged_from(old))
    }

    /// When the last record expires that was made while `rule` was a route's own rule. `None` if all have expired.
    /// All such routes count, because an earlier policy may have kept its records for longer than the latest one.
    pub(super) fn last_record(&self, rule: &Rule) -> Option<SystemTime> {
        let is_of_this_service = |route: &EarlierRoute<'_>| !route.policy.may_be_of_other_service;
        // A policy that may belong to another service counts only if the new route replaces a route of such a
        // policy.
        let counts = |route: &EarlierRoute<'_>| {
            is_of_this_service(route) || !self.latest.iter().all(is_of_this_service)
        };
        let owners = self.before.owners_of(rule).filter(counts);
        owners.map(|owner| self.end_of_records(owner)).max().filter(|last| self.now < *last)
    }

    /// When the last record of an earlier route expires.
    pub(super) fn end_of_records(&self, route: EarlierRoute<'_>) -> SystemTime {
        route.policy.last_use(self.now) + route.rules.record_lifetime(self.guard)
    }
}
