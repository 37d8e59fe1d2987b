//! Decides whether a change of policy is accepted although it loses an old rule.
//!
//! A *rule* is one set of key settings. An old rule is *lost* if neither the new route nor one of its overlaps
//! covers it, and such a change is normally refused. The exceptions are checked here, in the order of the table in
//! "How a change is judged" in `docs/reference/overlaps.md`.

use oncegate_policy::routes::Overlap;

use super::case::Case;
use super::verdict::{Loss, OldRule, Reason};
use crate::history::{EarlierRoute, ServedPolicy};
use crate::rule::Part;

impl Case<'_, '_> {
    /// The first reason to accept the loss of `old`, or `None` if the change must be refused.
    ///
    /// `returns_to_overlap` says whether the new route's own rule was a running overlap of the earlier route, and
    /// older than `old`.
    pub(super) fn reason_to_accept(
        &self,
        old: &OldRule<'_>,
        loss: Loss,
        returns_to_overlap: bool,
    ) -> Option<Reason> {
        let earlier = old.from;
        Some(if loss != Loss::OtherSettings && self.is_safe_rollback(old, returns_to_overlap) {
            Reason::Rollback
        } else if self.guard.overlap == Overlap::Forget {
            Reason::OverlapNone
        } else if self.history.without_records.contains(&earlier.rules.own.operation) {
            Reason::NoRecords
        } else if self.corrects_dead_authenticator(old) {
            Reason::DeadAuthenticator
        } else if earlier.policy.is_stored() && self.is_serving_already(loss) {
            Reason::IsServing
        } else {
            return None;
        })
    }

    /// Whether the change only corrects the scope of a rule whose authenticator has never worked, for example
    /// because its issuer is mistyped. The authenticator must have come with an overlap, which has protected the
    /// requests since. That is why the earlier route must have more than one rule.
    fn corrects_dead_authenticator(&self, old: &OldRule<'_>) -> bool {
        self.history.dead_authenticators.contains(&old.rule.scope.callers)
            && old.from.rules.rules_for(self.request, self.now).len() > 1
            && self.rules.own.has_only_changed(&old.rule, Part::Scope)
    }

    /// Whether a gateway already serves, or has served last, with what the new policy has. During a roll-out,
    /// another gateway may have loaded the new rules first.
    fn is_serving_already(&self, loss: Loss) -> bool {
        // A reload changes neither the namespace nor the secrets. So if they differ from those of a stored policy,
        // the running gateway has been serving with that difference already.
        let has_these_settings = loss == Loss::OtherSettings && self.history.serving().is_some();
        let mut serving = self.latest.iter().filter(|route| self.has_served_last(**route));
        has_these_settings || serving.any(|route| self.is_same_as(*route))
    }

    /// Two routes can both be the latest for a request, and yet have ended long ago, if later policies have not
    /// guarded it. A return to the older one is then a rollback.
    fn has_served_last(&self, route: EarlierRoute<'_>) -> bool {
        let is_in_force = |policy: &&ServedPolicy| std::ptr::eq(*policy, route.policy);
        self.before.routes.first().is_some_and(|last| last.position == route.position)
            || self.history.stored_in_force().iter().any(is_in_force)
    }

    /// A first `scope_fallback` loses no record, but a policy that adds one is a new policy, and must be judged.
    fn is_same_as(&self, earlier: EarlierRoute<'_>) -> bool {
        let adds_fallback = earlier.rules.own.lacks_fallback() && !self.rules.own.lacks_fallback();
        self.has_rules_of(earlier) && !adds_fallback
    }
}
