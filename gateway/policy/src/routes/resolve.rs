//! Finds the route for a path as the client sent it, so that no unusual spelling of a path bypasses a guard.
//!
//! The gateway normalises a path, and uses that spelling (called `filed`) for routing, keys and fingerprints.
//! The upstream gets the client's original bytes, and may interpret them as another path: `/a%2Fb` may become
//! `/a/b`. Each path that a server might see in those bytes is called a *reading*.
//!
//! One rule keeps this safe: **no reading of the forwarded bytes matches another guarded route.** If the
//! client's bytes break the rule, the canonical form is forwarded instead. A path that has no canonical form is
//! refused in that case. Such a path is also refused if a reading has no route, or a route to another upstream,
//! because the policy does not expose that path of this upstream.

use std::borrow::Cow;
use std::sync::Arc;

use crate::matching::matcher::Matcher;
use crate::matching::path::{AmbiguousPaths, PathError, canonical};
use crate::matching::pattern::Segment;
use crate::matching::readings;
use crate::matching::variants::Variants;
use crate::routes::bypass::Bypasses;
use crate::routes::guard::Mode;
use crate::routes::route::Route;

/// Finds routes by their position. Its methods must get the same list of routes from which it was built.
#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) matcher: Matcher,
    pub(crate) variants: Variants,
    pub(crate) bypasses: Bypasses,
}

/// A route with the path parameters of a request.
#[derive(Debug)]
pub struct MatchedRoute<'a> {
    /// The route.
    pub route: &'a Arc<Route>,
    /// Names and values, in the order of the pattern. The values are still percent-encoded.
    pub params: Vec<(String, String)>,
}

/// The route of a request, and the spellings of its path.
#[derive(Debug)]
pub struct ResolvedPath<'a> {
    /// `None` if no route matches.
    pub matched: Option<MatchedRoute<'a>>,
    /// The spelling for plugins, keys and fingerprints, if it differs from the client's.
    pub filed: Option<String>,
    /// Whether the upstream must get `filed` instead of the client's bytes.
    pub forwards_filed: bool,
    /// Whether other spellings of the same path may be normalised differently, and so get other derived keys.
    /// Always false on a route with `ambiguous_paths = "allow"`.
    pub is_ambiguous: bool,
}

/// Why a path is refused. The message goes to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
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
    pub(crate) fn route<'a>(
        &self,
        routes: &'a [Arc<Route>],
        host: &str,
        method: &str,
        path: &str,
    ) -> Option<MatchedRoute<'a>> {
        let exact_index = self.matcher.find(host, method, path);
        let exact = exact_index.and_then(|index| routes.get(index));
        let variant =
            self.variants.find(host, method, path, exact.map(|route| &route.matcher), &Some);
        let variant =
            variant.or_else(|| self.bypasses.guard_for(host, method, path, exact_index?, &Some));
        let route = variant.and_then(|index| routes.get(index)).or(exact)?;
        Some(MatchedRoute { route, params: route.matcher.path.params(path) })
    }

    /// The route for a path, without its query, as the client sent it.
    pub(crate) fn resolve<'a>(
        &self,
        routes: &'a [Arc<Route>],
        host: &str,
        method: &str,
        sent: &str,
    ) -> Result<ResolvedPath<'a>, PathRefusal> {
        let route_of = |reading: &str| Some(self.route(routes, host, method, reading)?.route);
        let error = match canonical(sent) {
            Ok(filed) => {
                let matched = self.route(routes, host, method, &filed);
                let filed = (filed != sent).then(|| Cow::into_owned(filed));
                // Forward the canonical form if the client's bytes have too many readings, or one that matches
                // another guarded route. The canonical form itself is not checked, because no spelling is
                // safer.
                let forwards_filed = filed.is_some()
                    && matched.as_ref().is_some_and(|matched| {
                        readings::of_plain(sent).is_none_or(|all_readings| {
                            let mut others =
                                all_readings.iter().filter_map(|reading| route_of(reading));
                            others.any(|other| is_other_guard(other, matched.route, method))
                        })
                    });
                return Ok(ResolvedPath { matched, filed, forwards_filed, is_ambiguous: false });
            }
            Err(error) => error,
        };

        // The path has no canonical form, so it is accepted only if all of its readings are harmless.
        readings::check_decoded(sent)?;
        let filed = readings::normalised(sent);
        let matched = self.route(routes, host, method, &filed).ok_or(error)?;
        let route = matched.route;
        let is_ambiguous = match route.ambiguous_paths {
            AmbiguousPaths::Check => true,
            AmbiguousPaths::Allow => false,
            AmbiguousPaths::Refuse => return Err(error.into()),
        };

        // `"allow"` on a route that ends in `{*rest}` does not say how the upstream reads the paths of other
        // routes below it. So for such a route, the readings with decoded slashes are always checked.
        let is_tree = matches!(route.matcher.path.segments().last(), Some(Segment::Rest(_)));
        let all_readings = readings::of_ambiguous(sent, is_ambiguous || is_tree)
            .ok_or(PathRefusal::TooManyReadings)?;
        let is_harmless = |other: &Arc<Route>| {
            !is_other_guard(other, route, method) && other.upstream.name == route.upstream.name
        };
        if !all_readings.iter().all(|reading| route_of(reading).is_some_and(is_harmless)) {
            return Err(PathRefusal::OtherRoute);
        }

        let filed = (filed != sent).then_some(filed);
        Ok(ResolvedPath { matched: Some(matched), filed, forwards_filed: false, is_ambiguous })
    }
}

/// Whether `other` is a different route than `route`, and enforces a guard for this method. A guard in shadow
/// mode protects nothing.
fn is_other_guard(other: &Arc<Route>, route: &Arc<Route>, method: &str) -> bool {
    !Arc::ptr_eq(other, route)
        && other.guard_for(method).is_some_and(|guard| guard.mode == Mode::Enforce)
}
