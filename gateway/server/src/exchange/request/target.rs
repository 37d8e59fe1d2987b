//! Finds the route of a request, and keeps track of the two spellings of its path.
//!
//! The request's head keeps the client's bytes, which go upstream. Plugins, keys and fingerprints get the *filed*
//! path: the normalised spelling by which the route was found.

use std::borrow::Cow;
use std::fmt::Display;

use http::Uri;
use http::request::Parts;
use oncegate_policy::routes::{MatchedRoute, PolicySet, ResolvedPath};

use crate::base::problem::Problem;

/// The filed path, as an extension of the request's head. It is set only if it differs from the path in the head.
#[derive(Clone)]
struct FiledPath(String);

/// An extension of the request's head which says that its path is ambiguous, and must not get a derived key.
#[derive(Clone)]
struct AmbiguousPath;

/// Finds the route, and notes the path's spellings in the head. Refuses a path that could get past a
/// guard.
pub(crate) fn find_route<'a>(
    policy: &'a PolicySet,
    host: &str,
    parts: &mut Parts,
) -> Result<Option<MatchedRoute<'a>>, Problem> {
    let ResolvedPath { matched, filed, forwards_filed, is_ambiguous } =
        policy.resolve(host, parts.method.as_str(), parts.uri.path()).map_err(refusal)?;
    match filed {
        Some(path) if forwards_filed => replace_path(parts, path)?,
        Some(path) => drop(parts.extensions.insert(FiledPath(path))),
        None => {}
    }
    if is_ambiguous {
        parts.extensions.insert(AmbiguousPath);
    }
    Ok(matched)
}

/// The path for plugins, keys and fingerprints.
pub(crate) fn filed_path(parts: &Parts) -> &str {
    parts.extensions.get::<FiledPath>().map_or_else(|| parts.uri.path(), |filed| filed.0.as_str())
}

/// Refuses a derived key for an ambiguous path. Another spelling would get another key, and run again.
pub(crate) fn check_derived_key(parts: &Parts) -> Result<(), Problem> {
    let rule = "this route derives keys, so a path with `%2F`, `//`, `;`, `\\`, a control character or \
                double encoding needs `ambiguous_paths = \"allow\"` in its policy";
    parts.extensions.get::<AmbiguousPath>().map_or(Ok(()), |_| Err(refusal(rule)))
}

/// A host as routes are matched with it. Most clients send it in lower case already.
pub(crate) fn lower_case(host: &str) -> Cow<'_, str> {
    match host.bytes().any(|byte| byte.is_ascii_uppercase()) {
        true => host.to_ascii_lowercase().into(),
        false => host.into(),
    }
}

fn replace_path(parts: &mut Parts, path: String) -> Result<(), Problem> {
    let target = match parts.uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    };
    let mut uri = std::mem::take(&mut parts.uri).into_parts();
    uri.path_and_query = Some(target.parse().map_err(refusal)?);
    parts.uri = Uri::from_parts(uri).map_err(refusal)?;
    Ok(())
}

fn refusal(rule: impl Display) -> Problem {
    Problem::BadRequest(format!("The target is refused: {rule}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_is_too_long_when_it_is_encoded_is_refused() {
        let status_of = |signs: usize| {
            let (mut parts, ()) = http::Request::new(()).into_parts();
            let path = format!("/{}", "%2B".repeat(signs));
            replace_path(&mut parts, path).map_err(|problem| problem.status())
        };
        assert_eq!(status_of(21_844), Ok(()));
        assert_eq!(status_of(21_845), Err(400));
    }
}
