//! Represents all requests of a route by a few sample requests, so that two policies can be compared request by
//! request.
//!
//! For example, the new route `POST /{*rest}` replaces the old route `POST /a`. Its samples include `POST /a`,
//! which had the old route, and `POST /{}`, which stands for other paths. `Samples::describe` turns a chosen set of
//! samples back into filters, which an `overlap` can use to apply the old key settings to just those requests.
//!
//! Other patterns, such as the routes of an earlier policy, divide the route's requests into *regions*. Each region
//! gets its most general requests as samples: a parameter has a value that no pattern names, and so do host and
//! method. Such a request matches another pattern only if the other requests of its region do too.
//!
//! A *variant* is a path in another letter case, or with a trailing slash added or removed (see `variants`).

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};

use super::matcher::RouteMatch;
use super::pattern::{PathPattern, SEGMENTS_MAX, Segment};
use super::requests::{RequestFilter, RequestPattern};
use crate::values::method::SAFE_METHODS;

/// Beyond this number of regions, each pattern still gets its own region, but the intersections of patterns get
/// none.
const REGIONS_MAX: usize = 512;
/// The value of a parameter in a sample. No pattern names it, because no literal segment has braces.
const ANY_SEGMENT: &str = "{}";
/// The method of a sample for a region without a list of methods. No policy can list it.
const ANY_METHOD: &str = "";

/// One request that stands for many.
#[derive(Debug)]
pub struct Sample {
    /// Empty for a host that no pattern names.
    pub host: String,
    /// Empty for a method that no pattern lists.
    pub method: String,
    /// The path.
    pub path: String,
    /// Whether no pattern spells its path in this way, and it is a sample only because of `variants`.
    pub is_variant: bool,
    /// The index of its region in `Samples::regions`.
    region: usize,
}

/// The samples of one route.
#[derive(Debug, Default)]
pub struct Samples {
    list: Vec<Sample>,
    regions: Vec<Region>,
    /// Host, methods and path shape of each region that has been tried, to skip duplicates.
    known_regions: HashSet<String>,
    /// Host, method and path of each sample in `list`.
    known_samples: HashSet<(String, String, String)>,
}

/// A set of requests: the route itself, or its intersection with other patterns.
#[derive(Clone, Debug)]
struct Region {
    matcher: RouteMatch,
    is_variant: bool,
}

impl Sample {
    /// Whether the filter lets it pass.
    pub fn is_in(&self, filter: &RequestFilter) -> bool {
        filter.contains(&self.host, &self.method, &self.path)
    }

    fn matches(&self, pattern: &RequestPattern) -> bool {
        pattern.contains(&self.host, &self.method, &self.path)
    }
}

impl Samples {
    /// Makes the samples of `route`, which the patterns in `others` divide into regions. `is_taken` says whether
    /// the route gets a request, because a more specific route may get it instead.
    pub fn of(
        route: &RequestPattern,
        others: &[RequestPattern],
        is_taken: impl Fn(&Sample) -> bool,
    ) -> Self {
        let paths = others.iter().chain([route]).map(|pattern| pattern.matcher.path.as_str());
        let written_segments: HashSet<&str> = paths.flat_map(|path| path.split('/')).collect();

        let route_spellings = spellings(route, &written_segments);
        let mut seen = HashSet::new();
        let mut regions = route_spellings.clone();
        for other in others.iter().filter(|other| seen.insert(other.to_string())) {
            for spelling in spellings(other, &written_segments) {
                regions.extend(
                    route_spellings.iter().filter_map(|region| region.intersection(&spelling)),
                );
            }
            // The two patterns may differ in letter case. Then they have no intersection, although the route gets
            // the other's requests. So add the other pattern as it is, and let `is_taken` decide.
            if route.has_variants {
                regions.push(Region { matcher: other.matcher.clone(), is_variant: false });
            }
        }
        // A filter with `variants` matches every spelling for its host and methods, so each of those needs a sample.
        if route.has_variants {
            let places: BTreeSet<_> = regions
                .iter()
                .map(|it| (it.matcher.host.clone(), it.matcher.methods.clone()))
                .collect();
            for (host, methods) in places {
                regions.extend(route_spellings.iter().cloned().map(|mut spelling| {
                    (spelling.matcher.host, spelling.matcher.methods) =
                        (host.clone(), methods.clone());
                    spelling
                }));
            }
        }

        // The written spellings come first, with their intersections. One pattern may spell a path that is a variant
        // for another, and its requests must not count as variants then.
        let (variants, written) = regions.into_iter().partition(|region| region.is_variant);
        let mut samples = Self::default();
        samples.add_with_intersections(written, &route.matcher, &is_taken);
        samples.add_with_intersections(variants, &route.matcher, &is_taken);

        // A filter can name a variant's region only with `variants`, so its other spellings need samples too.
        let variants = samples.regions.iter().filter(|region| region.is_variant);
        let further: Vec<_> =
            variants.flat_map(|it| spellings(&it.pattern(true), &written_segments)).collect();
        for Region { matcher, .. } in further {
            samples.add(Region { matcher, is_variant: true }, &is_taken);
        }
        samples
    }

    /// Adds `regions`, and their intersections with each other and with the regions so far.
    fn add_with_intersections(
        &mut self,
        regions: Vec<Region>,
        route: &RouteMatch,
        is_taken: &impl Fn(&Sample) -> bool,
    ) {
        let mut next = self.regions.len();
        regions.iter().for_each(|region| self.add(region.clone(), is_taken));
        // An overlap with only a `path` also applies to the route's other hosts and methods.
        for Region { matcher: RouteMatch { path, .. }, is_variant } in regions {
            let matcher = RouteMatch { path, ..route.clone() };
            self.add(Region { matcher, is_variant }, is_taken);
        }

        // An intersection is a region too, so go on until no new one appears.
        let first_regions = self.regions.len();
        while next < self.regions.len() && self.regions.len() < REGIONS_MAX {
            for other in 0..first_regions.min(next) {
                if let Some(both) = self.regions[next].intersection(&self.regions[other]) {
                    self.add(both, is_taken);
                }
            }
            next += 1;
        }
    }

    /// A sample is identified by its position in this list.
    pub fn list(&self) -> &[Sample] {
        &self.list
    }

    /// A pattern of the requests for which a sample stands.
    pub fn pattern_of(&self, sample: &Sample) -> &RouteMatch {
        &self.regions[sample.region].matcher
    }

    /// Builds filters that together let the `wanted` samples pass, and no others except variants with the same
    /// host and method. Usually that is one filter. `wanted` has positions in `list`.
    ///
    /// The samples do not have every spelling of a path, so they cannot show that none of a pattern's variants is
    /// wanted. `foreign` has the patterns for which the caller knows this. Only their variants are excluded.
    ///
    /// `path` is a pattern that all wanted requests match. It is used if it alone separates them from the others,
    /// or if `needs_path` is set.
    pub fn describe(
        &self,
        wanted: &BTreeSet<usize>,
        foreign: &[RequestPattern],
        path: Option<&PathPattern>,
        needs_path: bool,
    ) -> Vec<RequestFilter> {
        let by_path = RequestFilter { path: path.cloned(), ..RequestFilter::default() };
        let base = if needs_path { by_path.clone() } else { RequestFilter::default() };
        let others = self.list.iter().enumerate().filter(|(at, _)| !wanted.contains(at));
        let mut uncovered: Vec<&Sample> = wanted.iter().map(|at| &self.list[*at]).collect();
        let foreign: Vec<&RequestPattern> = foreign
            .iter()
            .filter(|pattern| !uncovered.iter().any(|sample| sample.matches(pattern)))
            .collect();
        let wanted_places: HashSet<_> = uncovered.iter().map(|it| (&it.host, &it.method)).collect();
        let may_pass = |sample: &Sample| {
            sample.is_variant
                && wanted_places.contains(&(&sample.host, &sample.method))
                && !foreign.iter().any(|pattern| sample.matches(pattern))
        };
        let unwanted: Vec<&Sample> =
            others.clone().map(|(_, sample)| sample).filter(|sample| !may_pass(sample)).collect();
        let is_enough = |filter: &&RequestFilter| {
            uncovered.iter().all(|sample| sample.is_in(filter))
                && !unwanted.iter().any(|sample| sample.is_in(filter))
        };
        if let Some(simple) = [&base, &by_path].into_iter().find(is_enough) {
            return vec![simple.clone()];
        }

        // The candidates for `matching` and `except` are the regions, without and with `variants`. A variant's
        // region is used only with `variants`, because its sample stands for all other spellings too.
        let with_variants = |has_variants: bool| {
            let regions =
                self.regions.iter().filter(move |region| has_variants || !region.is_variant);
            regions.map(move |region| region.pattern(has_variants))
        };
        let patterns: Vec<_> = with_variants(false).chain(with_variants(true)).collect();
        // The best exception excludes no wanted request, and many others.
        let mut exceptions: Vec<&RequestPattern> = patterns.iter().collect();
        exceptions.sort_by_cached_key(|pattern| {
            let count = |samples: &[&Sample]| {
                samples.iter().filter(|sample| sample.matches(pattern)).count()
            };
            (count(&uncovered), pattern.has_variants, Reverse(count(&unwanted)))
        });
        let exceptions = [foreign, exceptions].concat();
        // Greedily cover the wanted samples: take one, choose the best filter that lets it pass, and repeat with
        // those that are still uncovered.
        let mut filters = Vec::new();
        while let Some(first) = uncovered.pop() {
            // A filter with this `matching` and the exceptions that it needs, and its score. Lower is better: first
            // the unwanted samples that still pass, of which variants count least, then the wanted ones that do not,
            // then the exceptions, and then the variants that pass without being wanted.
            let filter_for = |matching: Option<&RequestPattern>| {
                let mut filter = RequestFilter { matching: matching.cloned(), ..base.clone() };
                let (mut too_many, mut too_many_variants) = (0, 0);
                for sample in &unwanted {
                    if !sample.is_in(&filter) {
                        continue;
                    }
                    match exceptions
                        .iter()
                        .find(|exception| sample.matches(exception) && !first.matches(exception))
                    {
                        Some(exception) => filter.except.push((*exception).clone()),
                        None if sample.is_variant => too_many_variants += 1,
                        None => too_many += 1,
                    }
                }
                let too_few = uncovered.iter().filter(|sample| !sample.is_in(&filter)).count();
                let needless = others.clone().filter(|(_, sample)| sample.is_in(&filter)).count();
                ((too_many, too_many_variants, too_few, filter.except.len(), needless), filter)
            };
            let containing = patterns.iter().filter(|pattern| first.matches(pattern)).map(Some);
            let best = [None]
                .into_iter()
                .chain(containing)
                .map(filter_for)
                .min_by_key(|candidate| candidate.0);
            let (_, filter) = best.expect("the list begins with one candidate");
            uncovered.retain(|sample| !sample.is_in(&filter));
            filters.push(filter);
        }
        filters
    }

    /// Adds a region and its samples. A region of which the route takes no request is left out.
    fn add(&mut self, region: Region, is_taken: &impl Fn(&Sample) -> bool) {
        let RouteMatch { host, methods, path } = &region.matcher;
        if !self.known_regions.insert(format!("{host:?} {methods:?} {:?}", path.shape())) {
            return;
        }
        let mut paths = vec![path.filled_in(ANY_SEGMENT, ANY_SEGMENT)];
        if matches!(path.segments().last(), Some(Segment::Rest(_))) {
            // `{*rest}` also gets an empty rest, one of two segments, and one that is longer than any pattern.
            let rests = [0, 2, SEGMENTS_MAX + 1].map(|length| vec![ANY_SEGMENT; length].join("/"));
            paths.extend(rests.iter().map(|rest| path.filled_in(ANY_SEGMENT, rest)));
        }
        let any = methods.is_empty().then_some(ANY_METHOD);
        let writes =
            methods.iter().map(String::as_str).filter(|method| !SAFE_METHODS.contains(method));
        let mut has_requests = false;
        for method in writes.chain(any) {
            for path in &paths {
                let key = (host.clone().unwrap_or_default(), method.to_owned(), path.clone());
                let (host, method, path) = key.clone();
                let is_variant = region.is_variant;
                let sample = Sample { host, method, path, is_variant, region: self.regions.len() };
                if is_taken(&sample) {
                    has_requests = true;
                    self.list.extend(self.known_samples.insert(key).then_some(sample));
                }
            }
        }
        self.regions.extend(has_requests.then_some(region));
    }
}

impl Region {
    /// The letter case of a variant was made up, and means nothing in a pattern with `variants`.
    fn pattern(&self, has_variants: bool) -> RequestPattern {
        let mut matcher = self.matcher.clone();
        if self.is_variant {
            matcher.path = matcher.path.in_lower_case();
        }
        RequestPattern { matcher, has_variants }
    }

    fn intersection(&self, other: &Self) -> Option<Self> {
        let left = &self.matcher;
        let right = &other.matcher;
        if left
            .host
            .as_ref()
            .zip(right.host.as_ref())
            .is_some_and(|(host, other_host)| host != other_host)
        {
            return None;
        }
        let mut methods = if left.methods.is_empty() { right } else { left }.methods.clone();
        if !right.methods.is_empty() {
            methods.retain(|method| right.methods.contains(method));
            // No common method means no intersection. An empty list would mean any method.
            methods.first()?;
        }
        let host = left.host.clone().or(right.host.clone());
        let path = &left.path;
        let matcher = RouteMatch { host, methods, path: path.intersection(&right.path)? };
        Some(Self { matcher, is_variant: self.is_variant || other.is_variant })
    }
}

/// The pattern as it is written. With `variants`, also one of each other kind of spelling. `written_segments` has the
/// path segments of all patterns.
fn spellings(pattern: &RequestPattern, written_segments: &HashSet<&str>) -> Vec<Region> {
    let written = &pattern.matcher;
    let mut regions = vec![Region { matcher: written.clone(), is_variant: false }];
    if pattern.has_variants {
        let toggled = written.path.with_toggled_slash();
        let other_cases = [Some(&written.path), toggled.as_ref()]
            .map(|path| in_other_case(path?, written_segments));
        for path in [toggled].into_iter().chain(other_cases).flatten() {
            let matcher = RouteMatch { path, ..written.clone() };
            regions.push(Region { matcher, is_variant: true });
        }
    }
    regions
}

/// The path in a letter case that no pattern has. If a pattern had it, its sample would stand only for that one
/// spelling, and none would stand for the others.
fn in_other_case(path: &PathPattern, written_segments: &HashSet<&str>) -> Option<PathPattern> {
    let segments = path.as_str().split('/').map(|segment| match segment.starts_with('{') {
        true => segment.to_owned(),
        false => unused_spelling(segment, written_segments),
    });
    PathPattern::parse(&segments.collect::<Vec<_>>().join("/")).ok()
}

/// The segment in upper case. If a pattern has that, one of its letters is put in lower case.
fn unused_spelling(segment: &str, written_segments: &HashSet<&str>) -> String {
    let upper = segment.to_ascii_uppercase();
    if !written_segments.contains(upper.as_str()) {
        return upper;
    }

    for (at, _) in upper.match_indices(|letter: char| letter.is_ascii_uppercase()) {
        let is_in_escape = upper.as_bytes()[at.saturating_sub(2)..at].contains(&b'%');
        let mut other = upper.clone();
        other[at..=at].make_ascii_lowercase();
        if !is_in_escape && !written_segments.contains(other.as_str()) {
            return other;
        }
    }
    upper
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::matching::matcher::Matcher;
    use crate::routes::{Coverage, RouteOutline};

    fn matcher(text: &str) -> RouteMatch {
        let (methods, place) = text.split_once(' ').expect("methods and a place");
        let (host, path) = place.split_at(place.find('/').expect("a path"));
        RouteMatch {
            host: (!host.is_empty()).then(|| host.to_owned()),
            methods: methods
                .split(',')
                .filter(|method| *method != "ANY")
                .map(str::to_owned)
                .collect(),
            path: PathPattern::parse(path).expect("a pattern"),
        }
    }

    /// The filters for the requests that move from the first route of `before` to the first of `after`.
    fn moved(before: &[RouteMatch], after: &[RouteMatch]) -> Vec<RequestFilter> {
        let [old, new] = [before, after].map(|routes| Matcher::new(routes.iter()));
        let is_first = |all: &Matcher, sample: &Sample| {
            all.find(&sample.host, &sample.method, &sample.path) == Some(0)
        };
        let others: Vec<RequestPattern> = before.iter().cloned().map(Into::into).collect();
        let samples =
            Samples::of(&after[0].clone().into(), &others, |sample| is_first(&new, sample));
        let wanted = (0..samples.list.len()).filter(|at| is_first(&old, &samples.list[*at]));
        samples.describe(&wanted.collect(), &[], Some(&before[0].path), false)
    }

    #[test]
    fn the_simplest_filter_is_chosen() {
        for (before, after, expected) in [
            ("POST /{*r}", "POST /a", ""),
            ("POST /{*r}; POST /a", "POST /{*r}; POST /a", ""),
            ("POST /a", "POST /{*r}", "path /a"),
            ("POST /a", "POST,PUT /{*r}", "match POST /a"),
            ("ANY h/a/{id}", "ANY /{*r}", "match ANY h/a/{id}"),
            ("POST /{*r}; POST /a", "POST /{*r}", "except POST /a"),
        ] {
            let routes = |text: &str| text.split("; ").map(matcher).collect::<Vec<_>>();
            let [filter] = &moved(&routes(before), &routes(after))[..] else { panic!("{before}") };
            let fields = (filter.path.iter().map(|path| format!("path {path}")))
                .chain(filter.matching.iter().map(|pattern| format!("match {pattern}")))
                .chain(filter.except.iter().map(|pattern| format!("except {pattern}")));
            assert_eq!(fields.collect::<String>(), expected, "{before} -> {after}");
        }
    }

    #[test]
    fn a_route_that_takes_over_only_variants_gets_their_rule_for_no_other_method() {
        let old = RequestPattern { matcher: matcher("POST /pay"), has_variants: true };
        let is_taken = |sample: &Sample| (&*sample.method, &*sample.path) != ("POST", "/pay");
        let samples =
            Samples::of(&matcher("POST,PUT /{x}").into(), std::slice::from_ref(&old), is_taken);
        let wanted = (0..samples.list.len()).filter(|at| samples.list[*at].matches(&old));
        let filters = samples.describe(&wanted.collect(), &[], Some(&old.matcher.path), false);
        let passes = |method, path| filters.iter().any(|filter| filter.contains("", method, path));
        assert!(passes("POST", "/Pay"), "{filters:?}");
        assert!(!passes("PUT", "/pay") && !passes("POST", "/other"), "{filters:?}");
    }

    #[test]
    fn a_route_that_takes_over_only_variants_gets_their_rule_for_no_other_host() {
        let with_variants = |text| RequestPattern { matcher: matcher(text), has_variants: true };
        let [old, other] = ["POST h/pay", "POST /pay"].map(with_variants);
        let route = matcher("POST /{*r}").into();
        let samples = Samples::of(&route, &[old.clone(), other], |sample| sample.path != "/pay");

        let wanted = (0..samples.list.len()).filter(|at| samples.list[*at].matches(&old));
        let filters = samples.describe(&wanted.collect(), &[], Some(&old.matcher.path), false);
        let passes = |host| filters.iter().any(|filter| filter.contains(host, "POST", "/Pay"));
        assert!(passes("h") && !passes("g"), "{filters:?}");
    }

    #[test]
    fn a_pattern_with_one_spelling_of_a_path_does_not_hide_the_others() {
        let with_variants = |text| RequestPattern { matcher: matcher(text), has_variants: true };
        let route = with_variants("POST /pay");
        let others = ["POST /PAY", "POST /pay/"].map(with_variants);
        let samples = Samples::of(&route, &others, |_| true);

        let wanted = (0..samples.list.len()).filter(|at| samples.list[*at].path != "/pay");
        let filters = samples.describe(&wanted.collect(), &[], None, false);
        let passes = |path| filters.iter().any(|filter| filter.contains("", "POST", path));
        assert!(["/PAY", "/Pay", "/pay/", "/Pay/"].into_iter().all(passes), "{filters:?}");
        assert!(!passes("/pay"), "{filters:?}");
    }

    #[test]
    fn a_path_that_one_pattern_spells_is_excluded_although_it_is_a_variant_for_another() {
        let others = [
            matcher("ANY h/refunds").into(),
            matcher("POST /{*r}").into(),
            RequestPattern { matcher: matcher("POST h/refunds/"), has_variants: true },
        ];
        let samples = Samples::of(&matcher("ANY h/{x}").into(), &others, |_| true);

        let has_moved = |sample: &Sample| sample.method == "POST" && sample.path != "/refunds";
        let wanted = (0..samples.list.len()).filter(|at| has_moved(&samples.list[*at]));
        let filters = samples.describe(&wanted.collect(), &[], None, false);
        let passes = |path| filters.iter().any(|filter| filter.contains("h", "POST", path));
        assert!(passes("/pay") && !passes("/refunds"), "{filters:?}");
    }

    const ROUTE: &str = "(ANY|POST|POST,PUT) (h|)(/[ab]|/\\{x\\})?(/[ab]|/\\{y\\}|/\\{\\*r\\})";

    fn coverage(routes: &[(String, bool)]) -> Coverage {
        let outlines = routes.iter().map(|(text, has_variants)| RouteOutline {
            operation: String::new(),
            matcher: matcher(text),
            has_variants: *has_variants,
            mode: None,
            endpoints: Vec::new(),
        });
        Coverage::new(outlines.collect())
    }

    proptest! {
            #[test]
            fn excluding_the_variants_of_other_routes_loses_no_request_that_has_moved(
                before in prop::collection::vec((ROUTE, any::<bool>()), 2..6),
                after in prop::collection::vec((ROUTE, any::<bool>()), 1..3),
            ) {
    let old = coverage(&before);
    let new = coverage(&after);
                let is_first =
                    |all: &Coverage, sample: &Sample| all.route_for(&sample.host, &sample.method, &sample.path) == Some(0);
                let mut others: Vec<_> = old.routes().iter().map(|route| route.pattern()).collect();
                let samples = Samples::of(&new.routes()[0].pattern(), &others, |sample| is_first(&new, sample));
                let wanted = (0..samples.list.len()).filter(|at| is_first(&old, &samples.list[*at])).collect();
                others.retain(|other| other.has_variants && !old.routes_for_variants(other).contains(&0));
                let [wide, narrow] = [&[][..], &others]
                    .map(|foreign| samples.describe(&wanted, foreign, Some(&old.routes()[0].matcher.path), false));
                let longer = |path: &String| ["a", "b", "c", "A", "B", ""].map(|last| format!("{path}/{last}"));
                let mut paths = vec![String::new()];
                for _ in 0..3 {
                    paths = paths.iter().filter(|path| !path.ends_with('/')).flat_map(longer).collect();
                    for (path, host) in paths.iter().flat_map(|path| [(path, "h"), (path, "g")]) {
                        for method in ["POST", "PUT"] {
                            let has_moved = [&old, &new].iter().all(|coverage| coverage.route_for(host, method, path) == Some(0));
                            let passes = |all: &[RequestFilter]| all.iter().any(|filter| filter.contains(host, method, path));
                            let is_lost = has_moved && !wanted.is_empty() && passes(&wide) && !passes(&narrow);
                            prop_assert!(!is_lost, "{} {}{}: {:?}", method, host, path, narrow);
                        }
                    }
                }
            }

            #[test]
            fn the_filters_let_exactly_the_requests_pass_that_have_moved(
                before in prop::collection::vec(ROUTE, 1..6),
                after in prop::collection::vec(ROUTE, 1..3),
            ) {
                let [before, after] =
                    [before, after].map(|all| all.iter().map(|text| matcher(text)).collect::<Vec<_>>());
                let [old, new] = [&before, &after].map(|routes| Matcher::new(routes.iter()));
                let filters = moved(&before, &after);
                let longer = |path: &String| ["a", "b", "c"].map(|last| format!("{path}/{last}"));
                let mut paths = vec![String::new()];
                for _ in 0..3 {
                    paths = paths.iter().flat_map(longer).collect();
                    for (path, host) in paths.iter().flat_map(|path| [(path, "h"), (path, "g")]) {
                        for method in ["POST", "PUT", "MOVE"] {
                            let [was, is] = [&old, &new].map(|matcher| matcher.find(host, method, path) == Some(0));
                            let passes = filters.iter().any(|filter| filter.contains(host, method, path));
                            // `/a` is a variant of `/a/`, which `/a/{*r}` matches.
                            let is_variant = filters.iter().any(|filter| filter.path.is_some())
                                && !before[0].path.matches(path)
                                && before[0].path.matches(&format!("{path}/"));
                            prop_assert!(!is || is_variant || passes == was, "{} {}{}: {:?}", method, host, path, filters);
                        }
                    }
                }
            }
        }
}
