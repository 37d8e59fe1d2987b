//! Keeps a *variant* of a guarded path, which differs in letter case or in a final slash, from bypassing the guard.
//!
//! Express, ASP.NET and others treat `/Orders/` as `/orders`. If an unguarded catch-all route sent it to the same
//! upstream, each retry would run. So the guarded route takes such a write, even without `match.variants`.
//!
//! Unlike that setting, this never sends a request to another upstream, never takes one from another guard, and
//! never serves one that has no route.

use crate::matching::matcher::{Matcher, RouteMatch, Selection};
use crate::matching::pattern::{PathPattern, Segment};
use crate::matching::variants::folded_spellings;
use crate::routes::outline::RouteOutline;
use crate::values::method::SAFE_METHODS;

/// All routes of a policy, matched by their paths in lower case.
#[derive(Debug)]
pub(crate) struct Bypasses {
    matcher: Matcher,
    routes: Vec<Rival>,
}

/// What decides whether one route takes a variant from another.
#[derive(Debug)]
pub(crate) struct Rival {
    is_guarded: bool,
    specificity: (usize, usize),
    endpoints: Vec<String>,
}

impl Bypasses {
    pub(crate) fn new<'r>(outlines: impl IntoIterator<Item = &'r RouteOutline>) -> Self {
        let mut folded = Vec::new();
        let mut routes = Vec::new();
        for outline in outlines {
            let matcher = &outline.matcher;
            folded.push(RouteMatch { path: matcher.path.in_lower_case(), ..matcher.clone() });
            routes.push(Rival::of(outline));
        }
        Self { matcher: Matcher::new(folded.iter()), routes }
    }

    /// The index of the guarded route that this request would bypass. `exact` is the index of the route that
    /// matches its path as it was sent.
    pub(crate) fn guard_for(
        &self,
        host: &str,
        method: &str,
        path: &str,
        exact: usize,
        selection: &impl Selection,
    ) -> Option<usize> {
        if self.routes.get(exact)?.is_guarded || SAFE_METHODS.contains(&method) {
            return None;
        }

        // Of two equally specific routes, `max_by_key` takes the last.
        let spellings = folded_spellings(path).into_iter().rev();
        let found = spellings
            .filter_map(|spelling| self.matcher.find_among(host, method, &spelling, selection));
        found
            .filter(|index| self.routes[*index].takes_from(&self.routes[exact]))
            .max_by_key(|index| self.routes[*index].specificity)
    }
}

impl Rival {
    pub(crate) fn of(outline: &RouteOutline) -> Self {
        Self {
            is_guarded: outline.mode.is_some(),
            specificity: specificity(&outline.matcher.path),
            endpoints: outline.endpoints.clone(),
        }
    }

    /// Whether this route gets those variants of its path that `other` matches.
    pub(crate) fn takes_from(&self, other: &Self) -> bool {
        // An unguarded route that is as specific as the guarded one is an exception that the operator has made.
        self.is_guarded
            && !other.is_guarded
            && self.specificity > other.specificity
            && share_endpoint(&self.endpoints, &other.endpoints)
    }
}

pub(crate) fn share_endpoint(one: &[String], other: &[String]) -> bool {
    one.iter().any(|endpoint| other.contains(endpoint))
}

/// The numbers of literal segments and of parameters. A final slash does not count.
fn specificity(pattern: &PathPattern) -> (usize, usize) {
    let (mut literals, mut parameters) = (0, 0);
    for segment in pattern.segments() {
        match segment {
            Segment::Literal(text) => literals += usize::from(!text.is_empty()),
            Segment::Param(_) => parameters += 1,
            Segment::Rest(_) => {}
        }
    }
    (literals, parameters)
}
