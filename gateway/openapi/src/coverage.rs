//! Compares the operations of an OpenAPI document with the routes of a policy: which route handles an operation,
//! and which routes match no operation.

use std::collections::BTreeSet;

use oncegate_policy::matching::{RouteIndex, RouteMatch, Segment};
use oncegate_policy::routes::{PolicySet, Route};
use oncegate_policy::values::normalise_host;

use crate::document::{Document, Operation};

/// Stands for any value of a path parameter. It is `{}`, percent-encoded, which no route has as a literal segment.
const ANY_VALUE: &str = "%7B%7D";

/// The route that takes the operation's requests, whatever the values of its parameters.
///
/// If the document names no host, a guarded route of any host counts.
pub fn route_of<'a>(policy: &'a PolicySet, operation: &Operation) -> Option<&'a Route> {
    let path = sample_path(operation);
    let find =
        |host: &str| policy.route(host, &operation.method, &path).map(|found| &**found.route);
    if let Some(host) = &operation.host {
        return find(host);
    }
    let without_host = find("");
    if without_host.is_some_and(|route| route.guard.is_some()) {
        return without_host;
    }
    let hosts: BTreeSet<&str> =
        policy.routes.iter().filter_map(|route| route.matcher.host.as_deref()).collect();
    hosts.into_iter().filter_map(find).find(|route| route.guard.is_some()).or(without_host)
}

fn sample_path(operation: &Operation) -> String {
    let Ok(pattern) = &operation.pattern else { return operation.path.clone() };
    let text = |segment: &Segment| match segment {
        Segment::Literal(text) => format!("/{text}"),
        Segment::Param(_) | Segment::Rest(_) => format!("/{ANY_VALUE}"),
    };
    pattern.segments().iter().map(text).collect()
}

/// The routes that match no request of any operation.
pub fn unmatched_routes<'a>(policy: &'a PolicySet, document: &Document) -> Vec<&'a Route> {
    let is_used = matches_an_operation(document);
    policy.routes.iter().map(|route| &**route).filter(|route| !is_used(&route.matcher)).collect()
}

/// Returns a test of whether a route's `match` accepts some request of the document. The operations are put into
/// a `RouteIndex`, so that a route is not compared with each of them.
pub(crate) fn matches_an_operation(document: &Document) -> impl Fn(&RouteMatch) -> bool {
    let as_route = |operation: &Operation| {
        let path = operation.pattern.clone().ok()?;
        let host = operation.host.as_deref().map(|host| normalise_host(host).into_owned());
        Some((RouteMatch { host: None, methods: vec![operation.method.clone()], path }, host))
    };
    let operations: Vec<_> = document.operations.iter().filter_map(as_route).collect();
    let mut index = RouteIndex::default();
    for (n, (operation, _)) in operations.iter().enumerate() {
        index.insert(operation, n);
    }
    move |route: &RouteMatch| {
        let candidates = index.candidates(route);
        candidates.into_iter().filter_map(|index| operations.get(index)).any(|(operation, host)| {
            (route.host.is_none() || host.is_none() || route.host == *host)
                && (route.methods.is_empty()
                    || operation.methods.iter().any(|method| route.methods.contains(method)))
                && route.path.common(&operation.path).is_some()
        })
    }
}
