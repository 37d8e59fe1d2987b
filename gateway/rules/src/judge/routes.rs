//! The entry point of the judge of policy changes. For each guarded route of the new policy, it checks that retries
//! will still find their records.
//!
//! A route can match any number of requests, so the judge tries *samples*: one host, method and path for each group of
//! requests that all policies treat alike. It judges each sample as a `Case`, and collects the results in the
//! route's `Verdict`. A *rule* is one set of key settings, and an *overlap* keeps an old rule in use.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use oncegate_policy::matching::{RequestPattern, Samples};

use super::case::Case;
use super::kept::{Flaw, kept_settings};
use super::verdict::Verdict;
use crate::history::{History, RequestHistory};
use crate::policy::Policy;
use crate::route::RouteRules;

/// Returns one verdict for each guarded route of the new policy `after`.
pub fn judge<'a>(history: &'a History, after: Policy<'a>, now: SystemTime) -> Vec<Verdict<'a>> {
    let positions = 0..after.set.routes.len();
    positions.filter_map(|position| judge_route(history, after, position, now)).collect()
}

/// Judges the route at `position` in the new policy. `None` if it is not guarded.
fn judge_route<'a>(
    history: &'a History,
    after: Policy<'a>,
    position: usize,
    now: SystemTime,
) -> Option<Verdict<'a>> {
    let route = &after.set.routes[position];
    let guard = route.guard.as_ref()?;
    let mut rules = RouteRules::of(after, route, history.form)?;
    rules.has_variants = after.coverage.pattern_of(position).has_variants;
    let samples = samples_of(history, after, position, patterns_of_overlaps(&rules));

    // These four collections become the fields of `Verdict`, which describes them.
    let mut old_rules = BTreeMap::new();
    let mut predecessors = BTreeMap::new();
    let mut only_tried = BTreeMap::new();
    let mut last_records = BTreeMap::new();
    for (sample_index, request) in samples.list().iter().enumerate() {
        let before = RequestHistory::new(history, request);
        let latest = before.latest();
        let case = Case { history, guard, rules: &rules, request, before, latest, now };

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
                let kept = kept_settings(&old.rule);
                let key = (from.position, operation, order, old.served_as, old.outcome, kept);
                old_rules.entry(key).or_insert(old).requests.insert(sample_index);
            }
        }

        // Note how long each overlap is needed, for the warning about a running one that ends too early.
        for overlap in rules.overlaps_for(request) {
            let known = last_records.get(&overlap.position).copied();
            if let Some(last) = known.max(case.last_record(&overlap.rule)) {
                last_records.insert(overlap.position, last);
            }
        }
    }

    let old_rules = old_rules.into_values().collect();
    let flaws = flaws_of(history, after, position, &rules, now);
    Some(Verdict {
        route,
        guard,
        rules,
        samples,
        predecessors,
        old_rules,
        only_tried,
        flaws,
        last_records,
    })
}

/// The first flaw of each running overlap of the route at `position`, by the overlap's position.
fn flaws_of(
    history: &History,
    after: Policy<'_>,
    position: usize,
    rules: &RouteRules,
    now: SystemTime,
) -> BTreeMap<usize, Flaw> {
    let mut flaws = BTreeMap::new();
    let guard = after.set.routes[position].guard.as_ref();
    let Some(guard) = guard.filter(|_| !rules.overlaps.is_empty()) else { return flaws };

    // Another spelling of a path cannot show a flaw, because it also stands for spellings that the old rule did
    // have. An overlap with `variants` may name such a spelling, so its pattern gives no samples either.
    let exact = patterns_of_overlaps(rules).filter(|pattern| !pattern.has_variants);
    let samples = samples_of(history, after, position, exact);

    for request in samples.list().iter().filter(|request| !request.is_variant) {
        let before = RequestHistory::new(history, request);
        let latest = before.latest();
        let case = Case { history, guard, rules, request, before, latest, now };
        for overlap in rules.overlaps_for(request).filter(|overlap| now < overlap.until) {
            if let Some(flaw) = case.flaw_of(overlap, &samples) {
                flaws.entry(overlap.position).or_insert(flaw);
            }
        }
    }
    flaws
}

fn patterns_of_overlaps(rules: &RouteRules) -> impl Iterator<Item = RequestPattern> {
    rules.overlaps.iter().flat_map(|overlap| overlap.rule.requests.patterns())
}

/// One request for each group of the route's requests that all policies and overlaps treat alike.
fn samples_of(
    history: &History,
    after: Policy<'_>,
    position: usize,
    of_overlaps: impl Iterator<Item = RequestPattern>,
) -> Samples {
    let pattern = after.coverage.pattern_of(position);
    let mut others = history.patterns_near(&pattern);
    others.extend(of_overlaps);
    // A route with `variants` takes a request from a less specific route that matches it exactly. So the other new
    // routes decide which requests it gets: a catch-all with a host gives it that host's requests of another route.
    if pattern.has_variants {
        let near = after.coverage.routes_near(&pattern).into_iter();
        others.extend(near.map(|other| after.coverage.pattern_of(other)));
        others.extend(for_each_host(&others));
    }
    Samples::of(&pattern, &others, |request| {
        after.coverage.route_for(&request.host, &request.method, &request.path) == Some(position)
    })
}

/// Each pattern without a host, once for each host that the others have. A route may get the requests of such a
/// pattern for only one host, and the pattern alone would then give no sample.
fn for_each_host(patterns: &[RequestPattern]) -> Vec<RequestPattern> {
    let hosts: BTreeSet<_> = patterns.iter().filter_map(|it| it.matcher.host.as_ref()).collect();
    let mut copies = Vec::new();
    for pattern in patterns.iter().filter(|pattern| pattern.matcher.host.is_none()) {
        for host in &hosts {
            let mut copy = pattern.clone();
            copy.matcher.host = Some((*host).clone());
            copies.push(copy);
        }
    }
    copies
}
