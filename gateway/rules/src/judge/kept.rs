//! Works out what an old rule must keep, and finds the overlaps that have more or less than that. See "What an old
//! rule keeps" and "Overlaps that grow" in `docs/reference/overlaps.md`.
//!
//! An *overlap* keeps an old *rule* (one set of key settings) in use after a change. Its table in the policy takes
//! each setting that it omits from its route. So it *grows* if the route later gets more requests, a longer
//! retention or a `scope_fallback`. The *original* is the rule as it was before it became an overlap.
//!
//! A change is refused if it lets an overlap grow whose rule can mistake a new request for a retry. Once an overlap
//! has served in its grown form, it may be the only protection of the further requests, so it stays as it has served.

use std::time::Duration;

use oncegate_policy::matching::Samples;

use super::case::Case;
use crate::history::EarlierRoute;
use crate::route::{Overlap, RouteRules};
use crate::rule::{Callers, Part, Rule};

/// One way in which a change would make an overlap wrong. With all but `TooShort`, the overlap would be wider than
/// the rule that served.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flaw {
    /// It applies to some requests of this pattern, which the rule never had.
    FurtherRequests(String),
    /// It has a `scope_fallback`, which the rule never had.
    FurtherCallers,
    /// It lacks the `only_forms` that the rule had.
    NotOnlyForms,
    /// It keeps derived keys for longer than the rule did.
    TooLong(Time),
    /// It keeps the keys of clients for a shorter time than its route does.
    TooShort(Time),
}

/// A duration of an overlap, such as its `retention`, and the value that it should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time {
    pub(crate) setting: &'static str,
    pub(crate) is: Duration,
    pub(crate) should_be: Duration,
}

/// Undoes the growth of an overlap. Returns its rule `served` with the retention and `only_forms` of the
/// `original`, and without `scope_fallback` if the original had none. What is not known about the original stays as
/// it has served.
fn as_at_first(served: &Rule, original: &Rule) -> Rule {
    // Releases up to 0.5.0 store only the epoch of an overlap, so its other settings must come from the original.
    if served.toml.is_none() {
        return original.clone();
    }
    let mut rule = served.clone();
    if original.retention.is_some() {
        rule.retention = original.retention;
        rule.only_forms = original.only_forms;
    }
    if original.lacks_fallback() {
        rule.fallback = Some(Vec::new());
    }
    rule
}

/// Whether an overlap that has `served` beside its route's `own` rule may lose what it has got by growing.
fn can_shrink(served: &Rule, own: &Rule) -> bool {
    // Releases up to 0.5.0 do not store how it has served.
    if served.toml.is_none() {
        return true;
    }
    // The records of the further requests have its fingerprint.
    if served.has_only_changed(own, Part::Fingerprint) {
        return false;
    }
    // With the key and the scope of its route, it has never been the only protection of a request.
    !own.may_be_merged_by(served)
}

/// The settings that an old rule takes from its original. Two requests of one overlap can have different originals,
/// and then need an overlap each.
pub(super) fn kept_settings(rule: &Rule) -> impl Ord + use<> {
    let times = rule.retention.map(|times| (times.usual, times.max, times.refuse_for));
    (times, rule.only_forms, rule.lacks_fallback())
}

impl Case<'_, '_> {
    /// The rule that the new route must keep for an overlap of the earlier route `from`. `served` is the overlap's
    /// rule as it has served. `None` if this request needs no such rule, because the overlap got it only by
    /// growing.
    pub(super) fn kept_by(
        &self,
        from: EarlierRoute<'_>,
        served: &Rule,
        original: &Rule,
    ) -> Option<Rule> {
        if can_shrink(served, &from.rules.own) {
            return (!self.before.is_outside_of(served)).then(|| as_at_first(served, original));
        }
        // The overlap stays as it has served, with the retention of the original if that is known.
        Some(Rule { retention: original.retention.or(served.retention), ..served.clone() })
    }

    /// Whether the overlap, as it is or as it was at first, can mistake a new request for a retry.
    fn can_do_harm(&self, overlap: &Rule, original: &Rule) -> bool {
        [overlap, original].into_iter().any(|rule| self.rules.own.may_be_misled_by(rule))
    }

    /// The first way in which the change makes an overlap of the new route too wide or too short for this request.
    pub(super) fn flaw_of(&self, overlap: &Overlap, samples: &Samples) -> Option<Flaw> {
        let has_fallback = !self.guard.overlap.rules()[overlap.position].fallback().is_empty();
        // Appended plugins leave the earlier keys as they are, so the rule's growth does the same harm as without them.
        let as_served = Some(&overlap.rule)
            .filter(|rule| self.rules.own.may_be_misled_by(rule))
            .and_then(|rule| self.before.without_appended_plugins(rule));
        self.excess_of(as_served.as_ref().unwrap_or(&overlap.rule), has_fallback, samples)
            .or_else(|| self.shortfall_of(&overlap.rule))
    }

    /// Whether a route that the new one replaces has an overlap with `rule` for this request, for which `is_alike`
    /// holds. That gets the route, and the overlap's rule.
    fn has_served(&self, rule: &Rule, is_alike: impl Fn(&RouteRules, &Rule) -> bool) -> bool {
        self.latest.iter().any(|from| {
            let mut served = from.rules.overlaps_for(self.request).map(|overlap| &overlap.rule);
            served.any(|served| rule.repeats(served) && is_alike(from.rules, served))
        })
    }

    /// The first way in which an overlap's `rule` is wider than its original, and than it has served. `None` also
    /// if the rule cannot mistake a new request for a retry, because growth is then harmless.
    fn excess_of(&self, rule: &Rule, has_fallback: bool, samples: &Samples) -> Option<Flaw> {
        let own = &self.rules.own;
        let original = self.before.original_of(rule).map_or(rule, |original| original.rule);
        if !self.can_do_harm(rule, original) {
            return None;
        }

        if self.before.is_outside_of(rule) && !self.has_served(rule, |_, _| true) {
            return Some(Flaw::FurtherRequests(samples.pattern_of(self.request).to_string()));
        }
        // A table can name entries that its scope cannot have. If it has served with them, it must still start.
        let has_entries = |served: &Rule| served.fallback.as_ref().is_none_or(|it| !it.is_empty());
        // A shared scope has all callers already.
        if has_fallback
            && rule.scope.callers != Callers::Shared
            && original.lacks_fallback()
            && !self.has_served(rule, |_, served| has_entries(served))
        {
            return Some(Flaw::FurtherCallers);
        }

        // The remaining checks matter only for a rule that derives its keys.
        if !own.keeps_short_retention_of(original) {
            return None;
        }
        // Any policy that has had the rule shows what it may keep, because gateways can differ during a roll-out.
        let rules = self.before.routes.iter().flat_map(|route| route.rules.all_for(self.request));
        let versions: Vec<&Rule> = rules.filter(|served| rule.repeats(served)).collect();
        if original.only_forms == Some(true)
            && rule.only_forms == Some(false)
            && versions.iter().all(|served| served.only_forms == Some(true))
        {
            return Some(Flaw::NotOnlyForms);
        }
        if versions.iter().any(|served| keeps_records_no_longer(rule, served)) {
            return None;
        }

        let (times, original_times) = rule.retention.zip(original.retention)?;
        let longer =
            |setting, is, should_be| (is > should_be).then_some(Time { setting, is, should_be });
        let time = longer("retention", times.usual, original_times.usual)
            .or(longer("retention_max", times.max, original_times.max)
                .filter(|_| rule.key.may_request_retention))
            .or(longer("refuse_for", times.refuse_for, original_times.refuse_for));
        time.map(Flaw::TooLong)
    }

    /// Whether the change lets an overlap's `rule` forget its records sooner than the route promises. That is no
    /// flaw if the rule has no records of its own, or if it keeps the shorter time of a derived key on purpose.
    fn shortfall_of(&self, rule: &Rule) -> Option<Flaw> {
        let own = &self.rules.own;
        if self.latest.is_empty()
            || !own.gives_second_record(rule)
            || own.keeps_short_retention_of(rule)
            || self.has_served(rule, |route, served| {
                has_retention_of(rule, served) && has_retention_of(own, &route.own)
            })
        {
            return None;
        }

        let (times, route_times) = rule.retention.zip(own.retention)?;
        let shorter =
            |setting, is, should_be| (is < should_be).then_some(Time { setting, is, should_be });
        let time = shorter("retention", times.usual, route_times.usual).or(shorter(
            "refuse_for",
            times.refuse_for,
            route_times.refuse_for,
        ));
        time.map(Flaw::TooShort)
    }
}

/// An unknown retention counts as equal.
fn keeps_records_no_longer(rule: &Rule, served: &Rule) -> bool {
    rule.retention.zip(served.retention).is_none_or(|(times, served)| {
        times.usual <= served.usual
            && times.refuse_for <= served.refuse_for
            && (times.max <= served.max || !rule.key.may_request_retention)
    })
}

/// An unknown retention counts as equal.
fn has_retention_of(rule: &Rule, served: &Rule) -> bool {
    served.retention.is_none() || served.retention == rule.retention
}
