//! A route, reduced to what decides which requests it gets and whether it protects them.

use crate::matching::matcher::RouteMatch;
use crate::routes::guard::Mode;

/// The parts of a route that are needed to compare two sets of routes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RouteOutline {
    /// The name of its operation.
    pub operation: String,
    /// The requests that it matches.
    pub matcher: RouteMatch,
    /// Whether it has `match.variants`.
    pub has_variants: bool,
    /// `None` if it has no guard.
    pub mode: Option<Mode>,
    /// The endpoints of its upstream.
    pub endpoints: Vec<String>,
}
