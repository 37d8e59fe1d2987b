//! Finds an issuer's key set in its metadata (OpenID Connect Discovery 1.0, or RFC 8414).
//!
//! The document comes from outside. So it may lead to another host, as that of Firebase does, but not to plain
//! HTTP, and not to a private address that the policy has not allowed.

use std::sync::Arc;

use oncegate_policy::definitions::{Endpoint, Upstream, split_url};
use serde::Deserialize;

/// How much of a document's value goes into the log.
const SHOWN_CHARS_MAX: usize = 200;

#[derive(Deserialize)]
pub(super) struct Discovery {
    issuer: String,
    jwks_uri: String,
}

impl Discovery {
    /// The upstream and the path of the key set. `source` has served the document. The error is for the log.
    pub(super) fn key_set(
        &self,
        issuer: &str,
        source: &Arc<Upstream>,
    ) -> Result<(Arc<Upstream>, &str), String> {
        // OpenID Connect Discovery 1.0, section 4.3, requires the issuers to be identical.
        if self.issuer != issuer {
            return Err(format!(
                "the provider's issuer is `{:.SHOWN_CHARS_MAX$}`, but the policy has `{issuer}`: correct `issuer`",
                self.issuer
            ));
        }
        let (endpoint, path) = split_url(&self.jwks_uri).ok_or("its `jwks_uri` is not a URL")?;
        // The configured upstream may be an internal address of the issuer. So it also serves a `jwks_uri` at
        // the issuer's public address.
        let is_issuer = split_url(issuer).is_some_and(|(own, _)| own == endpoint);
        if is_issuer || source.endpoints.contains(&endpoint) {
            return Ok((Arc::clone(source), path));
        }
        let is_other_port = |own: &Endpoint| own.host == endpoint.host && own.tls == endpoint.tls;
        // The upstream's `allow_addresses` is checked only for host names, so it would not stop an IP address
        // or localhost.
        let is_checked = endpoint.tls && endpoint.address().is_none() && !endpoint.is_localhost();
        if !is_checked && !source.endpoints.iter().any(is_other_port) {
            return Err(format!(
                "its `jwks_uri` leads to {endpoint}, which is not a host name with https://. If you trust it, \
                 give it an upstream, and name that and the path of the key set in `keys`"
            ));
        }
        // Under the same name, the client makes connections only for this request.
        let mut other =
            Upstream { endpoints: vec![endpoint], host: None, ..Upstream::clone(source) };
        other.tls.server_name = None;
        Ok((Arc::new(other), path))
    }
}

/// The other places for metadata, if `path` is the place of OpenID discovery.
///
/// RFC 8414 puts the well-known part before the issuer's path (3.1), also for OpenID (5). Some servers append it.
pub(super) fn other_paths(path: &str) -> Vec<String> {
    const OPENID: &str = "/.well-known/openid-configuration";
    const OAUTH: &str = "/.well-known/oauth-authorization-server";
    match path.strip_suffix(OPENID) {
        None => Vec::new(),
        Some("") => vec![OAUTH.to_owned()],
        Some(issuer) => {
            vec![
                format!("{OAUTH}{issuer}"),
                format!("{OPENID}{issuer}"),
                format!("{issuer}{OAUTH}"),
            ]
        }
    }
}
