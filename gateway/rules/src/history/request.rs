//! Finds the routes that have guarded one request in earlier policies, and traces where their old rules came from.
//!
//! A *rule* is one set of key settings. It begins as a route's *own rule*, and after a change it lives on in an
//! *overlap*. An overlap takes the settings that it omits from its route, so it can grow when the route changes.
//! The judge of policy changes uses this file to learn what the rule was at first, and which requests it had.

use oncegate_policy::matching::Sample;

use super::key_history::Extent;
use super::served::ServedPolicy;
use super::whole::History;
use crate::route::RouteRules;
use crate::rule::{Part, Rule};
use crate::stored::policy_history::in_force;

/// The routes that have guarded one request.
pub(crate) struct RequestHistory<'a, 'r> {
    history: &'a History,
    request: &'r Sample,
    /// The one that was used last comes first.
    pub(crate) routes: Vec<EarlierRoute<'a>>,
}

/// A guarded route of a policy that has served.
#[derive(Clone, Copy)]
pub struct EarlierRoute<'a> {
    /// The position of its policy in the history. A later policy has a lower one.
    pub position: usize,
    /// Its policy.
    pub policy: &'a ServedPolicy,
    /// Its rules.
    pub rules: &'a RouteRules,
}

/// A rule as it was before it became an overlap.
#[derive(Clone, Copy)]
pub(crate) struct Original<'a> {
    /// The position of its policy in the history.
    pub(crate) position: usize,
    pub(crate) rule: &'a Rule,
}

impl<'a, 'r> RequestHistory<'a, 'r> {
    pub(crate) fn new(history: &'a History, request: &'r Sample) -> Self {
        let routes = history.policies.iter().enumerate().filter_map(|(position, policy)| {
            Some(EarlierRoute { position, policy, rules: policy.route_for(request)? })
        });
        Self { history, request, routes: routes.collect() }
    }

    /// The routes that guard the request now, or have guarded it last. Older routes are not needed, because each
    /// was compared with its successor.
    pub(crate) fn latest(&self) -> Vec<EarlierRoute<'a>> {
        let stored =
            self.routes.iter().filter_map(|route| Some((route.policy.usage.as_ref()?, *route)));
        let serving = self.routes.first().copied().filter(|route| !route.policy.is_stored());
        serving.into_iter().chain(in_force(stored.collect())).collect()
    }

    /// The routes that had `rule` as their own rule, the latest first.
    pub(crate) fn owners_of(&self, rule: &Rule) -> impl Iterator<Item = EarlierRoute<'a>> {
        self.routes.iter().copied().filter(|route| rule.repeats(&route.rules.own))
    }

    /// Whether the history shows that an overlap's `rule` was never meant for this request. If the history cannot
    /// tell, the result is false.
    ///
    /// A rule is meant for the requests that it had in the oldest policy that knows it, and for those that it got
    /// later as a route's own rule. Requests that an overlap got only by growing with its route do not count.
    pub(crate) fn is_outside_of(&self, rule: &Rule) -> bool {
        let knows_rule = |policy: &&ServedPolicy| {
            let mut rules = policy.routes_with(&rule.operation).flat_map(RouteRules::all);
            self.history.is_complete_since(policy) && rules.any(|other| rule.repeats(other))
        };
        let Some(oldest) = self.history.policies.iter().rfind(knows_rule) else { return false };
        let had_request_then = match oldest.route_for(self.request) {
            // The route's own rule is checked below.
            Some(route) => route.overlaps_for(self.request).any(|old| rule.repeats(&old.rule)),
            // A policy that is no longer known may have guarded the request.
            None => self.history.extent != Extent::All,
        };
        // The second condition is needed because one overlap can also cover an earlier rule of its operation that
        // had fewer plugins.
        let may_have_owned_rule = |route: &EarlierRoute<'a>| {
            let own = &route.rules.own;
            (self.as_own_rule_of(route, rule).is_some() && !self.has_lost_fallback_of(route, rule))
                || (own.operation == rule.operation && rule.key.has_more_plugins_than(&own.key))
        };
        !had_request_then && !self.routes.iter().any(may_have_owned_rule)
    }

    /// An overlap without `key` gets each plugin that its route appends. Returns such a `rule` with the plugins with
    /// which it has served. `None` if it has served as it is, or not at all.
    pub(crate) fn without_appended_plugins(&self, rule: &Rule) -> Option<Rule> {
        let known = || {
            let policies = self.history.policies.iter();
            policies.flat_map(|it| it.routes_with(&rule.operation)).flat_map(RouteRules::all)
        };
        if known().any(|served| rule.repeats(served)) {
            return None;
        }
        known().filter(|served| rule.key.has_more_plugins_than(&served.key)).find_map(|served| {
            Some(Rule { key: served.key.clone(), ..rule.clone() }).filter(|it| it.repeats(served))
        })
    }

    /// Returns the version of `rule` that `route` had, if the route's own records were made by it. That is so for
    /// the route's own rule. It is also so for an overlap that differs from the own rule only in the fingerprint,
    /// because the route's records then get the old fingerprint.
    fn as_own_rule_of(&self, route: &EarlierRoute<'a>, rule: &Rule) -> Option<&'a Rule> {
        let own = &route.rules.own;
        let differs_only_in_fingerprint = |old: &&Rule| {
            own.has_only_changed(old, Part::Fingerprint) && old.fallback == own.fallback
        };
        let overlaps = route.rules.overlaps_for(self.request).map(|overlap| &overlap.rule);
        // Skip the overlaps whose settings are unknown: releases up to 0.5.0 store only their epoch.
        let known = overlaps.filter(|old| old.toml.is_some());
        [own]
            .into_iter()
            .chain(known.filter(differs_only_in_fingerprint))
            .find(|candidate| rule.repeats(candidate))
    }

    /// Whether `route` keeps `rule` as an overlap because the route no longer has the rule's `scope_fallback`. The
    /// rule can then look like a repetition of the route's own rule, although it comes from an earlier policy.
    fn has_lost_fallback_of(&self, route: &EarlierRoute<'_>, rule: &Rule) -> bool {
        route.rules.own.fallback() != rule.fallback()
            && route.rules.overlaps_for(self.request).any(|overlap| rule.repeats(&overlap.rule))
    }

    /// What an overlap's `rule` was when it was last a route's own rule, or else in its oldest overlap. A policy
    /// counts only if the history has all policies that followed it.
    pub(crate) fn original_of(&self, rule: &Rule) -> Option<Original<'a>> {
        let is_reliable = |route: &EarlierRoute<'_>| self.history.is_complete_since(route.policy);
        let as_overlap = |route: &EarlierRoute<'a>| {
            let old_rules = route.rules.overlaps_for(self.request).map(|overlap| &overlap.rule);
            let same = old_rules.filter(|old| rule.repeats(old));
            let rule = same.max_by_key(|old| !old.fallback().is_empty())?;
            Some(Original { position: route.position, rule })
        };
        let reliable = || self.routes.iter().filter(|route| is_reliable(route));
        let owners =
            || reliable().filter_map(|route| Some((route, self.as_own_rule_of(route, rule)?)));
        // Prefer the latest route that also had the same `scope_fallback`.
        let owner = (owners().find(|(_, version)| version.fallback() == rule.fallback()))
            .or_else(|| owners().find(|(route, _)| !self.has_lost_fallback_of(route, rule)));
        let as_own =
            owner.map(|(route, version)| Original { position: route.position, rule: version });
        as_own.or_else(|| reliable().rev().find_map(as_overlap))
    }
}
