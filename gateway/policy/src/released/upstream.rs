//! The type `Upstream` as earlier releases of this crate exported it, and its conversions to and from the
//! current type, which is imported here as `OwnUpstream`.
//!
//! An exported struct cannot gain a field without breaking its users. So this *released* type lacks the newer
//! setting `forwarded_headers`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;

pub use super::deprecated::Tls;
pub use crate::definitions::endpoint::{
    Balance, CaFile, Endpoint, HealthCheck, Protocol, UpstreamTls,
};
use crate::definitions::upstream::Upstream as OwnUpstream;

/// A service with one or more interchangeable endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    /// Its name in the policy, safe for logs and metric labels.
    pub name: String,
    /// Never empty, and without duplicates.
    pub endpoints: Vec<Endpoint>,
    /// The load balancing method.
    pub balance: Balance,
    /// The HTTP version for all endpoints.
    pub protocol: Protocol,
    /// Whether its REFUSED_STREAM proves that a request was not executed.
    pub trust_refused_stream: bool,
    /// The timeout for the whole response on a guarded route, and for its headers on other routes.
    pub timeout: Duration,
    /// The timeout for a free slot, DNS, TCP and TLS together. Nothing has been sent when it
    /// expires, so the outcome is never unknown.
    pub connect_timeout: Duration,
    /// How long a stream or tunnel may be idle after the response has begun.
    pub idle_timeout: Duration,
    /// How long an idle connection is kept, unless the upstream announces a shorter time.
    pub keepalive_timeout: Duration,
    /// Replaces the client's `Host` header.
    pub host: Option<String>,
    /// The number of attempts for a request that was not sent, including the first. At least 1.
    pub tries: usize,
    /// The maximum number of concurrent requests to one endpoint.
    pub max_requests: usize,
    /// The non-public addresses that the names of endpoints may resolve to.
    pub allow_addresses: Vec<IpNet>,
    /// The certificate checks for `https://` endpoints.
    pub tls: UpstreamTls,
    /// An endpoint is ejected after this many consecutive failures. 0 disables ejection.
    pub eject_after: usize,
    /// How long an endpoint stays ejected.
    pub eject_for: Duration,
    /// The active health check.
    pub health: Option<HealthCheck>,
    /// The policy file that defines it; empty when no file does (`serve --upstream`).
    pub declared_in: PathBuf,
}

common_fields! {
    upstream:
    name, endpoints, balance, protocol, trust_refused_stream, timeout, connect_timeout,
    idle_timeout, keepalive_timeout, host, tries, max_requests, allow_addresses, tls, eject_after,
    eject_for, health, declared_in
}

impl Upstream {
    pub(super) fn of(own: &OwnUpstream) -> Self {
        upstream!(own => Self {})
    }

    /// Converts back to the current type. `loaded` is the upstream that was read from the policy, and supplies
    /// the settings for which this type has no field. If the result equals `loaded`, that `Arc` is reused.
    pub(super) fn to_own(&self, loaded: Option<&Arc<OwnUpstream>>) -> Arc<OwnUpstream> {
        let Some(loaded) = loaded else { return Arc::new(self.into()) };
        let own = upstream!(self => OwnUpstream { forwarded_headers: loaded.forwarded_headers });
        if own == **loaded { Arc::clone(loaded) } else { Arc::new(own) }
    }
}

/// No loaded upstream is available here, so the settings that the released type lacks get their defaults.
impl From<&Upstream> for OwnUpstream {
    fn from(upstream: &Upstream) -> Self {
        upstream!(upstream => Self { forwarded_headers: true })
    }
}
