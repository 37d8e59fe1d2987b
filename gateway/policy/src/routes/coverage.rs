//! Finds the write requests that one set of routes guards and another set does not. This shows whether a change
//! of policy removes protection.
//!
//! The routes may come from a policy, from the store's policy history or from a gateway's status. Two sets are
//! compared by routing sample requests through both. Each guarded route gets one sample for its own pattern,
//! one for each unprotected route that may take a part of its requests, and one for each other spelling of its
//! path.
//!
//! A route with `match.variants` also takes its path in any letter case, and with or without a trailing slash. So
//! does any guarded route, if these requests would otherwise bypass it (see `bypass`).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use crate::matching::matcher::{Matcher, RouteMatch};
use crate::matching::pattern::{PathPattern, SEGMENTS_MAX, Segment};
use crate::matching::requests::RequestPattern;
use crate::matching::route_index::RouteIndex;
use crate::matching::variants::{Variants, fixed_segments};
use crate::routes::bypass::{Bypasses, Rival, share_endpoint};
use crate::routes::guard::Mode;
use crate::routes::outline::RouteOutline;
use crate::routes::policy_set::PolicySet;
use crate::routes::route::Route;
use crate::values::method::SAFE_METHODS;

/// The methods that are tried in addition to those that a route lists.
const USUAL_WRITES: [&str; 4] = ["POST", "PUT", "PATCH", "DELETE"];

/// All routes of one policy, guarded or not.
#[derive(Debug)]
pub struct Coverage {
    routes: Vec<Arc<RouteOutline>>,
    /// For each route, whether it may get other spellings of its path.
    takes_variants: Vec<bool>,
    table: Arc<RouteTable>,
    /// For each route of `table`, its position in `routes`.
    positions: Vec<Option<usize>>,
}

/// Finds the routes of one or several policies. A route that several of them have is in it once.
#[derive(Debug)]
struct RouteTable {
    matcher: Matcher,
    variants: Variants,
    bypasses: Bypasses,
    /// The routes that have no guard, or are in shadow mode.
    unprotected: RouteIndex,
    /// All routes, indexed by their patterns in the form that [`folded`] gives.
    all: RouteIndex,
}

/// A route of a [`RouteTable`], and whether it may get other spellings of its path.
type TableEntry = (Arc<RouteOutline>, bool);

/// What a policy does with a write request. The string is the operation of the route that takes the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Handling<'a> {
    /// It runs once.
    Guarded,
    /// It is forwarded by a route in shadow mode.
    Shadow(&'a str),
    /// It is forwarded by a route without a guard.
    Unguarded(&'a str),
    /// It is refused.
    NoRoute,
}

/// Writes that a route has guarded. It is shown as `POST api.example.com/orders`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GuardedWrites {
    /// The operation of that route.
    pub operation: String,
    methods: Vec<String>,
    sample: ExampleRequest,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ExampleRequest {
    host: String,
    path: String,
    /// The path as messages show it: where possible a route's pattern, such as `/orders/{id}`.
    shown: String,
}

impl Coverage {
    /// The routes of a policy.
    pub fn of(policy: &PolicySet) -> Self {
        Self::new(policy.routes.iter().map(|route| RouteOutline::of(route)).collect())
    }

    /// Builds the coverage from outlines, for routes whose whole policy is not available.
    pub fn new(routes: Vec<RouteOutline>) -> Self {
        Self::of_many([routes]).pop().expect("one coverage for each policy")
    }

    /// Like [`Self::new`], for each of several policies. The routes that they have in common take memory only once.
    pub fn of_many(policies: impl IntoIterator<Item = Vec<RouteOutline>>) -> Vec<Self> {
        let mut entries: Vec<TableEntry> = Vec::new();
        let mut known = HashMap::new();
        let mut indices_by_policy = Vec::new();
        for routes in policies {
            let takes_variants = which_take_variants(&routes);
            let mut indices = Vec::with_capacity(routes.len());
            for entry in routes.into_iter().map(Arc::new).zip(takes_variants) {
                indices.push(*known.entry(entry).or_insert_with_key(|entry: &TableEntry| {
                    entries.push(entry.clone());
                    entries.len() - 1
                }));
            }
            indices_by_policy.push(indices);
        }

        let table = Arc::new(RouteTable::new(&entries));
        let mut coverages = Vec::new();
        for indices in indices_by_policy {
            let mut positions = vec![None; entries.len()];
            for (position, index) in indices.iter().enumerate() {
                positions[*index].get_or_insert(position);
            }
            let (routes, takes_variants) =
                indices.iter().map(|index| entries[*index].clone()).unzip();
            coverages.push(Self { routes, takes_variants, table: Arc::clone(&table), positions });
        }
        coverages
    }

    /// The routes, in the order in which they were given.
    pub fn routes(&self) -> &[Arc<RouteOutline>] {
        &self.routes
    }

    /// All requests that the route at this position may get. Unlike its `match`, this has the variants that would
    /// otherwise bypass it.
    pub fn pattern_of(&self, position: usize) -> RequestPattern {
        let has_variants = self.takes_variants[position];
        RequestPattern { has_variants, ..self.routes[position].pattern() }
    }

    /// The position of the route that takes this request.
    pub fn route_for(&self, host: &str, method: &str, path: &str) -> Option<usize> {
        let RouteTable { matcher, variants, bypasses, .. } = &*self.table;
        let position = |index: usize| self.positions[index];
        let exact = matcher.find_among(host, method, path, &position);
        let exact_match = exact.and_then(position).map(|exact| &self.routes[exact].matcher);
        let variant = variants.find(host, method, path, exact_match, &position);
        let variant = variant.or_else(|| bypasses.guard_for(host, method, path, exact?, &position));
        variant.or(exact).and_then(position)
    }

    /// The positions of the routes that may take some requests of this pattern.
    pub fn routes_near(&self, pattern: &RequestPattern) -> BTreeSet<usize> {
        folded(pattern).flat_map(|matcher| self.candidates(&self.table.all, &matcher)).collect()
    }

    /// Like [`Self::routes_near`], but narrower if a route with `variants` has exactly this pattern. That route
    /// wins over routes with fewer fixed path segments, so those are left out.
    pub fn routes_for_variants(&self, pattern: &RequestPattern) -> BTreeSet<usize> {
        let mut near = self.routes_near(pattern);
        let is_less_specific = |position: &usize| {
            fixed_segments(&self.routes[*position].matcher.path)
                < fixed_segments(&pattern.matcher.path)
        };
        let mut with_variants = near.iter().filter(|position| self.routes[**position].has_variants);
        // Leave nothing out if a less specific route has `variants` too: it can win, for example by its host.
        if !with_variants.clone().any(is_less_specific)
            && with_variants.any(|position| self.routes[*position].pattern() == *pattern)
        {
            near.retain(|position| !is_less_specific(position));
        }
        near
    }

    /// The writes that these routes guard, and those of `after` do not.
    pub fn lost_in(&self, after: &Self) -> Vec<GuardedWrites> {
        self.first_lost_in(&[], after)
    }

    /// Like [`Self::lost_in`], without the writes that one of the policies `between` has already forwarded.
    pub fn first_lost_in(&self, between: &[&Self], after: &Self) -> Vec<GuardedWrites> {
        let mut all_lost = Vec::new();
        for (index, route) in self.routes.iter().enumerate().filter(|(_, route)| route.protects()) {
            let others = after.candidates(&after.table.unprotected, &route.matcher).into_iter();
            let others = others.filter_map(|other| Some(&after.routes.get(other)?.matcher));
            // A route with `variants` may get a request only because a less specific route has its host.
            let near = route.has_variants.then(|| self.routes_near(&route.pattern()));
            let near = near.into_iter().flatten().map(|other| &self.routes[other].matcher);
            let others = others.chain(near.filter(|other| other.host.is_some()));
            // The methods that lose their guard for the route's whole pattern. They need no further example.
            let mut wholly_lost = BTreeSet::new();
            // Each pair of a method and the route that now takes it is reported only once.
            let mut reported = BTreeSet::new();
            let samples = route.samples(others, self.takes_variants[index]);
            for (sample_index, (sample, listed)) in samples.into_iter().enumerate() {
                let listed = route.matcher.methods.iter().chain(listed).map(String::as_str);
                let mut lost = BTreeMap::<_, Vec<String>>::new();
                for method in listed.chain(USUAL_WRITES).collect::<BTreeSet<_>>() {
                    let new_route = after.find(&sample, method);
                    if !SAFE_METHODS.contains(&method)
                        && !wholly_lost.contains(method)
                        && self.find(&sample, method) == Some(index)
                        && after.handling_by(new_route) != Handling::Guarded
                        && route.may_run_again(&sample, new_route.map(|new| &*after.routes[new]))
                        && !between.iter().any(|other| other.forwards(&sample, method))
                        && reported.insert((method, new_route))
                    {
                        lost.entry(new_route).or_default().push(method.to_owned());
                        // The first sample stands for the route's whole pattern. If a route in shadow mode gets it,
                        // one without a guard may still get a part of the pattern.
                        let handling = after.handling_by(new_route);
                        if sample_index == 0 && matches!(handling, Handling::Unguarded(_)) {
                            wholly_lost.insert(method);
                        }
                    }
                }
                all_lost.extend(lost.into_values().map(|methods| GuardedWrites {
                    operation: route.operation.clone(),
                    methods,
                    sample: sample.clone(),
                }));
            }
        }
        all_lost
    }

    /// The part of `writes` that these routes do not guard, grouped by how they handle it instead.
    pub fn gaps_in(&self, writes: &GuardedWrites) -> BTreeMap<Handling<'_>, GuardedWrites> {
        let mut gaps = BTreeMap::new();
        for method in &writes.methods {
            let empty = || GuardedWrites { methods: Vec::new(), ..writes.clone() };
            let handling = self.handling_by(self.find(&writes.sample, method));
            gaps.entry(handling).or_insert_with(empty).methods.push(method.clone());
        }
        gaps.remove(&Handling::Guarded);
        gaps
    }

    /// The sorted positions of this policy's routes in `index` that may overlap with `matcher`.
    fn candidates(&self, index: &RouteIndex, matcher: &RouteMatch) -> Vec<usize> {
        let found = index.candidates(matcher).into_iter();
        let mut positions: Vec<usize> = found.filter_map(|index| self.positions[index]).collect();
        positions.sort_unstable();
        positions
    }

    fn find(
        &self,
        ExampleRequest { host, path, .. }: &ExampleRequest,
        method: &str,
    ) -> Option<usize> {
        self.route_for(host, method, path)
    }

    fn forwards(&self, request: &ExampleRequest, method: &str) -> bool {
        let handling = self.handling_by(self.find(request, method));
        matches!(handling, Handling::Shadow(_) | Handling::Unguarded(_))
    }

    fn handling_by(&self, route: Option<usize>) -> Handling<'_> {
        let Some(route) = route.and_then(|index| self.routes.get(index)) else {
            return Handling::NoRoute;
        };
        match route.mode {
            Some(Mode::Enforce) => Handling::Guarded,
            Some(Mode::Shadow) => Handling::Shadow(&route.operation),
            None => Handling::Unguarded(&route.operation),
        }
    }
}

impl RouteTable {
    fn new(entries: &[TableEntry]) -> Self {
        let mut unprotected = RouteIndex::default();
        let mut all = RouteIndex::default();
        for (index, (route, takes_variants)) in entries.iter().enumerate() {
            if !route.protects() {
                unprotected.insert(&route.matcher, index);
            }
            let pattern = RequestPattern { has_variants: *takes_variants, ..route.pattern() };
            folded(&pattern).for_each(|matcher| all.insert(&matcher, index));
        }

        let routes = entries.iter().map(|(route, _)| &**route);
        Self {
            matcher: Matcher::new(routes.clone().map(|route| &route.matcher)),
            variants: Variants::new(
                routes.clone().map(|route| (&route.matcher, route.has_variants)),
            ),
            bypasses: Bypasses::new(routes),
            unprotected,
            all,
        }
    }
}

/// For each route, whether it has `variants`, or an unguarded route leaves some variants to it.
fn which_take_variants(routes: &[RouteOutline]) -> Vec<bool> {
    let mut unguarded = RouteIndex::default();
    for (index, route) in routes.iter().enumerate().filter(|(_, route)| route.mode.is_none()) {
        folded(&route.pattern()).for_each(|matcher| unguarded.insert(&matcher, index));
    }

    let takes_variants = |route: &RouteOutline| {
        let pattern = RequestPattern { has_variants: true, ..route.pattern() };
        let mut others = folded(&pattern).flat_map(|matcher| unguarded.candidates(&matcher));
        route.has_variants
            || others.any(|other| Rival::of(route).takes_from(&Rival::of(&routes[other])))
    };
    routes.iter().map(takes_variants).collect()
}

/// The pattern with its path in lower case. With `variants`, a second pattern follows, in which the trailing
/// slash is added or removed.
fn folded(pattern: &RequestPattern) -> impl Iterator<Item = RouteMatch> {
    let path = &pattern.matcher.path;
    let toggled = pattern.has_variants.then(|| path.with_toggled_slash()).flatten();
    let paths =
        [path.in_lower_case()].into_iter().chain(toggled.map(|other| other.in_lower_case()));
    paths.map(|path| RouteMatch { path, ..pattern.matcher.clone() })
}

impl RouteOutline {
    pub(crate) fn of(route: &Route) -> Self {
        Self {
            operation: route.operation.to_string(),
            matcher: route.matcher.clone(),
            has_variants: route.guard.as_ref().is_some_and(|guard| guard.matches_variants),
            mode: route.guard.as_ref().map(|guard| guard.mode),
            endpoints: route.upstream.endpoints.iter().map(ToString::to_string).collect(),
        }
    }

    /// Its whole `match`.
    pub fn pattern(&self) -> RequestPattern {
        RequestPattern { matcher: self.matcher.clone(), has_variants: self.has_variants }
    }

    fn protects(&self) -> bool {
        self.mode == Some(Mode::Enforce)
    }

    /// Whether it matters that `successor` takes a request of this route, and does not protect it. A variant that the
    /// route got only to prevent a bypass matters only if it still reaches the same upstream.
    fn may_run_again(&self, request: &ExampleRequest, successor: Option<&Self>) -> bool {
        self.has_variants
            || self.matcher.path.matches(&request.path)
            || successor.is_some_and(|new| share_endpoint(&self.endpoints, &new.endpoints))
    }

    /// Sample requests that this route may take: first one that stands for its whole pattern, then one for each
    /// of `others` whose path intersects with it. Each sample comes with further methods to try.
    fn samples<'a>(
        &'a self,
        others: impl Iterator<Item = &'a RouteMatch>,
        takes_variants: bool,
    ) -> Vec<(ExampleRequest, &'a [String])> {
        let this_route = &self.matcher;
        let shared_with = |other: &'a RouteMatch| {
            let path = this_route.path.common(&other.path)?;
            let is_whole = |pattern: &&PathPattern| pattern.common(pattern).as_ref() == Some(&path);
            let shown = [&this_route.path, &other.path].into_iter().find(is_whole);
            let shown = shown.map_or_else(|| path.clone(), ToString::to_string);
            let host =
                this_route.host.as_ref().or(other.host.as_ref()).cloned().unwrap_or_default();
            Some((ExampleRequest { host, path, shown }, other.methods.as_slice()))
        };
        let mut samples: Vec<_> =
            [this_route].into_iter().chain(others).filter_map(shared_with).collect();
        let Some((whole, _)) = samples.first().cloned() else { return samples };
        if matches!(this_route.path.segments().last(), Some(Segment::Rest(_))) {
            // Other routes may take the short paths below `{*rest}`. So also try a path with more segments than
            // a pattern can have, which only a pattern with `{*rest}` matches.
            let deeper = samples.clone().into_iter().map(|(sample, listed)| {
                (
                    ExampleRequest { path: sample.path + &"/{}".repeat(SEGMENTS_MAX), ..sample },
                    listed,
                )
            });
            samples.extend(deeper);
        }
        let hosts: BTreeSet<_> = samples.iter().map(|(sample, _)| sample.host.clone()).collect();
        let mut add_sample = |path: String, shown: String| {
            for host in hosts.iter().cloned() {
                let (path, shown) = (path.clone(), shown.clone());
                samples.push((ExampleRequest { host, path, shown }, &[]));
            }
        };
        if takes_variants {
            if let Some(toggled) = this_route.path.with_toggled_slash()
                && let Some(path) = toggled.common(&toggled)
            {
                add_sample(path, toggled.to_string());
            }
            add_sample(whole.path.to_ascii_uppercase(), whole.shown.to_ascii_uppercase());
        }
        samples
    }
}

impl fmt::Display for GuardedWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{}", self.methods.join(","), self.sample.host, self.sample.shown)
    }
}

/// Reads a route's `match` as it is printed: `POST,PUT api.example.com/orders`.
pub fn parse_match(text: &str) -> Option<RouteMatch> {
    let (methods, place) = text.split_once(' ')?;
    let (host, path) = place.split_at(place.find('/')?);
    Some(RouteMatch {
        host: (!host.is_empty()).then(|| host.to_owned()),
        methods: methods.split(',').filter(|_| methods != "ANY").map(str::to_owned).collect(),
        path: PathPattern::parse(path).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn coverage(routes: &str) -> Coverage {
        Coverage::new(outlines(routes))
    }

    /// Routes as `KIND MATCH; …`.
    fn outlines(routes: &str) -> Vec<RouteOutline> {
        let route = |text: &str| {
            let (kind, matcher) = text.split_once(' ').expect("a kind and a match");
            RouteOutline {
                operation: kind.to_owned(),
                matcher: parse_match(matcher).expect("a match"),
                has_variants: kind == "variants",
                mode: match kind {
                    "open" | "elsewhere" => None,
                    "shadow" => Some(Mode::Shadow),
                    _ => Some(Mode::Enforce),
                },
                endpoints: vec![if kind == "elsewhere" { "site" } else { "api" }.to_owned()],
            }
        };
        routes.split("; ").map(route).collect()
    }

    /// The routes of one policy, in any order. Some differ only in their guard, or in the case of their letters.
    fn any_outlines() -> impl Strategy<Value = Vec<RouteOutline>> {
        let routes = outlines(
            "guard POST /a; shadow POST /a; variants POST /a; open POST /a; guard POST /A; guard ANY /a/; \
             variants PUT /A/{id}; guard POST shop.test/a; open ANY /a/{id}; guard POST /{x}/b; \
             open ANY /{*rest}; elsewhere ANY /{*rest}; guard POST /{*rest}; open ANY shop.test/{*rest}",
        );
        proptest::sample::subsequence(routes, 0..7).prop_shuffle()
    }

    proptest! {
        #[test]
        fn policies_that_share_their_routes_decide_as_each_does_alone(
            policies in proptest::collection::vec(any_outlines(), 2..5),
        ) {
            let shared = Coverage::of_many(policies.clone());
            let alone: Vec<_> = policies.into_iter().map(Coverage::new).collect();
            prop_assert_eq!(shared[0].lost_in(&shared[1]), alone[0].lost_in(&alone[1]));

            for (shared, alone) in shared.iter().zip(&alone) {
                for host in ["", "shop.test"] {
                    for method in ["POST", "PUT", "GET"] {
                        for path in ["/a", "/A", "/a/", "/A/", "/a/b", "/A/b/", "/c"] {
                            let expected = alone.route_for(host, method, path);
                            prop_assert_eq!(shared.route_for(host, method, path), expected);
                        }
                    }
                }
                for position in 0..alone.routes().len() {
                    let pattern = alone.pattern_of(position);
                    prop_assert_eq!(shared.routes_near(&pattern), alone.routes_near(&pattern));
                    prop_assert!(shared.pattern_of(position) == pattern);
                }
            }
        }
    }

    #[test]
    fn each_way_to_lose_a_guard_names_the_requests() {
        for (before, after, expected) in [
            ("guard POST /orders", "guard POST /order; open ANY /{*rest}", "POST /orders"),
            ("guard POST /orders", "guard POST /order", "POST /orders"),
            ("guard POST /orders", "shadow POST /orders", "POST /orders"),
            ("guard POST /{x}", "shadow POST /{x}; open POST /a", "POST /{x}; POST /a"),
            ("guard POST /orders", "guard POST shop.test/orders", "POST /orders"),
            ("guard POST /a", "guard POST /a; open ANY shop.test/{*rest}", "POST shop.test/a"),
            ("guard ANY /a/{id}", "guard POST,PUT /a/{id}", "DELETE,PATCH /a/{id}"),
            ("guard ANY /a", "guard ANY /a; open GET,MOVE /a", "MOVE /a"),
            ("guard POST /{*rest}", "guard POST /{rest}", "POST /{*rest}"),
            ("guard POST /{*r}", "guard POST /{*r}; open ANY /a/{id}", "POST /a/{id}"),
            ("guard POST /{x}/b", "guard POST /{x}/b; open ANY /a/{y}", "POST /a/b"),
            ("variants POST /orders", "guard POST /orders", "POST /orders/"),
            ("variants POST /orders", "open ANY /{*rest}", "POST /orders"),
            (
                "variants ANY /a; open POST /a; guard ANY shop.test/{*rest}",
                "variants ANY /a; open POST /a",
                "POST shop.test/a; DELETE,PATCH,POST,PUT shop.test/{*rest}",
            ),
            (
                "guard POST /a; open ANY /{*r}",
                "guard POST /a; open ANY /a/{*r}; open ANY /{*r}",
                "POST /a/",
            ),
            ("guard POST /a; open ANY /{*r}", "guard POST /a; elsewhere ANY /{*r}", ""),
            ("guard POST /a; open ANY /{*r}", "guard POST /a", ""),
            ("variants POST /a/{*r}", "variants POST /a/{*r}; open ANY /a", "POST /a"),
            ("variants POST /a; open ANY /{*r}", "guard POST /a; open ANY /{*r}", ""),
            ("guard POST /orders", "renamed ANY /{*rest}", ""),
            ("guard POST /orders/", "variants POST /orders", ""),
            ("shadow POST /orders", "open POST /orders", ""),
            ("guard ANY /{*r}; open POST /a", "guard ANY /{*r}; open GET,POST /a", ""),
        ] {
            let lost = coverage(before).lost_in(&coverage(after));
            let lost: Vec<String> = lost.iter().map(ToString::to_string).collect();
            assert_eq!(lost.join("; "), expected, "{before} -> {after}");
        }
    }

    const ROUTE: &str =
        "(guard|elsewhere) (ANY|POST|PUT) (h|)(/[ab]|/\\{x\\})?(/[ab]|/\\{y\\}|/\\{\\*r\\})";

    proptest! {
            #[test]
            fn the_samples_find_a_loss_whenever_some_request_loses_its_guard(
                routes in prop::collection::vec(ROUTE, 2..7),
            ) {
                let before = coverage(&routes[1..].join("; "));
                let after = coverage(&routes[..routes.len() - 1].join("; "));
                let longer = |path: &String| ["a", "b", "c"].map(|last| format!("{path}/{last}"));
    let mut paths = vec![String::new()];
    let mut is_lost = false;
                for _ in 0..3 {
                    paths = paths.iter().flat_map(longer).collect();
                    for (path, host) in paths.iter().flat_map(|path| [(path, "h"), (path, "g")]) {
                        let sample = ExampleRequest { host: host.to_owned(), path: path.clone(), shown: String::new() };
                        let guards = |all: &Coverage, method| {
                            all.handling_by(all.find(&sample, method)) == Handling::Guarded
                        };
                        is_lost |= USUAL_WRITES.into_iter().any(|method| guards(&before, method) && !guards(&after, method));
                    }
                }
                prop_assert_eq!(!before.lost_in(&after).is_empty(), is_lost);
            }
        }
}
