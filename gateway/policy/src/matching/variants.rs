//! Implements the setting `match.variants`: a guarded route also takes its path in another letter case, and with or
//! without a final slash. Express, ASP.NET and others treat these *variants* as one path.
//!
//! A variant goes to such a route only if it would otherwise have no route, or a less specific one.

use crate::matching::matcher::{Matcher, RouteMatch, Selection};
use crate::matching::pattern::{PathPattern, Segment};
use crate::values::method::SAFE_METHODS;

/// The routes that have the setting, with their patterns in lower case.
#[derive(Debug, Default)]
pub(crate) struct Variants {
    matcher: Matcher,
    /// For each route of the matcher: its index among all routes, and its [`fixed_segments`].
    routes: Vec<(usize, usize)>,
}

impl Variants {
    /// `routes` gives each route's matcher, and whether it has the setting.
    pub(crate) fn new<'r>(routes: impl Iterator<Item = (&'r RouteMatch, bool)>) -> Self {
        let (folded, routes): (Vec<RouteMatch>, _) = routes
            .enumerate()
            .filter(|(_, (_, has_variants))| *has_variants)
            .map(|(index, (matcher, _))| {
                let folded = RouteMatch { path: matcher.path.in_lower_case(), ..matcher.clone() };
                (folded, (index, fixed_segments(&matcher.path)))
            })
            .unzip();
        Self { matcher: Matcher::new(folded.iter()), routes }
    }

    /// The index of the route that takes this request as a variant of its path. `exact` is the route that matches
    /// the path as it was sent, if there is one. `None` leaves the request to that route.
    pub(crate) fn find(
        &self,
        host: &str,
        method: &str,
        path: &str,
        exact: Option<&RouteMatch>,
        selection: &impl Selection,
    ) -> Option<usize> {
        if self.routes.is_empty() || SAFE_METHODS.contains(&method) {
            return None;
        }
        let selection = |index: usize| selection(self.routes[index].0);
        let found = folded_spellings(path).into_iter().filter_map(|path| {
            self.routes.get(self.matcher.find_among(host, method, &path, &selection)?)
        });
        // If `exact` is at least as specific, the operator has made it an exception on purpose, and it keeps the
        // request.
        let fixed_min = exact.map_or(0, |matcher| fixed_segments(&matcher.path) + 1);
        found
            .filter(|(_, fixed)| *fixed >= fixed_min)
            .max_by_key(|(_, fixed)| *fixed)
            .map(|(index, _)| *index)
    }
}

/// The path in lower case: with its final slash added or removed, and as it is.
pub(crate) fn folded_spellings(path: &str) -> [String; 2] {
    let folded = path.to_ascii_lowercase();
    let toggled = folded.strip_suffix('/').map_or_else(|| format!("{folded}/"), str::to_owned);
    [toggled, folded]
}

/// The number of segments before `{*rest}`.
pub(crate) fn fixed_segments(pattern: &PathPattern) -> usize {
    pattern.segments().iter().filter(|segment| !matches!(segment, Segment::Rest(_))).count()
}
