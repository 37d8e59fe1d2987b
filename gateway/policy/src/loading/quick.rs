//! The generated policy of `oncegate serve --upstream URL`. It is validated like a policy file.
//!
//! - A request is guarded if it has a key. Otherwise it is forwarded unprotected and counted. Safe
//!   methods are streamed. The route lists no methods, so that no unusual method bypasses the
//!   guard.
//! - All paths are one operation. The path is part of the fingerprint, so a key that is reused on
//!   another path is refused. So is a key that is reused for another account.
//! - The default scope is the `Authorization` header. A shared scope would give one tenant's
//!   response to any other who sends the same key and body, so the operator must choose `shared`
//!   explicitly. A request with a key and without `Authorization` is refused as `scope-missing`.
//! - If a credential is signed for each request (AWS, OAuth 1, Digest), only its key id or user
//!   name is the scope. Otherwise retries would run again. If it has no stable part (Negotiate,
//!   NTLM), the request is refused as `scope-missing`.

use std::time::SystemTime;

use figment::value::{Dict, Value};
use oncegate_config::error::Problems;
use oncegate_config::layers::Environment;

use crate::definitions::endpoint::parse_endpoint;
use crate::loading::loader::{LoadedConfig, load_generated};

/// The private ranges that containers and clusters use (RFC 1918, RFC 4193).
pub(crate) const PRIVATE_NETWORKS: [&str; 4] =
    ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"];

/// The options of `serve --upstream`.
#[derive(Clone, Debug, Default)]
pub struct Quick {
    /// The URL of the upstream.
    pub upstream: String,
    /// The listen address, if not the default one.
    pub listen: Option<String>,
    /// The store's URL, if not the default one.
    pub store: Option<String>,
    /// `shared`, or the name of a header. The default is `Authorization`.
    pub scope: Option<String>,
    /// The route's `upstream_timeout`, written as in a policy file, if not the default one.
    pub upstream_timeout: Option<String>,
    /// The route's `max_body`, written as in a policy file, if not the default one.
    pub max_body: Option<String>,
    /// The end of an overlap for records whose fingerprint has no account, if the store has such records.
    pub without_accounts_until: Option<SystemTime>,
}

/// Builds and validates the policy. Environment variables override its settings.
pub fn quick(quick: &Quick, env: &Environment) -> Result<LoadedConfig, Problems> {
    load_generated(document(quick), env)
}

fn document(quick: &Quick) -> Dict {
    let text = |text: &str| Value::from(text);
    let mut document = table([
        ("upstream", table([("default", upstream(quick))]).into()),
        ("plugin", table([("client-key", plugin())]).into()),
        ("route", Value::from(vec![route(quick)])),
    ]);
    if let Some(address) = &quick.listen {
        document.insert("listener", table([("address", text(address))]));
    }
    if let Some(url) = &quick.store {
        document.insert("store", table([("url", text(url))]));
    }
    document
}

fn upstream(quick: &Quick) -> Value {
    let endpoints = Value::from(vec![quick.upstream.as_str()]);
    // Allow private addresses for a private name, because there is no file for `allow_addresses`.
    let is_private =
        parse_endpoint(&quick.upstream).is_ok_and(|endpoint| endpoint.has_private_name());
    let networks = if is_private { &PRIVATE_NETWORKS } else { &[][..] };
    let allowed = Value::from(networks.to_vec());
    table([("endpoints", endpoints), ("allow_addresses", allowed)]).into()
}

fn plugin() -> Value {
    let config = table([("header", "Idempotency-Key".into()), ("required", false.into())]);
    table([("component", "builtin:header-key".into()), ("config", config.into())]).into()
}

fn route(quick: &Quick) -> Value {
    let scope = match quick.scope.as_deref() {
        Some("shared") => "shared".into(),
        Some(header) => table([("header", header.into())]).into(),
        None => table([("header", "Authorization".into())]).into(),
    };
    let matching = table([("path", "/{*path}".into())]);
    let mut route = table([
        ("operation", "any".into()),
        ("match", matching.into()),
        ("upstream", "default".into()),
        ("key", Value::from(vec!["client-key"])),
        ("missing_key", "forward".into()),
        ("scope", scope),
        ("fingerprint", table([("accounts", true.into())]).into()),
    ]);

    if let Some(until) = quick.without_accounts_until {
        let overlap = table([
            ("fingerprint", table([("accounts", false.into())]).into()),
            ("until", humantime::format_rfc3339_seconds(until).to_string().into()),
        ]);
        route.insert("overlap", overlap);
    }

    for (field, given) in
        [("upstream_timeout", &quick.upstream_timeout), ("max_body", &quick.max_body)]
    {
        // A size may be a bare number.
        let value = given
            .as_deref()
            .map(|text| text.parse::<u64>().map_or_else(|_| text.into(), Value::from));
        route.extend(value.map(|value| (field.to_owned(), value)));
    }
    route.into()
}

fn table<const N: usize>(members: [(&str, Value); N]) -> Dict {
    members.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}
