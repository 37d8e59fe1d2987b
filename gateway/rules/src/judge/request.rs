//! Lists the old rules that one request still needs, and says what the new policy does about each.

use std::collections::BTreeSet;

use super::case::Case;
use super::kept::as_at_first;
use super::verdict::{Loss, OldRule, Outcome, ServedAs};
use crate::history::EarlierRoute;
use crate::route::Overlap;
use crate::rule::Rule;

/// Where an old rule stands among those of its route. A request is looked up by the oldest rule first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Order {
    /// `original` is the position of the policy that has its original. One overlap can stand for rules of several
    /// policies, each with its own retention.
    Overlap {
        position: usize,
        original: Option<usize>,
    },
    OwnRule,
}

impl<'a> Case<'a, '_> {
    /// The rules of one earlier route whose records the new route's own rule does not find.
    pub(super) fn old_rules(&self, from: EarlierRoute<'a>) -> Vec<(Order, OldRule<'a>)> {
        let own = &self.rules.own;
        let mut all = Vec::new();
        // Whether the new route's own rule is one of the running overlaps that were passed so far.
        let mut is_rollback = false;
        for overlap in from.rules.overlaps_for(self.request) {
            let Some(served_as) = self.use_of(from, overlap) else { continue };
            let original = self.before.original_of(&overlap.rule);
            let original_rule = original.map_or(&overlap.rule, |original| original.rule);
            if own.finds_records_of(&as_at_first(&overlap.rule, original_rule)) {
                is_rollback |= self.now < overlap.until;
            } else if !self.was_only_tried(from, &overlap.rule)
                && let Some(rule) = self.kept_by(from, &overlap.rule, original_rule)
            {
                let original = original.map(|original| original.position);
                let order = Order::Overlap { position: overlap.position, original };
                all.push((order, self.judged(from, rule, served_as, is_rollback)));
            }
        }
        let rule = &from.rules.own;
        if !own.finds_records_of(rule)
            && !self.was_only_tried(from, rule)
            && let Some(last_record) = self.last_record(rule)
        {
            let served_as = ServedAs::OwnRule { last_record };
            all.push((Order::OwnRule, self.judged(from, rule.clone(), served_as, is_rollback)));
        }
        all
    }

    /// `None` if the overlap of this earlier route is no longer in use.
    fn use_of(&self, from: EarlierRoute<'_>, overlap: &Overlap) -> Option<ServedAs> {
        let until = overlap.until;
        if self.now < until {
            return Some(ServedAs::Overlap { until });
        }
        let last_record = until + from.rules.record_lifetime(self.guard);
        let mut in_use = from.rules.rules_for(self.request, self.now).into_iter();
        let is_needed = in_use.any(|other| other.needs_fingerprint_of(&overlap.rule));
        (is_needed && self.now < last_record)
            .then_some(ServedAs::EndedOverlap { until, last_record })
    }

    fn judged(
        &self,
        from: EarlierRoute<'a>,
        rule: Rule,
        served_as: ServedAs,
        is_rollback: bool,
    ) -> OldRule<'a> {
        let outcome =
            self.overlap_with(&rule, served_as).map_or_else(Outcome::Refused, Outcome::Found);
        let mut old = OldRule { from, rule, served_as, requests: BTreeSet::new(), outcome };
        if let Outcome::Refused(loss) = outcome
            && let Some(reason) = self.reason_to_accept(&old, loss, is_rollback)
        {
            old.outcome = Outcome::Accepted(loss, reason);
        }
        old
    }

    /// The position of the new route's overlap that has this rule.
    fn overlap_with(&self, rule: &Rule, served_as: ServedAs) -> Result<usize, Loss> {
        let overlaps = self.rules.overlaps_for(self.request);
        let finding = overlaps.filter(|overlap| overlap.rule.finds_records_of(rule));
        let end_of_retries = self.now + self.guard.client_retries_for.unwrap_or_default();
        match finding.max_by_key(|overlap| overlap.until) {
            // An operator may shorten an overlap that is running, but not a new one.
            Some(overlap) if overlap.until <= end_of_retries && served_as.is_own_rule() => {
                Err(Loss::EndsEarly(overlap.until))
            }
            Some(overlap) => Ok(overlap.position),
            None if self.rules.own.has_other_settings_than(rule) => Err(Loss::OtherSettings),
            None => Err(Loss::NoOverlap),
        }
    }
}
