//! Warns of routes that send a digest of the request upstream as `Idempotency-Key`.
//!
//! Such a key is equal for all callers, and for a deliberate repeat. An application that reads the header
//! itself then gives one caller another's response. Other applications rely on getting the key, so
//! forwarding it stays the default, and `oncegate check` only warns.

use oncegate_policy::routes::{Mode, PolicySet};

use super::promise::has_content_keys;

/// One warning for each such route that does not set `forward_as`.
pub(super) fn warnings(policy: &PolicySet) -> impl Iterator<Item = String> {
    policy.routes.iter().filter_map(|route| {
        let guard = route.guard.as_ref()?;
        (guard.mode == Mode::Enforce && !guard.forward_always && has_content_keys(policy, route)).then(|| {
            format!(
                "route `{}` sends its derived key as Idempotency-Key, in place of the client's. \
                 Equal requests of all callers have the same one. If your application reads that \
                 header, it drops deliberate repeats, and one caller can get another's response. \
                 Add forward_as = \"Oncegate-Key\" to the route, or forward_as = \
                 \"Idempotency-Key\" if your application needs the derived key there",
                route.operation
            )
        })
    })
}
