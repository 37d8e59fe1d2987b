//! Decides whether a change of policy is accepted although it loses an old rule.
//!
//! A *rule* is one set of key settings. An old rule is *lost* if neither the new route nor one of its overlaps
//! covers it, and such a change is normally refused. The eight exceptions are checked here, in the order of the
//! table in "How a change is judged" in `docs/reference/overlaps.md`.

use oncegate_policy::routes::Overlap;

use super::case::Case;
use super::verdict::{Loss, OldRule, Reason, ServedAs};
use crate::history::EarlierRoute;
use crate::rule::{Part, Rule};

impl Case<'_, '_> {
    /// The first reason to accept the loss of `old`, or `None` if the change must be refused.
    ///
    /// `is_rollback` says whether the new route's own rule was a running overlap of the earlier route, and older
    /// than `old`.
    pub(super) fn reason_to_accept(
        &self,
        old: &OldRule<'_>,
        loss: Loss,
        is_rollback: bool,
    ) -> Option<Reason> {
        let earlier = old.from;
        Some(if matches!(old.served_as, ServedAs::EndedOverlap { .. }) {
            Reason::OnlyFingerprint
        } else if is_rollback && self.has_always_run_beside_own_rule(&old.rule) {
            Reason::Rollback
        } else if self.guard.overlap == Overlap::Forget {
            Reason::OverlapNone
        } else if self.history.without_records.contains(&earlier.rules.own.operation) {
            Reason::NoRecords
        } else if self.corrects_dead_authenticator(old) {
            Reason::DeadAuthenticator
        } else if earlier.policy.may_be_of_other_service {
            Reason::OtherService
        } else if earlier.policy.is_stored() && self.is_past_retention(old) {
            Reason::Expired
        } else if earlier.policy.is_stored() && self.is_serving_already(loss) {
            Reason::HasServed
        } else {
            return None;
        })
    }

    /// Whether a rollback may drop `rule`. Each route that had it as its own rule must also have stored the request
    /// under the rule to which the new route returns, unless that route's records have expired. Records from a time
    /// in which `rule` served alone would not be found.
    fn has_always_run_beside_own_rule(&self, rule: &Rule) -> bool {
        let new_rule = &self.rules.own;
        let has_used_new_rule = |route: EarlierRoute<'_>| {
            let mut overlaps = route.rules.overlaps_for(self.request);
            new_rule.finds_records_of(&route.rules.own)
                || overlaps
                    .any(|old| old.rule.repeats(new_rule) || new_rule.finds_records_of(&old.rule))
        };
        let mut owners = self.before.owners_of(rule);
        owners.all(|owner| self.end_of_records(owner) <= self.now || has_used_new_rule(owner))
    }

    /// Whether the change only corrects the scope of a rule whose authenticator has never worked, for example
    /// because its issuer is mistyped. The authenticator must have come with an overlap, which has protected the
    /// requests since. That is why the earlier route must have more than one rule.
    fn corrects_dead_authenticator(&self, old: &OldRule<'_>) -> bool {
        self.history.dead_authenticators.contains(&old.rule.scope.callers)
            && old.from.rules.rules_for(self.request, self.now).len() > 1
            && self.rules.own.has_only_changed(&old.rule, Part::Scope)
    }

    /// Whether `old` was a route's own rule, and no gateway has used it for its `retention_max` plus `refuse_for`.
    /// Some of its records may still exist, such as unknown outcomes.
    fn is_past_retention(&self, old: &OldRule<'_>) -> bool {
        let is_past = |owner: EarlierRoute<'_>| {
            owner.policy.last_use(self.now) + owner.rules.refusal_period <= self.now
        };
        old.served_as.is_own_rule() && self.before.owners_of(&old.rule).all(is_past)
    }

    /// Whether a gateway already serves, or has served last, with what the new policy has. During a roll-out,
    /// another gateway may have loaded the new rules first.
    fn is_serving_already(&self, loss: Loss) -> bool {
        // A reload changes neither the namespace nor the secrets. So if they differ from those of a stored policy,
        // the running gateway has been serving with that difference already.
        let has_these_settings = loss == Loss::OtherSettings && self.history.serving().is_some();
        has_these_settings || self.latest.iter().any(|route| self.has_same_rules_as(route))
    }
}
