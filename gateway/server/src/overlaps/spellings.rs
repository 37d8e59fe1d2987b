//! Helps `oncegate overlap` to keep an old *rule* (a route's earlier key settings) away from spellings of a path
//! that it never had.
//!
//! A route with `variants` also gets its path in another letter case, and with or without a trailing slash. So a
//! route for `/orders` with `variants` has also kept `/orders/` and `/Orders` from a catch-all route. If the two
//! are merged, the catch-all's old rule must not get those requests: it could mistake one of them for a retry of
//! another.

use std::collections::BTreeMap;

use oncegate_policy::matching::RequestPattern;
use oncegate_rules::judge::{OldRule, Verdict};

/// The patterns with `variants` whose requests none of `old_rules` has had, so that an overlap can exclude them in
/// every spelling. The candidates are the earlier routes that may share requests with the new route, and the old
/// rules' `except`.
pub(super) fn of_other_routes(
    verdict: &Verdict<'_>,
    old_rules: &[&OldRule<'_>],
) -> Vec<RequestPattern> {
    let new_pattern = verdict.pattern();
    let policies: BTreeMap<usize, _> =
        old_rules.iter().map(|old| (old.from.position, &old.from.policy.coverage)).collect();
    let of_routes = policies.into_values().flat_map(|coverage| {
        coverage.routes_near(&new_pattern).into_iter().map(|position| coverage.pattern_of(position))
    });
    let of_overlaps = old_rules.iter().flat_map(|old| old.rule.requests.except.iter().cloned());
    let is_foreign = |pattern: &RequestPattern| {
        pattern.has_variants && !old_rules.iter().any(|old| may_have_had(old, pattern))
    };
    of_routes.chain(of_overlaps).filter(is_foreign).collect()
}

/// Whether these rules, and the new route, match their paths only in the written spelling. The overlap should then
/// have its path in `match`, because the field `path` also matches other spellings.
pub(super) fn is_exact(verdict: &Verdict<'_>, old_rules: &[&OldRule<'_>]) -> bool {
    let is_exact = |old: &&OldRule<'_>| match &old.rule.requests.matching {
        Some(matching) => {
            !matching.has_variants
                && old.rule.requests.path.as_ref() == Some(&matching.matcher.path)
        }
        // It has had the requests of its route, unless it is an overlap with another `path`.
        None => {
            let route = old.from.rules;
            !route.has_variants && old.rule.requests.path == route.own.requests.path
        }
    };
    !verdict.rules.has_variants && old_rules.iter().all(is_exact)
}

/// Whether the `old` rule may have had some requests of `pattern`, in any spelling.
fn may_have_had(old: &OldRule<'_>, pattern: &RequestPattern) -> bool {
    let policy = old.from.policy;
    let positions = policy.coverage.routes_for_variants(pattern).into_iter();
    let mut routes = positions.filter_map(|position| policy.routes[position].as_deref());
    routes.any(|route| std::ptr::eq(route, old.from.rules))
        && !old.rule.requests.except.contains(pattern)
}
