//! Finds the old rules (sets of key settings) that have served only in shadow mode, and so need no overlap. They
//! have protected nothing, so no retry depends on them. See "Rules from shadow mode" in
//! `docs/reference/overlaps.md`.
//!
//! Shadow mode is for trying a key. If a wrong key stayed in force as an overlap, it would go on mistaking new
//! requests for retries.

use oncegate_policy::routes::record_lifetime;

use super::case::Case;
use crate::history::EarlierRoute;
use crate::rule::{Part, Rule};

impl Case<'_, '_> {
    /// Whether `rule` of the earlier route `from` has served only in shadow mode. That is not so if it may be
    /// finding live records from a time when the request was enforced, or if the history is too short to tell.
    pub(super) fn was_only_tried(&self, from: EarlierRoute<'_>, rule: &Rule) -> bool {
        if !from.rules.is_shadow {
            return false;
        }
        // A file does not show whether the rule was enforced before. The route's own rule is accepted here, and the
        // gateway decides later. The rule of an overlap is not, because an overlap suggests that it was enforced.
        if self.history.is_of_files {
            return std::ptr::eq(rule, &from.rules.own);
        }

        // Find the enforced rules whose records are alive, and are not found by the new route's own rule. An overlap
        // that has ended promises nothing.
        let mut enforced_rules = Vec::new();
        for route in self.before.routes.iter().copied() {
            if !route.rules.is_shadow
                && self.now < self.end_of_records(route)
                && !is_independent_of(route, from)
            {
                let overlaps = route.rules.overlaps_for(self.request);
                let in_use = overlaps.filter(|overlap| self.use_of(route, overlap).is_some());
                enforced_rules
                    .extend(in_use.map(|overlap| &overlap.rule).chain([&route.rules.own]));
            }
        }
        enforced_rules.retain(|enforced| !self.rules.own.finds_records_of(enforced));

        // The history must reach back for as long as a record can live, or it may have forgotten an enforced
        // policy. Records from shadow mode have a shorter life, so the new route is the better guess for such a
        // policy.
        let lifetime = from.rules.record_lifetime(self.guard).max(record_lifetime(self.guard));
        self.history.covers(lifetime, self.now)
            && !enforced_rules.iter().any(|enforced| self.may_stand_for(from, rule, enforced))
    }

    /// Whether the route `from` may be finding the records of the `enforced` rule through its `rule`. The two rules
    /// need not be equal, because a route can get a further plugin or a new build without an overlap. So it is enough
    /// that `rule` may have come about in that way, unless another rule of `from` is the enforced one.
    fn may_stand_for(&self, from: EarlierRoute<'_>, rule: &Rule, enforced: &Rule) -> bool {
        let has_other_rule =
            || from.rules.all_for(self.request).any(|other| other.repeats(enforced));
        let may_continue_it = rule.operation == enforced.operation
            && !rule.differs_in(enforced, Part::Scope)
            && rule.key.may_continue(&enforced.key);
        rule.repeats(enforced) || (may_continue_it && !has_other_rule())
    }
}

/// Whether the records of the `enforced` route do not depend on the route `from`. That is so if it is serving, or if it
/// came after `from`, as when a late gateway is still in shadow mode.
///
/// It does not matter whether a stored policy is still in force. That can end between `oncegate overlap` and the reload,
/// which would then refuse what the command has written.
fn is_independent_of(enforced: EarlierRoute<'_>, from: EarlierRoute<'_>) -> bool {
    let Some(usage) = &enforced.policy.usage else { return true };
    from.policy.usage.as_ref().is_some_and(|earlier| usage.succeeds(earlier))
}
