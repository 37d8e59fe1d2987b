//! Recognises reads with a safe method that RFC 9110 does not define, such as QUERY and PROPFIND.
//!
//! They are forwarded without a record, unless the route lists their method or the client sends a key. Unlike GET
//! they still go through the route's authentication and plugins, because some upstreams run a handler for any
//! method.

use http::HeaderMap;
use oncegate_http::hops::overrides_method;
use oncegate_plugin_host::{Decision, KeySource};
use oncegate_policy::routes::Guard;
use oncegate_policy::values::OTHER_SAFE_METHODS;

use crate::base::headers;

/// Whether the request passes unless a plugin finds a key that the client sent.
pub(crate) fn is_read(guard: &Guard, method: &str, request: &HeaderMap) -> bool {
    !guard.lists_methods
        && OTHER_SAFE_METHODS.contains(&method)
        && !request.contains_key(headers::KEY)
        && !overrides_method(request)
}

/// Whether a plugin has derived a key, or demands one. A read needs neither.
pub(super) fn imposes_key(decision: &Decision) -> bool {
    match decision {
        Decision::Track(tracking) => matches!(tracking.key, KeySource::Derived(_)),
        Decision::Reject(refusal) => refusal.code == "key-missing",
        Decision::Pass | Decision::Bypass(_) => false,
    }
}
