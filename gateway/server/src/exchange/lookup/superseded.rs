//! Requests that 0.2.0 filed wrongly: forms that it could not parse, GraphQL mutations with inline
//! values, and Shopify's events under several topics.
//!
//! An execution of such a request holds two records: today's, and the *superseded* one of 0.2.0, so
//! that a gateway of 0.2.0 does not run it again. The owner token of the second is marked. A marked
//! record says nothing to today's gateways, which skip it. An unmarked one was written by an earlier
//! release, and counts as it did there.

use std::sync::Arc;

use oncegate_core::{Fingerprint, OnUnknown};
use oncegate_plugin_host as plugin_host;
use oncegate_policy::Guard;

use super::plan::PlannedRecord;
use crate::exchange::context::Context;
use crate::exchange::identity::PluginOutput;

/// The attribute by which a built-in plugin says that its version of 0.2.0 decides otherwise.
const CORRECTED: (&str, &str) = ("key-since", "0.3.0");

/// Whether 0.2.0 may file the request differently. `called` are the plugins that have run, and
/// `output` is from the last of them.
pub(super) fn differs_in_0_2(
    context: &Context,
    called: &[String],
    view: &Arc<plugin_host::Request>,
    output: Option<&PluginOutput>,
) -> bool {
    let mut attributes = output.into_iter().flat_map(|output| &output.tracking.attributes);
    let mut plugins = called.iter().filter_map(|name| context.generation.plugin(name));
    attributes.any(|(name, value)| (name.as_str(), value.as_str()) == CORRECTED)
        || plugins.any(|plugin| {
            let manifest = plugin.manifest();
            manifest.needs.body
                && manifest.view(view, context.guard().max_body).has_form_unknown_to_0_2()
        })
}

/// Whether the route relies on the upstream to recognise the forwarded key.
pub(super) fn relies_on_forwarded_key(guard: &Guard) -> bool {
    guard.on_unknown == OnUnknown::Retry || guard.probe.is_some()
}

impl PlannedRecord {
    /// Whether it is superseded, and 0.2.0 forwards another key for it. A retry or a probe with the
    /// key of one release would then miss an execution by the other.
    pub(crate) fn is_superseded_with_other_key(&self) -> bool {
        self.superseded.is_some() && self.had_other_key
    }

    /// Gives the record a fingerprint that no request has, so that 0.2.0 answers 422 to a retry.
    pub(super) fn lock(&mut self) {
        self.fingerprint = Fingerprint { digest: self.identity.0, ..self.fingerprint };
    }
}
