//! Finds the paths that an old rule has not had in any spelling.
//!
//! A route for `/orders` with `variants` has also kept `/orders/` and `/Orders` from a catch-all route. If the two are
//! merged, the catch-all's old rule must not get those requests: it could mistake one of them for a retry of another.

use std::collections::BTreeMap;

use oncegate_policy::matching::RequestPattern;

use crate::rules::change::judge::{Need, RouteVerdict};

/// The patterns with `variants` that are near the new route, and whose requests none of these rules has had.
pub(super) fn patterns(verdict: &RouteVerdict<'_>, needs: &[&Need<'_>]) -> Vec<RequestPattern> {
    let (matcher, has_variants) = (verdict.route.matcher.clone(), verdict.guard.matches_variants);
    let own = RequestPattern { matcher, has_variants };
    let policies: BTreeMap<usize, _> =
        needs.iter().map(|need| (need.from.position, &need.from.policy.coverage)).collect();
    let of_routes = policies.into_values().flat_map(|coverage| {
        coverage.routes_near(&own).into_iter().map(|at| coverage.routes()[at].pattern())
    });
    let of_overlaps = needs.iter().flat_map(|need| need.rule.requests.except.iter().cloned());
    (of_routes.chain(of_overlaps))
        .filter(|it| it.has_variants && !needs.iter().any(|need| may_have_had(need, it)))
        .collect()
}

fn may_have_had(need: &Need<'_>, pattern: &RequestPattern) -> bool {
    let policy = need.from.policy;
    let positions = policy.coverage.routes_for_variants(pattern).into_iter();
    let mut routes = positions.filter_map(|at| policy.routes[at].as_ref());
    routes.any(|route| std::ptr::eq(route, need.from.route))
        && !need.rule.requests.except.contains(pattern)
}
