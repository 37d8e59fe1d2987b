//! Recognises the requests that an earlier release of the gateway stores under a wrong identity:
//!
//! - 0.2.0: forms with an unusual `Content-Disposition`, GraphQL mutations with inline values, and
//!   Shopify's events under several topics.
//! - 0.2.0 and 0.3.0: JSON and forms that only a lenient parser reads, Shopify's deliveries without
//!   `X-` in their headers, and its events with several bodies.
//!
//! An execution of such a request reserves the record under the correct identity, and also the *superseded* record
//! of each of these releases, so that no earlier gateway runs it again. It marks the owner token of a superseded
//! record with a suffix. Current gateways skip a marked record. An unmarked one was written by an earlier release,
//! and counts as it did there.

use std::sync::Arc;

use oncegate_core::{Fingerprint, OnUnknown};
use oncegate_plugin_host as plugin_host;
use oncegate_policy::routes::Guard;

use super::plan::PlannedRecord;
use crate::exchange::keys::identity::{Compat, PluginOutput};
use crate::exchange::request::context::Context;

/// The attribute by which a built-in plugin names the first release that decides as it does.
const KEY_SINCE: &str = "key-since";

/// The request as `release` parses it, if that release may give it another identity than the later ones. `called`
/// are the plugins that have run, and `outputs` are theirs.
pub(super) fn view_if_different<'a>(
    release: Compat,
    context: &Context,
    called: &[String],
    view: &Arc<plugin_host::Request>,
    mut outputs: impl Iterator<Item = &'a PluginOutput>,
) -> Option<plugin_host::Request> {
    let misfiling = release.misfiling()?;
    let is_corrected = |output: &PluginOutput| {
        let mut attributes = output.tracking.attributes.iter();
        attributes.any(|(name, value)| {
            name == KEY_SINCE && misfiling.corrected_in.contains(&value.as_str())
        }) || (misfiling.is_last_without_leniency && output.is_filed_leniently())
    };
    let plugins = called.iter().filter_map(|name| context.generation.plugin(name));
    let manifests = plugins.map(|plugin| plugin.manifest()).filter(|manifest| manifest.needs.body);
    let mut views = manifests.map(|manifest| manifest.view(view, context.guard().max_body));
    let differs = outputs.any(is_corrected) || views.any(|view| (misfiling.is_misread)(&view));
    differs.then(|| (misfiling.read)(view))
}

/// Whether the route relies on the upstream to recognise the forwarded key.
pub(super) fn relies_on_forwarded_key(guard: &Guard) -> bool {
    guard.on_unknown == OnUnknown::Retry || guard.probe.is_some()
}

impl PlannedRecord {
    /// Whether it is superseded, and its release forwards another key for it. A retry or a probe with the
    /// key of one release would then miss an execution by the other.
    pub(crate) fn is_superseded_with_other_key(&self) -> bool {
        self.superseded.is_some() && self.had_other_key
    }

    /// Gives the record a fingerprint that no request has, so that the earlier release refuses a retry with 422.
    pub(super) fn lock(&mut self) {
        self.fingerprint = Fingerprint { digest: self.identity.0, ..self.fingerprint };
    }
}
