//! Former names of public items. Each one is re-exported at its old path.

#![allow(missing_docs, reason = "each note names the documented item")]

use std::net::IpAddr;
use std::path::Path;

use ipnet::IpNet;
use oncegate_config::error::Problems;

use super::{auth, functions, routes};
use crate::definitions::endpoint as upstream;
use crate::matching::matcher::RouteMatch;
use crate::matching::route_index;
use crate::process::sections as settings;
use crate::responses::problem_form;
use crate::routes::{key_rule, probe};
use crate::values::address;

#[deprecated(since = "0.3.0", note = "renamed to `AuthMethod`")]
pub type Proof = auth::AuthMethod;

#[deprecated(since = "0.3.0", note = "renamed to `LoadedConfig`")]
pub type Loaded = functions::LoadedConfig;

#[deprecated(since = "0.3.0", note = "renamed to `OldRuleUse`")]
pub type Counts = key_rule::OldRuleUse;

#[deprecated(since = "0.3.0", note = "renamed to `MatchedRoute`")]
pub type Matched<'a> = routes::MatchedRoute<'a>;

#[deprecated(since = "0.3.0", note = "renamed to `ProbeSource`")]
pub type Asking = probe::ProbeSource;

#[deprecated(since = "0.3.0", note = "renamed to `FormerFingerprintSecret`")]
pub type Former = settings::FormerFingerprintSecret;

#[deprecated(since = "0.3.0", note = "renamed to `ProblemSettings`")]
pub type ProblemPages = settings::ProblemSettings;

#[deprecated(since = "0.3.0", note = "renamed to `UpstreamTls`")]
pub type Tls = upstream::UpstreamTls;

#[deprecated(since = "0.3.0", note = "renamed to `any_contains`")]
pub fn holds(ranges: &[IpNet], address: IpAddr) -> bool {
    address::any_contains(ranges, address)
}

#[deprecated(since = "0.3.0", note = "renamed to `load_policy_set`")]
pub fn requests(path: &Path) -> Result<routes::PolicySet, Problems> {
    functions::load_policy_set(path)
}

#[deprecated(since = "0.3.0", note = "renamed to `is_probe_failure`")]
pub fn question_failed(status: u16) -> bool {
    probe::is_probe_failure(status)
}

impl upstream::Endpoint {
    #[deprecated(since = "0.3.0", note = "renamed to `has_private_name`")]
    pub fn is_of_own_network(&self) -> bool {
        self.has_private_name()
    }

    #[deprecated(since = "0.3.0", note = "renamed to `host_header`")]
    pub fn named_host(&self) -> String {
        self.host_header()
    }
}

impl route_index::RouteIndex {
    #[deprecated(since = "0.3.0", note = "renamed to `insert`")]
    pub fn put(&mut self, matcher: &RouteMatch, route: usize) {
        self.insert(matcher, route);
    }

    #[deprecated(since = "0.3.0", note = "renamed to `candidates`")]
    pub fn like(&self, matcher: &RouteMatch) -> Vec<usize> {
        self.candidates(matcher)
    }
}

impl problem_form::ProblemTemplate {
    #[deprecated(since = "0.3.0", note = "renamed to `render`")]
    pub fn filled(&self, value: impl Fn(problem_form::ProblemPart) -> serde_json::Value) -> String {
        self.render(value)
    }
}

/// A module of its own, because `upstream::Tls` had the same name.
pub(crate) mod listener {
    #[deprecated(since = "0.3.0", note = "renamed to `ListenerTls`")]
    pub type Tls = crate::process::sections::ListenerTls;
}
