//! Key epochs. An epoch is everything that decides a request's identity and fingerprint.

use std::time::SystemTime;

use oncegate_policy::{Route, ScopeSource};

use super::generation::Generation;
use crate::rules::epoch as own;
pub use crate::rules::epoch::{Difference, Epoch, Review, RouteEpoch};

/// Compares two generations, route by route.
pub fn review(before: &Generation, after: &Generation, now: SystemTime) -> Review {
    own::review(&before.own, &after.own, now)
}

/// All guarded routes of a generation.
pub fn routes(generation: &Generation) -> Vec<RouteEpoch> {
    own::routes(&generation.own)
}

/// The epoch of a route, or `None` if it is not guarded.
pub fn of_route(generation: &Generation, route: &Route) -> Option<Epoch> {
    own::of_route(&generation.own, &route.into())
}

/// A note for each overlap that has ended.
pub fn ended_overlaps(generation: &Generation, now: SystemTime) -> Vec<String> {
    own::ended_overlaps(&generation.own, now)
}

/// Compares `after` with routes of which only the epochs are known, such as those of a running gateway.
pub fn differences(before: &[RouteEpoch], after: &Generation) -> Vec<Difference> {
    own::differences(before, &after.own)
}

/// Describes a scope for people.
pub fn describe_scope(scope: &ScopeSource) -> String {
    own::describe_scope(&scope.into())
}

/// The former name of [`describe_scope`].
#[deprecated(since = "0.3.0", note = "renamed to `describe_scope`")]
pub fn scope_words(scope: &ScopeSource) -> String {
    describe_scope(scope)
}

/// The former name of [`ended_overlaps`].
#[deprecated(since = "0.3.0", note = "renamed to `ended_overlaps`")]
pub fn ended(generation: &Generation, now: SystemTime) -> Vec<String> {
    ended_overlaps(generation, now)
}
