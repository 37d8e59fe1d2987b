//! The public versions of the functions in `coverage`, which compare an OpenAPI document with a policy.
//!
//! They take the policy types that earlier releases have exported, so that library users keep a stable API. The
//! gateway itself uses newer types, from `oncegate_policy::routes`.

use oncegate_policy::{PolicySet, Route};

use crate::coverage;
use crate::document::{Document, Operation};

/// The route that takes the operation's requests, whatever the values of its parameters.
///
/// If the document names no host, a guarded route of any host counts.
pub fn route_of<'a>(policy: &'a PolicySet, operation: &Operation) -> Option<&'a Route> {
    let converted = policy.into();
    let found = coverage::route_of(&converted, operation)?;
    policy.routes.iter().map(|route| &**route).find(|route| route.matcher == found.matcher)
}

/// The routes that match no request of any operation.
pub fn unmatched_routes<'a>(policy: &'a PolicySet, document: &Document) -> Vec<&'a Route> {
    let is_used = coverage::matches_an_operation(document);
    policy.routes.iter().map(|route| &**route).filter(|route| !is_used(&route.matcher)).collect()
}
