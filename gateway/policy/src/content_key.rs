//! Tells a derived key that is made from a request's content from one that is an id, such as that of an event.
//!
//! The same content comes again on purpose, and must run after its retention. An id stays used for as long as
//! the upstream has its receipt.

use std::time::Duration;

use crate::plugin::Component;
use crate::policy_set::PolicySet;

/// A policy that forgets a derived key sooner than this expects repeats.
const ID_RETENTION_MIN: Duration = Duration::from_secs(24 * 60 * 60);

/// Whether a key that this plugin derives, and that is kept for `retention`, is made from the content.
pub fn derives_from_content(policy: &PolicySet, plugin: &str, retention: Duration) -> bool {
    let builtin = policy.plugins.get(plugin).and_then(|spec| match &spec.component {
        Component::Builtin(name) => Some(name.as_str()),
        Component::File(_) | Component::Download(_) => None,
    });
    match builtin {
        Some("fingerprint" | "graphql" | "json-rpc" | "mcp") => true,
        Some("grpc" | "header-key" | "jwt-subject" | "webhook-id") => false,
        Some(_) | None => retention < ID_RETENTION_MIN,
    }
}
