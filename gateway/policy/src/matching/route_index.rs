//! Finds routes that may match the same requests, without comparing all pairs. The index has trees
//! for each host, with one level for each path segment.

use std::collections::HashMap;

use crate::matching::matcher::RouteMatch;
use crate::matching::pattern::Segment;

/// An index of routes by host and path. A route is identified by its position in the caller's list.
#[derive(Debug, Default)]
pub struct RouteIndex {
    by_host: HashMap<String, Patterns>,
    any_host: Patterns,
    /// The routes of all hosts.
    all: Patterns,
}

impl RouteIndex {
    /// Adds a route.
    pub fn insert(&mut self, matcher: &RouteMatch, route: usize) {
        let of_host = match &matcher.host {
            Some(host) => self.by_host.entry(host.clone()).or_default(),
            None => &mut self.any_host,
        };
        of_host.insert(matcher.path.segments(), route);
        self.all.insert(matcher.path.segments(), route);
    }

    /// Returns the sorted positions of all routes that may overlap with `matcher`. There may be
    /// false positives. Methods are ignored.
    pub fn candidates(&self, matcher: &RouteMatch) -> Vec<usize> {
        let mut found = Vec::new();
        let pattern = matcher.path.segments();
        match &matcher.host {
            Some(host) => {
                self.any_host.candidates(pattern, &mut found);
                if let Some(of_host) = self.by_host.get(host) {
                    of_host.candidates(pattern, &mut found);
                }
            }
            None => self.all.candidates(pattern, &mut found),
        }
        found.sort_unstable();
        found
    }
}

/// Path patterns, grouped by their number of segments. Patterns of different lengths cannot
/// overlap, so a search that starts with a parameter need not visit them.
#[derive(Debug, Default)]
struct Patterns {
    by_length: HashMap<usize, PathTree>,
    /// The patterns that end with `{*rest}`, which match paths of many lengths.
    with_rest: PathTree,
}

impl Patterns {
    fn insert(&mut self, pattern: &[Segment], route: usize) {
        let paths = match ends_with_rest(pattern) {
            true => &mut self.with_rest,
            false => self.by_length.entry(pattern.len()).or_default(),
        };
        paths.insert(pattern, route);
    }

    fn candidates(&self, pattern: &[Segment], found: &mut Vec<usize>) {
        self.with_rest.candidates(pattern, found);
        if ends_with_rest(pattern) {
            self.by_length.values().for_each(|paths| paths.candidates(pattern, found));
        } else if let Some(paths) = self.by_length.get(&pattern.len()) {
            paths.candidates(pattern, found);
        }
    }
}

fn ends_with_rest(pattern: &[Segment]) -> bool {
    matches!(pattern.last(), Some(Segment::Rest(_)))
}

#[derive(Debug, Default)]
struct PathTree {
    literals: HashMap<String, PathTree>,
    param: Option<Box<PathTree>>,
    /// The routes whose pattern ends here with `{*rest}`.
    rest: Vec<usize>,
    /// The routes whose pattern ends here.
    here: Vec<usize>,
}

impl PathTree {
    fn insert(&mut self, pattern: &[Segment], route: usize) {
        match pattern.split_first() {
            None => self.here.push(route),
            Some((Segment::Rest(_), _)) => self.rest.push(route),
            Some((Segment::Param(_), tail)) => {
                self.param.get_or_insert_default().insert(tail, route)
            }
            Some((Segment::Literal(text), tail)) => {
                self.literals.entry(text.clone()).or_default().insert(tail, route);
            }
        }
    }

    /// Adds every route that may overlap with `pattern` to `found`.
    fn candidates(&self, pattern: &[Segment], found: &mut Vec<usize>) {
        let Some((first, tail)) = pattern.split_first() else {
            found.extend(&self.here);
            return;
        };
        if matches!(first, Segment::Rest(_)) {
            self.all(found);
            return;
        }
        found.extend(&self.rest);
        let literals = match first {
            Segment::Literal(text) => self.literals.get(text).into_iter().collect(),
            Segment::Param(_) | Segment::Rest(_) => self.literals.values().collect::<Vec<_>>(),
        };
        let below = literals.into_iter().chain(self.param.as_deref());
        below.for_each(|below| below.candidates(tail, found));
    }

    /// Adds every route at or below this node to `found`.
    fn all(&self, found: &mut Vec<usize>) {
        found.extend(self.here.iter().chain(&self.rest));
        let below = self.literals.values().chain(self.param.as_deref());
        below.for_each(|below| below.all(found));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::matching::pattern::PathPattern;

    fn route(text: &str) -> RouteMatch {
        let (host, path) = text.split_at(text.find('/').expect("a path"));
        RouteMatch {
            host: (!host.is_empty()).then(|| host.to_owned()),
            methods: Vec::new(),
            path: PathPattern::parse(path).expect("a pattern"),
        }
    }

    fn index(routes: &[RouteMatch]) -> RouteIndex {
        let mut index = RouteIndex::default();
        routes.iter().enumerate().for_each(|(place, route)| index.insert(route, place));
        index
    }

    #[test]
    fn candidates_include_all_overlapping_routes_and_few_others() {
        let routes = [
            "/v1/payments",
            "/v1/{kind}",
            "a/v1/{*rest}",
            "/v1/payments/{id}",
            "/v2/payments",
            "/{version}/payments",
            "b/v1/orders",
            "/v1/orders",
        ]
        .map(route);
        let index = index(&routes);
        for one in &routes {
            let found = index.candidates(one);
            for (place, other) in routes.iter().enumerate() {
                let hosts = [&one.host, &other.host];
                let same_host = hosts.contains(&&None) || one.host == other.host;
                let common = same_host && one.path.common(&other.path).is_some();
                assert!(!common || found.contains(&place), "{one} and {other}");
            }
        }
        assert_eq!(index.candidates(&route("b/v1/orders")), [1, 6, 7]);
        assert_eq!(index.candidates(&route("/v1/orders")), [1, 2, 6, 7]);
    }

    /// Ten times as many routes need at most ten times as many comparisons.
    #[test]
    fn comparisons_grow_linearly_with_the_routes() {
        let shapes: [fn(usize) -> String; 5] = [
            |n| format!("/v1/r{n}"),
            |number| format!("/r{number}/{{id}}/run"),
            |number| format!("tenant-{number}/v1/payments"),
            |number| format!("tenant-{number}/{{*rest}}"),
            |number| format!("/{{tenant}}/r{number}"),
        ];
        for shape in shapes {
            let comparisons = |count: usize| {
                let routes: Vec<RouteMatch> =
                    (0..count).map(|number| route(&shape(number))).collect();
                let index = index(&routes);
                routes.iter().map(|route| index.candidates(route).len()).sum::<usize>()
            };
            let few = comparisons(100);
            let many = comparisons(1000);
            assert!(many <= 10 * few, "{}: {few}, {many}", shape(0));
        }
    }
}
