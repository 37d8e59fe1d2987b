//! Finds the route of a path as the client sent it, so that no spelling gets past a guard.
//!
//! A path is matched and filed in one spelling, and forwarded in the client's bytes. The upstream may
//! read those bytes as another path. One rule covers that: **no reading of the forwarded bytes takes
//! another guarded route.** If the client's bytes break the rule, the canonical form is forwarded. A path
//! without a canonical form is refused then. It is also refused if a reading has no route or another
//! upstream, because the policy does not expose that path of this upstream.

use std::borrow::Cow;
use std::sync::Arc;

use crate::matching::matcher::{Matcher, RouteMatch};
use crate::matching::path::{AmbiguousPaths, PathError, canonical};
use crate::matching::pattern::Segment;
use crate::matching::readings;
use crate::matching::variants::Variants;
use crate::routes::guard::Mode;

/// Finds routes in the list that it was made from.
#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) matcher: Matcher,
    pub(crate) variants: Variants,
}

/// What a [`Router`] reads of a route, be it the product's or the released one.
pub(crate) trait Routed {
    fn routing(&self) -> Routing<'_>;
    /// `None` if a request with this method is not guarded.
    fn mode_for(&self, method: &str) -> Option<Mode>;
}

pub(crate) struct Routing<'a> {
    pub(crate) matcher: &'a RouteMatch,
    pub(crate) upstream: &'a str,
    pub(crate) ambiguous_paths: AmbiguousPaths,
}

/// A route with the path parameters of a request.
#[derive(Debug)]
pub struct Found<'a, R> {
    /// The route.
    pub route: &'a Arc<R>,
    /// Names and values, in the order of the pattern. The values are still percent-encoded.
    pub params: Vec<(String, String)>,
}

/// The route of a request, and the spellings of its path.
#[derive(Debug)]
pub struct Resolved<'a, R> {
    /// `None` if no route matches.
    pub matched: Option<Found<'a, R>>,
    /// The spelling for plugins, keys and fingerprints, if it differs from the client's.
    pub filed: Option<String>,
    /// Whether the upstream must get `filed` instead of the client's bytes.
    pub forwards_filed: bool,
    /// Whether other spellings of the same path may be filed differently, and the route does not allow
    /// that. They would get other derived keys.
    pub is_ambiguous: bool,
}

/// Why a path is refused. The message goes to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PathRefusal {
    /// No route accepts it, or its route refuses ambiguous paths.
    #[error("{0}")]
    Invalid(#[from] PathError),
    /// Some reading of it leaves its route.
    #[error(
        "servers disagree about `%2F`, `//`, `;`, `\\`, control characters and double encoding, and some would read this path as that of another route"
    )]
    OtherRoute,
    /// It has more readings than the gateway checks.
    #[error("servers can read this path in too many ways")]
    TooManyReadings,
}

impl Router {
    /// The most specific route for a canonical path.
    pub(crate) fn route<'a, R: Routed>(
        &self,
        routes: &'a [Arc<R>],
        host: &str,
        method: &str,
        path: &str,
    ) -> Option<Found<'a, R>> {
        let exact = self.matcher.find(host, method, path).and_then(|index| routes.get(index));
        let variant =
            self.variants.find(host, method, path, exact.map(|route| route.routing().matcher));
        let route = variant.and_then(|index| routes.get(index)).or(exact)?;
        Some(Found { route, params: route.routing().matcher.path.params(path) })
    }

    /// The route for a path, without its query, as the client sent it.
    pub(crate) fn resolve<'a, R: Routed>(
        &self,
        routes: &'a [Arc<R>],
        host: &str,
        method: &str,
        sent: &str,
    ) -> Result<Resolved<'a, R>, PathRefusal> {
        let route_of = |reading: &str| Some(self.route(routes, host, method, reading)?.route);
        let error = match canonical(sent) {
            Ok(filed) => {
                let matched = self.route(routes, host, method, &filed);
                let filed = (filed != sent).then(|| Cow::into_owned(filed));
                // The canonical form itself goes upstream unchecked: no spelling is safer.
                let forwards_filed = filed.is_some()
                    && matched.as_ref().is_some_and(|matched| {
                        readings::of_plain(sent).is_none_or(|all| {
                            let mut others = all.iter().filter_map(|reading| route_of(reading));
                            others.any(|other| is_other_guard(other, matched.route, method))
                        })
                    });
                return Ok(Resolved { matched, filed, forwards_filed, is_ambiguous: false });
            }
            Err(error) => error,
        };
        readings::check_decoded(sent)?;
        let filed = readings::normalised(sent);
        let matched = self.route(routes, host, method, &filed).ok_or(error)?;
        let routing = matched.route.routing();
        let is_ambiguous = match routing.ambiguous_paths {
            AmbiguousPaths::Check => true,
            AmbiguousPaths::Allow => false,
            AmbiguousPaths::Refuse => return Err(error.into()),
        };
        // A route for a whole tree does not say how the upstream reads the paths of other routes in it.
        let is_tree = matches!(routing.matcher.path.segments().last(), Some(Segment::Rest(_)));
        let all = readings::of_ambiguous(sent, is_ambiguous || is_tree)
            .ok_or(PathRefusal::TooManyReadings)?;
        let is_harmless = |other: &Arc<R>| {
            !is_other_guard(other, matched.route, method)
                && other.routing().upstream == routing.upstream
        };
        if !all.iter().all(|reading| route_of(reading).is_some_and(is_harmless)) {
            return Err(PathRefusal::OtherRoute);
        }
        let filed = (filed != sent).then_some(filed);
        Ok(Resolved { matched: Some(matched), filed, forwards_filed: false, is_ambiguous })
    }
}

/// Whether `other` would protect a request that takes `route`. Shadow mode protects nothing.
fn is_other_guard<R: Routed>(other: &Arc<R>, route: &Arc<R>, method: &str) -> bool {
    !Arc::ptr_eq(other, route) && other.mode_for(method) == Some(Mode::Enforce)
}
