//! Public API that is kept from earlier releases: compares policies by their *epochs*.
//!
//! A route's epoch is all settings that decide a request's identity and fingerprint. If it changes, a retry may
//! no longer find its record. The logic is in the crate `oncegate-rules`; this file only converts types.

use std::time::SystemTime;

use oncegate_config::error::{Problem, Problems};
use oncegate_policy::routes::{Mode, RouteOutline, parse_match};
use oncegate_policy::{Route, ScopeSource};
use oncegate_rules::review::{self, ChangeReview};
use oncegate_rules::stored;
use serde::{Deserialize, Serialize};

use super::generation::Generation;
use crate::base::clock;

/// The epoch of one key rule, part by part.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Epoch(stored::Epoch);

/// The effect of a change of policies on keys that may still be retried.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// Why the change is refused.
    pub problems: Vec<Problem>,
    /// Warnings for the operator.
    pub notes: Vec<String>,
}

/// How one route has changed.
#[derive(Debug, PartialEq, Eq)]
pub struct Difference {
    /// One line for people.
    pub text: String,
    /// Whether a reload would refuse it.
    pub is_refused: bool,
}

impl Epoch {
    /// The first twelve digits of the digest.
    pub fn short(&self) -> String {
        self.0.short()
    }
}

impl Review {
    /// The notes, or every problem.
    pub fn accepted(self) -> Result<Vec<String>, Problems> {
        Problems::of(self.problems).map_or(Ok(self.notes), Err)
    }

    pub(super) fn of(change: ChangeReview) -> Self {
        Self { problems: change.review.problems, notes: change.review.notes }
    }
}

/// A guarded route, as the admin API reports it.
#[derive(Clone, Debug)]
pub struct RouteEpoch {
    /// The name of its operation.
    pub operation: String,
    /// Its `match`, as text.
    pub matcher: String,
    /// Its epoch.
    pub epoch: Epoch,
}

/// Compares two generations, route by route.
pub fn review(before: &Generation, after: &Generation, now: SystemTime) -> Review {
    Review::of(review::review(before.own.key_history(None), after.own.rules(), now))
}

/// All guarded routes of a generation.
pub fn routes(generation: &Generation) -> Vec<RouteEpoch> {
    let routes = generation.own.policy.routes.iter().filter_map(|route| {
        Some(RouteEpoch {
            operation: route.operation.to_string(),
            matcher: route.matcher.to_string(),
            epoch: Epoch(generation.own.epoch_of(route)?),
        })
    });
    routes.collect()
}

/// The epoch of a route, or `None` if it is not guarded.
pub fn of_route(generation: &Generation, route: &Route) -> Option<Epoch> {
    generation.own.epoch_of(&route.into()).map(Epoch)
}

/// A note for each overlap that has ended.
pub fn ended_overlaps(generation: &Generation, now: SystemTime) -> Vec<String> {
    review::ended_overlaps(&generation.own.policy, now)
}

/// Compares `after` with routes of which only the epochs are known, such as those of a running gateway.
pub fn differences(before: &[RouteEpoch], after: &Generation) -> Vec<Difference> {
    let routes = before.iter().cloned().filter_map(|RouteEpoch { operation, matcher, epoch }| {
        let mut today = after.own.coverage.routes().iter();
        let has_variants = today.any(|route| route.has_variants && route.operation == operation);
        let matcher = parse_match(&matcher)?;
        let mode = Some(Mode::Enforce);
        Some((RouteOutline { operation, matcher, has_variants, mode }, Some(epoch.0)))
    });
    let found = review::review_epochs(routes.collect(), after.own.rules(), clock::wall());
    let released = |review::Difference { text, is_refused }| Difference { text, is_refused };
    found.differences.into_iter().map(released).collect()
}

/// Describes a scope for people.
pub fn describe_scope(scope: &ScopeSource) -> String {
    stored::describe_scope(&scope.into())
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
