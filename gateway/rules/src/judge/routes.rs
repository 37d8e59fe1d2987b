//! The entry point of the judge of policy changes. For each guarded route of the new policy, it checks that retries
//! will still find their records.
//!
//! A route can match any number of requests, so the judge tries *samples*: one host, method and path for each group of
//! requests that all policies treat alike. It judges each sample as a `Case`, and collects the results in the
//! route's `Verdict`. A *rule* is one set of key settings, and an *overlap* keeps an old rule in use.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use oncegate_policy::matching::Samples;

use super::case::Case;
use super::verdict::{Outcome, Reason, Verdict};
use crate::history::{History, RequestHistory};
use crate::policy::Policy;
use crate::route::RouteRules;

/// Returns one verdict for each guarded route of the new policy `after`.
pub fn judge<'a>(history: &'a History, after: Policy<'a>, now: SystemTime) -> Vec<Verdict<'a>> {
    // `equal_policies` begins with the positions of all policies of this service. In the end it has only those that
    // look up every sample by the same rules as the new policy.
    let policies = history.policies.iter().enumerate();
    let of_service = policies.filter(|(_, policy)| !policy.may_be_of_other_service);
    let mut equal_policies: BTreeSet<usize> = of_service.map(|(position, _)| position).collect();
    let mut verdicts: Vec<_> = (0..after.set.routes.len())
        .filter_map(|position| judge_route(history, after, position, now, &mut equal_policies))
        .collect();
    // At startup, a policy that has served before is never refused, because an old gateway must be able to restart
    // during a roll-out. Only a startup or a comparison with the store has no serving policy.
    let starts_again = history.serving().is_none() && !equal_policies.is_empty();
    if starts_again {
        for old in verdicts.iter_mut().flat_map(|verdict| &mut verdict.old_rules) {
            if let Outcome::Refused(loss) = old.outcome {
                old.outcome = Outcome::Accepted(loss, Reason::HasServed);
            }
        }
    }
    verdicts
}

/// Judges the route at `position` in the new policy. `None` if it is not guarded.
///
/// Also removes from `equal_policies` each policy that has not looked up all of the route's requests by the same
/// rules.
fn judge_route<'a>(
    history: &'a History,
    after: Policy<'a>,
    position: usize,
    now: SystemTime,
    equal_policies: &mut BTreeSet<usize>,
) -> Option<Verdict<'a>> {
    let route = &after.set.routes[position];
    let guard = route.guard.as_ref()?;
    let rules = RouteRules::of(after, route, history.form)?;
    let samples = samples_of(history, after, position, &rules);
    // These six collections become the fields of `Verdict`, which describes them.
    let mut old_rules = BTreeMap::new();
    let mut predecessors = BTreeMap::new();
    let mut flaws = BTreeMap::new();
    let mut narrowed = BTreeSet::new();
    let mut only_tried = BTreeMap::new();
    let mut last_records = BTreeMap::new();
    for (sample_index, request) in samples.list().iter().enumerate() {
        let before = RequestHistory::new(history, request);
        let latest = before.latest(route.operation.as_str());
        let case = Case { history, guard, rules: &rules, request, before, latest, now };
        equal_policies.retain(|position| {
            let mut routes = case.before.routes.iter();
            routes.any(|route| route.position == *position && case.has_same_rules_as(route))
        });
        // Collect the old rules that this sample needs, from each route that the new one replaces.
        for from in &case.latest {
            let operation = from.rules.own.operation.as_str();
            predecessors.entry(operation).or_insert(from.rules);
            if !rules.own.finds_records_of(&from.rules.own)
                && case.was_only_tried(*from, &from.rules.own)
            {
                only_tried.entry(operation).or_insert(&from.rules.own);
            }
            for (order, old) in case.old_rules(*from) {
                // Samples that need the same rule with the same outcome share one entry. The key also sorts the
                // entries.
                let key = (from.position, operation, order, old.served_as, old.outcome);
                old_rules.entry(key).or_insert(old).requests.insert(sample_index);
            }
        }
        // Note how long each new overlap is needed, for the warning that its `until` is too early.
        for overlap in rules.overlaps_for(request) {
            let known = last_records.get(&overlap.position).copied();
            if let Some(last) = known.max(case.last_record(&overlap.rule)) {
                last_records.insert(overlap.position, last);
            }
        }
        // Look for overlaps that are too wide or too short. A sample for another spelling of a path (`variants`)
        // cannot show that, because it also stands for spellings that the old rule did have.
        if !request.is_variant {
            let running = rules.overlaps_for(request).filter(|overlap| now < overlap.until);
            let new_flaws: Vec<_> = running
                .filter_map(|overlap| Some((overlap.position, case.flaw_of(overlap, &samples)?)))
                .collect();
            let earlier_flaws =
                case.latest.iter().flat_map(|from| case.excesses_of(*from, &samples));
            // A flaw that the earlier overlaps had, and the new ones lack, has been corrected by this change.
            narrowed.extend(
                earlier_flaws.filter(|excess| new_flaws.iter().all(|(_, flaw)| flaw != excess)),
            );
            for (position, flaw) in new_flaws {
                flaws.entry(position).or_insert(flaw);
            }
        }
    }
    let old_rules = old_rules.into_values().collect();
    Some(Verdict {
        route,
        guard,
        rules,
        samples,
        predecessors,
        old_rules,
        narrowed,
        only_tried,
        flaws,
        last_records,
    })
}

/// One request for each group of the route's requests that all policies and overlaps treat alike.
fn samples_of(
    history: &History,
    after: Policy<'_>,
    position: usize,
    rules: &RouteRules,
) -> Samples {
    let pattern = after.coverage.routes()[position].pattern();
    let mut others = history.patterns_near(&pattern);
    others.extend(rules.overlaps.iter().flat_map(|overlap| overlap.rule.requests.patterns()));
    Samples::of(&pattern, &others, |request| {
        after.coverage.route_for(&request.host, &request.method, &request.path) == Some(position)
    })
}
