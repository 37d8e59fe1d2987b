//! Decides whether a route may return to earlier key settings without an overlap for the newer ones. See "Rolling
//! back" in `docs/reference/overlaps.md`.
//!
//! That is safe if the earlier settings find every record that the newer ones have made. Gateways note in the store
//! which kinds of record they have made, such as one for a request in which an overlap found no key.

use super::case::Case;
use super::verdict::OldRule;
use crate::history::EarlierRoute;
use crate::route::Overlap;
use crate::rule::{Part, Rule};
use crate::stored::records_made::RecordKinds;

impl Case<'_, '_> {
    /// Whether the new route returns to settings that have served, and misses no live record of the rule `old`.
    pub(super) fn is_safe_rollback(&self, old: &OldRule<'_>, returns_to_overlap: bool) -> bool {
        // The notes do not say which requests only an overlap has protected. So an overlap that is older than the
        // rule which returns can go only if its route has made no record at all.
        let may_drop_it =
            old.served_as.is_own_rule() || !self.may_have_made(old.from, RecordKinds::ANY);
        let returns = returns_to_overlap || (may_drop_it && self.replaced_route().is_some());

        returns && !self.before.owners_of(&old.rule).any(|owner| self.may_miss_records_of(owner))
    }

    /// The latest route that had the rules to which the new route returns.
    fn replaced_route(&self) -> Option<EarlierRoute<'_>> {
        self.before.routes.iter().copied().find(|route| self.has_rules_of(*route))
    }

    /// Whether `route` may have a live record that the new route's own rule does not find.
    fn may_miss_records_of(&self, route: EarlierRoute<'_>) -> bool {
        let own = &self.rules.own;
        let newer = &route.rules.own;
        if self.end_of_records(route) <= self.now || own.finds_records_of(newer) {
            return false;
        }

        // A file has no notes, and release 0.8.0 writes none. An overlap that has run all along is then trusted.
        let records = &route.policy.records;
        if records.of_route(&newer.operation).intersects(RecordKinds::PASSED_BY) {
            return true;
        }
        let has_found_all = |overlap: &Overlap| {
            let missed = RecordKinds::missed_by_overlap(overlap.position);
            own.finds_records_of(&overlap.rule)
                && is_kept_as_promised(&overlap.rule, [own, newer])
                && !records.of_route(&newer.operation).intersects(missed)
                && (records.is_complete || route.policy.last_use(self.now) < overlap.until)
        };
        if route.rules.overlaps_for(self.request).any(has_found_all) {
            return false;
        }

        // After `tenant` has got a further entry, gateways also store each request as the earlier setting would,
        // for as long as the records of that setting can live.
        if own.has_only_changed(newer, Part::Scope)
            && newer.scope.extends(&own.scope)
            && self.replaced_route().is_some_and(|earlier| self.now < self.end_of_records(earlier))
        {
            return false;
        }

        let has_only_more_plugins =
            own.has_only_changed(newer, Part::Key) && newer.key.has_more_plugins_than(&own.key);
        let missed = match has_only_more_plugins {
            true => RecordKinds::by_plugins_from(own.key.plugins.len()),
            false => RecordKinds::ANY,
        };
        self.may_have_made(route, missed)
    }

    fn may_have_made(&self, route: EarlierRoute<'_>, kinds: RecordKinds) -> bool {
        let records = &route.policy.records;
        !records.is_complete || records.of_route(&route.rules.own.operation).intersects(kinds)
    }
}

/// Whether an overlap has kept its records for as long as both `routes` promise. That of a derived key may have a
/// shorter retention. An unknown retention counts as long enough.
fn is_kept_as_promised(overlap: &Rule, routes: [&Rule; 2]) -> bool {
    routes.iter().any(|route| {
        overlap
            .retention
            .zip(route.retention)
            .is_none_or(|(kept, promised)| kept.usual >= promised.usual)
    })
}
