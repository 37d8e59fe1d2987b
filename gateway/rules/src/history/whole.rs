//! Prepares the policies that have served for the comparison with a new policy: sorts them, drops those of other
//! services, and reads the *rules* (sets of key settings) of their routes.
//!
//! The judge of policy changes uses the result to check that the new policy still finds the earlier records.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use oncegate_policy::matching::RequestPattern;
use oncegate_policy::routes::{Coverage, Guard, Mode, RouteOutline};

use super::key_history::{Extent, KeyHistory};
use super::served::ServedPolicy;
use super::service::{Service, classify, of_this_service};
use crate::policy::{Policy, SecretMarks};
use crate::route::RouteRules;
use crate::rule::{Callers, Form, Rule, Secrets};
use crate::stored::policy_history::{ACTIVE_WINDOW, Usage, in_force};
use crate::stored::{Epoch, RuleSet, parse_callers};
use crate::time::{from_seconds, since_1970};

/// What the judge knows about the policies that have served.
pub struct History {
    /// The serving policy, and then the stored ones of this service. The one that was used last comes
    /// first.
    pub(crate) policies: Vec<ServedPolicy>,
    /// How detailed their rules are. The rules of the new policy must have the same form to be compared.
    pub(crate) form: Form,
    /// Which earlier policies may be missing.
    pub(super) extent: Extent,
    /// The history has every policy that was used after this time. `None` if any policy may be missing.
    complete_since: Option<SystemTime>,
    /// Whether the source is a policy's files or a saved `/status`. A gateway will then judge the change again.
    pub(crate) is_of_files: bool,
    /// Whether no earlier policy has an upstream endpoint in common with the new one. Either the upstreams have
    /// moved, or the new policy is that of a new service.
    pub(crate) has_new_upstreams: bool,
    /// The authenticators that have been tried, and have never identified a caller.
    pub(crate) dead_authenticators: Vec<Callers>,
    /// The operations that are known to have no records.
    pub(crate) without_records: Vec<String>,
}

impl History {
    /// Prepares `source` for the comparison with the new policy `after`.
    pub fn new(source: KeyHistory, after: Policy<'_>) -> Self {
        let secrets = &after.settings.secrets;
        // Compatible secrets lose no keys, so they count as equal.
        Self::with(source, after, |earlier, rule| {
            if secrets.is_compatible_with(earlier) {
                rule.secrets = Some(Secrets::of_gateway(&secrets.current));
            }
        })
    }

    /// Like `new`, for a new policy whose namespace and secrets are not known. Those two are then not compared.
    pub fn without_settings(source: KeyHistory, after: Policy<'_>) -> Self {
        Self::with(source, after, |_, rule| {
            rule.namespace = None;
            rule.secrets = None;
        })
    }

    /// The history of a serving policy of which only the *epochs* are known, as in a saved `/status`. An epoch
    /// describes the key settings of a route, but not its retention or its overlaps.
    pub(crate) fn of_epochs(routes: Vec<(RouteOutline, Option<Epoch>)>) -> Self {
        let (outlines, epochs): (_, Vec<Option<Epoch>>) = routes.into_iter().unzip();
        let coverage = Coverage::new(outlines);
        let rules = |position: usize, epoch: Epoch| RouteRules {
            own: epoch.rule(Form::Status),
            overlaps: Vec::new(),
            has_variants: coverage.pattern_of(position).has_variants,
            is_shadow: coverage.routes()[position].mode == Some(Mode::Shadow),
            record_lifetime: None,
            refusal_period: Duration::ZERO,
        };
        let routes = epochs.into_iter().enumerate();
        let routes =
            routes.map(|(position, epoch)| Some(Arc::new(rules(position, epoch?)))).collect();
        Self {
            policies: vec![ServedPolicy::new(coverage, routes)],
            form: Form::Status,
            extent: Extent::Partial,
            complete_since: None,
            is_of_files: true,
            has_new_upstreams: false,
            dead_authenticators: Vec::new(),
            without_records: Vec::new(),
        }
    }

    /// Builds the history. `adjust` is called for each rule, together with the secrets of its policy.
    fn with(
        source: KeyHistory,
        after: Policy<'_>,
        adjust: impl Fn(&SecretMarks, &mut Rule),
    ) -> Self {
        let KeyHistory { serving, mut stored, extent, dead_scopes, without_records, is_of_files } =
            source;
        stored.sort_by_key(|(usage, _)| Reverse((usage.used, usage.since)));
        let complete_since = match extent {
            Extent::All => Some(SystemTime::UNIX_EPOCH),
            Extent::Recent => stored.last().map(|(oldest, _)| from_seconds(oldest.used)),
            Extent::Partial => None,
        };

        let services = classify(&stored, serving.as_ref(), after.set);
        let has_new_upstreams = serving.is_none() && !services.contains(&Service::This);
        let is_relevant = of_this_service(&stored, &services);
        let guards: HashMap<&str, &Guard> = (after.set.routes.iter())
            .filter_map(|route| Some((route.operation.as_str(), route.guard.as_ref()?)))
            .collect();
        let stored = stored.into_iter().map(|(usage, set)| (Some(usage), set)).zip(is_relevant);
        let mut sets: Vec<_> =
            serving.map(|set| ((None, set), true)).into_iter().chain(stored).collect();
        // A policy without guards does not show its service. It counts if the new policy returns to it.
        sets.retain(|((_, set), is_relevant)| *is_relevant || set.operations().next().is_none());

        let rule_sets: Vec<&RuleSet> = sets.iter().map(|((_, set), _)| set).collect();
        let served = read_routes(&rule_sets, &guards, adjust);
        let mut policies = Vec::new();
        for (((usage, set), is_relevant), mut policy) in sets.into_iter().zip(served) {
            policy.usage = usage;
            policy.secrets = set.secrets;
            policy.records = set.records;
            policy.definitions = set.definitions;
            if is_relevant || policy.has_routes_of(after.coverage) {
                policies.push(policy);
            }
        }

        let dead_authenticators = dead_scopes.iter().map(|text| parse_callers(text)).collect();
        Self {
            policies,
            form: Form::Stored,
            extent,
            complete_since,
            is_of_files,
            has_new_upstreams,
            dead_authenticators,
            without_records,
        }
    }

    /// The policy that the change replaces. At startup there is none.
    pub(crate) fn serving(&self) -> Option<&ServedPolicy> {
        self.policies.first().filter(|policy| !policy.is_stored())
    }

    /// Whether it has every policy that has served within `span` before `now`.
    pub(crate) fn covers(&self, span: Duration, now: SystemTime) -> bool {
        self.complete_since.is_some_and(|since| since + span <= now)
    }

    /// Whether any policy has this operation, as that of a route or of an overlap.
    pub fn has_operation(&self, operation: &str) -> bool {
        self.policies.iter().any(|policy| policy.routes_with(operation).next().is_some())
    }

    /// The patterns of the earlier routes that may have had requests of `route`, and those of their overlaps. They
    /// divide the requests of `route` into groups that the policies have treated alike.
    pub(crate) fn patterns_near(&self, route: &RequestPattern) -> Vec<RequestPattern> {
        let mut patterns = Vec::new();
        for policy in &self.policies {
            for position in policy.coverage.routes_near(route) {
                patterns.push(policy.coverage.pattern_of(position));
                let overlaps = policy.routes[position].iter().flat_map(|route| &route.overlaps);
                patterns.extend(overlaps.flat_map(|overlap| overlap.rule.requests.patterns()));
            }
        }
        patterns
    }

    /// The policies that the new one replaces: the serving policy, or at startup those that serve on other gateways
    /// or have served last.
    pub(crate) fn replaced(&self) -> Vec<&ServedPolicy> {
        match self.serving() {
            Some(serving) => vec![serving],
            None => self.stored_in_force(),
        }
    }

    /// The stored policies that serve on some gateway, or have served last.
    pub(crate) fn stored_in_force(&self) -> Vec<&ServedPolicy> {
        in_force(self.stored().collect())
    }

    /// The policies that have taken the place of `policy`, on some gateways or on all.
    pub(crate) fn successors_of<'a>(
        &'a self,
        policy: &'a ServedPolicy,
        now: SystemTime,
    ) -> impl Iterator<Item = &'a ServedPolicy> {
        let newest = self.stored().map(|(usage, _)| usage.since).max();
        self.policies.iter().filter(move |other| match (&policy.usage, &other.usage) {
            (Some(earlier), Some(later)) => later.succeeds(earlier),
            (Some(_), None) => true,
            // During a roll-out, other gateways may be ahead of this one.
            (None, Some(later)) => {
                Some(later.since) == newest
                    && later.used + ACTIVE_WINDOW >= since_1970(now).as_secs()
            }
            (None, None) => false,
        })
    }

    fn stored(&self) -> impl Iterator<Item = (&Usage, &ServedPolicy)> {
        self.policies.iter().filter_map(|policy| Some((policy.usage.as_ref()?, policy)))
    }

    /// Whether the history has every policy that has followed this one.
    pub(super) fn is_complete_since(&self, policy: &ServedPolicy) -> bool {
        !policy.is_stored() || self.extent != Extent::Partial
    }
}

/// Reads the routes of each rule set. What the sets [share](RuleSet::share_routes) stays shared, so that many similar
/// policies take little more memory than one. `guards` has those of the new policy, by operation.
fn read_routes(
    sets: &[&RuleSet],
    guards: &HashMap<&str, &Guard>,
    adjust: impl Fn(&SecretMarks, &mut Rule),
) -> Vec<ServedPolicy> {
    let outlines = sets.iter().map(|set| set.outlines(|operation| guards.get(operation).copied()));
    let mut known_rules = HashMap::new();
    let mut policies = Vec::new();
    for (set, coverage) in sets.iter().zip(Coverage::of_many(outlines)) {
        let mut routes = Vec::new();
        for (position, route) in set.routes().enumerate() {
            let has_variants = coverage.pattern_of(position).has_variants;
            let key = (std::ptr::from_ref(route), has_variants, &set.secrets);
            let rules: &Option<Arc<RouteRules>> = known_rules.entry(key).or_insert_with(|| {
                let mut rules = route.rules(has_variants)?;
                rules.all_mut().for_each(|rule| adjust(&set.secrets, rule));
                Some(Arc::new(rules))
            });
            routes.push(rules.clone());
        }
        policies.push(ServedPolicy::new(coverage, routes));
    }
    policies
}
