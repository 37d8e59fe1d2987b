//! Describes sets of requests by patterns of host, method and path.
//!
//! An *overlap* keeps the previous key settings of a route (its *old rule*) valid for a while after a change. It
//! may apply to only some of the route's requests, and a `RequestFilter` says to which.

use std::fmt;

use super::matcher::RouteMatch;
use super::path::canonical;
use super::pattern::{PathPattern, params_if_matching};
use crate::values::host::normalise_host;

/// The most entries in `except` of an overlap. Each is compared with every request of the route.
pub(crate) const EXCEPTIONS_MAX: usize = 1024;

/// The `match` of a route, without regard to other routes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestPattern {
    /// Host, methods and path.
    pub matcher: RouteMatch,
    /// Whether the path also matches in any letter case, and with or without a trailing slash.
    pub has_variants: bool,
}

/// The requests to which an old rule applies, among those of its route. The default is all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestFilter {
    /// A request must have this path, in any spelling. Plugins see its parameters.
    pub path: Option<PathPattern>,
    /// A request must match this.
    pub matching: Option<RequestPattern>,
    /// A request must match none of these.
    pub except: Vec<RequestPattern>,
}

impl RequestPattern {
    /// Whether a request matches the pattern. `host` is the request's authority.
    pub fn contains(&self, host: &str, method: &str, path: &str) -> bool {
        let matcher = &self.matcher;
        matcher.host.as_ref().is_none_or(|expected| *expected == normalise_host(host))
            && (matcher.methods.is_empty() || matcher.methods.iter().any(|listed| listed == method))
            && match self.has_variants {
                true => params_if_matching(&matcher.path, path).is_some(),
                false => matcher.path.matches(&canonical(path).unwrap_or(path.into())),
            }
    }
}

impl From<RouteMatch> for RequestPattern {
    fn from(matcher: RouteMatch) -> Self {
        Self { matcher, has_variants: false }
    }
}

impl fmt::Display for RequestPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.matcher, if self.has_variants { " with variants" } else { "" })
    }
}

impl RequestFilter {
    /// Whether a request passes the filter. `host` is the request's authority.
    pub fn contains(&self, host: &str, method: &str, path: &str) -> bool {
        let matches = |pattern: &RequestPattern| pattern.contains(host, method, path);
        self.path.as_ref().is_none_or(|required| params_if_matching(required, path).is_some())
            && self.matching.as_ref().is_none_or(matches)
            && !self.except.iter().any(matches)
    }

    /// The patterns on which [`Self::contains`] depends.
    pub fn patterns(&self) -> impl Iterator<Item = RequestPattern> {
        let mut patterns = Vec::new();
        if let Some(path) = &self.path {
            let matcher = RouteMatch { host: None, methods: Vec::new(), path: path.clone() };
            patterns.push(matcher.clone().into());
            // `path` admits its other spellings too, unless `matching` requires this one.
            if self.matching.as_ref().is_none_or(|it| it.has_variants || it.matcher.path != *path) {
                patterns.push(RequestPattern { matcher, has_variants: true });
            }
        }
        patterns.extend(self.matching.iter().chain(&self.except).cloned());
        patterns.into_iter()
    }
}
