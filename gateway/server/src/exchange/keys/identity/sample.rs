//! Computes the fingerprint and the caller of a sample request for `oncegate plugin`. It uses the code that serves
//! requests, so both agree on which requests are the same.

use std::sync::Arc;

use oncegate_plugin_host::{Request, Tracking};
use oncegate_policy::routes::{BodyComparison, FingerprintRule, Guard};

use super::derivation::PluginOutput;
use super::fingerprint_parts::compared_parts;
use super::format::KeyFormat;
use super::scope::scope_or_fallback;
use crate::base::fingerprint::{LargeValues, fingerprint_of};

/// The fingerprint of a request, without a secret. Without a guard, the default rule applies.
/// `None` if a part does not resolve.
pub fn sample_fingerprint(
    guard: Option<&Guard>,
    tracking: Tracking,
    view: Arc<Request>,
) -> Option<[u8; 32]> {
    let default =
        FingerprintRule { body: BodyComparison::Raw, headers: Vec::new(), accounts: false };
    let (rule, limit) = guard.map_or((&default, 0), |guard| (&guard.fingerprint, guard.max_body));
    let output = PluginOutput::new(0, tracking, view);
    let parts = compared_parts(rule, &output, limit, KeyFormat::Current).ok()?;
    Some(fingerprint_of(&parts, None, LargeValues::Shortened).digest)
}

/// Bytes that are equal for the requests of one caller. `None` if the request has no caller.
pub fn sample_caller(guard: &Guard, view: &Request) -> Option<Vec<u8>> {
    scope_or_fallback(guard, &guard.scope, view, KeyFormat::Current).ok().map(|scope| scope.framed)
}
