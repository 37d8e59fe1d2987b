//! The `contract` of a route makes the gateway's responses follow the conventions that an API has published,
//! such as Stripe's. It sets the status, error code and headers of each *refusal* (an error response that the
//! gateway makes itself), and adds headers to other responses.
//!
//! A contract changes only what clients see. Identities, fingerprints, records, metrics and logs do
//! not depend on it.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName};

/// The presets by name. Each is a part of a route, in the syntax of a policy file.
pub(crate) const PRESETS: [(&str, &str); 5] = [
    ("stripe", include_str!("contract/stripe.toml")),
    ("openai", include_str!("contract/openai.toml")),
    ("acp", include_str!("contract/acp.toml")),
    ("ucp", include_str!("contract/ucp.toml")),
    ("oasis-repeatable-requests", include_str!("contract/oasis-repeatable-requests.toml")),
];

/// The codes of the refusals that can occur on a route. A test in the server crate checks that this list agrees
/// with the server's table of problems.
pub const ROUTE_REFUSALS: &[&str] = &[
    "answer-not-kept",
    "answer-withheld",
    "auth-unavailable",
    "bad-request",
    "body-incomplete",
    "body-timeout",
    "body-too-large",
    "client-stream",
    "first-sent-out-of-range",
    "forbidden",
    "in-progress",
    "internal",
    "key-expired",
    "key-invalid",
    "key-missing",
    "key-reused",
    "not-authenticated",
    "outcome-unknown",
    "overloaded",
    "plugin-failed",
    "plugin-refused",
    "scope-missing",
    "still-running",
    "store-unavailable",
    "too-early",
    "too-many-keys",
    "unconfirmed",
    "upgrade-refused",
    "upstream-failed",
    "upstream-unreachable",
];

/// The codes of the refusals that are given before a route is found. No contract applies to them.
pub const UNROUTED_REFUSALS: &[&str] = &[
    "expectation-failed",
    "head-timeout",
    "head-too-large",
    "no-route",
    "target-too-long",
    "version-unsupported",
];

/// The contract of a route, with its preset applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contract {
    /// The request headers that are copied to every response.
    pub echo: Vec<HeaderName>,
    /// The header that tells an SDK whether to retry: `true` or `false`.
    pub should_retry: Option<HeaderName>,
    /// Whether the headers of OASIS Repeatable Requests are checked and written.
    pub repeatability: bool,
    pub(crate) refusals: BTreeMap<RefusalSelector, RefusalRule>,
}

/// The refusals that a rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RefusalSelector {
    /// Those whose status has this first digit.
    Class(u16),
    /// Those with this status.
    Status(u16),
    /// Those with this code of the gateway.
    Code(&'static str),
}

/// What a contract changes in a refusal. `None` keeps the gateway's value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RefusalRule {
    /// The HTTP status, 400 to 599.
    pub status: Option<u16>,
    /// The `code` in the body.
    pub code: Option<String>,
    /// The `type` in the body.
    pub kind: Option<String>,
    /// Headers that are added, or replace the gateway's.
    pub headers: HeaderMap,
}

impl Contract {
    /// The status that the contract gives to the refusal with this code of the gateway.
    pub fn status(&self, code: &'static str) -> Option<u16> {
        self.refusals.get(&RefusalSelector::Code(code))?.status
    }

    /// The changes to one refusal. `code` and `status` are the values that the gateway would use without a
    /// contract.
    ///
    /// Up to three rules are merged. The rule for the code wins over the rule for the resulting status, and
    /// both win over the rule for the class of that status, such as 4xx.
    pub fn refusal(&self, code: &'static str, status: u16) -> RefusalRule {
        let status = self.status(code).unwrap_or(status);
        let selectors = [
            RefusalSelector::Class(status / 100),
            RefusalSelector::Status(status),
            RefusalSelector::Code(code),
        ];
        let mut merged = RefusalRule::default();
        for rule in selectors.iter().filter_map(|selector| self.refusals.get(selector)) {
            merged.overlay(rule.clone());
        }
        merged
    }

    /// The names of all headers that `echo`, `should_retry` and the refusals can add to a response.
    pub fn header_names(&self) -> impl Iterator<Item = &HeaderName> {
        let of_refusals = self.refusals.values().flat_map(|rule| rule.headers.keys());
        self.echo.iter().chain(&self.should_retry).chain(of_refusals)
    }
}

impl RefusalRule {
    /// Replaces each value that `other` sets.
    pub(crate) fn overlay(&mut self, other: Self) {
        self.status = other.status.or(self.status);
        self.code = other.code.or(self.code.take());
        self.kind = other.kind.or(self.kind.take());
        self.headers.extend(other.headers);
    }
}
