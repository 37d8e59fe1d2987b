//! Tells the model which overlaps apply to a request. Their requests and their ends are read from the operator's file,
//! so that a gateway which applies an overlap wrongly does not provide its own excuse.

use oncegate_operations::{
    Endpoint, OldRule, Policy, Request, Rule, Seconds, is_path_of, is_variant_of,
};
use oncegate_policy::routes::PolicySet;
use serde_json::Value;

use super::policy_file::old_rule;
use super::world::Member;
use crate::base::clock;

/// A record can live for this many times the retention.
const LIFETIME: Seconds = 8;

/// The running overlaps for this request, and the ended ones whose fingerprint may still be needed. `policy` is that
/// of the gateway `member`.
pub(super) fn of(member: &Member, policy: &Policy, request: &Request) -> Vec<OldRule> {
    let Some(route) = policy.route_for(request.endpoint) else { return Vec::new() };
    let Some(guard) = &route.guard else { return Vec::new() };
    let position = policy.routes.iter().position(|other| other == route).expect("its route");
    if member.file.routes[position].overlaps.is_empty() {
        return Vec::new();
    }

    // The names of plugins and authenticators are resolved as the gateway has loaded them.
    let generation = member.node.gateway.generation.load();
    let mut loaded = generation.policy.routes.iter();
    let loaded = loaded.find(|loaded| loaded.operation.as_str() == guard.rule.operation);
    let rules = loaded.and_then(|loaded| loaded.guard.as_ref()).expect("a guard").overlap.rules();

    let now = clock::seconds();
    let mut overlaps = Vec::new();
    let mut fingerprints = vec![guard.rule.fingerprint];
    let tables = member.file.routes[position].overlaps.iter().enumerate();
    let with_effect =
        tables.filter(|(index, _)| !is_without_effect(&generation.policy, position, *index));
    for ((_, table), rule) in with_effect.zip(rules) {
        let old = OldRule { until: end_of(table), ..old_rule(rule) };
        fingerprints.extend((now < old.until).then_some(old.rule.fingerprint));
        overlaps.extend(applies_to(table, request.endpoint).then_some(old));
    }

    overlaps.retain(|old| {
        let has_other_fingerprint = fingerprints.iter().any(|it| *it != old.rule.fingerprint);
        now < old.until + if has_other_fingerprint { LIFETIME * guard.retention } else { 0 }
    });
    overlaps
}

/// The rules of all overlaps of a gateway.
pub(super) fn rules_of(member: &Member) -> Vec<Rule> {
    let generation = member.node.gateway.generation.load();
    let guards = generation.policy.routes.iter().filter_map(|route| route.guard.as_ref());
    guards.flat_map(|guard| guard.overlap.rules()).map(|old| old_rule(old).rule).collect()
}

/// Whether the gateway has left out a table because it repeats the settings of its route.
fn is_without_effect(policy: &PolicySet, route: usize, table: usize) -> bool {
    let field = format!("route[{route}].overlap[{table}]");
    policy.warnings.iter().any(|it| it.field == field && it.note.starts_with("has no effect"))
}

pub(super) fn end_of(table: &Value) -> Seconds {
    let until = humantime::parse_rfc3339(table["until"].as_str().expect("an end"));
    clock::since_1970(until.expect("a time")).as_secs()
}

fn applies_to(table: &Value, endpoint: Endpoint) -> bool {
    let mut exceptions = table["except"].as_array().into_iter().flatten();
    table["path"].as_str().is_none_or(|path| is_variant_of(path, endpoint.path))
        && table.get("match").is_none_or(|pattern| matches(pattern, endpoint))
        && !exceptions.any(|pattern| matches(pattern, endpoint))
}

fn matches(pattern: &Value, Endpoint { host, method, path }: Endpoint) -> bool {
    let has_path = if pattern["variants"] == true { is_variant_of } else { is_path_of };
    pattern.get("host").is_none_or(|listed| listed == host)
        && pattern["methods"].as_array().is_none_or(|listed| listed.contains(&method.into()))
        && has_path(pattern["path"].as_str().expect("a path"), path)
}
