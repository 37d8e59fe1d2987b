//! The record of a user's credential, on a route with an authenticator and `scope_fallback`.
//!
//! A credential can be a user's in one attempt and nobody's in the next, as when it is revoked, and the API may
//! still accept it. So a user's execution also holds the record that the credential has as its own caller, and
//! marks it as [superseded](super::superseded):
//!
//! | the credential's record | the user's request | the request in which nobody is found |
//! |---|---|---|
//! | is marked: a user has made it | continues, because the user's own record decides | is refused: it neither runs nor gets the response |
//! | is not marked | gets its response | gets its response |
//!
//! The user's own record cannot decide alone, because it is unknown to a request without a user. And the marked
//! record cannot decide for the user, because one session may act for several tenants.

use std::sync::Arc;

use oncegate_plugin_host as plugin_host;

use super::rule_output::{RuleOutput, Source};
use crate::exchange::keys::identity::{CallerDetails, CredentialRole, PluginOutput};
use crate::exchange::request::context::Context;

/// Whether [`add`] may add an output.
pub(super) fn are_held(caller: &CallerDetails) -> bool {
    matches!(caller.credential, CredentialRole::OfUser)
}

/// Adds the outputs that the request would have without its user. They come last, so that the user's own record
/// is reserved first.
pub(super) fn add(context: &Context, caller: &CallerDetails, list: &mut Vec<RuleOutput<'_>>) {
    if !are_held(caller) {
        return;
    }
    let guard = context.guard();
    let mut held = Vec::new();
    for RuleOutput { rule, output, source } in list.iter() {
        // The scope of an overlap may be the credential itself. Its record needs the mark too.
        let is_by_credential =
            *rule.scope == guard.scope || guard.fallback_sources().contains(rule.scope);
        if *source == Source::Plugins && is_by_credential {
            let view = output.view.with_route(&output.view.route);
            let view = Arc::new(plugin_host::Request { principal: None, ..view });
            let output = PluginOutput::new(output.plugin, output.tracking.clone(), view);
            held.push(RuleOutput { rule: *rule, output, source: Source::Credential });
        }
    }
    list.extend(held);
}
