//! A policy without its overlaps, and the route that it gives a request. See `docs/reference/routing.md`.

use crate::Seconds;
use crate::request::Endpoint;
use crate::rule::Rule;

/// No path of the simulation has more parts than `/orders/{id}`, which begins with an empty one.
const SEGMENTS_MAX: usize = 3;

/// The routes of one policy file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// In any order.
    pub routes: Vec<Route>,
}

/// One `[[route]]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// Its `match`.
    pub pattern: Pattern,
    /// `None` if it forwards requests without protection.
    pub guard: Option<Guard>,
}

/// The `match` of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pattern {
    /// `None` for every host.
    pub host: Option<&'static str>,
    /// Empty for every method.
    pub methods: &'static [&'static str],
    /// Each segment is a literal, a parameter such as `{id}`, or a final `{*rest}`.
    pub path: &'static str,
    /// Whether a literal path also matches in another letter case, and with a trailing slash.
    pub has_variants: bool,
}

/// The settings of a guarded route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guard {
    /// Its key settings.
    pub rule: Rule,
    /// How long a response is kept.
    pub retention: Seconds,
    /// `mode = "shadow"`.
    pub is_shadow: bool,
    /// `receipts = true`.
    pub has_receipts: bool,
    /// Whether `missing_key` and `missing_scope` are `"forward"`.
    pub forwards: bool,
    /// `overlap = "none"`.
    pub forgets: bool,
}

impl Policy {
    /// The most specific route wins. A variant wins over a route with fewer segments before its `{*rest}`.
    pub fn route_for(&self, endpoint: Endpoint) -> Option<&Route> {
        let exact = self.best(endpoint, |pattern| is_path_of(pattern.path, endpoint.path));
        let variant = self.best(endpoint, |pattern| {
            pattern.has_variants && is_variant_of(pattern.path, endpoint.path)
        });

        let is_more_specific = |variant: &&Route| {
            exact.is_none_or(|exact| {
                exact.pattern.fixed_segments() < variant.pattern.fixed_segments()
            })
        };
        variant.filter(is_more_specific).or_else(|| self.bypassed_by(endpoint, exact?)).or(exact)
    }

    /// A variant of a guarded path goes to the guarded route if a less specific, unguarded one would forward it.
    fn bypassed_by(&self, endpoint: Endpoint, exact: &Route) -> Option<&Route> {
        if exact.guard.is_some() {
            return None;
        }
        let bare = endpoint.path.trim_end_matches('/').to_ascii_lowercase();
        let routes = [format!("{bare}/"), bare]
            .map(|path| self.best(endpoint, |pattern| is_path_of(pattern.path, &path)));

        let specificity = |route: &&Route| route.pattern.specificity();
        let guarded = routes.into_iter().flatten().filter(|route| route.guard.is_some());
        let best = guarded.max_by_key(specificity)?;
        (specificity(&best) > specificity(&exact)).then_some(best)
    }

    fn best(&self, endpoint: Endpoint, has_path: impl Fn(&Pattern) -> bool) -> Option<&Route> {
        let routes = self.routes.iter().filter(|route| route.pattern.admits(endpoint));
        routes.filter(|route| has_path(&route.pattern)).max_by_key(|route| route.pattern.rank())
    }

    /// Whether a route without a guard gets this request.
    pub(crate) fn forwards(&self, endpoint: Endpoint) -> bool {
        self.route_for(endpoint).is_some_and(|route| route.guard.is_none())
    }

    /// Whether both have the same patterns, with a guard or shadow mode in the same places.
    pub(crate) fn has_routes_of(&self, other: &Self) -> bool {
        let outline = |route: &Route| (route.pattern, route.guard.as_ref().map(|it| it.is_shadow));
        let is_in_other = |route| other.routes.iter().any(|it| outline(it) == outline(route));
        self.routes.len() == other.routes.len() && self.routes.iter().all(is_in_other)
    }

    pub(crate) fn guard_for(&self, endpoint: Endpoint) -> Option<&Guard> {
        self.route_for(endpoint)?.guard.as_ref()
    }

    /// An endpoint that stands for the whole `match` of the route of `endpoint`. It is the pattern itself, with a
    /// host that no other route has. `None` if another route takes that one.
    pub(crate) fn typical_endpoint_beside(&self, endpoint: Endpoint) -> Option<Endpoint> {
        let route = self.route_for(endpoint)?;
        let Pattern { host, path, .. } = route.pattern;
        let typical = Endpoint { host: host.unwrap_or_default(), path, ..endpoint };
        std::ptr::eq(self.route_for(typical)?, route).then_some(typical)
    }

    /// The guards of the other spellings of the path, and those whose pattern matches the path only as a variant.
    pub(crate) fn guards_for_other_spelling(&self, endpoint: Endpoint) -> Vec<&Guard> {
        let is_variant = |route: &&Route| {
            route.pattern.admits(endpoint)
                && is_variant_of(route.pattern.path, endpoint.path)
                && !is_path_of(route.pattern.path, endpoint.path)
        };
        let by_pattern = self.routes.iter().filter(is_variant).flat_map(|route| &route.guard);
        let of_others = endpoint.other_spellings().filter_map(|other| self.guard_for(other));
        by_pattern.chain(of_others).collect()
    }
}

impl Pattern {
    fn admits(&self, endpoint: Endpoint) -> bool {
        self.host.is_none_or(|host| host == endpoint.host)
            && (self.methods.is_empty() || self.methods.contains(&endpoint.method))
    }

    /// The numbers of its literal segments and of its parameters.
    fn specificity(&self) -> (usize, usize) {
        let literals = self.path.split('/').filter(|segment| !segment.starts_with('{')).count();
        (literals, self.fixed_segments() - literals)
    }

    fn fixed_segments(&self) -> usize {
        self.path.split('/').filter(|segment| !segment.starts_with("{*")).count()
    }

    /// A host counts most, then the path from left to right, and then a list of methods.
    fn rank(&self) -> (bool, [u8; SEGMENTS_MAX], bool) {
        let of_segment = |segment: &str| {
            u8::from(!segment.starts_with("{*")) + u8::from(!segment.starts_with('{'))
        };
        let mut segments = self.path.split('/');
        let path = std::array::from_fn(|_| segments.next().map_or(0, |it| 1 + of_segment(it)));
        (self.host.is_some(), path, !self.methods.is_empty())
    }
}

/// Whether `path` matches `pattern` as it is spelled.
pub fn is_path_of(pattern: &str, path: &str) -> bool {
    let mut sent = path.split('/');
    for segment in pattern.split('/') {
        match sent.next() {
            Some(_) if segment.starts_with("{*") => return true,
            Some(value) if segment.starts_with('{') && !value.is_empty() => {}
            Some(value) if value == segment => {}
            Some(_) | None => return false,
        }
    }
    sent.next().is_none()
}

/// Whether `path` matches `pattern` in any letter case, with or without a trailing slash.
pub fn is_variant_of(pattern: &str, path: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let bare = path.trim_end_matches('/').to_ascii_lowercase();
    is_path_of(&pattern, &bare) || is_path_of(&pattern, &format!("{bare}/"))
}
