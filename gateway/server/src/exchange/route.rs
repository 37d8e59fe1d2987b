//! Step 1 of the request path: validates the request's head, and finds its route in the current policy.

pub(super) mod head;
mod lenient;
#[cfg(test)]
pub(super) mod path_tests;
mod untrusted_proxy;

use std::sync::Arc;

use axum::body::Body;
use http::uri::Authority;
use http::{Request, header};
use oncegate_http::{Interim, Peer, hops};
use oncegate_policy::routes::{Mode, PolicySet, guarded_for_other_method};
use oncegate_policy::values::{OTHER_SAFE_METHODS, SAFE_METHODS};

use super::execution::stage::{Routed, Unguarded};
use super::gateway::Gateway;
use super::request::context::Context;
use super::request::contract::ContractRequest;
use super::request::protocol::Protocol;
use super::request::reply::Reply;
use super::request::target::{self, lower_case};
use super::request::telemetry::Telemetry;
use crate::base::headers;
use crate::base::problem::Problem;
use crate::telemetry::metrics::Miss;
use crate::telemetry::protected_endpoints::Endpoint;

/// The result of the route step.
pub(crate) enum Routing {
    /// An operation to execute once.
    Guarded(Routed),
    /// An operation on a shadow route, which is only observed.
    Shadow(Routed),
    /// A request that is streamed through.
    Unguarded(Unguarded),
    /// A request that the gateway refuses.
    Refused(Reply),
}

/// Finds the most specific route, and removes request headers that only a gateway may set.
///
/// `contract` is an output: it receives what the route's `contract` setting needs from the request to write the
/// response later.
pub(super) fn route(
    gateway: Arc<Gateway>,
    request: Request<Body>,
    telemetry: &Arc<Telemetry>,
    contract: &mut Option<Box<ContractRequest>>,
) -> Routing {
    let (mut parts, body) = request.into_parts();
    headers::strip_gateway_only(&mut parts.headers);
    let authority = match lenient::repair(&mut parts).and_then(|()| head::check(&parts)) {
        Ok(authority) => authority,
        Err(problem) => {
            return Routing::Refused(Reply::problem(&gateway, None, None, &problem));
        }
    };
    if let Some(peer) = parts.extensions.get::<Arc<Peer>>().cloned() {
        untrusted_proxy::report(&gateway, &parts.headers, &peer);
        hops::rewrite_forwarding(&mut parts, &peer, &gateway.trusted_proxies);
    }
    let host_name = &*lower_case(authority.as_ref().map_or("", Authority::host));
    let generation = gateway.generation.load_full();
    let found = target::find_route(&generation.policy, host_name, &mut parts);
    if matches!(found, Ok(None)) {
        count_unlisted_method(&gateway, &generation.policy, host_name, &parts);
    }
    let (route, params) = match found.and_then(|matched| matched.ok_or(Problem::NoRoute)) {
        Ok(matched) => (Arc::clone(matched.route), matched.params),
        Err(problem) => return Routing::Refused(Reply::problem(&gateway, None, None, &problem)),
    };
    telemetry.set_route(&route, gateway.metrics.operation(route.operation.as_str()));
    *contract = ContractRequest::of(&route, &parts);
    let protocol = Protocol::of(&parts.headers);
    let context = Context::new(gateway, generation, route, Arc::clone(telemetry), protocol);
    // Safe methods (RFC 9110, 9.2.1) are never reserved and never answered from a record.
    if context.route.guard_for(parts.method.as_str()).is_none() {
        return Routing::Unguarded(Unguarded { context, parts: Box::new(parts), body });
    }
    if context.guard().mode == Mode::Shadow {
        return Routing::Shadow(Routed { context, parts: Box::new(parts), params, body });
    }
    if let Some(problem) = head::refusal_for_guarded(&parts) {
        return Routing::Refused(context.problem(&problem));
    }
    let path = target::filed_path(&parts);
    telemetry.set_endpoint(Endpoint::of(context.operation(), parts.method.as_str(), path));
    // A client sees nothing of a response before it is stored, so 1xx responses are not forwarded.
    parts.extensions.remove::<Interim>();
    // Strip before deriving: a header that does not go upstream must not affect the key or scope.
    oncegate_http::headers::strip_hop_by_hop(&mut parts.headers, context.key_header());
    Routing::Guarded(Routed { context, parts: Box::new(parts), params, body })
}

/// Counts a write that matches no route, if a guarded route matches it in everything but the method. An example
/// is `PUT /orders` when the policy guards only `POST /orders`.
fn count_unlisted_method(
    gateway: &Gateway,
    policy: &PolicySet,
    host: &str,
    parts: &http::request::Parts,
) {
    let method = parts.method.as_str();
    if SAFE_METHODS.contains(&method) || OTHER_SAFE_METHODS.contains(&method) {
        return;
    }
    let path = target::filed_path(parts);
    if let Some(route) = guarded_for_other_method(policy, host, method, path) {
        let endpoint = Endpoint::of(&route.operation, method, path);
        gateway.write_missed(&route.operation, endpoint, Miss::UnlistedMethod);
    }
}

/// The request's host, in lower case and without the port.
pub(crate) fn host_name(parts: &http::request::Parts) -> Option<String> {
    let name = match parts.uri.authority() {
        Some(authority) => authority.host().to_owned(),
        None => {
            let host = parts.headers.get(header::HOST)?.to_str().ok()?;
            host.parse::<http::uri::Authority>().ok()?.host().to_owned()
        }
    };
    Some(name.to_ascii_lowercase())
}
