//! Warnings for routes that receive webhooks. Such a route has a plugin that uses a message id as
//! the key.
//!
//! Senders redeliver until they get a 2xx. With the default settings, a failure may be stored and
//! replayed to every redelivery, so the event is lost. Existing policies may rely on these
//! defaults, so this module only warns.

use std::time::Duration;

use oncegate_core::OnUnknown;

use crate::definitions::plugin::PluginSpec;
use crate::definitions::plugin_properties::{PluginProperties, Redelivery};
use crate::responses::settle::Meaning;
use crate::routes::guard::Guard;

/// Longer than the retries of a proxy, and shorter than a person takes to inspect a delivery.
const MANUAL_RETENTION_MAX: Duration = Duration::from_secs(600);

/// The fields that the route sets explicitly. There is no warning about their values.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ExplicitFields {
    pub(super) settle: bool,
    pub(super) on_unknown: bool,
}

/// Returns the warnings for a route, as pairs of field and message.
pub(super) fn advice<'a>(
    plugins: impl IntoIterator<Item = &'a PluginSpec>,
    guard: &Guard,
    explicit: ExplicitFields,
) -> Vec<(&'static str, &'static str)> {
    let redelivery = plugins.into_iter().find_map(|plugin| PluginProperties::of(plugin).redelivery);
    let Some(redelivery) = redelivery else { return Vec::new() };
    let mut advice = Vec::new();
    if !explicit.on_unknown && guard.on_unknown == OnUnknown::Hold {
        advice.push((
            "on_unknown",
            "is not set: after a failure or a timeout of the receiver, later deliveries of the event are not passed on. Set \"retry\", or \"hold\" if an event must never be processed twice",
        ));
    }
    if !explicit.settle && guard.settle.meaning(404) == Meaning::Store {
        advice.push((
            "settle",
            "is not set: when the receiver returns 3xx or 4xx once, later deliveries of the event \
             get the same response. Set release = [\"4xx\", \"5xx\"] and unknown = [\"3xx\"]",
        ));
    }
    if !guard.refuse_for.is_zero() && guard.expired_status == 410 {
        advice.push((
            "after_retention",
            "responds to a late delivery with 410, on which senders of webhooks disable the \
             endpoint; set `status = 409`",
        ));
    }
    let is_long = guard.retention > MANUAL_RETENTION_MAX && guard.client_retries_for.is_none();
    if redelivery == Redelivery::Manual && is_long {
        advice.push((
            "retention",
            "is too long for this sender, which repeats a delivery only when a person asks for it. \
             Until the record has expired, that has no effect. Set \"1m\", or `client_retries_for` \
             if a script asks for redeliveries",
        ));
    }
    advice
}
