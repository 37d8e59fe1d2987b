//! The request that must run once, and the usual policy and upstream for it.

use std::time::Duration;

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::upstream::Execution;
use oncegate_test_support::{Policy, Reply, Request, Route};
use serde_json::{Value, json};

/// The header that names the caller.
pub const CALLER: &str = "X-Account";

/// One operation.
#[derive(Clone, Debug)]
pub struct Order {
    /// Names it in the count and in the history.
    pub number: usize,
    /// What each attempt sends.
    pub request: Request,
}

impl Order {
    /// Its body has its number. `key_of` is the order whose key it sends.
    pub fn new(number: usize, path: &str, caller: &str, key_of: Option<usize>) -> Self {
        let body = json!({ "order": number }).to_string();
        let request = Request::post(path).header(CALLER, caller).json(&body);
        let key = key_of.map(|number| format!("8e03978e-40d5-43dd-bc93-{number:012x}"));
        Self { number, request: key.into_iter().fold(request, Request::key) }
    }

    /// On the usual path, with a key of its own.
    pub fn payment(number: usize) -> Self {
        Self::new(number, PAYMENTS, "shopper", Some(number))
    }
}

/// The number in the body of an order.
pub fn number_in(body: &[u8]) -> usize {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    body["order"].as_u64().expect("the upstream gets only orders") as usize
}

/// A response that names the order, and differs for each execution.
pub fn reply(request: &Execution) -> Reply {
    let body = json!({ "order": number_in(&request.body), "run": request.run });
    Reply::status(201).json(&body.to_string())
}

/// A policy with these routes for each caller's orders.
pub fn policy(
    upstream: &str,
    timeout: Duration,
    routes: impl IntoIterator<Item = Route>,
) -> Policy {
    let upstream =
        format!("[upstream.payments]\nendpoints = [{upstream:?}]\ntimeout = \"{timeout:?}\"\n");
    let policy = Policy::new().section(&upstream);
    let policy = policy.plugin("client-key", "builtin:header-key", "{ required = false }");
    routes.into_iter().fold(policy, |policy, route| policy.route(route.scope_header(CALLER)))
}
