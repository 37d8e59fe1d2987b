//! Finds the most specific route for a request, with a tree lookup.
//!
//! In order of precedence:
//!
//! 1. a route for this host before a route for any host;
//! 2. for each segment from the left: literal text, then `{parameter}`, then `{*rest}`;
//! 3. a route that lists this method before a route without a list.
//!
//! If a route matches host and path but not the method, the search continues with less specific
//! routes. If none matches, GET, HEAD and OPTIONS take the most specific route of any method, which
//! does not guard them. A browser's preflight for a guarded POST must reach the upstream.
//!
//! Segments are compared byte for byte. Case and a trailing slash matter, because the upstream may
//! distinguish them. A parameter matches one non-empty segment. `{*rest}` may be empty:
//! `/files/{*rest}` matches `/files/` and `/files/a/b`, but not `/files`.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::fmt;

use crate::matching::pattern::{PathPattern, Segment};
use crate::values::host::normalise_host;

/// The requests that a route matches.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RouteMatch {
    /// The host in lower case, without a port. `None` matches any host.
    pub host: Option<String>,
    /// Sorted and deduplicated. An empty list matches any method.
    pub methods: Vec<String>,
    /// The pattern of the path.
    pub path: PathPattern,
}

/// Formats as `POST api.example.com/v1/payments`.
impl fmt::Display for RouteMatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let methods = match self.methods.is_empty() {
            true => Cow::Borrowed("ANY"),
            false => Cow::Owned(self.methods.join(",")),
        };
        write!(f, "{methods} {}{}", self.host.as_deref().unwrap_or(""), self.path)
    }
}

/// The indices of two routes that match the same requests with the same precedence.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Clash {
    pub(crate) first: usize,
    pub(crate) second: usize,
}

/// One tree of routes for each host, with one level for each path segment. Backtracking visits no
/// node twice, because each node has one path from the root.
#[derive(Debug, Default)]
pub struct Matcher {
    by_host: BTreeMap<String, TreeNode>,
    any_host: TreeNode,
}

#[derive(Debug, Default)]
struct TreeNode {
    literals: BTreeMap<String, TreeNode>,
    param: Option<Box<TreeNode>>,
    /// Routes whose pattern ends here with `{*rest}`.
    rest: Leaf,
    /// Routes whose pattern ends here.
    here: Leaf,
}

/// The routes that share a host and a pattern, each with one of its methods. `None` stands for any method.
#[derive(Debug, Default)]
struct Leaf(Vec<(Option<String>, usize)>);

/// Selects some of a matcher's routes, so that several policies can share it. For the index of a route, it gives the
/// route's position in one policy, or `None` if that policy does not have it.
pub(crate) trait Selection: Fn(usize) -> Option<usize> {}

impl<F: Fn(usize) -> Option<usize>> Selection for F {}

#[derive(Clone, Copy)]
enum MethodFilter<'a> {
    /// A route that accepts this method.
    Method(&'a str),
    /// A route of any method.
    Any,
}

/// The methods that may fall back to a route that does not list them. Browsers do not need TRACE.
const FALLBACK_METHODS: &[&str] = &["GET", "HEAD", "OPTIONS"];

impl Leaf {
    fn find(&self, filter: MethodFilter<'_>, selection: &impl Selection) -> Option<usize> {
        let for_any_method = || self.first(|listed| listed.is_none(), selection);
        match filter {
            MethodFilter::Method(method) => {
                self.first(|listed| listed == Some(method), selection).or_else(for_any_method)
            }
            MethodFilter::Any => for_any_method().or_else(|| self.first(|_| true, selection)),
        }
    }

    /// Of the selected routes with a method that `accepts` accepts, the one that comes first in its policy.
    fn first(
        &self,
        accepts: impl Fn(Option<&str>) -> bool,
        selection: &impl Selection,
    ) -> Option<usize> {
        let accepted = self.0.iter().filter(|(method, _)| accepts(method.as_deref()));
        let selected = accepted.filter_map(|(_, index)| Some((selection(*index)?, *index)));
        selected.min().map(|(_, index)| index)
    }
}

impl Matcher {
    /// Finds the routes that clash with an earlier route.
    pub(crate) fn clashes<'r>(routes: impl Iterator<Item = &'r RouteMatch>) -> Vec<Clash> {
        // Host, path without parameter names, and method. Two routes clash if they have a slot in common.
        type Slot<'r> = (Option<&'r str>, Vec<Option<&'r str>>, Option<&'r str>);
        let mut taken: HashMap<Slot<'r>, usize> = HashMap::new();
        let mut clashes = Vec::new();
        for (second, route) in routes.enumerate() {
            let methods: Vec<Option<&str>> = match route.methods.is_empty() {
                true => vec![None],
                false => route.methods.iter().map(|method| Some(method.as_str())).collect(),
            };
            let slots = methods
                .into_iter()
                .map(|method| (route.host.as_deref(), route.path.shape(), method));
            // Report one clash for a route, even if several of its methods clash.
            let mut found = None;
            for slot in slots {
                let first = *taken.entry(slot).or_insert(second);
                found = found.or((first != second).then_some(first));
            }
            clashes.extend(found.map(|first| Clash { first, second }));
        }
        clashes
    }

    /// Builds the trees. A route is identified by its index in `routes`.
    pub fn new<'r>(routes: impl Iterator<Item = &'r RouteMatch>) -> Self {
        let mut matcher = Self::default();
        for (index, route) in routes.enumerate() {
            let root = match &route.host {
                Some(host) => matcher.by_host.entry(host.clone()).or_default(),
                None => &mut matcher.any_host,
            };
            let leaf = root.leaf(route.path.segments());
            if route.methods.is_empty() {
                leaf.0.push((None, index));
            }
            for method in &route.methods {
                leaf.0.push((Some(method.clone()), index));
            }
        }
        matcher
    }

    /// Returns the index of the most specific route.
    pub fn find(&self, host: &str, method: &str, path: &str) -> Option<usize> {
        self.find_among(host, method, path, &Some)
    }

    /// Like [`Self::find`], as if the matcher had only the selected routes.
    pub(crate) fn find_among(
        &self,
        host: &str,
        method: &str,
        path: &str,
        selection: &impl Selection,
    ) -> Option<usize> {
        let path = path.strip_prefix('/')?;
        let host_tree = match self.by_host.is_empty() {
            true => None,
            false => self.by_host.get(normalise_host(host).as_ref()),
        };
        let find = |filter| {
            host_tree
                .and_then(|node| node.find(filter, Some(path), selection))
                .or_else(|| self.any_host.find(filter, Some(path), selection))
        };
        find(MethodFilter::Method(method)).or_else(|| match FALLBACK_METHODS.contains(&method) {
            true => find(MethodFilter::Any),
            false => None,
        })
    }
}

impl TreeNode {
    /// The leaf for a pattern with these segments. Missing nodes are created.
    fn leaf(&mut self, segments: &[Segment]) -> &mut Leaf {
        match segments.split_first() {
            None => &mut self.here,
            Some((Segment::Rest(_), _)) => &mut self.rest,
            Some((Segment::Param(_), tail)) => self.param.get_or_insert_default().leaf(tail),
            Some((Segment::Literal(text), tail)) => {
                self.literals.entry(text.clone()).or_default().leaf(tail)
            }
        }
    }

    /// `path` is the text after the last consumed slash, or `None` at the end of the path.
    fn find(
        &self,
        filter: MethodFilter<'_>,
        path: Option<&str>,
        selection: &impl Selection,
    ) -> Option<usize> {
        let Some(path) = path else { return self.here.find(filter, selection) };
        let (head, tail) = match path.split_once('/') {
            Some((head, tail)) => (head, Some(tail)),
            None => (path, None),
        };
        let literal = || self.literals.get(head)?.find(filter, tail, selection);
        let param =
            || self.param.as_ref().filter(|_| !head.is_empty())?.find(filter, tail, selection);
        literal().or_else(param).or_else(|| self.rest.find(filter, selection))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::time::Instant;

    fn route(text: &str) -> RouteMatch {
        let (methods, place) = text.split_once(' ').expect("methods and place");
        let (host, path) = place.split_at(place.find('/').expect("a path"));
        RouteMatch {
            host: (!host.is_empty()).then(|| host.to_owned()),
            methods: match methods {
                "ANY" => Vec::new(),
                _ => methods.split(',').map(str::to_owned).collect(),
            },
            path: PathPattern::parse(path).expect("a pattern"),
        }
    }

    fn routes(texts: &[&str]) -> Vec<RouteMatch> {
        texts.iter().map(|text| route(text)).collect()
    }

    #[test]
    fn the_most_specific_route_wins() {
        let table = [
            "POST /v1/payments",
            "ANY /v1/payments",
            "POST /v1/{kind}",
            "ANY /{*rest}",
            "POST api.example.com/v1/{kind}",
            "GET /v1/payments/{id}",
            "POST /v1/payments/refunds",
            "ANY /v1/{kind}/{id}/notes",
            "POST /v1/payments/{*more}",
        ];
        let routes = routes(&table);
        let matcher = Matcher::new(routes.iter());
        let check = |request: &str, expected: Option<&str>| {
            let (method, place) = request.split_once(' ').expect("method and place");
            let (host, path) = place.split_at(place.find('/').expect("a path"));
            let found = matcher.find(host, method, path).map(|index| table[index]);
            assert_eq!(found, expected, "{request}");
        };
        check("POST /v1/payments", Some("POST /v1/payments"));
        check("PUT /v1/payments", Some("ANY /v1/payments"));
        check("POST /v1/orders", Some("POST /v1/{kind}"));
        check("PUT /v1/orders", Some("ANY /{*rest}"));
        // The host comes before the path.
        check("POST API.example.com:8443/v1/payments", Some("POST api.example.com/v1/{kind}"));
        check("PUT api.example.com/v1/payments", Some("ANY /v1/payments"));
        check("GET /v1/payments/7", Some("GET /v1/payments/{id}"));
        // The literal route has another method, so the search continues.
        check("GET /v1/payments/refunds", Some("GET /v1/payments/{id}"));
        check("DELETE /v1/payments/7", Some("ANY /{*rest}"));
        // Backtracks from `payments` to `{kind}`.
        check("GET /v1/payments/7/notes", Some("ANY /v1/{kind}/{id}/notes"));
        check("POST /v1/payments/7/notes", Some("POST /v1/payments/{*more}"));
        // A trailing slash counts; a parameter is not empty.
        check("POST /v1/payments/", Some("POST /v1/payments/{*more}"));
        check("POST /v1/", Some("ANY /{*rest}"));
        check("GET /", Some("ANY /{*rest}"));
    }

    #[test]
    fn get_head_and_options_fall_back_to_a_route_of_another_method() {
        let routes = routes(&["POST /pay", "POST h/pay", "PUT /pay/{id}"]);
        let matcher = Matcher::new(routes.iter());
        assert_eq!(matcher.find("", "OPTIONS", "/pay"), Some(0));
        assert_eq!(matcher.find("h", "GET", "/pay"), Some(1));
        assert_eq!(matcher.find("", "HEAD", "/pay/7"), Some(2));
        assert_eq!(matcher.find("", "TRACE", "/pay"), None);
        assert_eq!(matcher.find("", "DELETE", "/pay"), None);
        assert_eq!(matcher.find("", "GET", "/other"), None);
    }

    #[test]
    fn rest_takes_what_follows_its_slash() {
        let routes = routes(&["ANY /files/{*rest}"]);
        let matcher = Matcher::new(routes.iter());
        let check = |path: &str, expected: Option<&str>| {
            let rest = matcher.find("", "GET", path).map(|_| routes[0].path.params(path));
            let expected = expected.map(|rest| vec![("rest".to_owned(), rest.to_owned())]);
            assert_eq!(rest, expected, "{path}");
        };
        check("/files/a", Some("a"));
        check("/files/a/b/", Some("a/b/"));
        check("/files/", Some(""));
        check("/files", None);
        check("/file/a", None);
        check("files/a", None);
        check("", None);
    }

    #[test]
    fn two_routes_for_the_same_requests_clash() {
        let check = |texts: &[&str], expected: &[(usize, usize)]| {
            let clashes = Matcher::clashes(routes(texts).iter());
            let found: Vec<_> = clashes.iter().map(|clash| (clash.first, clash.second)).collect();
            assert_eq!(found, expected, "{texts:?}");
        };
        check(&["POST /a", "POST /a"], &[(0, 1)]);
        check(&["PATCH,POST,PUT /a", "POST,PUT /a", "PUT /a"], &[(0, 1), (0, 2)]);
        check(&["ANY /a", "ANY /a"], &[(0, 1)]);
        check(&["POST /{a}", "POST /{b}"], &[(0, 1)]);
        check(&["POST /{*a}", "POST /{*b}"], &[(0, 1)]);
        check(&["POST /a", "PUT /a", "ANY /a", "POST h/a", "POST /{a}", "POST /{*a}"], &[]);
    }

    #[test]
    fn ten_thousand_routes_are_not_scanned() {
        let texts: Vec<String> =
            (0..10_000).map(|number| format!("POST /v1/s{number}/{{id}}/run")).collect();
        let routes: Vec<RouteMatch> = texts.iter().map(|text| route(text)).collect();
        assert_eq!(Matcher::clashes(routes.iter()), []);
        let matcher = Matcher::new(routes.iter());
        let started = Instant::now();
        for n in 0..10_000 {
            assert_eq!(matcher.find("h", "POST", &format!("/v1/s{n}/7/run")), Some(n));
        }
        // A scan would make 10⁸ comparisons: minutes in this profile, not milliseconds.
        assert!(started.elapsed().as_secs() < 5, "{:?}", started.elapsed());
    }

    /// A reference implementation, which ranks every route.
    fn by_scan(routes: &[RouteMatch], host: &str, method: &str, path: &str) -> Option<usize> {
        let fits = |route: &RouteMatch| {
            let mut rest = Some(&path[1..]);
            for segment in route.path.segments() {
                let text = rest?;
                let (head, tail) = match text.split_once('/') {
                    Some((head, tail)) => (head, Some(tail)),
                    None => (text, None),
                };
                match segment {
                    Segment::Literal(text) if text == head => rest = tail,
                    Segment::Param(_) if !head.is_empty() => rest = tail,
                    Segment::Rest(_) => return Some(()),
                    Segment::Literal(_) | Segment::Param(_) => return None,
                }
            }
            rest.is_none().then_some(())
        };
        let rank = |route: &RouteMatch| {
            let segments = route.path.segments().iter().map(|segment| match segment {
                Segment::Literal(_) => 0,
                Segment::Param(_) => 1,
                Segment::Rest(_) => 2,
            });
            let segments: Vec<u8> = segments.collect();
            (route.host.is_none(), segments, route.methods.is_empty())
        };
        let host_fits = |route: &RouteMatch| route.host.as_deref().is_none_or(|own| own == host);
        let method_fits = |route: &RouteMatch| {
            route.methods.is_empty() || route.methods.iter().any(|own| own == method)
        };
        let best = |allowed: &dyn Fn(&RouteMatch) -> bool| {
            (0..routes.len())
                .filter(|index| host_fits(&routes[*index]) && allowed(&routes[*index]))
                .filter(|index| fits(&routes[*index]).is_some())
                .min_by_key(|index| rank(&routes[*index]))
        };
        best(&method_fits).or_else(|| best(&|_| FALLBACK_METHODS.contains(&method)))
    }

    proptest! {
        #[test]
        fn the_tree_agrees_with_a_scan(
            texts in prop::collection::vec(
                "(ANY|POST|PUT|POST,PUT) (h|g|)(/([ab]|\\{x\\})){0,3}(/[ab]|/\\{\\*rest\\}|/)", 1..12),
            paths in prop::collection::vec("(/[ab]){0,4}/?", 1..8),
        ) {
            let mut routes: Vec<RouteMatch> = Vec::new();
            for text in &texts {
                // One name may not be used twice in a pattern.
                let mut text = text.clone();
                for n in 0.. {
                    if !text.contains("{x}") { break }
                    text = text.replacen("{x}", &format!("{{x{n}}}"), 1);
                }
                let mut candidate = routes.clone();
                candidate.push(route(&text));
                if Matcher::clashes(candidate.iter()).is_empty() {
                    routes = candidate;
                }
            }
            let matcher = Matcher::new(routes.iter());
            for path in paths.iter().filter(|path| path.starts_with('/')) {
                for host in ["h", "g", "other"] {
                    for method in ["POST", "PUT", "GET"] {
                        prop_assert_eq!(
                            matcher.find(host, method, path),
                            by_scan(&routes, host, method, path),
                            "{} {}{} in {:?}", method, host, path, routes
                        );
                    }
                }
            }
        }
    }
}
